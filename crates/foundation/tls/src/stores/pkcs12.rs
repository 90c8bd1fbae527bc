//! PKCS#12 files (RFC 7292).
//!
//! ```text
//!   file: version | safes | MAC        safe: bags, optionally encrypted        bag: key or certificate | attributes
//! ```
//!
//! Keys stay encrypted here, because they may have another password than the file.

use std::rc::Rc;

use hmac::digest::block_api::BlockSizeUser;
use hmac::digest::{Digest, FixedOutputReset};
use hmac::{KeyInit, Mac, SimpleHmac};
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use rustls::pki_types::CertificateDer;
use sha1::Sha1;
use sha2::{Sha224, Sha256, Sha384, Sha512, Sha512_224, Sha512_256};

use super::pbe::{self, DecryptError, Salt};
use super::{Contents, KeyEntry, StoredKey};
use crate::der::{EXPLICIT, Reader, SEQUENCE, SET};
use crate::oids::{SHA256, SHA384, SHA512};

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const FRIENDLY_NAME: &str = "1.2.840.113549.1.9.20";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
/// The attribute with which Java marks a trusted certificate.
const TRUSTED_KEY_USAGE: &str = "2.16.840.1.113894.746875.1.1";
const PBMAC1: &str = "1.2.840.113549.1.5.14";
/// The tag `[0] IMPLICIT` of encrypted content.
const ENCRYPTED_CONTENT: u8 = 0x80;
const BMP_STRING: u8 = 0x1e;

const MALFORMED: &str = "it is truncated, or not a PEM, PKCS#12, JKS or JCEKS file";

#[derive(Default)]
struct Bags {
    keys: Vec<(Attributes, StoredKey)>,
    certificates: Vec<(Attributes, CertificateDer<'static>)>,
}

#[derive(Default)]
struct Attributes {
    alias: Vec<u8>,
    /// Links a key to its certificate.
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

/// Parses a file. Without a password, its MAC is not checked, as in Java.
pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<Contents, String> {
    let (safes, mac) = split_file(bytes).ok_or(MALFORMED)?;
    if let Some((password, mac)) = password.zip(mac) {
        verify_mac(mac, &safes, password)?;
    }
    let mut bags = Bags::default();
    let mut safes = Reader(&safes).sequence().ok_or(MALFORMED)?;
    while !safes.is_empty() {
        let safe = open_safe(&mut safes, password.unwrap_or_default()).ok_or(MALFORMED)?;
        let safe = safe.map_err(|error| match error {
            DecryptError::WrongPassword if password.is_none() => {
                "it is encrypted; set its password".to_owned()
            }
            error => format!("cannot decrypt it: {error}"),
        })?;
        bags.add_all(&safe).ok_or(MALFORMED)?;
    }
    Ok(bags.into_contents())
}

pub(super) fn split_file(bytes: &[u8]) -> Option<(Vec<u8>, Option<Reader<'_>>)> {
    let mut file = Reader(bytes).sequence()?;
    file.number().filter(|version| *version == 3)?;
    let (_, mut content) = file.algorithm().filter(|(kind, _)| kind == DATA)?;
    let mac = if file.is_empty() { None } else { Some(file.sequence()?) };
    Some((content.enter(EXPLICIT)?.octets()?, mac))
}

fn verify_mac(mut mac: Reader<'_>, data: &[u8], password: &str) -> Result<(), String> {
    let mut digest = mac.sequence().ok_or(MALFORMED)?;
    let ((hash, _), expected) = digest.algorithm().zip(digest.octets()).ok_or(MALFORMED)?;
    let is_valid = match hash.as_str() {
        "1.3.14.3.2.26" => is_valid_mac::<Sha1>,
        SHA256 => is_valid_mac::<Sha256>,
        SHA384 => is_valid_mac::<Sha384>,
        SHA512 => is_valid_mac::<Sha512>,
        "2.16.840.1.101.3.4.2.4" => is_valid_mac::<Sha224>,
        "2.16.840.1.101.3.4.2.5" => is_valid_mac::<Sha512_224>,
        "2.16.840.1.101.3.4.2.6" => is_valid_mac::<Sha512_256>,
        other => {
            let name = if other == PBMAC1 { "PBMAC1" } else { other };
            return Err(format!("its MAC algorithm {name} is not supported; export it with a SHA-256 MAC"));
        }
    };
    let salt = pbe::salt_and_iterations(mac).map_err(|error| format!("cannot verify its MAC: {error}"))?;
    match pbe::pkcs12_passwords(password).any(|password| is_valid(&password, &salt, data, &expected)) {
        true => Ok(()),
        false => Err("its password is wrong, or the file is corrupt".to_owned()),
    }
}

fn is_valid_mac<D>(password: &[u8], salt: &Salt, data: &[u8], expected: &[u8]) -> bool
where
    D: Digest + FixedOutputReset + BlockSizeUser,
{
    let size = <D as Digest>::output_size();
    let key = derive_key::<D>(password, &salt.bytes, Pkcs12KeyType::Mac, salt.iterations, size).ok();
    let mac = key.and_then(|key| SimpleHmac::<D>::new_from_slice(&key).ok());
    mac.is_some_and(|mac| mac.chain_update(data).verify_slice(expected).is_ok())
}

/// Reads the next safe and returns its bags. Returns `None` if it is malformed.
pub(super) fn open_safe(safes: &mut Reader<'_>, password: &str) -> Option<Result<Vec<u8>, DecryptError>> {
    let (kind, mut content) = safes.algorithm()?;
    let mut content = content.enter(EXPLICIT)?;
    if kind != ENCRYPTED_DATA {
        return content.octets().filter(|_| kind == DATA).map(Ok);
    }
    let mut content = content.sequence()?;
    content.number()?;
    let (_, mut encrypted) = content.algorithm()?;
    Some(pbe::decrypt(encrypted.algorithm()?, &encrypted.tagged_octets(ENCRYPTED_CONTENT)?, password))
}

impl Bags {
    /// Adds the keys and certificates of a safe, and skips other bags.
    fn add_all(&mut self, safe: &[u8]) -> Option<()> {
        let mut bags = Reader(safe).sequence()?;
        while !bags.is_empty() {
            let (kind, mut bag) = bags.algorithm()?;
            let mut value = bag.enter(EXPLICIT)?;
            let attributes = Attributes::read(bag.enter(SET).unwrap_or(Reader(&[])))?;
            match kind.as_str() {
                KEY_BAG => {
                    self.keys.push((attributes, StoredKey::Plain(value.read_whole(SEQUENCE)?.to_vec())))
                }
                ENCRYPTED_KEY_BAG => self.keys.push((attributes, StoredKey::Encrypted(value.0.to_vec()))),
                CERTIFICATE_BAG => {
                    let (_, mut certificate) = value.algorithm()?;
                    self.certificates.push((attributes, certificate.enter(EXPLICIT)?.octets()?.into()));
                }
                _ => {}
            }
        }
        Some(())
    }

    /// Java trusts marked certificates and the certificate of each key, but not the rest of a key's chain.
    ///
    /// `openssl pkcs12 -export -nokeys` marks nothing. Such a file can only be meant as a truststore, so all of its
    /// certificates are trusted.
    fn into_contents(self) -> Contents {
        let Self { mut keys, certificates } = self;
        let is_unmarked = keys.is_empty() && certificates.iter().all(|(it, _)| !it.is_trusted);
        let is_trusted = |it: &Attributes| {
            is_unmarked || it.is_trusted || keys.iter().any(|(key, _)| key.is_linked_to(it))
        };
        let trusted =
            certificates.iter().filter(|(it, _)| is_trusted(it)).map(|(_, it)| it.clone()).collect();
        keys.sort_by(|(one, _), (other, _)| one.alias.cmp(&other.alias));
        let shared: Rc<[_]> = certificates.iter().map(|(_, it)| it.clone()).collect();
        let entry = |(attributes, key): (Attributes, StoredKey)| {
            let linked = certificates.iter().position(|(it, _)| attributes.is_linked_to(it));
            KeyEntry { key, certificates: shared.clone(), linked }
        };
        Contents { trusted, keys: keys.into_iter().map(entry).collect() }
    }
}

impl Attributes {
    fn read(mut set: Reader<'_>) -> Option<Self> {
        let mut attributes = Self::default();
        while !set.is_empty() {
            let (kind, mut values) = set.algorithm()?;
            let mut values = values.enter(SET)?;
            match kind.as_str() {
                FRIENDLY_NAME => attributes.alias = values.tagged_octets(BMP_STRING).unwrap_or_default(),
                LOCAL_KEY_ID => attributes.key_id = values.octets(),
                TRUSTED_KEY_USAGE => attributes.is_trusted = true,
                _ => {}
            }
        }
        Some(attributes)
    }

    fn is_linked_to(&self, certificate: &Self) -> bool {
        self.key_id.is_some() && self.key_id == certificate.key_id
    }
}
