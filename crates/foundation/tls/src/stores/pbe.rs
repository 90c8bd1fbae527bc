//! Password-based decryption of private keys and PKCS#12 contents.
//!
//! Old ciphers are accepted here because they protect a local file, not a connection.

use aes::{Aes128, Aes192, Aes256};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use des::{Des, TdesEde2, TdesEde3};
use md5::Md5;
use pkcs8::der::Decode;
use pkcs8::pkcs5::pbes2;
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use rc2::Rc2;
use sha1::{Digest, Sha1};

use crate::der::{Reader, SEQUENCE};

/// Iterations of a key derivation function. Java has the same limit.
const ITERATIONS_MAX: u32 = 5_000_000;
/// The product of scrypt's N, r and p; limits its memory to 256 MiB.
const SCRYPT_COST_MAX: u64 = 1 << 21;
const SHA1_BYTES: usize = 20;

const PBES2: &str = "1.2.840.113549.1.5.13";
const MD5_DES: &str = "1.2.840.113549.1.5.3";
const SHA1_DES: &str = "1.2.840.113549.1.5.10";
const SHA1_RC4_128: &str = "1.2.840.113549.1.12.1.1";
const SHA1_RC4_40: &str = "1.2.840.113549.1.12.1.2";
const SHA1_3DES: &str = "1.2.840.113549.1.12.1.3";
const SHA1_2DES: &str = "1.2.840.113549.1.12.1.4";
const SHA1_RC2_128: &str = "1.2.840.113549.1.12.1.5";
const SHA1_RC2_40: &str = "1.2.840.113549.1.12.1.6";
const JKS: &str = "1.3.6.1.4.1.42.2.17.1.1";
const JCEKS: &str = "1.3.6.1.4.1.42.2.19.1";

/// The reason why data cannot be decrypted.
#[derive(Debug, thiserror::Error)]
pub(super) enum DecryptError {
    #[error("the password is wrong")]
    WrongPassword,
    #[error("the encryption parameters are malformed")]
    Malformed,
    #[error("the key derivation needs more than {ITERATIONS_MAX} iterations or 256 MiB")]
    TooExpensive,
    #[error("it is encrypted with {0}, which is not supported; encrypt it with AES-256-CBC")]
    Unsupported(String),
}

/// Decrypts a PKCS#8 `EncryptedPrivateKeyInfo`.
pub(super) fn decrypt_key(encrypted: &[u8], password: &str) -> Result<Vec<u8>, DecryptError> {
    let mut fields = Reader(encrypted).sequence().ok_or(DecryptError::Malformed)?;
    let (algorithm, data) = fields.algorithm().zip(fields.octets()).ok_or(DecryptError::Malformed)?;
    decrypt(algorithm, &data, password)
}

/// Decrypts an ASN.1 sequence with the given algorithm and parameters.
pub(super) fn decrypt(
    (oid, parameters): (String, Reader<'_>),
    data: &[u8],
    password: &str,
) -> Result<Vec<u8>, DecryptError> {
    let salt = || salt_and_iterations(parameters.clone().sequence().ok_or(DecryptError::Malformed)?);
    let plain = match oid.as_str() {
        PBES2 => decrypt_pbes2(parameters, data, password)?,
        MD5_DES => decrypt_pbes1::<Md5>(salt()?, data, password),
        SHA1_DES => decrypt_pbes1::<Sha1>(salt()?, data, password),
        SHA1_3DES => decrypt_pkcs12::<TdesEde3>(salt()?, 24, data, password),
        SHA1_2DES => decrypt_pkcs12::<TdesEde2>(salt()?, 16, data, password),
        SHA1_RC2_128 => decrypt_pkcs12::<Rc2>(salt()?, 16, data, password),
        SHA1_RC2_40 => decrypt_pkcs12::<Rc2>(salt()?, 5, data, password),
        JCEKS => decrypt_jceks(salt()?, data, password),
        JKS => decrypt_jks(data, password),
        SHA1_RC4_128 | SHA1_RC4_40 => return Err(DecryptError::Unsupported("RC4".to_owned())),
        _ => return Err(DecryptError::Unsupported(format!("the algorithm {oid}"))),
    };
    plain.filter(|plain| is_sequence(plain)).ok_or(DecryptError::WrongPassword)
}

/// Decrypts a key in OpenSSL's traditional PEM format, whose key derivation is a single round of MD5.
pub(super) fn decrypt_traditional(
    cipher: &str,
    iv: &[u8],
    data: &[u8],
    password: &str,
) -> Result<Vec<u8>, DecryptError> {
    let salted = [password.as_bytes(), iv.get(..8).ok_or(DecryptError::Malformed)?].concat();
    let first = Md5::digest(&salted);
    let key = [first, Md5::new().chain_update(first).chain_update(&salted).finalize()].concat();
    let plain = match cipher {
        "DES-CBC" => decrypt_cbc::<Des>(&key[..8], iv, data),
        "DES-EDE3-CBC" => decrypt_cbc::<TdesEde3>(&key[..24], iv, data),
        "AES-128-CBC" => decrypt_cbc::<Aes128>(&key[..16], iv, data),
        "AES-192-CBC" => decrypt_cbc::<Aes192>(&key[..24], iv, data),
        "AES-256-CBC" => decrypt_cbc::<Aes256>(&key, iv, data),
        _ => {
            let known =
                ["CAMELLIA", "ARIA", "SEED", "IDEA"].into_iter().find(|name| cipher.starts_with(name));
            return Err(DecryptError::Unsupported(known.unwrap_or("an unknown cipher").to_owned()));
        }
    };
    plain.filter(|plain| is_sequence(plain)).ok_or(DecryptError::WrongPassword)
}

/// A salt and an iteration count within the limit.
pub(super) struct Salt {
    pub(super) bytes: Vec<u8>,
    pub(super) iterations: i32,
}

/// Reads a salt and an optional iteration count.
pub(super) fn salt_and_iterations(mut fields: Reader<'_>) -> Result<Salt, DecryptError> {
    let bytes = fields.octets().filter(|it| !it.is_empty()).ok_or(DecryptError::Malformed)?;
    match if fields.is_empty() { Some(1) } else { fields.number() } {
        Some(iterations @ 1..=ITERATIONS_MAX) => Ok(Salt { bytes, iterations: iterations as i32 }),
        Some(0) | None => Err(DecryptError::Malformed),
        Some(_) => Err(DecryptError::TooExpensive),
    }
}

/// Returns the encodings of a password for PKCS#12. Tools disagree on whether an empty one has a terminator.
pub(super) fn pkcs12_passwords(password: &str) -> impl Iterator<Item = Vec<u8>> {
    [utf16(&format!("{password}\0"))].into_iter().chain(password.is_empty().then(Vec::new))
}

pub(super) fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// A wrong password yields valid padding once in 256 times, but practically never a valid structure as well.
fn is_sequence(plain: &[u8]) -> bool {
    let mut reader = Reader(plain);
    reader.read(SEQUENCE).is_some() && reader.is_empty()
}

fn decrypt_cbc<C: KeyInit + BlockCipherDecrypt>(key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    cbc::Decryptor::<C>::new_from_slices(key, iv).ok()?.decrypt_padded_vec::<Pkcs7>(data).ok()
}

/// RFC 8018, section 6.2.
fn decrypt_pbes2(
    parameters: Reader<'_>,
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, DecryptError> {
    let Ok(parsed) = pbes2::Parameters::from_der(parameters.0) else {
        let mut fields = parameters.clone().sequence().ok_or(DecryptError::Malformed)?;
        let ((kdf, _), (cipher, _)) =
            fields.algorithm().zip(fields.algorithm()).ok_or(DecryptError::Malformed)?;
        return Err(DecryptError::Unsupported(format!("PBES2 with the algorithms {kdf} and {cipher}")));
    };
    let scrypt_cost = parsed.kdf.scrypt().map(|it| {
        it.cost_parameter.saturating_mul(it.block_size.into()).saturating_mul(it.parallelization.into())
    });
    // The pkcs5 crate panics if N is zero.
    if scrypt_cost == Some(0) {
        return Err(DecryptError::Malformed);
    }
    if scrypt_cost.is_some_and(|cost| cost > SCRYPT_COST_MAX)
        || parsed.kdf.pbkdf2().is_some_and(|it| it.iteration_count > ITERATIONS_MAX)
    {
        return Err(DecryptError::TooExpensive);
    }
    Ok(parsed.decrypt(password, data).ok())
}

/// RFC 8018, section 6.1.
fn decrypt_pbes1<D: Digest>(salt: Salt, data: &[u8], password: &str) -> Option<Vec<u8>> {
    let first = D::new().chain_update(password).chain_update(&salt.bytes).finalize();
    let derived = (1..salt.iterations).fold(first, |hash, _| D::digest(hash));
    decrypt_cbc::<Des>(&derived[..8], &derived[8..16], data)
}

/// RFC 7292, appendix C.
fn decrypt_pkcs12<C: KeyInit + BlockCipherDecrypt>(
    salt: Salt,
    key_bytes: usize,
    data: &[u8],
    password: &str,
) -> Option<Vec<u8>> {
    pkcs12_passwords(password).find_map(|password| {
        let derive =
            |kind, bytes| derive_key::<Sha1>(&password, &salt.bytes, kind, salt.iterations, bytes).ok();
        let (key, iv) = (derive(Pkcs12KeyType::EncryptionKey, key_bytes)?, derive(Pkcs12KeyType::Iv, 8)?);
        decrypt_cbc::<C>(&key, &iv, data).filter(|plain| is_sequence(plain))
    })
}

/// Java's `PBEWithMD5AndTripleDES`: each half of the salt yields 16 bytes of the key and IV.
fn decrypt_jceks(salt: Salt, data: &[u8], password: &str) -> Option<Vec<u8>> {
    let mut bytes: [u8; 8] = salt.bytes.try_into().ok()?;
    if bytes[..4] == bytes[4..] {
        bytes[..4].reverse();
    }
    let hash = |input: &[u8]| Md5::new().chain_update(input).chain_update(password).finalize();
    let derive = |half: &[u8]| (1..salt.iterations).fold(hash(half), |previous, _| hash(&previous));
    let derived = [derive(&bytes[..4]), derive(&bytes[4..])].concat();
    decrypt_cbc::<TdesEde3>(&derived[..24], &derived[24..], data)
}

/// The key protection of JKS: a salt, the key XORed with a chain of SHA-1 hashes, and a checksum.
fn decrypt_jks(data: &[u8], password: &str) -> Option<Vec<u8>> {
    let (salt, rest) = data.split_first_chunk::<SHA1_BYTES>()?;
    let (encrypted, checksum) = rest.split_last_chunk::<SHA1_BYTES>()?;
    let password = utf16(password);
    let hash = |input: &[u8]| Sha1::new().chain_update(&password).chain_update(input).finalize();
    let stream = std::iter::successors(Some(hash(salt)), |previous| Some(hash(previous))).flatten();
    let key: Vec<u8> = encrypted.iter().zip(stream).map(|(byte, mask)| byte ^ mask).collect();
    (hash(&key)[..] == checksum[..]).then_some(key)
}
