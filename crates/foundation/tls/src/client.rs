//! TLS for outgoing connections.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use config_types::TlsConfig;
use net::{Listener, Network, Stream};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;

use crate::identity::ClientIdentities;
use crate::reload::Reloadable;
use crate::stream::{JoinedHalves, SecureStream};
use crate::{TlsError, stores, suites, trust};

/// A network whose outgoing connections use TLS.
pub struct Client {
    network: Arc<dyn Network>,
    config: Reloadable<ClientConfig>,
}

impl Client {
    /// Secures the connections of `network`.
    pub fn open(network: Arc<dyn Network>, config: &TlsConfig) -> Result<Self, TlsError> {
        Ok(Self { network, config: Reloadable::new(config, client_config)? })
    }

    /// Switches to the stores of `to`, as [`Server::change`](crate::Server::change) does.
    pub fn change(&self, to: &TlsConfig) -> Result<bool, TlsError> {
        self.config.change(to)
    }
}

#[async_trait]
impl Network for Client {
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.network.bind(address).await
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>> {
        self.handshake(host, self.network.connect(host, port).await?).await
    }

    async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        self.network.resolve(host, port).await
    }

    async fn connect_at(&self, host: &str, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        self.handshake(host, self.network.connect_at(host, address).await?).await
    }
}

impl Client {
    async fn handshake(&self, host: &str, stream: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        let (peer, local) = (stream.peer_addr(), stream.local_addr());
        let (read, write) = stream.split()?;
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "the host name is not valid for TLS"))?;
        let stream =
            TlsConnector::from(self.config.get()).connect(name, JoinedHalves::new(read, write)).await;
        let stream = stream.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => io::Error::new(
                error.kind(),
                "the server closed the connection during the TLS handshake; check that this is a TLS \
                     port",
            ),
            _ => error,
        })?;
        Ok(Box::new(SecureStream { stream: stream.into(), peer, local }))
    }
}

/// Builds the client side of TLS from the key store, truststore and protocol settings.
pub fn client_config(config: &TlsConfig) -> Result<ClientConfig, TlsError> {
    let (provider, versions) = suites::allowed(&config.protocols, &config.cipher_suites)?;
    let verifier = trust::read(config, &provider)?.server_verifier(config.checks_host);
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_protocol_versions(&versions)?;
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    Ok(builder.with_client_cert_resolver(Arc::new(ClientIdentities::new(stores::identities(config)?))))
}
