//! A network partition that isolates one node from all others, in one direction or both.
//!
//! Clients can still reach every node, so a leader that has lost its followers keeps receiving writes.

use std::time::Duration;

use anyhow::{Context, Result};
use needs::wait::block_on;

use super::{await_metadata, partitions};
use crate::cluster::Cluster;
use crate::links::Direction;

/// Isolates the active controller in even rounds and another leader in odd ones, for at least `duration` and
/// until the ISRs reflect it.
pub(super) fn inject(cluster: &Cluster, round: usize, duration: Duration) -> Result<()> {
    let links = cluster.links.as_ref().context("the cluster has no relays")?;
    let controller = block_on(cluster.controller())?;
    let victim = if round.is_multiple_of(2) { controller } else { other_leader(cluster, controller)? };
    let witness = cluster.nodes.iter().find(|node| node.id != victim).context("others")?.id;
    links.block(blocked_directions(cluster, victim, round));
    std::thread::sleep(duration);
    let description = format!("the isolated node {victim} shares no ISR with another node");
    let noticed = await_metadata(cluster, witness, &description, |metadata| {
        let (led, others): (Vec<_>, Vec<_>) =
            partitions(metadata).partition(|partition| partition.leader_id.0 == victim);
        // A leader that receives nothing sends one ISR shrink and waits for the response before it sends
        // more.
        (led.is_empty() || led.iter().any(|partition| partition.isr_nodes.len() < 2))
            && others.iter().all(|partition| !partition.isr_nodes.contains(&victim.into()))
    });
    links.block([]);
    noticed
}

/// Returns the directions to block: both, only the node's outbound traffic, or only its inbound traffic.
fn blocked_directions(cluster: &Cluster, victim: i32, round: usize) -> Vec<Direction> {
    let others = cluster.nodes.iter().map(|node| node.id).filter(|&id| id != victim);
    let (outbound, inbound) = [(true, true), (true, false), (false, true)][round % 3];
    let directions = others.flat_map(|other| [(outbound, (victim, other)), (inbound, (other, victim))]);
    directions.filter(|(is_blocked, _)| *is_blocked).map(|(_, direction)| direction).collect()
}

fn other_leader(cluster: &Cluster, controller: i32) -> Result<i32> {
    let metadata = block_on(cluster.metadata_of(controller))?;
    let mut leaders = partitions(&metadata).map(|partition| partition.leader_id.0);
    leaders
        .find(|&leader| leader != controller && leader > 0)
        .context("the active controller's node leads all partitions")
}
