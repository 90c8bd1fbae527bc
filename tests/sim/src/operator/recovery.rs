//! Recovers the quorum as `kastle quorum recover` does, after machines or all metadata logs were lost.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use checker::coverage::Event;
use disk::{Disk, MemDisk};
use model::{NodeId, TopicPartition};
use net::Clock;
use quorum::recovery::log_dir;
use quorum_recovery::{NodeDirs, RecoveryError, RecoveryOptions, RecoveryPlan, Survivor};

use super::configs::TIERING_ON;
use super::{Operator, Step};
use crate::cluster::DATA_DIR;
use crate::workload::queue::TopicPlan;

/// A mounted copy of a node's disks, with the directories that the operator names as sources.
struct DiskCopy {
    node: NodeId,
    disk: MemDisk,
    dirs: Vec<PathBuf>,
}

impl Operator<'_> {
    /// All voters but one lose their machines. The new machines get empty disks, or the copies of the old ones.
    pub(super) async fn lose_machines(&mut self) -> Step {
        let (cluster, nodes) = (self.cluster.clone(), self.all_nodes());
        let voter = NodeId::new(self.rng.i32(1..=cluster.spec.voters));
        let (lost, survivors): (Vec<NodeId>, Vec<NodeId>) =
            nodes.iter().partition(|node| **node != voter && node.get() <= cluster.spec.voters);
        self.pause(0, 5_000).await;
        self.stop(&lost).await;
        self.pause(0, 2_000).await;
        self.stop_for_recovery().await;
        let has_copies = self.rng.u8(..4) > 0;
        let copy = |&node: &NodeId| {
            let machine = cluster.machine(node);
            DiskCopy { node, disk: machine.disk.raw().deep_copy(), dirs: machine.layout.borrow().all_dirs() }
        };
        let copies: Vec<DiskCopy> = lost.iter().filter(|_| has_copies).map(copy).collect();
        if !has_copies || self.rng.u8(..4) > 0 {
            self.note(format!("replaces the disks of {lost:?}"));
            for &node in &lost {
                cluster.lose_disk(node);
                self.monitor.borrow_mut().lost_metadata_log(node);
            }
            let mut partitions = self.partitions();
            self.sacrifice_missing_records(&partitions);
            partitions.retain(|partition| self.logs(partition, &survivors).is_empty());
            self.abandoned.extend(partitions);
        }
        self.coverage.count_many(Event::RecoveredWithCopies, u64::from(has_copies));
        let sources = self.recover(voter, &survivors, &copies, if has_copies { &[] } else { &lost })?;
        let (first, second) = if self.rng.u8(..3) > 0 { (&survivors, &lost) } else { (&lost, &survivors) };
        self.start(first).await;
        for partition in
            self.partitions().iter().filter(|it| *first == survivors && is_tied(it, &sources, &lost))
        {
            if !self.wait_until(|this| this.has_leader(partition)).await {
                return Err(format!(
                    "{partition} waits for a lost machine, although a survivor has the same log"
                ));
            }
        }
        self.pause(0, 8_000).await;
        self.start(second).await;
        self.nemesis.await_rejoin(voter).await;
        Ok(())
    }

    /// Backs up a voter's metadata log, creates a topic, and loses every metadata log. The topic is restored from the
    /// disks without its configs, which the operator sets again.
    pub(super) async fn lose_metadata(&mut self) -> Step {
        let (cluster, nodes, dir) = (self.cluster.clone(), self.all_nodes(), Path::new(DATA_DIR));
        let voter = NodeId::new(self.rng.i32(1..=cluster.spec.voters));
        let backup = cluster.machine(voter).disk.raw().deep_copy();
        for entry in backup.list(dir).expect("the disk is formatted").iter().filter(|entry| entry.is_dir) {
            if dir.join(&entry.name) != log_dir(dir) {
                backup.remove_dir_all(&dir.join(&entry.name)).expect("memory");
            }
        }
        self.pause(0, 3_000).await;
        self.heal_faults();
        self.await_healthy().await?;
        self.created += 1;
        let (name, plan) =
            (format!("late{}", self.created), TopicPlan { partitions: 1, ..TopicPlan::standard() });
        self.create_topic(&name, &if cluster.spec.tiered { plan.with_tiering() } else { plan }).await?;
        self.pause(3_000, 8_000).await;
        // A topic that was never written has no ID on disk, and is not restored.
        let late =
            self.partitions().into_iter().find(|it| it.topic.as_str() == name).expect("it was created");
        if !self.wait_until(|this| this.logs(&late, &nodes).iter().any(|log| !log.records.is_empty())).await {
            return Ok(());
        }
        self.stop_for_recovery().await;
        self.remove_metadata_logs();
        if self.rng.u8(..3) == 0 {
            self.start_without_metadata().await;
        }
        self.recover(
            voter,
            &nodes,
            &[DiskCopy { node: voter, disk: backup, dirs: vec![dir.to_owned()] }],
            &[],
        )?;
        // Until its configs are back, a tiered topic may start at its local log, which is no sacrifice.
        for partition in self.partitions().into_iter().filter(|_| cluster.spec.tiered) {
            self.monitor.borrow_mut().permit_loss(partition);
        }
        self.start(&nodes).await;
        self.nemesis.await_rejoin(voter).await;
        self.pause(0, 4_000).await;
        if cluster.spec.tiered && !self.alter(Some(&name), TIERING_ON).await {
            return Err(format!("cannot set the configs of {name} again"));
        }
        self.pause(2_000, 4_000).await;
        Ok(())
    }

    /// Moves all metadata logs away, starts the nodes, and puts the logs back.
    pub(super) async fn omit_metadata(&mut self) -> bool {
        let (cluster, nodes) = (self.cluster.clone(), self.all_nodes());
        self.stop(&nodes).await;
        let originals: Vec<_> =
            cluster.machines.values().map(|machine| machine.disk.raw().deep_copy()).collect();
        self.remove_metadata_logs();
        self.start_without_metadata().await;
        self.note("puts the metadata logs back".to_owned());
        for (machine, original) in cluster.machines.values().zip(&originals) {
            machine.disk.restore(original, &log_dir(Path::new(DATA_DIR)));
        }
        self.start(&nodes).await;
        true
    }

    fn remove_metadata_logs(&mut self) {
        self.note("removes all metadata logs".to_owned());
        let dir = Path::new(DATA_DIR);
        for machine in self.cluster.machines.values() {
            machine.disk.remove_dirs(dir, |path| path == log_dir(dir));
            self.monitor.borrow_mut().lost_metadata_log(machine.id);
        }
    }

    /// Formats the voters as for a new cluster, and runs all nodes for a while. They must not found one.
    async fn start_without_metadata(&mut self) {
        let nodes = self.all_nodes();
        self.cluster.write_initial_voters();
        self.start(&nodes).await;
        self.pause(4_000, 8_000).await;
        let waiting = self.cluster.machines.values().filter(|machine| !machine.is_serving());
        self.coverage.count_many(Event::MetadataAwaited, waiting.count() as u64);
        self.stop(&nodes).await;
        self.remove_metadata_logs();
    }

    /// Repairs the network and the machines, and stops every node.
    async fn stop_for_recovery(&mut self) {
        let nodes = self.all_nodes();
        self.stop(&nodes).await;
        self.heal_faults();
        nodes.iter().for_each(|node| self.cluster.kill(*node));
        self.take_inventory().await;
    }

    /// Makes `voter` the only voter, from the directories of `nodes` and from `copies`. Returns these sources.
    fn recover(
        &mut self,
        voter: NodeId,
        nodes: &[NodeId],
        copies: &[DiskCopy],
        lost: &[NodeId],
    ) -> Result<Vec<Survivor>, String> {
        let copied: Vec<NodeId> = copies.iter().map(|copy| copy.node).collect();
        self.note(format!("recovers the quorum on node {voter} from {nodes:?} and copies of {copied:?}"));
        let failed = |error: RecoveryError| format!("cannot recover the quorum: {error}");
        let mut sources = Vec::new();
        for machine in nodes.iter().map(|node| self.cluster.machine(*node)) {
            let (name, dirs) = (format!("node {}", machine.id), machine.layout.borrow().all_dirs());
            let dirs = NodeDirs { name, node: Some(machine.id), metadata_dir: DATA_DIR.into(), dirs };
            sources.push(Survivor::read(machine.disk.raw(), &dirs, &|| ()).map_err(failed)?);
        }
        for (copy, dir) in copies.iter().flat_map(|copy| copy.dirs.iter().map(move |dir| (copy, dir))) {
            let name = format!("the copy of {} of node {}", dir.display(), copy.node);
            let dirs = NodeDirs { name, node: None, metadata_dir: dir.clone(), dirs: vec![dir.clone()] };
            sources.push(Survivor::read(&copy.disk, &dirs, &|| ()).map_err(failed)?);
        }
        let machine = self.cluster.machine(voter);
        let lost: BTreeSet<NodeId> = lost.iter().copied().collect();
        let mut options =
            RecoveryOptions { voters: machine.sole_voter(), lost, log_from: None, now: machine.clock.wall() };
        let plan = match RecoveryPlan::new(&sources, &options) {
            // The error advises naming these brokers as lost.
            Err(RecoveryError::NotCompared(brokers)) => {
                options.lost.extend(brokers);
                RecoveryPlan::new(&sources, &options)
            }
            plan => plan,
        };
        plan.and_then(|plan| plan.install(machine.disk.raw(), Path::new(DATA_DIR))).map_err(failed)?;
        self.monitor.borrow_mut().quorum_recovered();
        self.cluster.boot(voter);
        Ok(sources)
    }
}

/// Whether the most advanced log of `partition` is both on a `lost` node and on another.
fn is_tied(partition: &TopicPartition, sources: &[Survivor], lost: &[NodeId]) -> bool {
    let logs =
        || sources.iter().flat_map(|source| &source.replicas).filter(|log| log.partition == *partition);
    let end = logs().map(|log| log.end).max();
    let is_best =
        |is_lost: bool| logs().any(|log| Some(log.end) == end && lost.contains(&log.node) == is_lost);
    is_best(true) && is_best(false)
}
