//! The node's identity and components, as available to request handlers.
//!
//! `node` creates the context once, and all connections share it. It owns no tasks.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, PoisonError};

use auth::Authorizer;
use auth::delegation::TokenSecret;
use cluster_link::{
    BrokerConnections, BrokerState, ControllerHandle, ControllerLink, ControllerLocation, PublishedMetadata,
};
use config::NodeConfig;
use controller_runtime::BalancerInspection;
use coordinator_runtime::groups::GroupCoordinator;
use coordinator_runtime::internal_topics::InternalTopics;
use coordinator_runtime::shares::ShareCoordinator;
use coordinator_runtime::transactions::TransactionCoordinator;
use data_plane::DataPlane;
use diagnosis::statistics::{LagHistory, TrafficHistory};
use disk::Disk;
use locks::{Mutex, MutexGuard, watch};
use metrics::Counter;
use mirror_runtime::Mirrors;
use model::{ClusterId, NodeId};
use net::{Blocking, Clock, Network};
use quorum::{Quorum, QuorumStatus};
use registry_runtime::SchemaRegistry;

use crate::audit::AuditLog;
use crate::bootstrap_credentials::BootstrapCredentials;
use crate::client_metrics::ClientMetricsManager;
use crate::node_clock::NodeClock;
use crate::quotas::ClientQuotas;
use crate::sender_secrets::SenderSecrets;

/// The shared state of a running node.
pub struct NodeContext {
    /// The node id.
    pub node: NodeId,
    /// The cluster id.
    pub cluster: ClusterId,
    /// The static configuration.
    pub config: Arc<NodeConfig>,
    /// The source of time.
    pub clock: Arc<dyn Clock>,
    /// The same clock, for its comparison with those of other nodes.
    pub node_clock: Arc<NodeClock>,
    /// Runs work that blocks on disk IO.
    pub blocking: Blocking,
    /// The minimum and maximum supported level of each feature.
    pub features: BTreeMap<String, (i16, i16)>,
    /// Authorizes requests.
    pub authorizer: Arc<dyn Authorizer>,
    /// The secret from which delegation token HMACs are derived, if tokens are enabled.
    pub token_secret: Option<TokenSecret>,
    /// Client quotas.
    pub quotas: Arc<ClientQuotas>,
    /// The metrics that clients push (KIP-714).
    pub client_metrics: Arc<ClientMetricsManager>,
    /// The audit log.
    pub audit: Arc<AuditLog>,
    /// The metadata that this node has replayed.
    pub published: PublishedMetadata,
    /// The node's position in the metadata log, and its view of the quorum. Unset before the switch from ZooKeeper.
    pub metadata: OnceLock<watch::Receiver<QuorumStatus>>,
    /// The queue for control requests, if the node started on ZooKeeper.
    pub zookeeper: Option<ControllerHandle>,
    /// Counts the unclean leader elections that this node performed as a controller.
    pub unclean_elections: Arc<Counter>,
    /// The link to the active controller.
    pub controllers: ControllerLink,
    /// The controller components, if the node has that role. Unset before the switch from ZooKeeper.
    pub controller: OnceLock<ControllerComponents>,
    /// The broker components, if the node has that role.
    pub broker: Option<BrokerComponents>,
    /// The secrets by which nodes recognize the requests of each other's consoles.
    pub sender_secrets: SenderSecrets,
    /// The inputs of diagnostic requests.
    pub diagnosis: DiagnosisSources,
}

/// The parts of a node that only diagnostic requests and the clock exchange use.
pub struct DiagnosisSources {
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The network without TLS and SASL.
    pub network: Arc<dyn Network>,
    /// The network with the security settings for connections to brokers.
    pub to_brokers: Arc<dyn Network>,
    /// The network with the security settings for connections to controllers.
    pub to_controllers: Arc<dyn Network>,
    /// Inspects the socket server, which is created after the context.
    pub listeners: OnceLock<ListenerInspector>,
    /// The node's recent samples. Unset unless it samples itself.
    pub samples: OnceLock<Arc<Samples>>,
    /// The unset keys whose default gives records or changes to each request that looks local to the web console.
    pub open_console_keys: OnceLock<Vec<String>>,
    /// Set once the broker has reached itself at all of its advertised client addresses.
    pub addresses_reached: OnceLock<()>,
}

/// The last hour of a node's samples.
#[derive(Default)]
pub struct Samples {
    traffic: Mutex<TrafficHistory>,
    lag: Mutex<LagHistory>,
}

impl Samples {
    /// Locks the history of the node's and the topics' traffic.
    pub fn traffic(&self) -> MutexGuard<'_, TrafficHistory> {
        self.traffic.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the history of consumer lag. With many groups it is held for long, so call it on a blocking thread.
    pub fn lag(&self) -> MutexGuard<'_, LagHistory> {
        self.lag.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the current state of the listeners.
pub type ListenerInspector = Box<dyn Fn() -> ListenerInspection + Send + Sync>;

/// The state of a node's listeners.
#[derive(Default)]
pub struct ListenerInspection {
    /// The number of open connections.
    pub connections: usize,
    /// The certificate expiry of each TLS listener, in seconds since the Unix epoch.
    pub certificate_expiries: BTreeMap<String, i64>,
}

/// The components of the controller role.
pub struct ControllerComponents {
    /// The metadata quorum.
    pub quorum: Quorum,
    /// The handle of the controller loop.
    pub handle: ControllerHandle,
    /// The state of the balancer, while this controller is the active one.
    pub balancer: watch::Receiver<Option<BalancerInspection>>,
    /// The advertised controller address.
    pub address: Option<(String, u16)>,
    /// The SCRAM credentials to use until this node receives newly committed metadata.
    pub bootstrap_credentials: BootstrapCredentials,
}

/// The components of the broker role.
pub struct BrokerComponents {
    /// The data plane.
    pub data: Arc<DataPlane>,
    /// The group coordinator.
    pub groups: Arc<GroupCoordinator>,
    /// The transaction coordinator.
    pub transactions: Arc<TransactionCoordinator>,
    /// The share coordinator.
    pub shares: Arc<ShareCoordinator>,
    /// The schema registry.
    pub registry: Arc<SchemaRegistry>,
    /// The mirrors, which start once the node can send requests to itself.
    pub mirrors: OnceLock<Arc<Mirrors>>,
    /// Creates the coordinators' internal topics.
    pub internal_topics: Arc<InternalTopics>,
    /// The broker's registration state.
    pub registration: BrokerState,
    /// The connections of the node's own queries to other brokers.
    pub query_connections: BrokerConnections,
}

impl NodeContext {
    /// Whether a disk of this broker hangs, so that a report must not wait for files or partitions.
    pub fn has_hung_dir(&self) -> bool {
        self.broker.as_ref().is_some_and(|broker| broker.data.has_hung_dir())
    }

    /// Describes the hang of this controller's metadata disk, if there is one.
    pub fn metadata_disk_hang(&self) -> Option<String> {
        self.controller.get()?.quorum.disk_hang()
    }

    /// Returns the mirrors of a broker.
    pub fn mirrors(&self) -> Option<&Arc<Mirrors>> {
        self.broker.as_ref()?.mirrors.get()
    }

    /// Returns the id of the active controller, if known.
    pub fn active_controller(&self) -> Option<NodeId> {
        // On ZooKeeper, the link leads to this node's own event loop.
        self.metadata.get()?;
        match self.controllers.location() {
            ControllerLocation::Local => Some(self.node),
            ControllerLocation::Remote { node, .. } => Some(node),
            ControllerLocation::Unknown => None,
        }
    }

    /// Returns the quorum leader and its address, which observers use for their next request (KIP-853).
    /// Kafka's brokers cannot handle a leader without an address, so such a leader is reported as none.
    pub fn leader_endpoint(&self) -> Option<(NodeId, String, u16)> {
        let controller = self.controller.get()?;
        let leader = controller.quorum.status().borrow().leader?;
        if leader == self.node {
            let (host, port) = controller.address.clone()?;
            return Some((leader, host, port));
        }
        match self.controllers.location() {
            ControllerLocation::Remote { node, host, port } if node == leader => Some((node, host, port)),
            _ => None,
        }
    }
}
