//! Queries to the running brokers, with the credentials that the brokers use among themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use config::NodeConfig;
use migrate::live::ClusterStatus;
use migrate::live::zookeeper::{BROKER_KEYS, BrokerSettings, PartitionHealth, switched_status};
use model::NodeId;
use net::{Network, TcpNetwork};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;
use tools::client::{Address, ClusterClient, Destination, check, unexpected_response};
use tools::client_config::ClientConfig;
use tools::failure::{CommandResult, Failure};
use wire::api::ApiKey;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::describe_quorum_request::{PartitionData, TopicData};
use wire::messages::{
    ApiVersionsRequest, BrokerId, DescribeConfigsRequest, DescribeQuorumRequest, ResponseKind, text, topic,
};

use crate::migrate::ConnectionOverrides;

/// The time after which a port counts as blocked.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time by which a voter may be behind the leader and still count as caught up.
const VOTER_LAG_MAX_MS: i64 = 2_000;
const BROKER_RESOURCE: i8 = 4;

/// Creates a client for the cluster of the node with `config`. `addresses` are the default bootstrap servers.
pub fn client(
    config: &NodeConfig,
    addresses: &[Address],
    overrides: &ConnectionOverrides,
) -> CommandResult<ClusterClient> {
    let addresses: Vec<String> = addresses.iter().map(|(host, port)| format!("{host}:{port}")).collect();
    let security = match &overrides.command_config {
        Some(file) => ClientConfig::read(file)?.security()?,
        None => config.security.to_brokers.clone(),
    };
    ClusterClient::new(overrides.bootstrap_server.as_deref().unwrap_or(&addresses.join(",")), &security)
}

/// Returns those of `addresses` that accept a connection.
pub async fn reachable(addresses: impl Iterator<Item = Address>) -> BTreeSet<Address> {
    let probe = async |(host, port): Address| {
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpNetwork.connect(&host, port)).await;
        matches!(connected, Ok(Ok(_))).then_some((host, port))
    };
    addresses.map(probe).collect::<JoinSet<_>>().join_all().await.into_iter().flatten().collect()
}

/// Returns those of `addresses` on which a process closes a connection that its client has closed. A node that was
/// restarted after a kill has bound its ports, but reads no connection until its old registration has expired.
pub async fn serving(addresses: impl Iterator<Item = Address>) -> BTreeSet<Address> {
    let probe = async |(host, port): Address| {
        let closed = tokio::time::timeout(2 * CONNECT_TIMEOUT, async {
            let (mut read, mut write) = TcpNetwork.connect(&host, port).await.ok()?.split().ok()?;
            write.shutdown().await.ok()?;
            // An alert or a reset also shows that the process reads.
            let _ = read.read(&mut [0]).await;
            Some(())
        });
        matches!(closed.await, Ok(Some(()))).then_some((host, port))
    };
    addresses.map(probe).collect::<JoinSet<_>>().join_all().await.into_iter().flatten().collect()
}

/// Returns the configs of broker `id` that the checks need.
pub async fn settings(client: &mut ClusterClient, id: NodeId) -> CommandResult<BrokerSettings> {
    if !client.node_ids().contains(&id.get()) && !client.unfenced_brokers().await?.contains(&id) {
        return Err(Failure::unreachable("the other brokers do not list it yet"));
    }
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER_RESOURCE)
        .with_resource_name(text(&id.to_string()))
        .with_configuration_keys(Some(BROKER_KEYS.map(text).to_vec()));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let ResponseKind::DescribeConfigs(response) = client.send(Destination::Node(id.get()), request).await?
    else {
        return Err(unexpected_response());
    };
    let result = response.results.into_iter().next().ok_or_else(unexpected_response)?;
    check("describe its configs", result.error_code, result.error_message.as_deref())?;
    Ok(result
        .configs
        .into_iter()
        .filter_map(|it| Some((it.name.to_string(), it.value?.to_string())))
        .collect())
}

/// Returns whether each registered broker runs on Kastle's quorum. One that is still on ZooKeeper serves LeaderAndIsr.
pub async fn on_quorum(client: &mut ClusterClient) -> CommandResult<BTreeMap<NodeId, bool>> {
    let mut brokers = BTreeMap::new();
    for broker in client.registered_brokers().await? {
        let mut node =
            client.for_node((broker.host.to_string(), u16::try_from(broker.port).unwrap_or_default()));
        let has_switched = !broker.is_fenced
            && match node.send(Destination::Any, ApiVersionsRequest::default()).await {
                Ok(ResponseKind::ApiVersions(it)) => {
                    it.api_keys.iter().all(|api| api.api_key != ApiKey::LeaderAndIsr as i16)
                }
                _ => false,
            };
        brokers.insert(NodeId::new(broker.broker_id.0), has_switched);
    }
    Ok(brokers)
}

/// Returns the status of a cluster that has been switched.
pub async fn status(client: &mut ClusterClient) -> CommandResult<ClusterStatus> {
    let mut health = PartitionHealth::default();
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| NodeId::new(id.0)).collect::<Vec<_>>();
    for listed in client.metadata(None, false).await?.topics {
        let name = listed.name.unwrap_or_default();
        for it in listed.partitions {
            health.add(
                (name.as_str(), it.partition_index),
                &ids(&it.replica_nodes),
                &ids(&it.isr_nodes),
                it.leader_id.0 >= 0,
            );
        }
    }
    let brokers = on_quorum(client).await?;
    // The quorum has no leader for a moment after the switch, so `--wait` must try again.
    let voters = voters(client).await.map_err(|failure| Failure::unreachable(failure.to_string()))?;
    Ok(switched_status(&brokers, &voters, &health))
}

/// Returns whether each voter has caught up with the leader.
async fn voters(client: &mut ClusterClient) -> CommandResult<BTreeMap<NodeId, bool>> {
    let log = TopicData::default().with_topic_name(topic("__cluster_metadata"));
    let request = DescribeQuorumRequest::default()
        .with_topics(vec![log.with_partitions(vec![PartitionData::default()])]);
    let ResponseKind::DescribeQuorum(response) = client.send(Destination::Any, request).await? else {
        return Err(unexpected_response());
    };
    check("describe the quorum", response.error_code, response.error_message.as_deref())?;
    let quorum = response
        .topics
        .into_iter()
        .flat_map(|topic| topic.partitions)
        .next()
        .ok_or_else(unexpected_response)?;
    check("describe the quorum", quorum.error_code, quorum.error_message.as_deref())?;
    let now =
        quorum.current_voters.iter().map(|voter| voter.last_caught_up_timestamp).max().unwrap_or_default();
    let voters = quorum.current_voters.iter().map(|voter| {
        let is_recent = now.saturating_sub(voter.last_caught_up_timestamp) <= VOTER_LAG_MAX_MS;
        (NodeId::new(voter.replica_id.0), is_recent || voter.log_end_offset >= quorum.high_watermark)
    });
    Ok(voters.collect())
}
