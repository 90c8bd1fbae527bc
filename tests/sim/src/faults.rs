//! Random fault injection, in episodes separated by quiet periods.
//!
//! Each run enables a random subset of the fault kinds (swarm testing: a run with few kinds explores each
//! more deeply). An episode injects one to three of them, waits, and heals them. Every fault is recorded in
//! the [`FaultLog`], from which the checkers derive what is guaranteed.

mod inject;
pub mod kind;
mod majority_lost;
mod replicas;
mod split;
mod standalone;
mod voters;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

pub use kind::FaultKind;
use model::{Millis, NodeId};
use tokio::time::{Instant, sleep, sleep_until};
use world::trace;

use crate::cluster::{MachineState, SimCluster};
use crate::monitor::RunMonitor;

/// Time limit for a controlled shutdown, after which the node is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval for checking which nodes have recovered their lost data.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// All fault events of a run, in order.
#[derive(Clone, Debug, Default)]
pub struct FaultLog {
    /// The events with their times.
    pub events: Vec<(Millis, FaultRecord)>,
    /// The faults and steps of a migration or a mirror with their times, for the report.
    pub notes: Vec<(Millis, String)>,
}

impl FaultLog {
    /// Returns the number of times that this kind was injected.
    pub fn count(&self, kind: FaultKind) -> u64 {
        self.events.iter().filter(|(_, event)| event.is_start && event.kind == kind).count() as u64
    }

    /// Whether a cluster with default timeouts should tolerate all these faults without any failover.
    pub fn is_tolerable(&self) -> bool {
        // Slow links use up the margin that a stall needs, so they are tolerable only without other faults.
        self.events.iter().all(|(_, event)| FaultKind::TOLERABLE.contains(&event.kind))
            || self.events.iter().all(|(_, event)| event.kind == FaultKind::SlowLinks)
    }
}

/// The start or end of a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultRecord {
    /// The kind of fault.
    pub kind: FaultKind,
    /// The affected node, if the fault targets one.
    pub node: Option<NodeId>,
    /// Whether the fault starts rather than ends.
    pub is_start: bool,
    /// Additional details.
    pub detail: String,
}

impl fmt::Display for FaultRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let phase = if self.is_start { "is injected" } else { "is healed" };
        write!(f, "{} {phase}", self.kind)?;
        if let Some(node) = self.node {
            write!(f, " on node {node}")?;
        }
        if self.detail.is_empty() { Ok(()) } else { write!(f, ": {}", self.detail) }
    }
}

/// The fault injector, named as in Jepsen.
pub struct Nemesis {
    cluster: Rc<SimCluster>,
    rng: fastrand::Rng,
    kinds: Vec<FaultKind>,
    monitor: Rc<RefCell<RunMonitor>>,
    log: Rc<RefCell<FaultLog>>,
    /// Nodes that lost data and may not have recovered it yet.
    recovering: BTreeSet<NodeId>,
    /// Nodes whose next sync will fail.
    failing: BTreeSet<NodeId>,
    /// When the files of the damaged replicas were last read.
    repairs_checked: Instant,
    /// When the removal of a voter was last requested.
    removal_sent: Option<Instant>,
}

/// An injected fault, to be healed at the end of its episode.
#[derive(Debug)]
pub(crate) struct ActiveFault {
    kind: FaultKind,
    nodes: Vec<NodeId>,
}

impl Nemesis {
    /// Creates an injector for the kinds in `only`, or for a random subset.
    pub fn new(
        cluster: Rc<SimCluster>,
        monitor: Rc<RefCell<RunMonitor>>,
        mut rng: fastrand::Rng,
        only: Option<&[FaultKind]>,
        log: Rc<RefCell<FaultLog>>,
    ) -> Self {
        let mut kinds = only.map_or_else(|| FaultKind::random_subset(&mut rng), <[FaultKind]>::to_vec);
        if only.is_none() && cluster.spec.is_dynamic {
            // Make these about half of the run's faults.
            let share = kinds.len().div_ceil(FaultKind::VOTER_FAULTS.len());
            kinds.extend(FaultKind::VOTER_FAULTS.into_iter().flat_map(|kind| vec![kind; share]));
        }
        if only.is_none() && cluster.spec.is_dynamic && cluster.spec.nodes > cluster.spec.voters {
            kinds.push(FaultKind::FormattedStandalone);
        }
        if only.is_none() && cluster.spec.has_slow_links {
            kinds.push(FaultKind::SlowLinks);
        }
        if only.is_none() && cluster.spec.removes_logs {
            kinds.push(FaultKind::LogsRemoved);
        }
        if only.is_none() && cluster.spec.splits {
            kinds.push(FaultKind::SplitFailover);
        }
        if only.is_none() && cluster.spec.tiered {
            // Make these about half of the run's faults.
            let share = kinds.len().div_ceil(FaultKind::STORE_FAULTS.len());
            kinds.extend(FaultKind::STORE_FAULTS.into_iter().flat_map(|kind| vec![kind; share]));
        }
        Self {
            cluster,
            monitor,
            rng,
            kinds,
            log,
            recovering: BTreeSet::new(),
            failing: BTreeSet::new(),
            repairs_checked: Instant::now(),
            removal_sent: None,
        }
    }

    /// Injects and heals faults until `end`, and leaves everything healed.
    pub async fn run(&mut self, end: Instant) {
        while Instant::now() < end {
            let active = self.begin_episode(end).await;
            let longest = if self.rng.u8(..4) == 0 { 20_000 } else { 6_000 };
            self.wait_random(200, longest, end).await;
            for fault in active {
                self.heal(fault);
            }
            self.restart_exited().await;
        }
        self.heal_everything().await;
    }

    /// Injects the faults of one episode, after a quiet period.
    pub(crate) async fn begin_episode(&mut self, end: Instant) -> Vec<ActiveFault> {
        self.wait_random(300, 5_000, end).await;
        let count = [1, 1, 1, 2, 2, 3][self.rng.usize(..6)];
        let mut active = Vec::new();
        for _ in 0..count.min(self.kinds.len()) {
            let kind = self.kinds[self.rng.usize(..self.kinds.len())];
            if active.iter().all(|fault: &ActiveFault| fault.kind != kind) {
                active.extend(self.inject(kind).await);
                self.wait_random(0, 500, end).await;
            }
        }
        active
    }

    async fn wait_random(&mut self, min_ms: u64, max_ms: u64, end: Instant) {
        let length = Duration::from_millis(self.rng.u64(min_ms..=max_ms));
        let until = (Instant::now() + length).min(end);
        while Instant::now() < until {
            sleep_until((Instant::now() + POLL_INTERVAL).min(until)).await;
            self.update_recovered();
        }
    }

    /// Restarts nodes that have exited by themselves, as systemd would.
    async fn restart_exited(&mut self) {
        self.cluster.reap_exited();
        let nodes: Vec<NodeId> = self.cluster.spec.nodes().collect();
        for node in nodes {
            let machine = self.cluster.machine(node);
            if machine.state() == MachineState::Down {
                machine.disk.heal();
                sleep(Duration::from_millis(self.rng.u64(1..1_000))).await;
                self.cluster.boot(node);
            }
        }
    }

    /// Clears all faults and boots every node that is down.
    pub(crate) async fn heal_everything(&mut self) {
        trace!("heal everything");
        self.cluster.network.heal_all();
        self.cluster.store.heal();
        for machine in self.cluster.machines.values() {
            machine.disk.heal();
            self.cluster.correct_clock(machine.id);
            match machine.state() {
                MachineState::Running => {}
                MachineState::Paused => self.cluster.resume(machine.id),
                MachineState::Down | MachineState::Off => self.cluster.boot(machine.id),
            }
        }
        self.restart_dying().await;
    }

    /// Restarts nodes whose sync failed before the disks were healed, but that have not noticed yet.
    async fn restart_dying(&self) {
        let deadline = Instant::now() + STOP_TIMEOUT;
        let machines = &self.cluster.machines;
        let dying: Vec<NodeId> = machines.values().filter(|it| it.is_dying()).map(|it| it.id).collect();
        for node in dying {
            while self.cluster.machine(node).is_dying() && Instant::now() < deadline {
                sleep(POLL_INTERVAL).await;
            }
            self.cluster.restart_if_exited(node);
        }
    }

    fn record(&self, kind: FaultKind, node: Option<NodeId>, is_start: bool, detail: String) {
        let at = Millis::default().after(self.cluster.start_time.elapsed());
        let event = FaultRecord { kind, node, is_start, detail };
        trace!("{event}");
        self.log.borrow_mut().events.push((at, event));
    }

    fn running(&self) -> Vec<NodeId> {
        let machines = self.cluster.machines.values();
        machines
            .filter(|machine| machine.state() == MachineState::Running)
            .map(|machine| machine.id)
            .collect()
    }

    /// Picks a random running node.
    fn random_node(&mut self) -> Option<NodeId> {
        let running = self.running();
        self.rng.choice(running)
    }

    /// Picks a random running voter.
    fn random_voter(&mut self) -> Option<NodeId> {
        let voters: Vec<NodeId> = self.cluster.spec.voters().collect();
        let running: Vec<NodeId> = self.running().into_iter().filter(|id| voters.contains(id)).collect();
        self.rng.choice(running)
    }

    /// Picks random running nodes, up to a majority of the cluster.
    fn random_majority(&mut self) -> Vec<NodeId> {
        let count = self.cluster.machines.len() / 2 + 1;
        let mut running = self.running();
        self.rng.shuffle(&mut running);
        running.truncate(count);
        running.sort();
        running
    }
}
