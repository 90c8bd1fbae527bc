//! Connects the operator to a cluster over mTLS, with credentials that stay in memory.
//!
//! No call retries, because the reconcilers do. Their changes are idempotent, so a call whose response was lost can be
//! repeated. A broker responds from its own metadata, which may lag behind a change that the controller has committed.

use std::sync::Arc;

use client::{Address, ClusterClient, ConnectFailure, Connector, Error};
use config::Properties;
use futures_util::future::BoxFuture;
use net::{ConnectOptions, Connection, Network, TcpNetwork};

const CLIENT_ID: &str = "kastle-operator";

/// A client certificate with its key, and the CAs that sign the nodes' certificates.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The trusted certificates.
    pub ca_pem: String,
    /// The certificate chain.
    pub certificate_pem: String,
    /// The private key.
    pub key_pem: String,
}

struct TlsConnector(Arc<dyn Network>);

impl Credentials {
    /// Creates a client that stays with one of `bootstrap`, so that its reads do not go back in time.
    pub fn client(&self, bootstrap: Vec<Address>) -> client::Result<ClusterClient> {
        Ok(ClusterClient::sticky(Arc::new(TlsConnector(tls_network(self)?)), bootstrap))
    }
}

impl Connector for TlsConnector {
    /// A connector shares its pool with no other.
    fn identity(&self) -> Vec<u8> {
        Vec::new()
    }

    fn connect<'a>(&'a self, (host, port): &'a Address) -> BoxFuture<'a, Result<Connection, ConnectFailure>> {
        Box::pin(async move {
            let options = ConnectOptions { client_id: CLIENT_ID.to_owned(), ..ConnectOptions::default() };
            let connection = Connection::connect(self.0.as_ref(), host, *port, &options).await;
            connection.map_err(|error| ConnectFailure::Unreachable(error.to_string()))
        })
    }
}

fn tls_network(credentials: &Credentials) -> client::Result<Arc<dyn Network>> {
    let invalid = |cause: String| Error::Invalid(format!("cannot use the operator's certificate: {cause}"));
    let values = [
        ("security.protocol", "SSL"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.certificate.chain", &credentials.certificate_pem),
        ("ssl.keystore.key", &credentials.key_pem),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", &credentials.ca_pem),
    ];
    let values = values.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let security =
        config::client_security(&Properties::from_overrides("the Secret", &values)).map_err(invalid)?;
    let secured = tls::secure_network(Arc::new(TcpNetwork), &security);
    Ok(secured.map_err(|error| invalid(error.to_string()))?.network)
}
