//! Commits offsets and starts reassignments with the typed client, from plain numbers.

use anyhow::Result;
use client::groups::committed;
use client::offsets::NamedPartition;
use client::{ClusterClient, partitions, reassignments};
use model::NodeId;
use needs::wait::block_on;
use reassignment::PartitionMove;

use crate::cluster::Cluster;

/// Commits for each group the offsets of one topic's partitions, starting at partition 0.
pub fn commit_offsets(
    cluster: &Cluster,
    groups: impl Iterator<Item = (String, String, Vec<i64>)>,
) -> Result<()> {
    let mut client = cluster.client()?;
    for (group, name, offsets) in groups {
        let offsets = (0..).zip(offsets).map(|(index, offset)| (NamedPartition::new(&name, index), offset));
        block_on(committed::commit(&mut client, &group, &offsets.collect()))?;
    }
    Ok(())
}

/// Starts to reassign a topic's partitions, from partition 0 on, to these replicas.
pub fn start_reassignment(client: &mut ClusterClient, name: &str, targets: &[Vec<i32>]) -> Result<()> {
    let mut moves = Vec::new();
    for (index, replicas) in (0..).zip(targets) {
        let to = replicas.iter().copied().map(NodeId::new).collect();
        moves.push(PartitionMove {
            partition: partitions::name(name, index)?,
            from: Vec::new(),
            to,
            bytes: 0,
        });
    }
    Ok(block_on(reassignments::start(client, &moves))?)
}
