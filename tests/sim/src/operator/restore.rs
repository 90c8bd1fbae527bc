//! Restores one node, the whole cluster or the remote storage from an older snapshot.

use std::path::Path;

use model::{NodeId, TopicPartition};
use tokio::time::Instant;
use world::disk::TornWrites;

use super::OperatorAction;
use super::configs::{SMALL_SEGMENTS, TIERING_ON};
use super::{Operator, Step, inventory};

impl Operator<'_> {
    /// Takes a snapshot of a stopped or a running node, and rolls the machine back to it later.
    pub(super) async fn restore_node(&mut self) -> bool {
        let (cluster, node) = (self.cluster.clone(), self.any_node());
        let disk = &cluster.machine(node).disk;
        if self.rng.bool() {
            self.stop(&[node]).await;
        }
        self.note(format!("takes a snapshot of node {node}"));
        let snapshot = disk.raw().deep_copy();
        self.start(&[node]).await;
        self.pause(1_000, 6_000).await;
        if self.rng.u8(..3) == 0 {
            self.restart_some().await;
            self.pause(1_000, 3_000).await;
        }
        let Some(sole_copies) = self.stop_for_damage(node).await else { return false };
        self.note(format!("restores node {node}"));
        cluster.cut_power(node, TornWrites::No);
        disk.restore(&snapshot, Path::new("/"));
        self.monitor.borrow_mut().lost_metadata_log(node);
        self.sacrifice_missing_records(&sole_copies);
        self.start(&[node]).await;
        true
    }

    /// Stops `node`, whose logs are about to be damaged, and returns the partitions of which it is the only complete
    /// replica. Those face an unclean election, so all their other replicas are made available first.
    pub(super) async fn stop_for_damage(&mut self, node: NodeId) -> Option<Vec<TopicPartition>> {
        self.stop_until_fenced(node).await.then_some(())?;
        let (mut sole_copies, mut has_stale_replicas) = (Vec::new(), false);
        for partition in self.partitions() {
            let state = self.state(&partition)?;
            if state.replicas.contains(&node)
                && state.isr.iter().chain(state.elr.iter()).all(|it| *it == node)
            {
                has_stale_replicas |= state.replicas.len() > 1;
                sole_copies.push(partition);
            }
        }
        if has_stale_replicas {
            self.heal_faults();
            self.cluster.kill(node);
            let others: Vec<NodeId> = self.cluster.spec.nodes().filter(|other| *other != node).collect();
            self.start_until_available(&others).await.then_some(())?;
        }
        self.take_inventory().await;
        Some(sole_copies)
    }

    /// Removes or corrupts the segments that a partition uploaded while it had no local retention, and then turns that on again.
    pub(super) async fn damage_store(&mut self, action: OperatorAction) -> Result<bool, String> {
        let Some(partition) = self.rng.choice(self.partitions()).filter(|_| self.cluster.spec.tiered) else {
            return Ok(false);
        };
        // Every replica must have the new retention before the first of those uploads.
        self.heal_faults();
        self.await_healthy().await?;
        let topic = Some(partition.topic.as_str());
        let retain_all = [
            &TIERING_ON[..2],
            &[("local.retention.bytes", Some("-2")), ("local.retention.ms", Some("-2"))],
            SMALL_SEGMENTS,
        ]
        .concat();
        if !self.alter(topic, &retain_all).await {
            return Ok(false);
        }
        self.pause(2_000, 3_000).await;
        let snapshot_time = Instant::now();
        self.pause(2_000, 6_000).await;
        self.note(format!("{action}: the latest remote segments of {partition}"));
        let store = self.cluster.store.client("administrator");
        for object in inventory::objects(&self.cluster, &partition) {
            if object.at <= snapshot_time || !object.name.ends_with(".segment") {
                continue;
            }
            if action == OperatorAction::StoreRolledBack {
                store.remove(&object.name).await.expect("the remote storage is healthy");
            } else if self.rng.bool() {
                self.cluster.store.flip_bit(&object.name, self.rng.usize(..object.content.len()));
            }
        }
        self.alter(topic, TIERING_ON).await;
        self.pause(2_000, 4_000).await;
        Ok(true)
    }

    /// Takes a cold backup of all nodes, and restores it after the cluster has written and uploaded more.
    pub(super) async fn restore_cluster(&mut self) -> Step {
        let (cluster, nodes) = (self.cluster.clone(), self.all_nodes());
        self.stop(&nodes).await;
        self.note("takes a backup".to_owned());
        let backup_time = self.now();
        let backup: Vec<_> =
            cluster.machines.values().map(|machine| machine.disk.raw().deep_copy()).collect();
        self.start(&nodes).await;
        self.pause(3_000, 10_000).await;
        if self.rng.bool() {
            self.restart_some().await;
            self.pause(1_000, 4_000).await;
        }
        // Clients remember leader epochs and producer IDs of the lost history, so they are restarted too.
        self.stop_applications();
        self.stop(&nodes).await;
        self.take_inventory().await;
        self.note("restores the backup".to_owned());
        for (machine, snapshot) in cluster.machines.values().zip(&backup) {
            machine.disk.restore(snapshot, Path::new("/"));
        }
        self.restored_at = Some(Instant::now());
        self.monitor.borrow_mut().cluster_restored();
        for partition in self.partitions() {
            self.sacrifice(&partition, self.logs(&partition, &nodes), Some(backup_time));
        }
        self.start(&nodes).await;
        self.start_applications();
        for _ in 0..self.rng.u8(..3) {
            self.pause(2_000, 6_000).await;
            self.restart_some().await;
        }
        self.pause(1_000, 4_000).await;
        Ok(())
    }
}
