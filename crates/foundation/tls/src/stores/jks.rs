//! Java's key store formats JKS and JCEKS, which differ only in key encryption and in JCEKS having secret keys.
//!
//! ```text
//!   magic | version | entry count | entries | SHA-1 of the password, a fixed phrase and all preceding bytes
//!   entry: type | alias | time | (1) encrypted key and chain, (2) certificate, or (3) serialized secret key
//! ```
//!
//! Numbers are big-endian. Strings have a 2-byte length, byte arrays a 4-byte length.

use rustls::pki_types::CertificateDer;
use sha1::{Digest, Sha1};

use super::{Contents, KeyEntry, StoredKey, pbe};

const JKS_MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const JCEKS_MAGIC: [u8; 4] = [0xce; 4];
const CHECKSUM_PHRASE: &[u8] = b"Mighty Aphrodite";
const CHECKSUM_BYTES: usize = 20;
const PRIVATE_KEY: u32 = 1;
const CERTIFICATE: u32 = 2;
const SECRET_KEY: u32 = 3;
/// Nesting of the class descriptors of a secret key, which has 3 levels.
const SERIALIZED_DEPTH_MAX: u32 = 8;

/// Whether the bytes start like a JKS or JCEKS file.
pub(super) fn is_jks(bytes: &[u8]) -> bool {
    bytes.starts_with(&JKS_MAGIC) || bytes.starts_with(&JCEKS_MAGIC)
}

/// Parses a store. Without a password, its checksum is not verified, as in Java.
pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<Contents, String> {
    let malformed = "it is truncated or malformed";
    let (body, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>().ok_or(malformed)?;
    if let Some(password) = password {
        let hash = Sha1::new().chain_update(pbe::utf16(password)).chain_update(CHECKSUM_PHRASE);
        if hash.chain_update(body).finalize()[..] != checksum[..] {
            return Err("its password is wrong, or the file is corrupt".to_owned());
        }
    }
    Ok(Reader(body).contents().ok_or(malformed)?)
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// As in Java, the certificate of each key is trusted, but not the rest of its chain.
    fn contents(&mut self) -> Option<Contents> {
        // Magic and version.
        self.take(8)?;
        let mut contents = Contents::default();
        for _ in 0..self.number()? {
            let kind = self.number()?;
            // Alias and time.
            self.string().and_then(|_| self.take(8))?;
            match kind {
                PRIVATE_KEY => {
                    let key = StoredKey::Encrypted(self.bytes()?.to_vec());
                    let certificates: Vec<_> =
                        (0..self.number()?).map(|_| self.certificate()).collect::<Option<_>>()?;
                    contents.trusted.extend(certificates.first().cloned());
                    contents.keys.push(KeyEntry { key, certificates: certificates.into(), linked: None });
                }
                CERTIFICATE => contents.trusted.push(self.certificate()?),
                SECRET_KEY => self.skip_secret_key()?,
                _ => return None,
            }
        }
        Some(contents)
    }

    fn certificate(&mut self) -> Option<CertificateDer<'static>> {
        self.string()?;
        self.bytes().map(|der| CertificateDer::from(der.to_vec()))
    }

    /// Skips a `SealedObject` in Java's serialization format, which has no overall length.
    fn skip_secret_key(&mut self) -> Option<()> {
        // The stream header and the start of an object, followed by its class and its four fields.
        self.take(5).filter(|start| *start == [0xac, 0xed, 0, 5, 0x73])?;
        (0..5).try_for_each(|_| self.skip_serialized(SERIALIZED_DEPTH_MAX))
    }

    fn skip_serialized(&mut self, depth_left: u32) -> Option<()> {
        const NULL: u8 = 0x70;
        const REFERENCE: u8 = 0x71;
        const CLASS: u8 = 0x72;
        const STRING: u8 = 0x74;
        const BYTE_ARRAY: u8 = 0x75;
        let depth_left = depth_left.checked_sub(1)?;
        match self.take(1)?[0] {
            NULL => Some(()),
            REFERENCE => self.number().map(drop),
            STRING => self.string().map(drop),
            BYTE_ARRAY => self.skip_serialized(depth_left).and_then(|()| self.bytes()).map(drop),
            CLASS => {
                // Name, version and flags; then type code, name and class of each field; then the superclass.
                self.string().and_then(|_| self.take(9))?;
                for _ in 0..self.short()? {
                    self.take(1).and_then(|_| self.string())?;
                    self.skip_serialized(depth_left)?;
                }
                self.take(1).and_then(|_| self.skip_serialized(depth_left))
            }
            _ => None,
        }
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }

    fn short(&mut self) -> Option<u16> {
        self.take(2)?.try_into().ok().map(u16::from_be_bytes)
    }

    fn number(&mut self) -> Option<u32> {
        self.take(4)?.try_into().ok().map(u32::from_be_bytes)
    }

    fn string(&mut self) -> Option<&'a [u8]> {
        self.short().and_then(|length| self.take(length.into()))
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        self.number().and_then(|length| self.take(length as usize))
    }
}
