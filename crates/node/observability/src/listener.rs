//! An HTTP listener (`http.listener` or `schema.registry.listener`): its address, TLS and basic authentication.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use config::{HttpListener, Secret};
use net::{Listener, Network, Stream};
use node_setup::resources::ListenError;
use subtle::{Choice, ConstantTimeEq};
use tls::PeerCertificates;

/// An ephemeral port on the loopback interface.
const EPHEMERAL_ADDRESS: &str = "127.0.0.1:0";

/// The bound HTTP listener, with its security settings.
pub struct HttpAcceptor {
    pub(crate) listener: Box<dyn Listener>,
    pub(crate) security: HttpSecurity,
    /// The config key of its address.
    pub(crate) key: &'static str,
    address: SocketAddr,
}

/// TLS and authentication settings of the listener.
#[derive(Clone)]
pub(crate) struct HttpSecurity {
    /// `None` for plain HTTP.
    tls: Option<Arc<tls::Server>>,
    /// Base64-encoded `name:password` pairs for basic authentication (RFC 7617). If empty, no authentication
    /// is required.
    credentials: Arc<[String]>,
}

/// Binds `http.listener`, and logs its address.
pub async fn listen(config: &HttpListener, network: &dyn Network) -> Result<HttpAcceptor, ListenError> {
    let acceptor = bind(config, network).await?;
    tracing::info!("metrics and health checks: {}/", acceptor.url());
    if let Some(warning) = exposure_warning(acceptor.address, config.tls.is_some(), !config.users.is_empty())
    {
        tracing::warn!("{warning}");
    }
    Ok(acceptor)
}

/// Binds the configured address. If that is a default and its port is in use, for example by another node on this
/// machine, binds an ephemeral port instead.
pub async fn bind(config: &HttpListener, network: &dyn Network) -> Result<HttpAcceptor, ListenError> {
    let key = config.key;
    let tls = config.tls.as_ref().map(tls::Server::open_deferring_validation).transpose();
    let tls = tls.map_err(|error| ListenError::Certificate(key, error))?;
    let bound = match network.bind(&config.address).await {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse && !config.is_explicit => {
            network.bind(EPHEMERAL_ADDRESS).await
        }
        bound => bound,
    };
    let bound = bound.and_then(|listener| Ok((listener.local_addr()?, listener)));
    let (address, listener) =
        bound.map_err(|cause| ListenError::Address { key, address: config.address.clone(), cause })?;
    let security = HttpSecurity { tls: tls.map(Arc::new), credentials: credentials(&config.users) };
    Ok(HttpAcceptor { listener, security, key, address })
}

/// Returns a warning if the listener is reachable from other hosts without TLS or authentication.
fn exposure_warning(address: SocketAddr, has_tls: bool, has_users: bool) -> Option<String> {
    let exposure = match (has_tls, has_users) {
        _ if address.ip().is_loopback() => return None,
        (true, true) => return None,
        (false, true) => "passwords and metrics are sent in plain text",
        (_, false) => "topic and group names can be read without authentication",
    };
    let lines = [
        ("http.listener.ssl.keystore.location=FILE", has_tls),
        ("http.listener.users=NAME:PASSWORD", has_users),
    ];
    let missing = lines.iter().filter(|(_, is_set)| !is_set).map(|(line, _)| *line);
    let missing = missing.collect::<Vec<_>>().join(" and ");
    let port = address.port();
    Some(format!(
        "metrics on {address}: {exposure}; add {missing} to the node's configuration, or set \
         http.listener=127.0.0.1:{port}"
    ))
}

fn credentials(users: &BTreeMap<String, Secret>) -> Arc<[String]> {
    users.iter().map(|(name, password)| STANDARD.encode(format!("{name}:{}", password.reveal()))).collect()
}

impl HttpAcceptor {
    /// Returns the bound address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the scheme and the bound address, without a trailing slash.
    pub fn url(&self) -> String {
        format!("{}://{}", if self.security.tls.is_some() { "https" } else { "http" }, self.address)
    }

    /// Returns the TLS configuration, if the listener uses TLS.
    pub fn tls(&self) -> Option<Arc<tls::Server>> {
        self.security.tls.clone()
    }
}

impl HttpSecurity {
    /// Performs the TLS handshake, if the listener uses TLS. Also returns the client's certificates.
    pub(crate) async fn handshake(
        &self,
        stream: Box<dyn Stream>,
    ) -> io::Result<(Box<dyn Stream>, Option<PeerCertificates>)> {
        match &self.tls {
            Some(tls) => {
                tls.accept(stream).await.map(|accepted| (accepted.stream, accepted.peer_certificates))
            }
            None => Ok((stream, None)),
        }
    }

    /// Whether `http.listener.users` is set.
    pub(crate) fn has_users(&self) -> bool {
        !self.credentials.is_empty()
    }

    /// Whether the `Authorization` header has valid credentials. The time taken does not depend on which user
    /// matches.
    pub(crate) fn is_authenticated(&self, authorization: Option<&[u8]>) -> bool {
        if !self.has_users() {
            return true;
        }
        let encoded = authorization.and_then(|header| header.split_at_checked("Basic ".len()));
        let Some((_, encoded)) = encoded.filter(|(scheme, _)| scheme.eq_ignore_ascii_case(b"Basic ")) else {
            return false;
        };
        let matches = |expected: &String| expected.as_bytes().ct_eq(encoded.trim_ascii());
        self.credentials.iter().map(matches).fold(Choice::from(0), |left, right| left | right).into()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{HttpSecurity, exposure_warning};

    #[test]
    fn only_matching_names_and_passwords_are_accepted() {
        // ann:one and bob:two
        let credentials = Arc::new(["YW5uOm9uZQ==".to_owned(), "Ym9iOnR3bw==".to_owned()]);
        let security = HttpSecurity { tls: None, credentials };
        let accepts = |authorization: &str| security.is_authenticated(Some(authorization.as_bytes()));
        assert!(accepts("Basic YW5uOm9uZQ==") && accepts("basic  Ym9iOnR3bw== "));
        // A wrong password (ann:two), missing or truncated credentials, and another scheme.
        for wrong in ["Basic YW5uOnR3bw==", "Basic ", "Basic", "", "Basic YW5uOm9uZQ", "Bearer YW5uOm9uZQ=="]
        {
            assert!(!accepts(wrong), "{wrong}");
        }
        assert!(!security.is_authenticated(None));
        assert!(HttpSecurity { tls: None, credentials: Arc::new([]) }.is_authenticated(None));
    }

    #[test]
    fn a_remotely_reachable_listener_without_tls_or_users_causes_a_warning() {
        let warning = |address: &str, has_tls, has_users| {
            exposure_warning(address.parse().expect("valid address"), has_tls, has_users)
        };
        assert_eq!(warning("127.0.0.1:9644", false, false), None);
        assert_eq!(warning("0.0.0.0:9644", true, true), None);
        assert_eq!(
            warning("0.0.0.0:9644", false, false).as_deref(),
            Some(
                "metrics on 0.0.0.0:9644: topic and group names can be read without authentication; add \
                 http.listener.ssl.keystore.location=FILE and http.listener.users=NAME:PASSWORD to the \
                 node's configuration, or set http.listener=127.0.0.1:9644"
            )
        );
        let tls_only = warning("[::]:9644", true, false).expect("a warning about missing users");
        assert!(!tls_only.contains("ssl") && tls_only.contains("add http.listener.users="), "{tls_only}");
        let users_only = warning("[::]:9644", false, true).expect("a warning about missing TLS");
        assert!(
            users_only.contains("plain text; add http.listener.ssl.keystore.location=FILE to"),
            "{users_only}"
        );
    }
}
