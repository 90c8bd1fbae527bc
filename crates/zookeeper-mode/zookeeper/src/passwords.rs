//! Password configs in ZooKeeper, which brokers encrypt with `password.encoder.secret` (KIP-226).
//!
//! ```text
//! cipherAlgorithm:AES/CBC/PKCS5Padding,keyFactoryAlgorithm:PBKDF2WithHmacSHA512,keyLength:128,
//! iterations:4096,salt:..,initializationVector:..,passwordLength:6,encryptedPassword:..
//! ```
//!
//! The value holds every parameter except the secret, so values from earlier encoder settings can be
//! decrypted too.

use std::collections::BTreeMap;

use aes::cipher::block_padding::Pkcs7;
use aes::cipher::{BlockModeDecrypt, BlockModeEncrypt, KeyIvInit};
use aes_gcm::aead::{Aead, KeyInit};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pbkdf2::pbkdf2_hmac;
use sha1::Sha1;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

/// Bounds the cost of key derivation. Kafka's default is 4096.
const ITERATIONS_MAX: u32 = 10_000_000;
/// Bounds the memory and the cost of key derivation. AES keys have at most 256 bits.
const KEY_BITS_MAX: usize = 1024;

/// An error in decrypting a password.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PasswordError {
    #[error("it is not in Kafka's format for encrypted passwords")]
    Malformed,
    #[error("it is encrypted with {0}, which is not supported")]
    Algorithm(String),
    #[error("it is encrypted, and no secret was given")]
    NoSecret,
    #[error("it is encrypted with a different secret")]
    WrongSecret,
}

/// Decrypts `value` with the first of `secrets` that works.
pub(crate) fn decrypt(value: &str, secrets: &[String]) -> Result<String, PasswordError> {
    let encrypted = EncryptedPassword::parse(value).ok_or(PasswordError::Malformed)?;
    let mut result = Err(PasswordError::NoSecret);
    for secret in secrets {
        result = encrypted.decrypt(secret);
        if result.is_ok() {
            break;
        }
    }
    result
}

/// Encrypts `password` with Kafka's default parameters. The salt and IV are derived from `random` and
/// `context`, so each such pair must be used only once.
pub(crate) fn encrypt(password: &str, secret: &str, random: &[u8; 32], context: &[&str]) -> String {
    const ITERATIONS: u32 = 4096;
    let block = |number: u8| {
        let mut hash = Sha512::new_with_prefix(random);
        hash.update([number]);
        context.iter().for_each(|part| hash.update(part));
        hash.finalize()
    };
    let salt: Vec<u8> = (0..4).flat_map(block).collect();
    let iv = &block(4)[..16];
    let mut key = [0; 16];
    pbkdf2_hmac::<Sha512>(secret.as_bytes(), &salt, ITERATIONS, &mut key);
    let cipher = cbc::Encryptor::<aes::Aes128>::new_from_slices(&key, iv).expect("16 bytes each");
    let encrypted = cipher.encrypt_padded_vec::<Pkcs7>(password.as_bytes());
    format!(
        "keyFactoryAlgorithm:PBKDF2WithHmacSHA512,cipherAlgorithm:AES/CBC/PKCS5Padding,keyLength:128,\
         iterations:{ITERATIONS},salt:{},initializationVector:{},passwordLength:{},encryptedPassword:{}",
        STANDARD.encode(&salt),
        STANDARD.encode(iv),
        password.encode_utf16().count(),
        STANDARD.encode(encrypted),
    )
}

struct EncryptedPassword<'a> {
    key_factory: &'a str,
    cipher: &'a str,
    key_bytes: usize,
    salt: Vec<u8>,
    iterations: u32,
    password: Vec<u8>,
    /// The password's length in UTF-16 code units.
    length: usize,
    iv: Vec<u8>,
}

impl<'a> EncryptedPassword<'a> {
    fn parse(value: &'a str) -> Option<Self> {
        let fields: BTreeMap<&str, &str> = value
            .split(',')
            .map(|field| field.split_once(':').map(|(name, value)| (name.trim(), value.trim())))
            .collect::<Option<_>>()?;
        let bytes = |name: &str| STANDARD.decode(fields.get(name)?).ok();
        let key_bits: usize = fields.get("keyLength")?.parse().ok()?;
        let iterations = fields.get("iterations")?.parse().ok()?;
        if !(1..=ITERATIONS_MAX).contains(&iterations) || key_bits > KEY_BITS_MAX {
            return None;
        }
        Some(Self {
            key_factory: fields.get("keyFactoryAlgorithm").copied().unwrap_or("PBKDF2WithHmacSHA512"),
            cipher: fields.get("cipherAlgorithm")?,
            key_bytes: key_bits / 8,
            salt: bytes("salt")?,
            iterations,
            password: bytes("encryptedPassword")?,
            length: fields.get("passwordLength")?.parse().ok()?,
            iv: bytes("initializationVector")?,
        })
    }

    fn decrypt(&self, secret: &str) -> Result<String, PasswordError> {
        let unsupported = |name: &str| PasswordError::Algorithm(name.to_owned());
        let key = self.derive_key(secret).ok_or_else(|| unsupported(self.key_factory))?;
        let is_cbc = self.cipher.eq_ignore_ascii_case("AES/CBC/PKCS5Padding");
        let is_gcm = self.cipher.to_ascii_uppercase().starts_with("AES/GCM/");
        let plain = match (is_cbc, is_gcm, key.len()) {
            (true, _, 16) => decrypt_cbc::<cbc::Decryptor<aes::Aes128>>(&key, &self.iv, &self.password),
            (true, _, 24) => decrypt_cbc::<cbc::Decryptor<aes::Aes192>>(&key, &self.iv, &self.password),
            (true, _, 32) => decrypt_cbc::<cbc::Decryptor<aes::Aes256>>(&key, &self.iv, &self.password),
            (_, true, 16) => decrypt_gcm::<aes_gcm::Aes128Gcm>(&key, &self.iv, &self.password),
            (_, true, 32) => decrypt_gcm::<aes_gcm::Aes256Gcm>(&key, &self.iv, &self.password),
            _ => return Err(unsupported(&format!("{} and a {}-bit key", self.cipher, key.len() * 8))),
        };
        let password = plain.and_then(|plain| String::from_utf8(plain).ok());
        password
            .filter(|password| password.encode_utf16().count() == self.length)
            .ok_or(PasswordError::WrongSecret)
    }

    fn derive_key(&self, secret: &str) -> Option<Vec<u8>> {
        let mut key = vec![0; self.key_bytes];
        let (secret, salt, rounds) = (secret.as_bytes(), self.salt.as_slice(), self.iterations);
        match self.key_factory.to_ascii_uppercase().strip_prefix("PBKDF2WITHHMAC")? {
            "SHA1" => pbkdf2_hmac::<Sha1>(secret, salt, rounds, &mut key),
            "SHA224" => pbkdf2_hmac::<Sha224>(secret, salt, rounds, &mut key),
            "SHA256" => pbkdf2_hmac::<Sha256>(secret, salt, rounds, &mut key),
            "SHA384" => pbkdf2_hmac::<Sha384>(secret, salt, rounds, &mut key),
            "SHA512" => pbkdf2_hmac::<Sha512>(secret, salt, rounds, &mut key),
            _ => return None,
        }
        Some(key)
    }
}

fn decrypt_cbc<C: KeyIvInit + BlockModeDecrypt>(key: &[u8], iv: &[u8], text: &[u8]) -> Option<Vec<u8>> {
    C::new_from_slices(key, iv).ok()?.decrypt_padded_vec::<Pkcs7>(text).ok()
}

fn decrypt_gcm<C: KeyInit + Aead>(key: &[u8], iv: &[u8], text: &[u8]) -> Option<Vec<u8>> {
    C::new_from_slice(key).ok()?.decrypt(iv.try_into().ok()?, text).ok()
}

#[cfg(test)]
mod tests;
