//! Settings of the HTTP listener for metrics and health checks, including TLS and basic authentication.

use std::collections::BTreeMap;
use std::path::PathBuf;

use config_types::{ClientAuth, Secret, StoreConfig, TlsConfig};

use crate::listener::{Listeners, split_address};
use crate::reader::Reader;
use crate::security::SecurityConfig;

const KEY: &str = "http.listener";
const USERS: &str = "http.listener.users";

/// `http.listener` or `schema.registry.listener`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpListener {
    /// The key of the address.
    pub key: &'static str,
    /// `HOST:PORT`; without a host it is every interface.
    pub address: String,
    /// Whether the file sets the address. If not, another node on the same machine may already use the
    /// default port.
    pub is_explicit: bool,
    /// `http.listener.ssl.*`: the server certificate; `None` for plain HTTP. If users log in to the web console with
    /// client certificates, it also requests those.
    pub tls: Option<TlsConfig>,
    /// `http.listener.users`: user names and passwords. If empty, no authentication is required.
    pub users: BTreeMap<String, Secret>,
}

/// Returns the settings of a broker listener whose client certificates also authenticate users over HTTPS. A listener for
/// clients is preferred to the inter-broker listener.
pub(crate) fn mtls_listener<'a>(
    listeners: &Listeners,
    security: &'a SecurityConfig,
) -> Option<&'a TlsConfig> {
    let candidates = security.listeners.iter().filter_map(|(name, listener)| {
        let tls = listener.tls.as_ref().filter(|tls| tls.client_auth == ClientAuth::Required)?;
        let is_suitable = listener.sasl.is_none() && !listeners.controller_names.contains(name);
        is_suitable.then_some((*name == listeners.inter_broker, tls))
    });
    candidates.min_by_key(|(is_inter_broker, _)| *is_inter_broker).map(|(_, tls)| tls)
}

/// Reads the settings; `None` if the listener is disabled. `mtls` is a broker listener whose clients' certificates it
/// requests.
pub(crate) fn read(reader: &mut Reader<'_>, mtls: Option<&TlsConfig>) -> Option<HttpListener> {
    let users = read_users(reader);
    Some(HttpListener { users, ..read_listener(reader, KEY, "127.0.0.1:9644", mtls)? })
}

/// Reads the address in `key`, and the TLS settings below that key.
pub(crate) fn read_listener(
    reader: &mut Reader<'_>,
    key: &'static str,
    example: &str,
    mtls: Option<&TlsConfig>,
) -> Option<HttpListener> {
    let address = reader.text(key)?;
    if split_address(&address).is_none() {
        let fix = format!("write for example {example}, or leave it empty to disable the listener");
        reader.problem(key, "it must be HOST:PORT", fix);
    }
    let tls = read_tls(reader, key, mtls);
    Some(HttpListener { key, address, is_explicit: reader.is_set(key), tls, users: BTreeMap::new() })
}

fn read_tls(reader: &Reader<'_>, key: &str, mtls: Option<&TlsConfig>) -> Option<TlsConfig> {
    let text = |option: &str| reader.text(&format!("{key}.ssl.{option}"));
    let keystore = StoreConfig {
        location: Some(PathBuf::from(text("keystore.location")?)),
        password: text("keystore.password").map(Secret::new),
        key_password: text("key.password").map(Secret::new),
        certificates: None,
        key: None,
    };
    Some(TlsConfig {
        client_auth: if mtls.is_some() { ClientAuth::Requested } else { ClientAuth::None },
        ..TlsConfig::with_stores(Some(keystore), mtls.and_then(|tls| tls.truststore.clone()))
    })
}

fn read_users(reader: &mut Reader<'_>) -> BTreeMap<String, Secret> {
    let Some(text) = reader.raw(USERS) else { return BTreeMap::new() };
    let pair = |item: &str| {
        let (name, password) = item.trim().split_once(':')?;
        let is_complete = !name.is_empty() && !password.is_empty();
        is_complete.then(|| (name.to_owned(), Secret::new(password.to_owned())))
    };
    let users: Option<BTreeMap<_, _>> = text.split(',').map(pair).collect();
    users.unwrap_or_else(|| {
        let cause = "it must be NAME:PASSWORD, or a comma-separated list of such pairs";
        reader.problem(USERS, cause, "add the missing part; a password cannot contain a comma");
        BTreeMap::new()
    })
}
