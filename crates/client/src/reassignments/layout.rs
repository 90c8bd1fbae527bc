//! Reads a cluster's layout: brokers and partitions from the metadata, and sizes from each broker's log
//! directories.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use model::NodeId;
use reassignment::{BrokerAvailability, BrokerLayout, ClusterLayout};

use crate::cluster_client::ClusterClient;
use crate::error::{Error, Result};
use crate::log_dirs::BrokerDirs;
use crate::nodes::ClusterNodes;
use crate::partitions;
use crate::reassignments::cordons;
use crate::retry::UnreachableRetry;

/// Reads the layout of the whole cluster. Retries while a failed broker is not yet fenced.
pub async fn read(cluster: &mut ClusterClient) -> Result<ClusterLayout> {
    // Fail at once if the whole cluster is unreachable.
    cluster.controller().await?;
    let mut retry = UnreachableRetry::default();
    loop {
        let outcome = read_available(cluster).await.and_then(|(layout, error)| error.map_or(Ok(layout), Err));
        if let Some(layout) = retry.check(outcome).await? {
            return Ok(layout);
        }
    }
}

/// Reads the layout once, from all brokers concurrently. A broker that fails counts as down, and the first such
/// error is returned with the layout.
pub async fn read_available(cluster: &mut ClusterClient) -> Result<(ClusterLayout, Option<Error>)> {
    let mut layout = read_metadata(cluster).await?;
    let mut reads = Vec::new();
    for (&node, broker) in layout.brokers.iter_mut().filter(|(_, it)| it.state != BrokerAvailability::Down) {
        reads.push(read_broker(cluster.fork(), node, broker));
    }
    let (mut unlisted, mut first_error) = (BTreeSet::new(), None);
    for dirs in join_all(reads).await {
        let replicas = dirs.map(|it| it.replicas).map_err(|error| first_error.get_or_insert(error));
        for (name, location) in replicas.into_iter().flatten() {
            match layout.partitions.get_mut(&name) {
                Some(partition) => partition.bytes = partition.bytes.max(location.bytes()),
                None => drop(unlisted.insert(name.topic.to_string())),
            }
        }
    }
    for &node in layout.partitions.values().flat_map(|partition| &partition.replicas) {
        layout.brokers.entry(node).or_default();
    }
    // A Metadata request for all topics omits those that the principal may not describe, so a broker could
    // appear empty. Requesting them by name turns that into an authorization error.
    partitions::describe(cluster, Some(&Vec::from_iter(unlisted))).await?;
    Ok((layout, first_error))
}

/// Reads the partitions and the registered brokers, without the sizes and cordons that only each broker knows.
pub async fn read_metadata(cluster: &mut ClusterClient) -> Result<ClusterLayout> {
    let partitions = partitions::describe(cluster, None).await?;
    let brokers = ClusterNodes::fetch(cluster).await?.nodes.into_iter().map(|it| {
        let state = if it.is_fenced { BrokerAvailability::Down } else { BrokerAvailability::Active };
        let rack = it.rack.map(|rack| rack.to_string());
        (NodeId::new(it.broker_id.0), BrokerLayout { rack, state, free_bytes: None })
    });
    Ok(ClusterLayout { brokers: brokers.collect(), partitions })
}

/// Sets the state and the free space of a broker, and returns its directories.
async fn read_broker(
    mut cluster: ClusterClient,
    node: NodeId,
    broker: &mut BrokerLayout,
) -> Result<BrokerDirs> {
    broker.state = BrokerAvailability::Down;
    let dirs = BrokerDirs::read(&mut cluster, node).await?;
    let cordoned = cordons::read(&mut cluster, node).await?;
    let is_cordoned = dirs.paths().all(|path| cordoned.contains(path));
    broker.state = if is_cordoned { BrokerAvailability::Cordoned } else { BrokerAvailability::Active };
    broker.free_bytes = dirs.free_bytes();
    Ok(dirs)
}
