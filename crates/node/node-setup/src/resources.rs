//! Opens the key stores, keytabs and endpoints that a node's configuration names.
//!
//! A node calls these functions at its start. A migration calls the same ones while Kafka still serves, so they write
//! nothing.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use config::{Listener, NodeConfig, SaslConfig, TelemetryConfig};
use disk::Disk;
use net::{Blocking, Network};
use tls::{Endpoint, TlsError, TokenValidator};

/// The timeout of one request to an OpenTelemetry collector.
const OTLP_TIMEOUT: Duration = Duration::from_secs(10);

/// The TLS and SASL components of a listener. Each is `None` if the listener does not use it.
pub struct ListenerResources {
    pub tls: Option<tls::Server>,
    pub sasl: Option<SaslConfig>,
    pub tokens: Option<TokenValidator>,
    pub kerberos: Option<kerberos::Acceptor>,
}

/// The reason why a resource of a node is unusable.
#[derive(Debug, thiserror::Error)]
pub enum ResourceError {
    /// A listener's address cannot be bound.
    #[error("cannot listen on {address} (listener {listener}): {source}; {advice}")]
    Bind {
        /// The listener.
        listener: String,
        /// The listener's address.
        address: String,
        /// The IO error.
        source: io::Error,
        /// Advice for the operator.
        advice: &'static str,
    },
    /// A listener's TLS settings are unusable.
    #[error("cannot configure TLS for listener {listener}: {source}")]
    Tls {
        /// The listener.
        listener: String,
        /// The cause.
        source: TlsError,
    },
    /// A listener's Kerberos settings are unusable.
    #[error("cannot configure GSSAPI for listener {listener}: {source}")]
    Kerberos {
        /// The listener.
        listener: String,
        /// The cause.
        source: kerberos::KerberosError,
    },
    /// The Kerberos settings for outgoing connections are unusable.
    #[error("cannot configure GSSAPI for connections to other nodes: {0}")]
    OutgoingKerberos(kerberos::KerberosError),
    /// The remote storage settings are invalid.
    #[error("cannot configure the remote storage: {source}")]
    RemoteStorage {
        /// The invalid setting.
        source: remote_storage::OpenError,
    },
    /// The TLS settings for outgoing connections are unusable.
    #[error("cannot configure TLS for connections to other nodes: {source}")]
    OutgoingTls {
        /// The cause.
        source: TlsError,
    },
}

/// The reason why an HTTP listener cannot open.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// The address cannot be bound.
    #[error("cannot listen on {address} ({key}): {cause}; choose another port, or remove the setting")]
    Address {
        /// The config key of the address.
        key: &'static str,
        /// The configured address.
        address: String,
        /// The error from the operating system.
        cause: io::Error,
    },
    /// The certificate cannot be loaded.
    #[error("{0}: {1}")]
    Certificate(&'static str, #[source] TlsError),
}

/// Returns every error of the Kafka listeners, the connections to other nodes and the remote storage. Must be called
/// inside a runtime.
pub fn check(config: &NodeConfig, network: &Arc<dyn Network>, disk: Arc<dyn Disk>) -> Vec<ResourceError> {
    let listeners = config.listeners.iter();
    let mut errors: Vec<ResourceError> =
        listeners.filter_map(|listener| open_listener(config, network, listener).err()).collect();
    let to_brokers = config.roles.is_broker().then_some(&config.security.to_brokers);
    for security in [&config.security.to_controllers].into_iter().chain(to_brokers) {
        errors.extend(connector(network, security).err());
    }
    if let Some(remote) = &config.remote {
        let opened = remote_storage::open(&remote.location, disk, Blocking::Threads);
        errors.extend(opened.err().map(|source| ResourceError::RemoteStorage { source }));
    }
    errors
}

/// Builds a listener's TLS and SASL components.
pub fn open_listener(
    config: &NodeConfig,
    network: &Arc<dyn Network>,
    listener: &Listener,
) -> Result<ListenerResources, ResourceError> {
    let config::ListenerSecurity { tls, sasl } =
        config.security.listeners.get(&listener.name).cloned().unwrap_or_default();
    assert_eq!(
        sasl.is_some(),
        listener.protocol.has_sasl(),
        "the SASL settings must match the security protocol"
    );
    assert_eq!(
        tls.is_some(),
        listener.protocol.has_tls(),
        "the TLS settings must match the security protocol"
    );
    let tls_error = |source| ResourceError::Tls { listener: listener.name.clone(), source };
    let tls = tls.as_ref().map(tls::Server::open).transpose().map_err(tls_error)?;
    let tokens = sasl.as_ref().and_then(|sasl| sasl.tokens.as_ref());
    let tokens = tokens.map(|tokens| TokenValidator::open(tokens, network)).transpose().map_err(tls_error)?;
    let kerberos = sasl.as_ref().and_then(|sasl| sasl.kerberos.as_ref());
    let kerberos = kerberos.map(kerberos::Acceptor::open).transpose();
    let kerberos =
        kerberos.map_err(|source| ResourceError::Kerberos { listener: listener.name.clone(), source })?;
    Ok(ListenerResources { tls, sasl, tokens, kerberos })
}

/// Builds the network for connections to other nodes.
pub fn connector(
    network: &Arc<dyn Network>,
    security: &config::ClientSecurity,
) -> Result<tls::SecuredNetwork, ResourceError> {
    tls::secure_network(network.clone(), security).map_err(|source| match source {
        TlsError::Kerberos(source) => ResourceError::OutgoingKerberos(source),
        source => ResourceError::OutgoingTls { source },
    })
}

/// Returns `/v1/{path}` of the configured OpenTelemetry collector.
pub fn otlp_endpoint(
    config: &TelemetryConfig,
    path: &str,
    network: Arc<dyn Network>,
) -> Result<Endpoint, TlsError> {
    let url = format!("{}/v1/{path}", config.endpoint);
    Endpoint::open(("otlp.endpoint", &url), network, &config.tls, OTLP_TIMEOUT)
}

/// Explains why a listener's address cannot be bound.
pub async fn bind_error(
    network: &dyn Network,
    listener: &Listener,
    address: String,
    source: io::Error,
) -> ResourceError {
    let advice = match source.kind() {
        io::ErrorKind::AddrInUse if !has_other_listener(network, listener).await => {
            "no process listens there, but an outgoing connection uses this port or did within the last \
             minute; retry in a minute, or choose a port outside net.ipv4.ip_local_port_range"
        }
        io::ErrorKind::AddrInUse => {
            "another process listens there: stop it, or choose another port in listeners"
        }
        io::ErrorKind::AddrNotAvailable => {
            "this machine has no such address: use a local address in listeners, and the external one in \
             advertised.listeners"
        }
        io::ErrorKind::PermissionDenied => "ports below 1024 require privileges: choose a higher one",
        _ => "check listeners",
    };
    ResourceError::Bind { listener: listener.name.clone(), address, source, advice }
}

/// Whether another process listens on this listener's address.
async fn has_other_listener(network: &dyn Network, listener: &Listener) -> bool {
    let host = if listener.host.is_empty() { "localhost" } else { &listener.host };
    let error_kind = network.connect(host, listener.port).await.err().map(|error| error.kind());
    error_kind != Some(io::ErrorKind::ConnectionRefused)
}
