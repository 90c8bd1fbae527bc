//! The `ssl.*` settings: key store, truststore, protocols and client authentication.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::{Secret, listener_value};
use crate::key::Value;
use crate::listener::Protocol;
use crate::properties::Properties;
use crate::reader::Reader;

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

/// Reads the settings of `listener`, falling back to the global ones. `serves` is its protocol if this node listens on it.
pub(super) fn read(reader: &mut Reader<'_>, listener: &str, serves: Option<Protocol>) -> TlsConfig {
    let keystore = StoreConfig {
        location: text(reader, listener, "ssl.keystore.location").map(PathBuf::from),
        password: secret(reader, listener, "ssl.keystore.password"),
        key_password: secret(reader, listener, "ssl.key.password"),
        certificates: secret(reader, listener, "ssl.keystore.certificate.chain"),
        key: secret(reader, listener, "ssl.keystore.key"),
    };
    let truststore = StoreConfig {
        location: text(reader, listener, "ssl.truststore.location").map(PathBuf::from),
        password: secret(reader, listener, "ssl.truststore.password"),
        key_password: None,
        certificates: secret(reader, listener, "ssl.truststore.certificates"),
        key: None,
    };
    let keystore = keystore.is_set().then_some(keystore);
    if serves.is_some() && keystore.is_none() {
        let cause = format!("listener {listener} uses TLS but has no certificate");
        reader.conflict(
            &["ssl.keystore.location"],
            cause,
            "set it to a keystore or a PEM file with key and certificate",
        );
    }
    TlsConfig {
        keystore,
        truststore: truststore.is_set().then_some(truststore),
        crl: text(reader, listener, "ssl.crl.location").map(PathBuf::from),
        client_auth: client_auth(reader, listener, serves),
        protocols: list(reader, listener, "ssl.enabled.protocols"),
        cipher_suites: list(reader, listener, "ssl.cipher.suites"),
        checks_host: text(reader, listener, "ssl.endpoint.identification.algorithm").is_some(),
        principal_rules: text(reader, listener, "ssl.principal.mapping.rules").unwrap_or_default(),
        allow_dn_changes: is_set(reader, listener, "ssl.allow.dn.changes"),
        allow_san_changes: is_set(reader, listener, "ssl.allow.san.changes"),
    }
}

/// Returns the settings for an HTTPS endpoint; `options` may set `ssl.truststore.*`.
pub(crate) fn for_endpoint(options: &BTreeMap<String, String>) -> TlsConfig {
    let option = |key: &str| options.get(key).cloned();
    let truststore = StoreConfig {
        location: option("ssl.truststore.location").map(PathBuf::from),
        password: option("ssl.truststore.password").map(Secret),
        key_password: None,
        certificates: option("ssl.truststore.certificates").map(Secret),
        key: None,
    };
    TlsConfig::with_stores(None, truststore.is_set().then_some(truststore))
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
                password: text(format!("{name}.password")).map(Secret),
                key_password: None,
                certificates: None,
                key: None,
            })
        };
        let checks_host = value("endpoint.identification.algorithm").is_none_or(|it| !it.is_empty());
        Self { checks_host, ..Self::with_stores(store("keystore"), store("truststore")) }
    }

    /// Returns the default settings with these stores.
    pub(crate) fn with_stores(keystore: Option<StoreConfig>, truststore: Option<StoreConfig>) -> Self {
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
    fn is_set(&self) -> bool {
        self.location.is_some() || self.certificates.is_some()
    }
}

/// As in Kafka, a SASL listener requests client certificates only if the setting has the listener's prefix.
fn client_auth(reader: &mut Reader<'_>, listener: &str, serves: Option<Protocol>) -> ClientAuth {
    let (key, value) = listener_value(reader, listener, "ssl.client.auth");
    let is_own = key.starts_with("listener.name.");
    match value {
        _ if serves.is_some_and(Protocol::has_sasl) && !is_own => ClientAuth::None,
        Some(Value::Text(text)) if text == "required" => ClientAuth::Required,
        Some(Value::Text(text)) if text == "requested" => ClientAuth::Requested,
        _ => ClientAuth::None,
    }
}

fn text(reader: &mut Reader<'_>, listener: &str, key: &str) -> Option<String> {
    match listener_value(reader, listener, key).1 {
        Some(Value::Text(text)) if !text.is_empty() => Some(text),
        _ => None,
    }
}

fn secret(reader: &mut Reader<'_>, listener: &str, key: &str) -> Option<Secret> {
    text(reader, listener, key).map(Secret)
}

fn is_set(reader: &mut Reader<'_>, listener: &str, key: &str) -> bool {
    listener_value(reader, listener, key).1 == Some(Value::Bool(true))
}

fn list(reader: &mut Reader<'_>, listener: &str, key: &str) -> Vec<String> {
    match listener_value(reader, listener, key).1 {
        Some(Value::List(items)) => items,
        _ => Vec::new(),
    }
}
