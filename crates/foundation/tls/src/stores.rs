//! Key stores and truststores: PEM, PKCS#12, JKS and JCEKS.
//!
//! The format is detected from the content, so `ssl.keystore.type` does not matter. Java is similarly lenient.
//!
//! Invariant: an error names the setting, the file and at most an algorithm. It never contains a password or any other
//! part of the store.

mod jks;
mod pbe;
mod pem;
mod pkcs12;

use std::io::Read;
use std::path::Path;
use std::rc::Rc;

use config_types::{Secret, StoreConfig, TlsConfig};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use self::pbe::DecryptError;
use crate::chain::{self, Usage};
use crate::der::{Reader, SEQUENCE};
use crate::identity::Identity;
use crate::store_error::StoreError;

/// Size of a store. The CA bundle of an operating system has about 250 KiB.
const STORE_BYTES_MAX: u64 = 16 << 20;

/// The entries of a store. Keys are decrypted only when needed, so a truststore may hold keys with other passwords.
#[derive(Default)]
struct Contents {
    trusted: Vec<CertificateDer<'static>>,
    keys: Vec<KeyEntry>,
}

struct KeyEntry {
    key: StoredKey,
    /// The certificates from which the key's chain is built. The keys of a PEM or PKCS#12 file share them.
    certificates: Rc<[CertificateDer<'static>]>,
    /// The index of the certificate that the store links to the key.
    linked: Option<usize>,
}

enum StoredKey {
    /// PKCS#8, PKCS#1 or SEC1.
    Plain(Vec<u8>),
    /// A PKCS#8 `EncryptedPrivateKeyInfo`.
    Encrypted(Vec<u8>),
    /// OpenSSL's traditional format, with the value of its `DEK-Info` header.
    Traditional { cipher: String, iv: Vec<u8>, data: Vec<u8> },
}

/// Returns the trusted certificates of `ssl.truststore.*`.
pub(crate) fn trusted(store: &StoreConfig) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let setting = || setting_name(store, "ssl.truststore.location", "ssl.truststore.certificates");
    Ok(read(store).map_err(|cause| StoreError::new(setting(), cause))?.trusted)
}

/// Returns the identity that a server presents from `ssl.keystore.*`.
pub(crate) fn identity(config: &TlsConfig) -> Result<Option<Identity>, StoreError> {
    Ok(identities(config)?.into_iter().min_by_key(|identity| identity.rank(Usage::Server)))
}

/// Returns the usable identities of `ssl.keystore.*`. It is an error if there are keys and none is usable.
pub(crate) fn identities(config: &TlsConfig) -> Result<Vec<Identity>, StoreError> {
    let Some(store) = &config.keystore else { return Ok(Vec::new()) };
    let setting =
        setting_name(store, "ssl.keystore.location", "ssl.keystore.key and ssl.keystore.certificate.chain");
    let contents = read(store).map_err(|cause| StoreError::new(setting.clone(), cause))?;
    let (mut identities, mut errors) = (Vec::new(), Vec::new());
    for entry in contents.keys {
        match entry.identity(store) {
            Ok(identity) => identities.push(identity),
            Err(cause) => errors.push(cause),
        }
    }
    if identities.is_empty() && !errors.is_empty() {
        return Err(StoreError::new(setting, errors.remove(0)));
    }
    let has_tls13 = config.protocols.iter().any(|it| it.eq_ignore_ascii_case("TLSv1.3"));
    if !has_tls13 && !identities.is_empty() && identities.iter().all(Identity::is_pss) {
        return Err(StoreError::new(
            setting,
            "RSASSA-PSS keys need TLSv1.3 in ssl.enabled.protocols".to_owned(),
        ));
    }
    for cause in errors {
        tracing::warn!(store = setting, cause, "ignoring one of several keys in the key store");
    }
    for cause in identities.iter().filter_map(Identity::weak_signature) {
        tracing::warn!(store = setting, cause, "Kastle nodes and tools will reject this certificate chain");
    }
    Ok(identities)
}

/// Returns all certificates of a PEM text. It is an error if there are none.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    Ok(pem::read(&String::from_utf8_lossy(pem))?.trusted)
}

/// Names the setting for an error message.
fn setting_name(store: &StoreConfig, file_setting: &str, text_setting: &str) -> String {
    match &store.location {
        Some(file) if is_pem_text(file) => file_setting.to_owned(),
        Some(file) => format!("{file_setting} {}", file.display()),
        None => text_setting.to_owned(),
    }
}

/// Whether a key was pasted where a path belongs; such a path must not be shown.
fn is_pem_text(file: &Path) -> bool {
    file.to_string_lossy().contains("-BEGIN ")
}

fn read(store: &StoreConfig) -> Result<Contents, String> {
    let Some(file) = &store.location else {
        let parts = [&store.key, &store.certificates].into_iter().flatten().map(Secret::reveal);
        return pem::read(&parts.collect::<Vec<_>>().join("\n"));
    };
    if is_pem_text(file) {
        return Err("its value is PEM text, but must be the path of a file".to_owned());
    }
    let mut bytes = Vec::new();
    let size =
        std::fs::File::open(file).and_then(|file| file.take(STORE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if size.map_err(|error| error.to_string())? as u64 > STORE_BYTES_MAX {
        return Err(format!("it is larger than {} MiB", STORE_BYTES_MAX >> 20));
    }
    parse(&bytes, store.password.as_ref().map(Secret::reveal))
}

fn parse(bytes: &[u8], password: Option<&str>) -> Result<Contents, String> {
    if jks::is_jks(bytes) {
        return jks::read(bytes, password);
    }
    // The tag of a sequence is also the digit 0, with which a comment in a PEM file may start.
    let text = String::from_utf8_lossy(bytes);
    if bytes.first() != Some(&SEQUENCE) || text.contains("-BEGIN ") && bytes[1].is_ascii() {
        return pem::read(&text);
    }
    if chain::parse(bytes).is_ok() {
        return Ok(Contents { trusted: vec![bytes.to_vec().into()], keys: Vec::new() });
    }
    pkcs12::read(bytes, password)
}

impl KeyEntry {
    fn identity(&self, store: &StoreConfig) -> Result<Identity, String> {
        let mut certificates = self.certificates.to_vec();
        if let Some(linked) = self.linked {
            certificates[..=linked].rotate_right(1);
        }
        Identity::new(self.key.decrypt(store)?, &certificates)
    }
}

impl StoredKey {
    /// Tries `ssl.key.password`, then the password of the store.
    fn decrypt(&self, store: &StoreConfig) -> Result<PrivateKeyDer<'static>, String> {
        let passwords = [&store.key_password, &store.password].into_iter().flatten().map(Secret::reveal);
        for password in passwords.chain([""]) {
            let decrypted = match self {
                Self::Plain(key) => Ok(key.clone()),
                Self::Encrypted(key) => pbe::decrypt_key(key, password),
                Self::Traditional { cipher, iv, data } => {
                    pbe::decrypt_traditional(cipher, iv, data, password)
                }
            };
            match decrypted {
                Ok(key) => return classify(key).ok_or_else(|| "its private key is malformed".to_owned()),
                Err(DecryptError::WrongPassword) => {}
                Err(error) => return Err(format!("cannot decrypt its private key: {error}")),
            }
        }
        Err(match store.key_password {
            Some(_) => "ssl.key.password does not decrypt its private key".to_owned(),
            None => "its private key is encrypted; set ssl.key.password".to_owned(),
        })
    }
}

/// Detects the encoding of a key from its structure, since the label of a PEM block is often wrong.
fn classify(key: Vec<u8>) -> Option<PrivateKeyDer<'static>> {
    let mut fields = Reader(&key).sequence()?;
    fields.number()?;
    Some(if fields.sequence().is_some() {
        PrivateKeyDer::Pkcs8(key.into())
    } else if fields.octets().is_some() {
        PrivateKeyDer::Sec1(key.into())
    } else {
        PrivateKeyDer::Pkcs1(key.into())
    })
}

#[cfg(test)]
mod tests;
