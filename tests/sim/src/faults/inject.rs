//! Injection and healing of each fault kind.

use std::path::Path;
use std::time::Duration;

use checker::guarantees::DiskDamage;
use checker::voters::VoterRequest;
use model::{ErrorCode, METADATA_TOPIC, NodeId, PartitionIndex, TopicName, TopicPartition};
use tokio::time::{Instant, sleep};
use world::disk::TornWrites;
use world::network::LinkQuality;

use super::{ActiveFault, FaultKind, Nemesis, STOP_TIMEOUT};
use crate::cluster::{DATA_DIR, MachineState, SimCluster};
use crate::damage::DamageFault;

/// Link quality during the `delay` fault.
const SLOW: LinkQuality = LinkQuality {
    latency_min: Duration::from_millis(20),
    latency_max: Duration::from_millis(200),
    loss: 0.0,
};
/// Link quality during the `loss` fault.
const LOSSY: LinkQuality =
    LinkQuality { latency_min: Duration::from_millis(0), latency_max: Duration::from_millis(5), loss: 0.1 };
const HOUR_MS: i64 = 3_600_000;
/// Maximum length of a stall.
const STALL_MAX_MS: u64 = 1_000;

impl Nemesis {
    /// Injects a fault. Returns `None` if it is not applicable now.
    pub(crate) async fn inject(&mut self, kind: FaultKind) -> Option<ActiveFault> {
        let nodes = self.victims(kind)?;
        self.inject_on(kind, nodes).await
    }

    /// Like [`Self::inject`], with the given target nodes.
    pub(crate) async fn inject_on(&mut self, kind: FaultKind, nodes: Vec<NodeId>) -> Option<ActiveFault> {
        let mut affected = Vec::new();
        for node in nodes {
            if let Some(detail) = self.inject_on_node(kind, node).await {
                self.record(kind, Some(node), true, detail);
                affected.push(node);
            }
        }
        if kind == FaultKind::Stall {
            let detail = self.stall().await?;
            self.record(kind, None, true, detail);
        } else if affected.is_empty() {
            let detail = self.inject_shared(kind)?;
            self.record(kind, None, true, detail);
        }
        Some(ActiveFault { kind, nodes: affected })
    }

    /// Chooses the target nodes. The list is empty for a fault of shared infrastructure.
    fn victims(&mut self, kind: FaultKind) -> Option<Vec<NodeId>> {
        let single = |chosen: Option<NodeId>| chosen.map(|node| vec![node]);
        match kind {
            // These could destroy the only intact copy of a damaged range.
            FaultKind::PowerMany | FaultKind::MajorityLost if self.has_damage(None) => None,
            FaultKind::PowerOne if self.has_damage(None) && self.recovering.is_empty() => {
                single(self.running().into_iter().find(|node| !self.has_damage(Some(*node))))
            }
            FaultKind::KillMajority => Some(self.random_majority()),
            FaultKind::KillAll => Some(self.running()),
            FaultKind::PowerOne
            | FaultKind::SyncFails
            | FaultKind::DiskLost
            | FaultKind::FormattedStandalone
            | FaultKind::MetadataDamaged
            | FaultKind::LogsRemoved
            | FaultKind::VoterLeaves
            | FaultKind::VoterChanges => {
                self.update_recovered();
                // A second loss before the first node has recovered could lose acknowledged records.
                if !self.recovering.is_empty() || self.has_damage(None) {
                    return None;
                }
                let needs_voter = matches!(
                    kind,
                    FaultKind::DiskLost
                        | FaultKind::FormattedStandalone
                        | FaultKind::VoterLeaves
                        | FaultKind::VoterChanges
                );
                single(if needs_voter { self.random_voter() } else { self.random_node() })
            }
            FaultKind::PowerMany => {
                let mut running = self.running();
                self.rng.shuffle(&mut running);
                let count = self.rng.usize(1..=running.len().max(1));
                running.truncate(count);
                Some(running)
            }
            FaultKind::VoterMoves | FaultKind::MajorityLost => single(self.random_voter()),
            FaultKind::RollingRestart => Some(self.running()),
            FaultKind::PartitionRing
            | FaultKind::Delay
            | FaultKind::SlowLinks
            | FaultKind::Loss
            | FaultKind::Stall
            | FaultKind::StoreFails => Some(Vec::new()),
            FaultKind::StoreLies => Some(Vec::new()),
            // The first broker that uploads decides which location is the right one.
            FaultKind::StoreMisplaced if !crate::remote_storage::is_bound(&self.cluster) => None,
            FaultKind::StoreOutage if self.rng.bool() => Some(self.running()),
            _ => single(self.random_node()),
        }
    }

    /// Records that `node` may lack data from now until it has rejoined all its ISRs.
    pub(super) fn record_damage(&mut self, node: NodeId, damage: DiskDamage) {
        self.update_recovered();
        self.recovering.insert(node);
        self.monitor.borrow_mut().record_damage(node, damage);
    }

    /// Marks the nodes that have rejoined all their ISRs as recovered.
    pub(super) fn update_recovered(&mut self) {
        self.update_repaired();
        let cluster = &self.cluster;
        let is_recovered = |node: &&NodeId| {
            // Until it is serving again, the metadata may still show its state from before the fault.
            let machine = cluster.machine(**node);
            let is_back = machine.is_serving() && !self.failing.contains(node);
            is_back && cluster.is_in_sync_everywhere(**node) && !cluster.is_catching_up(**node)
        };
        let recovered: Vec<NodeId> = self.recovering.iter().filter(is_recovered).copied().collect();
        for node in recovered {
            self.monitor.borrow_mut().restored(node);
            self.recovering.remove(&node);
        }
    }

    async fn inject_on_node(&mut self, kind: FaultKind, node: NodeId) -> Option<String> {
        let cluster = self.cluster.clone();
        let machine = cluster.machine(node);
        if machine.state() != MachineState::Running {
            return None;
        }
        let detail = match kind {
            FaultKind::KillOne | FaultKind::KillMajority | FaultKind::KillAll => {
                cluster.kill(node);
                String::new()
            }
            FaultKind::PowerOne | FaultKind::PowerMany => {
                let torn = [TornWrites::No, TornWrites::Prefix, TornWrites::Any][self.rng.usize(..3)];
                self.record_damage(node, DiskDamage::PowerLost);
                cluster.cut_power(node, torn);
                format!("{torn:?}")
            }
            FaultKind::LongOutage => {
                cluster.kill(node);
                self.restart_others(node).await;
                String::new()
            }
            FaultKind::Pause => {
                cluster.pause(node);
                String::new()
            }
            FaultKind::PartitionOne => {
                self.isolate(&[node], true, true);
                String::new()
            }
            FaultKind::PartitionOneWay => {
                self.isolate(&[node], true, false);
                String::new()
            }
            FaultKind::PartitionClients => {
                for client in SimCluster::clients() {
                    self.cluster.network.block(&client, &machine.name);
                    self.cluster.network.block(&machine.name, &client);
                }
                String::new()
            }
            FaultKind::ClockJump => {
                let jump = self.rng.i64(-HOUR_MS..=HOUR_MS);
                machine.clock.jump(jump);
                format!("{jump} ms")
            }
            FaultKind::ClockDrift => {
                let ppm = self.rng.i64(-20_000..=20_000);
                machine.clock.drift(ppm);
                format!("{ppm} ppm")
            }
            FaultKind::DiskSlow => {
                let max = Duration::from_millis([20, 200, 2_000][self.rng.usize(..3)]);
                machine.disk.set_latency(Some((max / 4, max)));
                format!("up to {} ms", max.as_millis())
            }
            FaultKind::DiskFull => {
                machine.disk.set_full(true);
                String::new()
            }
            FaultKind::DiskReadOnly => {
                machine.disk.set_read_only(true);
                String::new()
            }
            FaultKind::SyncFails => {
                self.failing.insert(node);
                self.record_damage(node, DiskDamage::SyncFailed);
                machine.disk.fail_next_sync(Path::new(DATA_DIR));
                String::new()
            }
            FaultKind::BitFlip => Box::pin(self.damage_node(node, &DamageFault::BITS)).await?,
            FaultKind::ReplicaDamaged => {
                Box::pin(self.damage_node(node, cluster.spec.damage_faults.as_deref()?)).await?
            }
            FaultKind::RollingRestart => {
                let stopped = self.restart(node).await;
                if stopped { String::new() } else { "killed after the shutdown timeout".to_owned() }
            }
            FaultKind::MetadataDamaged if cluster.spec.voters < 3 => return None,
            FaultKind::DiskLost | FaultKind::MetadataDamaged => self.lose_disk(node, kind).await,
            FaultKind::FormattedStandalone if !self.may_lose_disk() => return None,
            FaultKind::FormattedStandalone => {
                self.record_damage(node, DiskDamage::DiskLost);
                self.monitor.borrow_mut().lost_directory(self.key(node));
                self.format_standalone(node).await
            }
            FaultKind::MajorityLost => self.lose_majority(node).await?,
            FaultKind::LogsRemoved => self.remove_logs(node).await,
            FaultKind::SplitFailover => self.interrupt_decisions(node).await,
            FaultKind::VoterLeaves => self.remove_voter(node).await?,
            FaultKind::VoterChanges => self.change_voters(node).await,
            FaultKind::VoterMoves => self.move_voters(node).await,
            FaultKind::StoreOutage => {
                cluster.store.disconnect(&machine.name);
                String::new()
            }
            FaultKind::StoreMisplaced => {
                cluster.store.set_misplaced(&machine.name, true);
                String::new()
            }
            FaultKind::StoreLies => return None,
            FaultKind::PartitionRing
            | FaultKind::Delay
            | FaultKind::SlowLinks
            | FaultKind::Loss
            | FaultKind::Stall
            | FaultKind::StoreFails => return None,
        };
        Some(detail)
    }

    /// Briefly pauses one node, or all of them as if they were VMs on one host.
    async fn stall(&mut self) -> Option<String> {
        let nodes = if self.rng.bool() { self.running() } else { vec![self.random_node()?] };
        let length = Duration::from_millis(self.rng.u64(50..=STALL_MAX_MS));
        nodes.iter().for_each(|&node| self.cluster.pause(node));
        sleep(length).await;
        nodes.iter().for_each(|&node| self.cluster.resume(node));
        Some(format!("{} ms of {nodes:?}", length.as_millis()))
    }

    /// Shuts down a node and boots it again. Returns whether the controlled shutdown finished in time.
    async fn restart(&mut self, node: NodeId) -> bool {
        let stopped = self.cluster.stop(node, STOP_TIMEOUT).await;
        sleep(Duration::from_millis(self.rng.u64(10..500))).await;
        self.cluster.boot(node);
        self.wait_until_serving(node).await;
        stopped
    }

    /// Waits and then restarts all other nodes while `absent` is down, so that the quorum leader changes.
    async fn restart_others(&mut self, absent: NodeId) {
        sleep(Duration::from_millis(self.rng.u64(3_000..8_000))).await;
        for node in self.running() {
            if node != absent && self.cluster.machine(node).state() == MachineState::Running {
                self.restart(node).await;
                sleep(Duration::from_millis(self.rng.u64(200..2_000))).await;
            }
        }
    }

    /// Replaces or damages the disk of `lost` at a time when only a minimal majority that includes it has the latest
    /// commits. The rest of that majority is then killed for a while, which leaves the empty node with the
    /// voters that missed those commits.
    async fn lose_disk(&mut self, lost: NodeId, kind: FaultKind) -> String {
        let cluster = self.cluster.clone();
        let mut others: Vec<NodeId> = self.running().into_iter().filter(|id| *id != lost).collect();
        others.retain(|id| cluster.spec.voters().any(|voter| voter == *id));
        self.rng.shuffle(&mut others);
        let voters = cluster.spec.voters().count();
        let witnesses = others.split_off(others.len().min(voters - (voters / 2 + 1)));
        let isolated = others;
        self.isolate(&isolated, true, true);
        sleep(Duration::from_millis(self.rng.u64(500..4_000))).await;
        if !self.may_lose_disk() {
            cluster.network.heal_links();
            return "skipped because a voter is missing".to_owned();
        }
        if kind == FaultKind::MetadataDamaged {
            self.damage_metadata(lost);
        } else {
            self.record_damage(lost, DiskDamage::DiskLost);
            self.monitor.borrow_mut().lost_directory(self.key(lost));
            cluster.lose_disk(lost);
        }
        let down: Vec<NodeId> = witnesses
            .into_iter()
            .filter(|witness| cluster.machine(*witness).state() == MachineState::Running)
            .collect();
        down.iter().for_each(|witness| cluster.kill(*witness));
        cluster.network.heal_links();
        sleep(Duration::from_millis(self.rng.u64(0..500))).await;
        cluster.boot(lost);
        sleep(Duration::from_millis(self.rng.u64(500..6_000))).await;
        for witness in &down {
            if cluster.machine(*witness).state() == MachineState::Down {
                cluster.boot(*witness);
            }
        }
        format!("while {isolated:?} were isolated; {down:?} were killed")
    }

    /// Kills `node` and flips a bit in its metadata files. The checkers excuse no loss for it.
    fn damage_metadata(&mut self, node: NodeId) {
        self.cluster.kill(node);
        self.recovering.insert(node);
        let log = quorum::format::log_dir(Path::new(DATA_DIR));
        let flip = self.cluster.machine(node).disk.flip_bit(|path| path.parent() == Some(log.as_path()));
        // Without its vote the node restarts at term 0. It must still not vote twice.
        if flip.is_some_and(|flip| flip.path.ends_with("quorum-state")) {
            self.monitor.borrow_mut().lost_metadata_log(node);
        }
    }

    /// Stops all nodes, `lost` last so that its partitions wait for it. Then removes some of its logs, and
    /// boots it first.
    async fn remove_logs(&mut self, lost: NodeId) -> String {
        let cluster = self.cluster.clone();
        let mut others: Vec<NodeId> = self.running().into_iter().filter(|id| *id != lost).collect();
        self.rng.shuffle(&mut others);
        for &node in others.iter().chain([&lost]) {
            if self.rng.bool() {
                cluster.stop(node, STOP_TIMEOUT).await;
            } else {
                cluster.kill(node);
            }
            sleep(Duration::from_millis(self.rng.u64(0..1_000))).await;
        }
        self.record_damage(lost, DiskDamage::LogsLost);
        let logs = cluster.machine(lost).disk.remove_dirs(Path::new(DATA_DIR), |path| {
            partition_named(path).is_some_and(|log| log.topic.as_str() != METADATA_TOPIC)
                && self.rng.u8(..4) > 0
        });
        for &node in [&lost].into_iter().chain(&others) {
            cluster.boot(node);
            sleep(Duration::from_millis(self.rng.u64(0..2_000))).await;
        }
        format!("{logs} logs, after {others:?} had stopped")
    }

    /// Removes `node` from the voters. Until it has rejoined, no other voter may lose its disk, because that
    /// could cost the remaining voters their majority.
    async fn remove_voter(&mut self, node: NodeId) -> Option<String> {
        let (change, broker) = (VoterRequest::Remove(self.key(node)), self.random_node()?);
        self.record_removal(change);
        Some(self.request(broker, change).await.map_or("no response", ErrorCode::name).to_owned())
    }

    /// Injects a fault into shared infrastructure.
    fn inject_shared(&mut self, kind: FaultKind) -> Option<String> {
        match kind {
            FaultKind::Delay => self.cluster.network.set_quality_all(SLOW),
            FaultKind::SlowLinks => self.cluster.spread_across_regions(),
            FaultKind::Loss => self.cluster.network.set_quality_all(LOSSY),
            FaultKind::StoreFails => self.cluster.store.set_unreliable(true),
            FaultKind::StoreLies => self.cluster.store.set_lying(true),
            FaultKind::PartitionRing => {
                let hosts = self.cluster.hosts();
                if hosts.len() < 4 {
                    // In a ring of three all nodes are neighbors, so block one of the three links instead.
                    self.cluster.network.block(&hosts[0], &hosts[1]);
                    self.cluster.network.block(&hosts[1], &hosts[0]);
                    return Some("one link of three".to_owned());
                }
                let reach = (hosts.len() / 2).div_ceil(2);
                for (index, host) in hosts.iter().enumerate() {
                    for (other, peer) in hosts.iter().enumerate() {
                        let distance = index.abs_diff(other);
                        if distance.min(hosts.len() - distance) > reach {
                            self.cluster.network.block(host, peer);
                        }
                    }
                }
            }
            _ => return None,
        }
        Some(String::new())
    }

    /// Blocks the outbound or inbound traffic, or both, between `nodes` and all other nodes.
    pub(crate) fn isolate(&self, nodes: &[NodeId], outbound: bool, inbound: bool) {
        for &node in nodes {
            let (spec, host) = (&self.cluster.spec, self.cluster.spec.own_host(node));
            for other in spec.nodes().filter(|other| !nodes.contains(other)).map(|it| spec.own_host(it)) {
                if outbound {
                    self.cluster.network.block(&host, &other);
                }
                if inbound {
                    self.cluster.network.block(&other, &host);
                }
            }
        }
    }

    /// Heals an injected fault.
    pub(crate) fn heal(&mut self, fault: ActiveFault) {
        let ActiveFault { kind, nodes } = fault;
        for &node in &nodes {
            self.heal_node(kind, node);
            self.record(kind, Some(node), false, String::new());
        }
        if nodes.is_empty() {
            self.record(kind, None, false, String::new());
        }
        match kind {
            FaultKind::PartitionOne
            | FaultKind::PartitionOneWay
            | FaultKind::PartitionClients
            | FaultKind::PartitionRing => {
                self.cluster.network.heal_links();
            }
            FaultKind::Delay | FaultKind::SlowLinks | FaultKind::Loss => self.cluster.network.reset_quality(),
            FaultKind::StoreFails => self.cluster.store.set_unreliable(false),
            FaultKind::StoreLies => self.cluster.store.set_lying(false),
            _ => {}
        }
    }

    fn heal_node(&mut self, kind: FaultKind, node: NodeId) {
        let cluster = self.cluster.clone();
        let machine = cluster.machine(node);
        match kind {
            FaultKind::SyncFails => {
                machine.disk.heal();
                self.failing.remove(&node);
            }
            FaultKind::KillOne
            | FaultKind::KillMajority
            | FaultKind::KillAll
            | FaultKind::LongOutage
            | FaultKind::PowerOne
            | FaultKind::PowerMany => {
                if matches!(machine.state(), MachineState::Down | MachineState::Off) {
                    self.cluster.boot(node);
                }
            }
            FaultKind::Pause => self.cluster.resume(node),
            FaultKind::ClockJump | FaultKind::ClockDrift => self.cluster.correct_clock(node),
            FaultKind::StoreOutage => cluster.store.reconnect(&machine.name),
            FaultKind::StoreMisplaced => cluster.store.set_misplaced(&machine.name, false),
            FaultKind::DiskSlow => machine.disk.set_latency(None),
            FaultKind::DiskFull => machine.disk.set_full(false),
            FaultKind::DiskReadOnly => machine.disk.set_read_only(false),
            _ => {}
        }
    }

    /// Waits, with a timeout, until a restarted node is serving.
    async fn wait_until_serving(&self, node: NodeId) {
        let deadline = Instant::now() + STOP_TIMEOUT;
        while Instant::now() < deadline && !self.cluster.machine(node).is_serving() {
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Parses the partition from a log directory such as `/data/topic-0`.
fn partition_named(dir: &Path) -> Option<TopicPartition> {
    let (topic, index) = dir.file_name()?.to_str()?.rsplit_once('-')?;
    let partition = PartitionIndex::new(index.parse().ok()?);
    Some(TopicPartition { topic: TopicName::new(topic).ok()?, partition })
}
