//! A majority of the voters is lost, and an operator rebuilds the quorum as `kastle quorum recover` does.
//!
//! In one variant, every metadata log is destroyed except that of a voter which was isolated for a while, so the
//! recovered metadata has stale leaders, ISRs and epochs. In the other, the old voters keep their logs, return without
//! the recovered voter, and elect a leader. They are hidden from the checkers meanwhile, which therefore flag any node
//! that follows them. The partition logs always survive, so no acknowledged record may be lost.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use checker::voters::VoterRequest;
use disk::Disk;
use model::{NodeId, TopicPartition};
use net::Clock;
use quorum::recovery::log_dir;
use quorum_recovery::{NodeDirs, RecoveryError, RecoveryOptions, RecoveryPlan, Survivor};
use tokio::time::{Instant, sleep};

use super::{Nemesis, POLL_INTERVAL, STOP_TIMEOUT};
use crate::cluster::{DATA_DIR, MachineState};
use crate::spec::SimClusterSpec;

/// Time limit for all nodes to serve again, and for the controllers to become voters.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(120);

/// Enough for an election, and for the old leader to contact the recovered voter.
const OLD_QUORUM_TIME: Duration = Duration::from_secs(6);

impl Nemesis {
    /// Runs the whole procedure, with `survivor` as the recovered voter.
    pub(super) async fn lose_majority(&mut self, survivor: NodeId) -> Option<String> {
        let cluster = self.cluster.clone();
        if !cluster.machines.values().all(|machine| machine.is_serving()) {
            return None;
        }
        // The operator repairs the machines and the network first.
        cluster.network.heal_all();
        cluster.machines.values().for_each(|machine| machine.disk.heal());
        let is_destroyed = self.rng.u8(..3) > 0;
        self.isolate(&[survivor], true, true);
        sleep(Duration::from_millis(self.rng.u64(0..12_000))).await;
        let others: Vec<NodeId> = cluster.spec.nodes().filter(|id| *id != survivor).collect();
        if self.rng.bool() {
            // Leaders change, and write in epochs that the survivor does not know.
            let restarted = others[self.rng.usize(..others.len())];
            cluster.stop(restarted, STOP_TIMEOUT).await;
            cluster.boot(restarted);
            sleep(Duration::from_millis(self.rng.u64(1_000..6_000))).await;
        }
        self.permit_loss_of_deleted_topics(survivor);
        cluster.spec.nodes().for_each(|id| cluster.kill(id));
        cluster.network.heal_links();
        for &id in others.iter().filter(|_| is_destroyed) {
            cluster
                .machine(id)
                .disk
                .remove_dirs(Path::new(DATA_DIR), |dir| dir == log_dir(Path::new(DATA_DIR)));
            self.monitor.borrow_mut().lost_metadata_log(id);
        }

        // Nodes on other machines are only read. An interrupted recovery is repeated.
        let mut local = vec![survivor];
        local.extend(
            others.iter().filter(|id| (is_destroyed || id.get() > cluster.spec.voters) && self.rng.bool()),
        );
        for count in [self.rng.usize(..=local.len()), local.len()] {
            if let Err(error) = self.recover(&local[..count], survivor) {
                self.monitor.borrow_mut().report(format!("cannot recover the quorum: {error}"));
            }
        }
        self.monitor.borrow_mut().quorum_recovered();
        cluster.boot(survivor);
        if !is_destroyed {
            self.run_old_quorum(survivor).await;
        }
        for &id in &others {
            sleep(Duration::from_millis(self.rng.u64(0..1_500))).await;
            if cluster.machine(id).state() == MachineState::Down {
                cluster.boot(id);
            }
        }
        self.await_rejoin(survivor).await;
        Some(format!(
            "the other metadata logs were {}",
            if is_destroyed { "destroyed" } else { "left in place" }
        ))
    }

    /// A topic whose deletion the survivor has missed returns without its records.
    fn permit_loss_of_deleted_topics(&self, survivor: NodeId) {
        let stale = self.cluster.machine(survivor).node().map(|node| node.metadata());
        let Some((stale, newest)) = stale.zip(self.cluster.newest_metadata()) else { return };
        for topic in stale.image.topics().filter(|it| newest.image.topic_by_id(it.id).is_none()) {
            for (partition, _) in topic.partitions() {
                self.monitor
                    .borrow_mut()
                    .permit_loss(TopicPartition { topic: topic.name.clone(), partition });
            }
        }
    }

    /// Compares all nodes, and replaces the metadata logs of `targets`.
    fn recover(&self, targets: &[NodeId], voter: NodeId) -> Result<(), RecoveryError> {
        let (cluster, dir) = (&self.cluster, PathBuf::from(DATA_DIR));
        let read = |id: NodeId| {
            let dirs = NodeDirs {
                name: format!("node {id}"),
                node: Some(id),
                metadata_dir: dir.clone(),
                dirs: vec![dir.clone()],
            };
            Survivor::read(cluster.machine(id).disk.raw(), &dirs, &|| ())
        };
        let survivors = cluster.spec.nodes().map(read).collect::<Result<Vec<_>, _>>()?;
        let machine = cluster.machine(voter);
        let voters = machine.sole_voter();
        let options =
            RecoveryOptions { voters, lost: BTreeSet::new(), log_from: None, now: machine.clock.wall() };
        let plan = RecoveryPlan::new(&survivors, &options)?;
        targets
            .iter()
            .try_for_each(|&id| plan.install(cluster.machine(id).disk.raw() as &dyn Disk, &dir).map(drop))
    }

    /// Starts the brokers, lets the old voters elect a leader behind a partition, and then heals it.
    async fn run_old_quorum(&mut self, survivor: NodeId) {
        let cluster = self.cluster.clone();
        for broker in cluster.spec.nodes().filter(|id| id.get() > cluster.spec.voters) {
            cluster.boot(broker);
        }
        sleep(OLD_QUORUM_TIME).await;
        let old: Vec<NodeId> = cluster.spec.voters().filter(|id| *id != survivor).collect();
        let hosts: Vec<String> = old.iter().copied().map(SimClusterSpec::host).collect();
        let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
        cluster.network.partition(&[&SimClusterSpec::host(survivor)], &hosts);
        old.iter().for_each(|&id| cluster.boot_unwatched_controller(id));
        sleep(OLD_QUORUM_TIME).await;
        cluster.network.heal_links();
        sleep(OLD_QUORUM_TIME * 2).await;
        old.iter().for_each(|&id| cluster.kill(id));
    }

    /// Waits until all nodes serve and all controllers vote. Those of a static configuration are added one by one.
    pub(crate) async fn await_rejoin(&self, survivor: NodeId) {
        let (cluster, deadline) = (&self.cluster, Instant::now() + REJOIN_TIMEOUT);
        loop {
            let is_missing = |id: &NodeId| {
                !cluster.machine(*id).is_serving()
                    || id.get() <= cluster.spec.voters && cluster.is_catching_up(*id)
            };
            let Some(missing) = cluster.spec.nodes().find(is_missing) else { return };
            if Instant::now() >= deadline {
                let error = cluster.machine(missing).exit_error().unwrap_or_default();
                return self
                    .monitor
                    .borrow_mut()
                    .report(format!("node {missing} did not rejoin the recovered quorum {error}"));
            }
            if !cluster.spec.is_dynamic
                && missing.get() <= cluster.spec.voters
                && cluster.machine(missing).is_serving()
            {
                self.request(survivor, VoterRequest::Add(self.key(missing))).await;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
