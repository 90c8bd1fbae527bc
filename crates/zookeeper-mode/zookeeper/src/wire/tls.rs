//! TLS for connections to ZooKeeper, with the same key stores and certificate checks as between nodes.

use std::io;
use std::sync::Arc;

use config_types::TlsConfig;
use rustls::pki_types::ServerName;
use rustls::{CertificateError, Error};
use tls::TlsError;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::jute::invalid;

/// Loads the key store and truststore. An error names the `zookeeper.ssl.*` setting.
pub(super) fn connector(config: &TlsConfig) -> Result<TlsConnector, String> {
    let config = tls::client_config(config).map_err(|error| match error {
        TlsError::Store(error) => error.with_key_prefix("zookeeper.").to_string(),
        other => other.to_string(),
    })?;
    Ok(TlsConnector::from(Arc::new(config)))
}

/// Performs the TLS handshake with `host`.
pub(super) async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    connector: &TlsConnector,
    host: &str,
    stream: S,
) -> io::Result<TlsStream<S>> {
    let name =
        ServerName::try_from(host.to_owned()).map_err(|_| invalid("the host name is not valid for TLS"))?;
    connector.connect(name, stream).await.map_err(|error| {
        let advice = match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
            Some(Error::InvalidCertificate(reason)) => advice(reason),
            None if error.kind() == io::ErrorKind::UnexpectedEof => {
                "; check that this is ZooKeeper's TLS port"
            }
            _ => "",
        };
        io::Error::new(error.kind(), format!("{error}{advice}"))
    })
}

fn advice(reason: &CertificateError) -> &'static str {
    match reason {
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "; an empty `zookeeper.ssl.endpoint.identification.algorithm` turns this check off"
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "",
        _ => "; check `zookeeper.ssl.truststore.location`",
    }
}
