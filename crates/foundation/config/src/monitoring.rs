//! Settings of the HTTP listener for metrics and health checks, including TLS and basic authentication.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::listener::split_address;
use crate::reader::Reader;
use crate::security::{ClientAuth, Secret, StoreConfig, TlsConfig};

const KEY: &str = "http.listener";
const KEYSTORE: &str = "http.listener.ssl.keystore.location";
const USERS: &str = "http.listener.users";

/// `http.listener`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpListener {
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

/// Reads the settings; `None` if the listener is disabled. `mtls` is a broker listener whose clients' certificates it
/// requests.
pub(crate) fn read(reader: &mut Reader<'_>, mtls: Option<&TlsConfig>) -> Option<HttpListener> {
    let (tls, users) = (read_tls(reader, mtls), read_users(reader));
    let address = reader.text(KEY)?;
    if split_address(&address).is_none() {
        reader.problem(
            KEY,
            "it must be HOST:PORT",
            "write for example 127.0.0.1:9644, or leave it empty to disable the listener",
        );
    }
    Some(HttpListener { address, is_explicit: reader.is_set(KEY), tls, users })
}

fn read_tls(reader: &Reader<'_>, mtls: Option<&TlsConfig>) -> Option<TlsConfig> {
    let secret = |key: &str| reader.text(key).map(Secret::new);
    let keystore = StoreConfig {
        location: Some(PathBuf::from(reader.text(KEYSTORE)?)),
        password: secret("http.listener.ssl.keystore.password"),
        key_password: secret("http.listener.ssl.key.password"),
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
