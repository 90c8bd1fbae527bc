//! Lists the nodes behind the bootstrap address, for requests that one particular node must handle, and unregisters
//! them.
//!
//! A broker listener reveals the brokers, and a controller listener the controllers (KIP-919).

use model::NodeId;
use wire::messages::describe_cluster_response::DescribeClusterBroker;
use wire::messages::{
    ApiKey, BrokerId, DescribeClusterRequest, UnregisterBrokerRequest, UnregisterControllerRequest,
};

use crate::address::Address;
use crate::cluster_client::{ClusterClient, Destination};
use crate::error::{Error, Resource, Result};
use crate::retry::PropagationWait;

const BROKER_ENDPOINTS: i8 = 1;
const CONTROLLER_ENDPOINTS: i8 = 2;
/// The first DescribeCluster version that can list fenced brokers.
const FENCED_BROKERS_VERSION: i16 = 2;

/// The brokers or the controllers of a cluster.
pub struct ClusterNodes {
    pub cluster_id: String,
    /// Whether the bootstrap address is a controller listener.
    pub are_controllers: bool,
    /// Sorted by id. Kafka before 4.0 omits fenced brokers.
    pub nodes: Vec<DescribeClusterBroker>,
}

impl ClusterNodes {
    pub async fn fetch(cluster: &mut ClusterClient) -> Result<Self> {
        let apis = cluster.api_versions().await?.api_keys;
        let max_version =
            |key: ApiKey| apis.iter().find(|it| it.api_key == key as i16).map(|it| it.max_version);
        let are_controllers = max_version(ApiKey::Metadata).is_none();
        let lists_fenced = max_version(ApiKey::DescribeCluster) >= Some(FENCED_BROKERS_VERSION);
        let request = DescribeClusterRequest::default()
            .with_endpoint_type(if are_controllers { CONTROLLER_ENDPOINTS } else { BROKER_ENDPOINTS })
            .with_include_fenced_brokers(lists_fenced && !are_controllers);
        let response = cluster.call(Destination::Any, request).await?;
        Resource::Cluster.check(
            "describe the cluster",
            response.error_code,
            response.error_message.as_deref(),
        )?;
        let mut nodes = response.brokers;
        nodes.sort_by_key(|node| node.broker_id);
        Ok(Self { cluster_id: response.cluster_id.to_string(), are_controllers, nodes })
    }

    pub fn get(&self, id: i32) -> Option<&DescribeClusterBroker> {
        self.nodes.iter().find(|node| node.broker_id.0 == id)
    }

    /// Returns the ids of the nodes that are not fenced.
    pub fn running(&self) -> Vec<i32> {
        self.nodes.iter().filter(|node| !node.is_fenced).map(|node| node.broker_id.0).collect()
    }

    /// Returns a client whose [`Destination::Any`] is the node `id`. Fails if the node is unknown or fenced.
    pub fn client(&self, cluster: &ClusterClient, id: i32) -> Result<ClusterClient> {
        match self.get(id) {
            None => Err(self.unknown(id)),
            Some(node) if node.is_fenced => Err(Error::Rejected(format!(
                "cannot send a request to broker {id}: it is down or fenced; start it"
            ))),
            Some(node) => Ok(cluster.for_node(address_of(node))),
        }
    }

    /// Returns the failure for an id that no node has.
    pub fn unknown(&self, id: i32) -> Error {
        let ids = self.nodes.iter().map(|node| node.broker_id.0.to_string()).collect::<Vec<_>>().join(",");
        let role = if self.are_controllers { "controller" } else { "broker" };
        Error::Rejected(format!("cannot find {role} {id}: the {role}s are {ids}"))
    }
}

/// The registered brokers, and the principal's permissions on the cluster.
pub struct Registered {
    pub brokers: Vec<DescribeClusterBroker>,
    operations: i32,
}

impl Registered {
    /// Lists the brokers, also the fenced ones unless the cluster's release cannot.
    pub async fn fetch(client: &mut ClusterClient) -> Result<Self> {
        let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        let has_fenced =
            client.version_for(Destination::Any, &request.clone().into()).await? >= FENCED_BROKERS_VERSION;
        let response = client.call(Destination::Any, request.with_include_fenced_brokers(has_fenced)).await?;
        Ok(Self { brokers: response.brokers, operations: response.cluster_authorized_operations })
    }

    /// Whether the principal has a permission on the cluster. A page of the console checks this first, because its requests would
    /// add a denial to the audit log on every refresh.
    pub fn allows(&self, operation: auth::Operation) -> bool {
        self.operations & (1 << operation as i32) != 0
    }
}

/// Returns the address of a broker.
pub fn address_of(broker: &DescribeClusterBroker) -> Address {
    (broker.host.to_string(), u16::try_from(broker.port).unwrap_or(0))
}

/// Removes a broker's registration, which would block feature upgrades.
pub async fn unregister_broker(cluster: &mut ClusterClient, node: NodeId) -> Result {
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(node.get()));
    let response = cluster.call(Destination::Any, request).await?;
    Resource::Node(node.get()).check("remove broker", response.error_code, response.error_message.as_deref())
}

/// Waits briefly until the metadata no longer lists an unregistered broker.
pub async fn await_unregistered(cluster: &mut ClusterClient, node: NodeId) -> Result {
    let propagation = PropagationWait::start();
    while cluster.registered_brokers().await?.iter().any(|it| it.broker_id.0 == node.get())
        && propagation.next_poll().await
    {}
    Ok(())
}

/// Deletes the registration of a controller that is no longer a voter.
pub async fn unregister_controller(cluster: &mut ClusterClient, id: i32) -> Result {
    let request = UnregisterControllerRequest::default().with_controller_id(id);
    let response = cluster.call(Destination::Any, request).await?;
    Resource::Node(id).check("unregister controller", response.error_code, response.error_message.as_deref())
}
