//! Observes only whether the brokers, the quorum and the partitions are available.
//!
//! It sends one request to each broker, and reads the settings of under-replicated topics only. A denied
//! DescribeLogDirs or DescribeConfigs is no failure. Reassignments are not listed, so a replica that is still being
//! copied counts as missing from the ISR.

use std::time::Duration;

use diagnosis::health::{
    AddressObservation, AddressOutcome, ClusterObservation, NodeObservation, QuorumObservation,
};
use futures_util::future::join_all;
use net::{Clock, SystemClock};
use wire::messages::describe_cluster_response::DescribeClusterBroker;
use wire::messages::metadata_response::MetadataResponseTopic;

use super::topics;
use super::visit::{self, OMITTED};
use crate::cluster_client::ClusterClient;
use crate::error::{Error, Result};
use crate::nodes::address_of;
use crate::quorum::{self, Quorum};

/// The result of [`availability`].
pub struct Availability {
    /// The brokers and their addresses in the same order, and the topics.
    pub cluster: ClusterObservation,
    /// Whether the metadata is in ZooKeeper.
    pub is_on_zookeeper: bool,
    /// The quorum, if it has a leader. Only a denial or a security setting is an error.
    pub quorum: Result<Option<Quorum>>,
    /// The brokers that did not respond because of a security setting.
    pub security_errors: Vec<(i32, Error)>,
}

/// Waits `timeout` for each broker and for the quorum. Fails if no bootstrap server responds.
pub async fn availability(client: &mut ClusterClient, timeout: Duration) -> Result<Availability> {
    client.skip_startup_wait();
    let versions = client.api_versions().await?;
    let is_on_zookeeper = visit::is_on_zookeeper(&versions);
    let metadata = client.metadata(None, false).await?;
    let mut brokers = visit::list_brokers(client, &versions, &metadata).await?;
    brokers.sort_by_key(|broker| broker.broker_id);
    let probes = join_all(brokers.iter().map(|it| probe(client.for_node(address_of(it)), it, timeout)));
    let from_bootstrap = async {
        let (topics, outcome) = topics::observe(client, &metadata, is_under_replicated, Duration::MAX).await;
        outcome?;
        let quorum = if is_on_zookeeper { Ok(None) } else { quorum::describe_active(client, timeout).await };
        Result::<_>::Ok((
            topics,
            quorum.or_else(|it| if it.is_security_related() { Err(it) } else { Ok(None) }),
        ))
    };
    let (probes, from_bootstrap) = tokio::join!(probes, from_bootstrap);
    let (topics, quorum) = from_bootstrap?;
    let mut cluster = ClusterObservation::unobserved(SystemClock::new().wall().get(), OMITTED);
    cluster.topics = Ok(topics);
    cluster.quorum = match &quorum {
        Ok(_) if is_on_zookeeper && metadata.controller_id.0 >= 0 => {
            Ok(QuorumObservation::Voters(Vec::new()))
        }
        Ok(active) => Ok(quorum::observation(active.as_ref())),
        Err(error) => Err(error.to_string()),
    };
    let mut security_errors = Vec::new();
    for (broker, (node, error)) in brokers.iter().zip(probes) {
        let outcome =
            error.as_ref().map_or(AddressOutcome::Reached, |it| AddressOutcome::Failed(it.to_string()));
        cluster.addresses.push(AddressObservation::direct(node.id, address_of(broker), outcome));
        security_errors.extend(error.filter(Error::is_security_related).map(|error| (node.id, error)));
        cluster.nodes.push(node);
    }
    Ok(Availability { cluster, is_on_zookeeper, quorum, security_errors })
}

async fn probe(
    mut client: ClusterClient,
    broker: &DescribeClusterBroker,
    timeout: Duration,
) -> (NodeObservation, Option<Error>) {
    let mut node = NodeObservation::unobserved(broker.broker_id.0, OMITTED);
    let error = visit::observe_log_dirs(&mut client, &mut node, timeout).await.err();
    (node.is_broker, node.is_fenced, node.is_running) = (true, broker.is_fenced, error.is_none());
    (node, error)
}

fn is_under_replicated(topic: &MetadataResponseTopic) -> bool {
    topic.partitions.iter().any(|partition| partition.isr_nodes.len() < partition.replica_nodes.len())
}
