//! Drains a broker with the CLI while another node is killed, then rebalances replicas back to it.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use needs::wait::{eventually, require};
use wire::messages::MetadataResponse;

use super::{WAIT, await_metadata, kill};
use crate::cluster::{Cluster, run};

/// Drains the node at `index`. Once the first reassignment has started, the next node is killed for
/// `downtime`.
pub(super) fn inject(cluster: &mut Cluster, index: usize, downtime: Duration) -> Result<()> {
    let (id, nodes, bootstrap) = (cluster.nodes[index].id, cluster.nodes.len(), cluster.bootstrap());
    let (node, first) = (id.to_string(), cluster.nodes[0].id);
    let brokers =
        |arguments: &[&str]| run(&[&["brokers"], arguments, &["--bootstrap-server", &bootstrap]].concat());
    let has_replicas = |metadata: &MetadataResponse| {
        let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.any(|partition| partition.replica_nodes.iter().any(|replica| replica.0 == id))
    };
    // With data to copy and a low throttle, the drain cannot finish before the kill.
    await_metadata(cluster, first, &format!("node {id} has replicas"), has_replicas)?;
    eventually(WAIT, || require(!brokers(&["drain", &node])?.contains("(0 B)"), "there is data to copy"))?;
    brokers(&["throttle", "1"])?;
    std::thread::scope(|scope| {
        let draining = scope.spawn(|| brokers(&["drain", &node, "--execute", "--at-once", "2"]));
        let injected = eventually(WAIT, || {
            require(brokers(&["moves"])? != "no reassignments in progress\n", "a reassignment has started")
        })
        .and_then(|()| kill(cluster, (index + 1) % nodes, downtime))
        .and_then(|()| brokers(&["throttle", "none"]));
        if injected.is_err() {
            // Otherwise the drain would never finish.
            cluster.nodes.iter_mut().try_for_each(|node| node.kill())?;
        }
        let drained = draining.join().map_err(|_| anyhow!("the drain panicked"))?;
        injected.with_context(|| format!("result of the drain: {drained:?}")).and(drained)
    })?;
    let is_drained = |metadata: &MetadataResponse| !has_replicas(metadata) && metadata.brokers.len() == nodes;
    await_metadata(cluster, first, &format!("all brokers are up and node {id} has no replicas"), is_drained)?;
    brokers(&["uncordon", &node])?;
    brokers(&["balance", "--execute"])?;
    await_metadata(cluster, first, &format!("node {id} has replicas again"), has_replicas)
}
