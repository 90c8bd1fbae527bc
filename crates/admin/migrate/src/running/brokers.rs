//! Queries to the running brokers, with the credentials that the brokers use among themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::{Address, ClusterClient, Destination, Error, Resource, Result};
use model::{ErrorCode, NodeId};
use net::{Network, TcpNetwork};
use tokio::task::JoinSet;
use wire::api::ApiKey;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::{DescribeConfigsRequest, text};

use super::probe::{ListenerState, listener_state};
use crate::live::zookeeper::{BROKER_KEYS, BrokerSettings};
use crate::step_error::StepResult;

/// The time after which a port counts as blocked.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const BROKER_RESOURCE: i8 = 4;

/// Returns those of `addresses` that accept a connection.
pub async fn reachable(addresses: impl Iterator<Item = Address>) -> BTreeSet<Address> {
    let probe = async |(host, port): Address| {
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpNetwork.connect(&host, port)).await;
        matches!(connected, Ok(Ok(_))).then_some((host, port))
    };
    addresses.map(probe).collect::<JoinSet<_>>().join_all().await.into_iter().flatten().collect()
}

/// Returns those of `addresses` that a broker serves.
pub async fn serving(addresses: impl Iterator<Item = Address>) -> BTreeSet<Address> {
    let probe = async |(host, port): Address| {
        (listener_state(&host, port).await == ListenerState::Serving).then_some((host, port))
    };
    addresses.map(probe).collect::<JoinSet<_>>().join_all().await.into_iter().flatten().collect()
}

/// Returns the configs of broker `id` that the checks need, or `None` if the principal may not describe them.
pub async fn settings(client: &mut ClusterClient, id: NodeId) -> Result<Option<BrokerSettings>> {
    if !client.node_ids().contains(&id.get()) && !client.unfenced_brokers().await?.contains(&id) {
        return Err(Error::Unavailable("the other brokers do not list it yet".to_owned()));
    }
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER_RESOURCE)
        .with_resource_name(text(&id.to_string()))
        .with_configuration_keys(Some(BROKER_KEYS.map(text).to_vec()));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = client.call(Destination::Node(id.get()), request).await?;
    let result = response.results.into_iter().next().ok_or_else(Error::unexpected_response)?;
    if result.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        return Ok(None);
    }
    Resource::Node(id.get()).check(
        "describe the configs of broker",
        result.error_code,
        result.error_message.as_deref(),
    )?;
    let values =
        result.configs.into_iter().filter_map(|it| Some((it.name.to_string(), it.value?.to_string())));
    Ok(Some(values.collect()))
}

/// Returns whether each registered broker runs on Kastle's quorum. One that is still on ZooKeeper serves LeaderAndIsr.
pub async fn on_quorum(client: &mut ClusterClient) -> StepResult<BTreeMap<NodeId, bool>> {
    let mut brokers = BTreeMap::new();
    for broker in client.registered_brokers().await? {
        let mut node =
            client.for_node((broker.host.to_string(), u16::try_from(broker.port).unwrap_or_default()));
        let has_switched = !broker.is_fenced
            && node
                .api_versions()
                .await
                .is_ok_and(|it| it.api_keys.iter().all(|api| api.api_key != ApiKey::LeaderAndIsr as i16));
        brokers.insert(NodeId::new(broker.broker_id.0), has_switched);
    }
    Ok(brokers)
}
