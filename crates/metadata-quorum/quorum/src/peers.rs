//! Peer addresses and request routing, shared by the transport's client and server.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use locks::{Mutex, MutexGuard};
use model::recovery::is_metadata_gap;
use model::{ClusterId, DirectoryId, LeaderEpoch, NodeId, Offset, Timestamp, is_planted};
use net::{Clock, ConnectError, ConnectOptions, Connection, Dialer, LogLimiter, Network};
use private_rpc::quorum::Route;
use tokio::time::Instant;

use crate::contact::LeaderContact;
use crate::links::{Link, Links};
use crate::rollback_guard::RollbackGuard;
use crate::voters::{Endpoint, Voter, Voters};

/// Larger than any response a voter sends.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// Election timeouts that a connection for a single purpose may take to set up: enough for TLS and SASL between regions.
pub(crate) const SETUP_TIMEOUTS_MAX: u32 = 5;
/// The maximum number of distinct rejection reasons that are tracked; more than well-behaved peers produce.
const REASONS_MAX: usize = 100;
/// The number of fast elections after a leader's death before the regular election timeout takes over.
/// Several may be needed, because the first candidate's log may be too short.
pub(crate) const FAST_ELECTIONS_MAX: i32 = 4;

/// The recipient at a bootstrap address, whose node id is not known.
pub(crate) const ANY_NODE: NodeId = NodeId::new(-1);

/// The addresses and contact state of the peers.
pub(crate) struct Peers {
    pub(crate) node: NodeId,
    pub(crate) directory: DirectoryId,
    pub(crate) cluster: ClusterId,
    pub(crate) listener: String,
    network: Arc<dyn Network>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) timeout: Duration,
    pub(crate) retry_backoff: Duration,
    /// The static voters. Their addresses come from the configuration, because the log has none.
    configured: Option<Voters>,
    /// Returns the end offset of this node's log.
    pub(crate) log_end: Box<dyn Fn() -> Offset + Send + Sync>,
    /// The last append or heartbeat received from a leader.
    pub(crate) contact: LeaderContact,
    pub(crate) links: Links,
    /// For each follower: the epoch and the send time of the latest append or heartbeat that it acknowledged.
    acknowledged: Mutex<BTreeMap<NodeId, (LeaderEpoch, Instant)>>,
    rollback_guard: Mutex<RollbackGuard>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The voters in the log.
    voters: Voters,
    /// Addresses that voters announced and the log does not have yet.
    announced: BTreeMap<NodeId, Endpoint>,
    /// The most advanced recovered log that a peer reported.
    recovered: Option<RecoveredPosition>,
    /// The epoch of the latest leader that is known to be dead.
    dead_leader: Option<LeaderEpoch>,
    /// When each peer last responded, even if with a rejection.
    last_contact: BTreeMap<NodeId, Timestamp>,
    /// Rate limiters for logging rejections, sent and received, by reason. A reason can recur many times a
    /// second.
    rejections: BTreeMap<String, LogLimiter>,
}

/// The parameters of [`Peers::new`].
pub(crate) struct PeersOptions {
    pub(crate) node: NodeId,
    pub(crate) directory: DirectoryId,
    pub(crate) cluster: ClusterId,
    pub(crate) listener: String,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) timeout: Duration,
    pub(crate) retry_backoff: Duration,
    pub(crate) configured: Option<Voters>,
    pub(crate) log_end: Box<dyn Fn() -> Offset + Send + Sync>,
}

/// A position that the log of a recovered quorum has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RecoveredPosition {
    pub(crate) end: Offset,
    pub(crate) epoch: LeaderEpoch,
}

/// The reason that a request is misrouted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RouteError {
    #[error("the request has no sender or recipient")]
    Missing,
    #[error(
        "this node is in cluster {mine}, but the request is for cluster {theirs}; check which process \
         listens at that address"
    )]
    Cluster { mine: ClusterId, theirs: String },
    #[error("this is node {mine}, but the request is for node {theirs}; check the addresses of the voters")]
    Node { mine: NodeId, theirs: NodeId },
    // Either side may have missed a voter change, so these two advise nothing; the leader does.
    #[error("the request is for directory {theirs} of node {node}, which runs on directory {mine}")]
    MyDirectory { node: NodeId, mine: DirectoryId, theirs: DirectoryId },
    #[error(
        "node {node} sends from directory {theirs}, but the recipient knows it as a voter with directory {known}"
    )]
    TheirDirectory { node: NodeId, known: DirectoryId, theirs: DirectoryId },
    #[error("a request came from this node's own id: two processes are configured as node {0}")]
    DuplicateNodeId(NodeId),
}

impl Peers {
    pub(crate) fn new(options: PeersOptions) -> Self {
        let PeersOptions { node, directory, cluster, listener, network, clock, .. } = options;
        let PeersOptions { timeout, retry_backoff, configured, log_end, .. } = options;
        let voters = configured.clone().unwrap_or_default();
        // Start with a grace period in which a leader can make contact.
        let contact = LeaderContact::default();
        contact.record();
        let state = Mutex::new(State { voters, ..State::default() });
        Self {
            node,
            directory,
            cluster,
            listener,
            network,
            clock,
            timeout,
            retry_backoff,
            configured,
            log_end,
            contact,
            links: Links::default(),
            acknowledged: Mutex::default(),
            rollback_guard: Mutex::new(RollbackGuard::new(timeout, Instant::now())),
            state,
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the lock is not poisoned")
    }

    pub(crate) fn rollback_guard(&self) -> MutexGuard<'_, RollbackGuard> {
        self.rollback_guard.lock().expect("the lock is not poisoned")
    }

    /// Updates the voters from the log.
    pub(crate) fn set_voters(&self, voters: Voters) {
        let state = &mut *self.lock();
        let before = &state.voters.0;
        state.announced.retain(|id, _| before.get(id).is_none_or(|known| voters.0.get(id) == Some(known)));
        state.voters = voters;
    }

    /// Dials `node` at `endpoint` until its entry in the log changes.
    pub(crate) fn record_announced(&self, node: NodeId, endpoint: Endpoint) {
        self.lock().announced.insert(node, endpoint);
    }

    pub(crate) fn voters(&self) -> Voters {
        self.lock().voters.clone()
    }

    /// Records that `node` responded.
    pub(crate) fn record_contact(&self, node: NodeId) {
        let now = self.clock.wall();
        self.lock().last_contact.insert(node, now);
    }

    pub(crate) fn last_contact(&self, node: NodeId) -> Option<Timestamp> {
        self.lock().last_contact.get(&node).copied()
    }

    /// Records a rejection for `reason`. If it should be logged, returns the number of occurrences since it
    /// was last logged.
    pub(crate) fn record_rejection(&self, reason: &str) -> Option<u64> {
        let rejections = &mut self.lock().rejections;
        if rejections.len() >= REASONS_MAX && !rejections.contains_key(reason) {
            rejections.clear();
        }
        rejections.entry(reason.to_owned()).or_default().record()
    }

    /// Records that `node` accepted this node as the leader of `epoch` in a request that was sent at `sent`.
    pub(crate) fn record_acknowledged(&self, node: NodeId, epoch: LeaderEpoch, sent: Instant) {
        let mut acknowledged = self.acknowledged.lock().expect("the lock is not poisoned");
        let latest = acknowledged.entry(node).or_insert((epoch, sent));
        *latest = (epoch, sent).max(*latest);
    }

    /// Whether `node` acknowledged a request of `epoch` that was sent within the election timeout.
    pub(crate) fn has_acknowledged(&self, node: NodeId, epoch: LeaderEpoch) -> bool {
        self.last_acknowledged(node, epoch).is_some_and(|sent| sent.elapsed() < self.timeout)
    }

    /// The send time of the latest append or heartbeat of `epoch` that `node` acknowledged.
    pub(crate) fn last_acknowledged(&self, node: NodeId, epoch: LeaderEpoch) -> Option<Instant> {
        let acknowledged = self.acknowledged.lock().expect("the lock is not poisoned");
        acknowledged.get(&node).filter(|(of, _)| *of == epoch).map(|(_, sent)| *sent)
    }

    /// Records that a peer rejected this node because the quorum was recovered.
    pub(crate) fn record_recovered(&self, position: RecoveredPosition) {
        let mut state = self.lock();
        state.recovered = state.recovered.max(Some(position));
    }

    /// Returns the recovered log that this node knows of but has not fetched yet. Until it has, the node takes no part
    /// in its old quorum.
    pub(crate) fn superseded_by(&self) -> Option<RecoveredPosition> {
        let recovered = self.lock().recovered;
        recovered.filter(|recovered| is_metadata_gap((self.log_end)(), recovered.end))
    }

    /// Records that the leader of `epoch` is dead, so that votes may be requested before its lease expires.
    pub(crate) fn record_dead_leader(&self, epoch: LeaderEpoch) {
        let mut state = self.lock();
        state.dead_leader = state.dead_leader.max(Some(epoch));
    }

    /// Whether an election for `epoch` follows the confirmed death of a leader.
    pub(crate) fn follows_dead_leader(&self, epoch: LeaderEpoch) -> bool {
        let dead = self.lock().dead_leader;
        dead.is_some_and(|dead| dead < epoch && epoch.get() - dead.get() <= FAST_ELECTIONS_MAX)
    }

    /// Returns the endpoint of `node`: the announced one, else that in the log, else the configured one, else
    /// that of `fallback`.
    pub(crate) fn endpoint(&self, node: NodeId, fallback: Option<&Voter>) -> Option<Endpoint> {
        let state = self.lock();
        if let Some(announced) = state.announced.get(&node) {
            return Some(announced.clone());
        }
        let configured = self.configured.as_ref().and_then(|voters| voters.0.get(&node));
        let all = [state.voters.0.get(&node), configured, fallback];
        all.into_iter().flatten().find_map(|voter| voter.endpoint(&self.listener)).cloned()
    }

    /// Returns the configured voters of a static quorum.
    pub(crate) fn configured(&self) -> Option<&Voters> {
        self.configured.as_ref()
    }

    /// Connects to `node`, resolving its host name each time.
    pub(crate) async fn dial(
        &self,
        node: NodeId,
        fallback: Option<&Voter>,
    ) -> Result<Connection, ConnectError> {
        self.dial_at(node, self.endpoint(node, fallback).as_ref()).await
    }

    /// Connects to `node` at `endpoint`.
    pub(crate) async fn dial_at(
        &self,
        node: NodeId,
        endpoint: Option<&Endpoint>,
    ) -> Result<Connection, ConnectError> {
        let endpoint = endpoint.ok_or_else(|| ConnectError::Io {
            host: format!("node {node}"),
            port: 0,
            source: std::io::Error::new(std::io::ErrorKind::NotFound, "the voter has no known address"),
        })?;
        let options = self.connect_options(self.timeout * SETUP_TIMEOUTS_MAX);
        Connection::connect(self.network.as_ref(), &endpoint.host, endpoint.port, &options).await
    }

    /// The shared control connection to `node` at `endpoint`.
    pub(crate) fn link(&self, node: NodeId, endpoint: &Endpoint) -> Arc<Link> {
        self.links.get_or_create(node, endpoint, || self.new_link(endpoint))
    }

    /// A connection to `endpoint` that is not shared.
    pub(crate) fn new_link(&self, endpoint: &Endpoint) -> Link {
        let options = self.connect_options(self.timeout);
        Link::new(Dialer::new(self.network.clone(), &endpoint.host, endpoint.port, options), self.timeout)
    }

    fn connect_options(&self, connect_timeout: Duration) -> ConnectOptions {
        ConnectOptions {
            client_id: format!("quorum-{}", self.node),
            connect_timeout,
            response_bytes_max: RESPONSE_BYTES_MAX,
            waits_while_receiving: true,
        }
    }

    /// Returns the route of a request to `node`. `fallback` is used if the log does not have that voter yet.
    pub(crate) fn route_to(&self, node: NodeId, fallback: Option<&Voter>) -> Route {
        let directory = self.lock().voters.0.get(&node).or(fallback).map(|voter| voter.directory);
        let fallback = directory.filter(|directory| !directory.is_zero());
        Route {
            cluster_id: Bytes::copy_from_slice(self.cluster.as_str().as_bytes()).into(),
            from_node: self.node.get(),
            from_directory: self.directory.as_bytes().to_vec(),
            to_node: node.get(),
            to_directory: fallback.map(|directory| directory.as_bytes().to_vec()).unwrap_or_default(),
            log_end: (self.log_end)().get(),
        }
    }

    /// Checks that a request is addressed to this node and comes from the voter's directory. Returns the
    /// sender.
    pub(crate) fn check(&self, route: Option<&Route>) -> Result<NodeId, RouteError> {
        let from = self.check_target(route)?;
        let known = self.lock().voters.0.get(&from).map(|voter| voter.directory);
        let theirs = route.and_then(|route| uuid(&route.from_directory)).unwrap_or_default();
        match known.filter(|known| !known.is_zero() && *known != theirs) {
            Some(_) if is_planted!(ReplacedDiskVotes) => Ok(from),
            Some(known) => Err(RouteError::TheirDirectory { node: from, known, theirs }),
            None => Ok(from),
        }
    }

    /// Checks only the recipient, which is enough for a read-only request. Returns the sender.
    pub(crate) fn check_target(&self, route: Option<&Route>) -> Result<NodeId, RouteError> {
        let route = route.ok_or(RouteError::Missing)?;
        if route.cluster_id != self.cluster.as_str().as_bytes() {
            let theirs = std::str::from_utf8(&route.cluster_id).ok().and_then(|text| text.parse().ok());
            let theirs = theirs.map_or_else(|| "none".to_owned(), |cluster: ClusterId| cluster.to_string());
            return Err(RouteError::Cluster { mine: self.cluster.clone(), theirs });
        }
        let (from, to) = (NodeId::new(route.from_node), NodeId::new(route.to_node));
        if to != self.node {
            return Err(RouteError::Node { mine: self.node, theirs: to });
        }
        if from == self.node {
            return Err(RouteError::DuplicateNodeId(from));
        }
        let theirs = uuid(&route.to_directory).filter(|theirs| *theirs != self.directory);
        match theirs.filter(|_| !is_planted!(ReplacedDiskVotes)) {
            Some(theirs) => Err(RouteError::MyDirectory { node: to, mine: self.directory, theirs }),
            None => Ok(from),
        }
    }
}

fn uuid(bytes: &[u8]) -> Option<model::Uuid> {
    bytes.try_into().ok().map(model::Uuid::from_bytes)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use model::{NodeId, Uuid};
    use net::SystemClock;
    use net::pipe::PipeNetwork;

    use super::{Peers, PeersOptions};
    use crate::voters::Voters;

    /// Builds node `id` with metadata directory `directory`, in a cluster of two formatted voters.
    fn node(id: i32, directory: u128, cluster: u128) -> Peers {
        let text = format!("1@a:1:{},2@b:1:{}", Uuid::from_u128(501), Uuid::from_u128(502));
        let peers = Peers::new(PeersOptions {
            node: NodeId::new(id),
            directory: Uuid::from_u128(directory),
            cluster: Uuid::from_u128(cluster).into(),
            listener: "C".to_owned(),
            network: Arc::new(PipeNetwork::new().host("n")),
            clock: Arc::new(SystemClock::new()),
            timeout: Duration::from_secs(1),
            retry_backoff: Duration::from_millis(20),
            configured: None,
            log_end: Box::new(model::Offset::default),
        });
        peers.set_voters(Voters::parse_initial(&text, "C").expect("well formed"));
        peers
    }

    fn check(sender: &Peers, to: i32, recipient: &Peers, outcome: &str) {
        let route = sender.route_to(NodeId::new(to), None);
        let response = recipient.check(Some(&route));
        let text = response.map_or_else(|error| error.to_string(), |from| format!("from {from}"));
        assert!(text.contains(outcome), "{text}");
    }

    #[test]
    fn misrouted_request_is_rejected_with_the_reason() {
        check(&node(1, 501, 7), 2, &node(2, 502, 7), "from 1");
        check(
            &node(1, 501, 8),
            2,
            &node(2, 502, 7),
            "in cluster AAAAAAAAAAAAAAAAAAAABw, but the request is for cluster",
        );
        check(&node(1, 501, 7), 1, &node(2, 502, 7), "this is node 2, but the request is for node 1");
        check(&node(2, 502, 7), 2, &node(2, 502, 7), "two processes are configured as node 2");
        check(&node(1, 999, 7), 2, &node(2, 502, 7), "node 1 sends from directory");
        check(&node(1, 501, 7), 2, &node(2, 999, 7), "of node 2, which runs on directory");
        assert!(node(2, 502, 7).check(None).is_err());
    }
}
