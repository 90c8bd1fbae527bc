//! The connections to one cluster: metadata, one connection per node, and failover.
//!
//! Each request uses the highest version that both sides support.

mod concurrent;
mod operations;
mod pipelined;
mod pool;
mod probe;
mod route;
mod sticky;
mod timeouts;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use config::ClientSecurity;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use model::{ErrorCode, NodeId};
use net::{ConnectOptions, Connection, Network, SendError, TcpNetwork};
use tokio::time::Instant;
use wire::api::{Api, ApiKey};
use wire::messages::describe_cluster_response::DescribeClusterBroker;
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{
    ApiRequest, ApiVersionsRequest, DescribeClusterRequest, MetadataRequest, MetadataResponse, RequestKind,
    ResponseKind, WireUuid, text, topic,
};

pub use self::operations::within;
pub use self::pipelined::{PipelinedConnection, PipelinedConnections};
pub use self::pool::{ConnectFailure, ConnectionPool, Connector};
use self::pool::{Lease, PooledTransport};
use self::route::Route;
pub use self::route::UnreachableAddresses;
use self::timeouts::Timeouts;
use crate::address::{Address, parse_addresses};
use crate::connection_error::{ConnectionError, ConnectionErrorKind as Kind};
use crate::error::{Error, Resource, Result};
use crate::retry::{PropagationWait, RETRY_BACKOFF, RETRY_TIMEOUT};

/// The timeout of one request. It is longer than a broker's wait for its replicas.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The destination of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    /// Any node.
    Any,
    /// The broker with this id.
    Node(i32),
}

/// The known nodes of a cluster, and the connections to them.
pub struct ClusterClient {
    transport: Transport,
    timeouts: Timeouts,
    bootstrap: Vec<Address>,
    nodes: BTreeMap<i32, Address>,
    connections: BTreeMap<Address, NodeConnection>,
    opened_connections: u64,
    route: Route,
}

/// The source of a client's connections.
#[derive(Clone)]
enum Transport {
    /// The client opens its own connections, and closes them when it is dropped.
    Direct { network: Arc<dyn Network>, uses_sasl: bool },
    /// The client borrows connections from a pool.
    Pooled(PooledTransport),
}

struct NodeConnection {
    connection: Arc<Connection>,
    versions: Arc<BTreeMap<i16, (i16, i16)>>,
    /// Returns a borrowed connection to its pool.
    _lease: Option<Lease>,
}

impl ClusterClient {
    /// Parses `HOST:PORT,...`. Does not connect yet.
    pub fn new(bootstrap: &str, security: &ClientSecurity) -> Result<Self> {
        Self::with_addresses(parse_addresses(bootstrap, "bootstrap server")?.0, security, None)
    }

    /// Loads the key stores. `source` names the origin of `security` in errors.
    pub fn with_addresses(
        addresses: Vec<Address>,
        security: &ClientSecurity,
        source: Option<&str>,
    ) -> Result<Self> {
        Self::on_network(Arc::new(TcpNetwork), addresses, security, source)
    }

    /// Like [`Self::with_addresses`], for a node, whose network may be simulated.
    pub fn on_network(
        network: Arc<dyn Network>,
        addresses: Vec<Address>,
        security: &ClientSecurity,
        source: Option<&str>,
    ) -> Result<Self> {
        let settings = source.map_or("client settings".to_owned(), |source| format!("settings in {source}"));
        let network = tls::secure_network(network, security)
            .map_err(|error| Error::Invalid(format!("cannot apply the {settings}: {error}")))?
            .network;
        Ok(Self {
            transport: Transport::Direct { network, uses_sasl: security.login.is_some() },
            timeouts: Timeouts::COMMAND,
            bootstrap: addresses,
            nodes: BTreeMap::new(),
            connections: BTreeMap::new(),
            opened_connections: 0,
            route: Route::new(source),
        })
    }

    /// Creates a short-lived client with short timeouts, which borrows its connections from `pool`. It prefers the
    /// first of `brokers`. Does not connect yet.
    pub fn pooled(
        pool: &ConnectionPool,
        connector: Arc<dyn Connector>,
        brokers: Vec<(i32, Address)>,
    ) -> Self {
        Self {
            transport: Transport::Pooled(PooledTransport::new(pool, connector)),
            timeouts: Timeouts::INTERACTIVE,
            bootstrap: brokers.iter().map(|(_, address)| address.clone()).collect(),
            nodes: brokers.into_iter().collect(),
            connections: BTreeMap::new(),
            opened_connections: 0,
            route: Route::default(),
        }
    }

    /// Sets the timeout of every request, also for the clients that are derived from this one.
    pub fn with_request_timeout(mut self, timeout: Duration) -> Self {
        (self.timeouts.read, self.timeouts.change) = (timeout, timeout);
        self
    }

    /// Returns the time for which retriable errors are retried.
    pub(crate) fn retry_timeout(&self) -> Duration {
        self.timeouts.retry
    }

    /// Returns the number of connections so far. One that was closed while idle is replaced without an error.
    pub fn opened_connections(&self) -> u64 {
        self.opened_connections
    }

    /// Returns a client for a single node, with the same security settings.
    pub fn for_node(&self, node: Address) -> Self {
        Self {
            transport: self.transport.clone(),
            timeouts: self.timeouts,
            bootstrap: vec![node],
            nodes: BTreeMap::new(),
            connections: BTreeMap::new(),
            opened_connections: 0,
            route: self.route.for_node(),
        }
    }

    /// Sends a request and awaits its response.
    pub fn call<R: ApiRequest>(
        &mut self,
        to: Destination,
        request: R,
    ) -> impl Future<Output = Result<R::Response>> {
        let response = self.send_with_failover(to, request.into());
        response.map(|response| R::response(response?).ok_or_else(Error::unexpected_response))
    }

    /// Like [`Self::call`], but retries while the `code` of the response is retriable. The caller checks the last one.
    pub(crate) async fn call_with_retries<R: ApiRequest + Clone>(
        &mut self,
        to: Destination,
        request: R,
        code: fn(&R::Response) -> i16,
    ) -> Result<R::Response> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            let response = self.call(to, request.clone()).await?;
            if !ErrorCode::from_code(code(&response)).is_retriable() || Instant::now() >= deadline {
                return Ok(response);
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    /// Like [`Self::call`], for callers that handle several APIs.
    pub fn send(
        &mut self,
        to: Destination,
        request: impl Into<RequestKind>,
    ) -> impl Future<Output = Result<ResponseKind>> {
        self.send_with_failover(to, request.into())
    }

    /// Boxed, so that the future of each operation stays small.
    fn send_with_failover(
        &mut self,
        to: Destination,
        request: RequestKind,
    ) -> BoxFuture<'_, Result<ResponseKind>> {
        Box::pin(async move {
            if self.route.is_sticky && to == Destination::Any {
                return self.send_sticky(&request).await.map_err(|error| self.failure(error));
            }
            self.await_startup().await?;
            self.send_to_first(self.candidates(to), &request).await
        })
    }

    /// Sends a request to the first of `addresses` that is reachable.
    async fn send_to_first(
        &mut self,
        addresses: Vec<Address>,
        request: &RequestKind,
    ) -> Result<ResponseKind> {
        let (mut failures, started) = (Vec::new(), Instant::now());
        for address in addresses {
            if started.elapsed() >= self.timeouts.failover {
                break;
            }
            match self.send_to(&address, request).await {
                Ok(response) => return Ok(response),
                Err(error) if error.is_specific_to_node() => {
                    self.connections.remove(&address);
                    failures.push(error);
                }
                Err(error) => return Err(self.failure(error)),
            }
        }
        Err(self.failure(ConnectionError::combine(&failures)))
    }

    /// Returns the version that would be used for a request to this node.
    pub async fn version_for(&mut self, to: Destination, request: &RequestKind) -> Result<i16> {
        self.await_startup().await?;
        let address = self.connect_to_first(to).await.map_err(|error| self.failure(error))?;
        self.connections[&address].version(request).map_err(|error| self.failure(error))
    }

    /// Connects to the first candidate that is reachable, and returns its address.
    async fn connect_to_first(&mut self, to: Destination) -> Result<Address, ConnectionError> {
        if self.route.is_sticky && to == Destination::Any {
            return Box::pin(self.connect_staggered()).await;
        }
        let mut failures = Vec::new();
        for address in self.candidates(to) {
            match self.connection(&address).await {
                Ok(_) => return Ok(address),
                Err(error) if error.is_specific_to_node() => failures.push(error),
                Err(error) => return Err(error),
            }
        }
        Err(ConnectionError::combine(&failures))
    }

    /// Fetches the metadata of these topics, or of all, and updates the nodes' addresses.
    pub async fn metadata(&mut self, topics: Option<&[String]>, create: bool) -> Result<MetadataResponse> {
        let request = metadata_request(topics).with_allow_auto_topic_creation(create);
        let response = self.call(Destination::Any, request).await?;
        for broker in &response.brokers {
            if let Ok(port) = u16::try_from(broker.port) {
                self.nodes.insert(broker.node_id.0, (broker.host.to_string(), port));
            }
        }
        Ok(response)
    }

    /// Returns the destination for topic changes. With ZooKeeper only the controller accepts them; other
    /// clusters name a broker that forwards them. A sticky client stays with its node.
    pub async fn controller(&mut self) -> Result<Destination> {
        if self.route.uses_controllers || self.route.is_sticky {
            return Ok(Destination::Any);
        }
        let id = self.metadata(Some(&[]), false).await?.controller_id.0;
        Ok(if self.nodes.contains_key(&id) { Destination::Node(id) } else { Destination::Any })
    }

    /// Returns the ids of the unfenced brokers.
    pub async fn unfenced_brokers(&mut self) -> Result<Vec<NodeId>> {
        let brokers = self.metadata(Some(&[]), false).await?.brokers;
        let is_unfenced = |id: &&i32| brokers.iter().any(|broker| broker.node_id.0 == **id);
        Ok(self.nodes.keys().filter(is_unfenced).copied().map(NodeId::new).collect())
    }

    /// Returns all registered brokers, including fenced ones.
    pub async fn registered_brokers(&mut self) -> Result<Vec<DescribeClusterBroker>> {
        let request =
            DescribeClusterRequest::default().with_endpoint_type(1).with_include_fenced_brokers(true);
        Ok(self.call(Destination::Any, request).await?.brokers)
    }

    /// Returns the ids of the nodes known so far.
    pub fn node_ids(&self) -> Vec<i32> {
        self.nodes.keys().copied().collect()
    }

    /// Returns the partitions of a topic with their leaders. Waits for leader elections and topic creation.
    pub async fn partitions(&mut self, name: &str, create: bool) -> Result<TopicLeaders> {
        let deadline = Instant::now() + self.timeouts.retry;
        loop {
            let response = self.metadata(Some(&[name.to_owned()]), create).await?;
            let Some(found) = response.topics.into_iter().next() else {
                return Err(Error::unexpected_response());
            };
            let code = ErrorCode::from_code(found.error_code);
            let leaderless = found.partitions.iter().any(|partition| partition.leader_id.0 < 0);
            let missing = code == ErrorCode::UnknownTopicOrPartition && !create;
            if code.is_error() && (missing || !code.is_retriable()) {
                return Err(Resource::topic(name).error("find the topic", code, None));
            }
            if !code.is_error() && !leaderless {
                let leaders = found
                    .partitions
                    .iter()
                    .map(|partition| (partition.partition_index, partition.leader_id.0));
                return Ok(TopicLeaders { id: found.topic_id, leaders: leaders.collect() });
            }
            if Instant::now() >= deadline {
                let cause = if leaderless { ErrorCode::LeaderNotAvailable } else { code };
                return Err(Resource::topic(name).error("find the leaders of", cause, None));
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    /// Waits until new topics appear in a broker's metadata, which lags the controller's and may still hold older
    /// topics of the same names. A timeout is not an error: the topics exist.
    pub async fn await_created(&mut self, created: &BTreeMap<String, WireUuid>) -> Result {
        let names: Vec<String> = created.keys().cloned().collect();
        // Kafka before 2.8 has no topic ids.
        let has_ids = created.values().all(|id| !id.is_nil());
        let propagation = PropagationWait::start();
        while has_ids && !names.is_empty() && !self.route.uses_controllers {
            let response = self.metadata(Some(&names), false).await?;
            let is_visible = |id: &WireUuid| {
                response.topics.iter().any(|topic| topic.topic_id == *id && topic.error_code == 0)
            };
            if created.values().all(is_visible) || !propagation.next_poll().await {
                break;
            }
        }
        Ok(())
    }

    fn candidates(&self, to: Destination) -> Vec<Address> {
        match to {
            Destination::Node(id) => self.nodes.get(&id).cloned().into_iter().collect(),
            Destination::Any => {
                // Connected nodes come first, so a dead bootstrap server is tried once. The order is stable, because
                // another node's metadata may be older.
                let known = self.bootstrap.iter().chain(self.nodes.values());
                let connected = known.clone().filter(|address| self.connections.contains_key(address));
                let mut all: Vec<Address> = Vec::new();
                for address in connected.chain(known).cloned() {
                    if !all.contains(&address) {
                        all.push(address);
                    }
                }
                all
            }
        }
    }

    async fn send_to(
        &mut self,
        address: &Address,
        request: &RequestKind,
    ) -> Result<ResponseKind, ConnectionError> {
        let timeout = self.timeouts.for_request(request);
        let link = self.connection(address).await?;
        let version = link.version(request)?;
        let response = link.connection.send(version, request.clone(), timeout).await;
        match (response, &self.transport) {
            (Err(error @ SendError::Closed { .. }), Transport::Direct { network, uses_sasl: false }) => {
                Err(ConnectionError::after_close(network.as_ref(), address, &error).await)
            }
            (response, _) => response.map_err(|error| Kind::Unreachable.error(error.to_string())),
        }
    }

    async fn connection(&mut self, address: &Address) -> Result<&NodeConnection, ConnectionError> {
        let is_open = self.connections.get(address).is_some_and(NodeConnection::is_usable);
        if !is_open {
            let link = match self.open(address).await {
                Ok(link) => link,
                Err(error) => return Err(Box::pin(self.explain(address, error)).await),
            };
            self.note_connected(address);
            self.connections.insert(address.clone(), link);
            self.opened_connections += 1;
        }
        Ok(&self.connections[address])
    }

    async fn open(&self, address: &Address) -> Result<NodeConnection, ConnectionError> {
        match &self.transport {
            Transport::Direct { network, .. } => {
                Box::pin(NodeConnection::open(network.as_ref(), address, self.timeouts)).await
            }
            Transport::Pooled(pool) => pool.borrow(address, self.timeouts).await,
        }
    }
}

/// Builds a request for these topics, or for all, that creates none.
pub(crate) fn metadata_request(names: Option<&[String]>) -> MetadataRequest {
    let by_name = |name: &String| MetadataRequestTopic::default().with_name(Some(topic(name)));
    MetadataRequest::default()
        .with_topics(names.map(|names| names.iter().map(by_name).collect()))
        .with_allow_auto_topic_creation(false)
}

fn api_versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(text("kastle"))
        .with_client_software_version(text(env!("CARGO_PKG_VERSION")))
}

/// The id and partition leaders of a topic.
#[derive(Clone, Debug, Default)]
pub struct TopicLeaders {
    /// The topic's id.
    pub id: WireUuid,
    /// The leader of each partition.
    pub leaders: BTreeMap<i32, i32>,
}

impl NodeConnection {
    async fn open(
        network: &dyn Network,
        (host, port): &Address,
        timeouts: Timeouts,
    ) -> Result<Self, ConnectionError> {
        let options = ConnectOptions { connect_timeout: timeouts.connect, ..ConnectOptions::default() };
        Self::negotiate(Connection::connect(network, host, *port, &options).await?, timeouts.read).await
    }

    /// Fetches the node's API versions.
    async fn negotiate(connection: Connection, timeout: Duration) -> Result<Self, ConnectionError> {
        let unreachable = |cause: String| ConnectionError {
            may_be_another_protocol: true,
            ..Kind::Unreachable.error(cause)
        };
        let mut version = 3;
        loop {
            let response = connection
                .send(version, api_versions_request(), timeout)
                .await
                .map_err(|error| ConnectionError::from_handshake(&connection, &error))?;
            let ResponseKind::ApiVersions(response) = response else {
                return Err(unreachable("the server does not use the Kafka protocol".to_owned()));
            };
            match ErrorCode::from_code(response.error_code) {
                ErrorCode::None => {
                    let ranges =
                        response.api_keys.iter().map(|api| (api.api_key, (api.min_version, api.max_version)));
                    let versions = Arc::new(ranges.collect());
                    return Ok(Self { connection: Arc::new(connection), versions, _lease: None });
                }
                ErrorCode::UnsupportedVersion if version > 0 => version = 0,
                code => return Err(unreachable(format!("{} returned {}", connection.peer(), code.name()))),
            }
        }
    }

    /// Whether the connection is open, and its SASL session lasts for another request.
    fn is_usable(&self) -> bool {
        !self.connection.is_closed() && !self.connection.expires_soon()
    }

    fn version(&self, request: &RequestKind) -> Result<i16, ConnectionError> {
        let api = wire::request::api_of(request).and_then(Api::of);
        let Some(api) = api else {
            return Err(Kind::Unsupported.error("cannot send the request: unknown API".to_owned()));
        };
        let &(min, max) = self.versions.get(&(api.key as i16)).ok_or_else(|| {
            let (peer, name) = (self.connection.peer(), api.name);
            match self.versions.contains_key(&(ApiKey::Produce as i16)) {
                true => Kind::Unsupported.error(format!(
                    "cannot send the request: {peer} does not support {name}; use a newer node"
                )),
                false => Kind::NotBroker.error(format!(
                    "cannot send the request: {peer} is a controller listener, which does not support {name}"
                )),
            }
        })?;
        let own_max = if has_topic_ids(request) { api.max } else { api.client_max() };
        let version = max.min(own_max);
        if version < min.max(api.min) {
            let own_min = api.min;
            let peer = self.connection.peer();
            return Err(Kind::Unsupported.error(format!(
                "cannot send the request: {peer} supports {} in versions {min} to {max}, this tool {own_min} to {own_max}; use \
                 tools and nodes of closer releases",
                api.name
            )));
        }
        Ok(version)
    }
}

/// Whether this is a commit that has topic IDs beside the names, and so is valid in every version.
fn has_topic_ids(request: &RequestKind) -> bool {
    matches!(request, RequestKind::OffsetCommit(commit) if commit.topics.iter().all(|it| !it.topic_id.is_nil()))
}
