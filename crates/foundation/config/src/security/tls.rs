//! The `ssl.*` settings: key store, truststore, protocols and client authentication.

use std::collections::BTreeMap;
use std::path::PathBuf;

use config_types::{ClientAuth, Protocol, Secret, StoreConfig, TlsConfig};

use super::listener_value;
use crate::key::Value;
use crate::reader::Reader;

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
        password: option("ssl.truststore.password").map(Secret::new),
        key_password: None,
        certificates: option("ssl.truststore.certificates").map(Secret::new),
        key: None,
    };
    TlsConfig::with_stores(None, truststore.is_set().then_some(truststore))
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
    text(reader, listener, key).map(Secret::new)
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
