//! TLS settings: keystore, truststore, protocols and client authentication.

use std::path::PathBuf;

use crate::properties::Properties;
use crate::secret::Secret;

/// The TLS settings of one listener, for either end of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// `ssl.keystore.*`: the certificate to present, and its key.
    pub keystore: Option<StoreConfig>,
    /// `ssl.truststore.*`: the trusted certificates; the system's CAs if it is not set.
    pub truststore: Option<StoreConfig>,
    /// `ssl.crl.location`: the certificate revocation lists.
    pub crl: Option<PathBuf>,
    /// `ssl.client.auth`.
    pub client_auth: ClientAuth,
    /// `ssl.enabled.protocols`.
    pub protocols: Vec<String>,
    /// `ssl.cipher.suites`, by their Java names; empty for all.
    pub cipher_suites: Vec<String>,
    /// `ssl.endpoint.identification.algorithm`: whether a server's certificate must match its host name.
    pub checks_host: bool,
    /// `ssl.principal.mapping.rules`.
    pub principal_rules: String,
    /// `ssl.allow.dn.changes`: whether a store that is set at run time may have another subject.
    pub allow_dn_changes: bool,
    /// `ssl.allow.san.changes`: whether it may lack alternative names that the old one has.
    pub allow_san_changes: bool,
}

/// Whether clients present a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// No certificate is requested.
    None,
    /// A certificate is optional.
    Requested,
    /// A certificate is mandatory.
    Required,
}

/// A key store or truststore, in a file or as PEM text in the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreConfig {
    /// The file.
    pub location: Option<PathBuf>,
    /// The password of the file.
    pub password: Option<Secret>,
    /// The password of the key, if it differs.
    pub key_password: Option<Secret>,
    /// PEM text instead of a file: the certificates.
    pub certificates: Option<Secret>,
    /// PEM text instead of a file: the key.
    pub key: Option<Secret>,
}

impl TlsConfig {
    /// Reads the `zookeeper.ssl.*` settings of a Kafka broker.
    pub fn for_zookeeper(properties: &Properties) -> Self {
        let value =
            |key: &str| properties.get(&format!("zookeeper.ssl.{key}")).map(|it| it.value.trim().to_owned());
        let text = |key: String| value(&key).filter(|value| !value.is_empty());
        let store = |name: &str| {
            Some(StoreConfig {
                location: Some(text(format!("{name}.location"))?.into()),
                password: text(format!("{name}.password")).map(Secret::new),
                key_password: None,
                certificates: None,
                key: None,
            })
        };
        let checks_host = value("endpoint.identification.algorithm").is_none_or(|it| !it.is_empty());
        Self { checks_host, ..Self::with_stores(store("keystore"), store("truststore")) }
    }

    /// Returns the default settings with these stores.
    pub fn with_stores(keystore: Option<StoreConfig>, truststore: Option<StoreConfig>) -> Self {
        Self {
            keystore,
            truststore,
            crl: None,
            client_auth: ClientAuth::None,
            protocols: vec!["TLSv1.2".to_owned(), "TLSv1.3".to_owned()],
            cipher_suites: Vec::new(),
            checks_host: true,
            principal_rules: String::new(),
            allow_dn_changes: false,
            allow_san_changes: false,
        }
    }
}

impl StoreConfig {
    /// Whether there is a file or PEM text.
    pub fn is_set(&self) -> bool {
        self.location.is_some() || self.certificates.is_some()
    }
}
