//! Connections of the admin client, and the choice of the node that gets a request.
//!
//! Requests stay with one node until it fails, so that successive reads do not go back in time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use config::Properties;
use futures_util::future::select_ok;
use locks::{Mutex, MutexGuard};
use net::{ConnectOptions, Connection, Network, TcpNetwork};
use wire::api::Api;
use wire::messages::{RequestKind, ResponseKind};

use super::error::KafkaError;

/// The time for which the controller may work on a request. It is shorter than [`REQUEST_TIMEOUT`], so that its error
/// arrives.
pub(super) const OPERATION_TIMEOUT_MS: i32 = 12_000;
/// The number of topics or users in one request. It bounds the memory of a response: a topic has 40 configs.
pub(super) const BATCH_MAX: usize = 200;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before the next bootstrap address is tried in parallel. The address of a deleted pod drops packets.
const CONNECT_STAGGER: Duration = Duration::from_millis(200);

type Address = (String, u16);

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

/// An admin client for one cluster. Clones share their connections.
#[derive(Clone)]
pub struct Admin {
    network: Arc<dyn Network>,
    bootstrap: Arc<[Address]>,
    connections: Arc<Mutex<BTreeMap<Address, Arc<Connection>>>>,
    /// The index in `bootstrap` of the node that gets the next request.
    current: Arc<Mutex<usize>>,
}

/// Sends a request, and extracts the response of the same API.
macro_rules! call {
    ($admin:expr, $api:ident, $request:expr) => {
        match $admin.send(wire::messages::RequestKind::$api($request)).await? {
            wire::messages::ResponseKind::$api(response) => response,
            _ => return Err($crate::kafka::error::KafkaError::malformed("it belongs to another API")),
        }
    };
}
pub(super) use call;

impl Admin {
    /// Creates a client that uses mTLS with `credentials`, or plaintext without. It does not connect yet.
    pub fn new(bootstrap: Vec<(String, u16)>, credentials: Option<&Credentials>) -> Result<Self, KafkaError> {
        let network =
            credentials.map_or_else(|| Ok(Arc::new(TcpNetwork) as Arc<dyn Network>), tls_network)?;
        Ok(Self {
            network,
            bootstrap: bootstrap.into(),
            connections: Arc::default(),
            current: Arc::default(),
        })
    }

    /// Returns a client that sends all requests to one listener of one node.
    pub fn at(&self, host: &str, port: u16) -> Self {
        Self { bootstrap: [(host.to_owned(), port)].into(), current: Arc::default(), ..self.clone() }
    }

    /// Returns a client with its own connections, whose requests do not queue behind an unanswered one.
    pub fn reconnected(&self) -> Self {
        Self { connections: Arc::default(), ..self.clone() }
    }

    /// Prefers another node from now on. Call it when the current one may have stale metadata.
    pub fn switch_node(&self) {
        let mut current = lock(&self.current);
        *current = (*current + 1) % self.bootstrap.len().max(1);
    }

    pub(super) fn send(
        &self,
        request: RequestKind,
    ) -> impl Future<Output = Result<ResponseKind, KafkaError>> + Send + '_ {
        // Boxed, so that the future of each call stays small.
        Box::pin(async move {
            let api = wire::request::api_of(&request).and_then(Api::of).expect("Kastle serves the API");
            let connection = self.any_connection().await?;
            let response = async {
                let version =
                    connection.negotiate(api.key, api.min..=api.client_max(), CONNECT_TIMEOUT).await?;
                connection.send(version, request, REQUEST_TIMEOUT).await
            };
            response.await.map_err(|error| {
                self.switch_node();
                KafkaError::Unreachable(format!("cannot send {}: {error}", api.name))
            })
        })
    }

    async fn any_connection(&self) -> Result<Arc<Connection>, KafkaError> {
        let (first, count) = (*lock(&self.current), self.bootstrap.len());
        if count == 0 {
            return Err(KafkaError::Unreachable("the cluster has no node to connect to".to_owned()));
        }
        let attempts = (0..count).map(|position| {
            Box::pin(async move {
                if position > 0 {
                    tokio::time::sleep(CONNECT_STAGGER * position as u32).await;
                }
                let index = (first + position) % count;
                Ok::<_, KafkaError>((index, self.connection(&self.bootstrap[index]).await?))
            })
        });
        let ((index, connection), _) = select_ok(attempts.collect::<Vec<_>>()).await?;
        *lock(&self.current) = index;
        Ok(connection)
    }

    async fn connection(&self, address: &Address) -> Result<Arc<Connection>, KafkaError> {
        let open = {
            let mut connections = lock(&self.connections);
            connections.retain(|_, connection| !connection.is_closed());
            connections.get(address).cloned()
        };
        if let Some(connection) = open {
            return Ok(connection);
        }
        let options = ConnectOptions {
            client_id: "kastle-operator".to_owned(),
            connect_timeout: CONNECT_TIMEOUT,
            ..ConnectOptions::default()
        };
        let connection = Connection::connect(self.network.as_ref(), &address.0, address.1, &options).await;
        let connection = Arc::new(connection.map_err(|error| KafkaError::Unreachable(error.to_string()))?);
        lock(&self.connections).insert(address.clone(), connection.clone());
        Ok(connection)
    }
}

fn tls_network(credentials: &Credentials) -> Result<Arc<dyn Network>, KafkaError> {
    let invalid =
        |cause: String| KafkaError::Invalid(format!("cannot use the operator's certificate: {cause}"));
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

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("the lock is not poisoned")
}
