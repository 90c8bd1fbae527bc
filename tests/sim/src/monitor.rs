//! Observes every node after each of its steps, and feeds the checkers and the trace.

mod replicas;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use checker::coverage::{Coverage, Event, unnecessary_failovers};
use checker::guarantees::{DamageEvent, DiskDamage, DurabilityFaults, Guarantees, TimeSpan};
use checker::invariants::{Invariants, RestartCause};
use checker::view::{NodeView, PartitionId, RoleView};
use checker::voters::{VoterClaim, VoterHistory, VoterKey};
use model::{Millis, NodeId, Offset, TopicName, TopicPartition};
use server::Node;
use tokio::time::Instant;
use world::trace;

use crate::cluster::{SimCluster, StepHook};
use crate::damage::DamageHistory;
use crate::faults::{FaultKind, FaultLog};
use crate::logs;
use crate::observe::{NodeLogs, NodeObserver};
use crate::spec::SimClusterSpec;
use crate::verdict;
use crate::workload::queue::FinalRead;
use crate::workload::record::{SharedHistory, states_partition};

/// The partition on which records are deleted.
const TRIMMED: &str = "trimmed-0";
/// Limit on steps without virtual time advancing. More indicates a busy loop.
const STEPS_PER_INSTANT_MAX: u32 = 100_000;

/// A checker that only some runs have.
pub trait ViewChecker {
    /// Checks a node's new view, and returns the violations.
    fn observe(&mut self, view: &NodeView) -> Vec<String>;

    /// Records that the process of `node` ended.
    fn restarted(&mut self, node: NodeId);
}

/// The observed state of a run.
pub struct RunMonitor {
    /// The injected and the reported damage.
    pub(crate) damage: DamageHistory,
    start_time: Instant,
    observers: BTreeMap<NodeId, NodeObserver>,
    invariants: Invariants,
    coverage: Coverage,
    history: SharedHistory,
    /// Number of acknowledgements in the history that have been processed.
    acks_processed: usize,
    /// The existing partitions, by `topic-index`.
    keys: BTreeMap<String, PartitionId>,
    /// The faults that affect durability.
    durability_faults: DurabilityFaults,
    /// Present only with a dynamic quorum that no operator recovers or restores.
    voters: Option<VoterHistory>,
    checker: Option<Rc<RefCell<dyn ViewChecker>>>,
    violations: Vec<String>,
    /// Every node's view at the first violation.
    failure_views: Vec<NodeView>,
    steps: (Instant, u32),
}

/// The result of all checkers.
#[derive(Debug, Default)]
pub struct RunVerdict {
    /// The violations, invariants first.
    pub violations: Vec<String>,
    /// Event counts.
    pub coverage: Coverage,
}

impl RunMonitor {
    /// Creates the monitor of a new run.
    pub fn new(start_time: Instant, spec: &SimClusterSpec) -> Self {
        Self {
            start_time,
            damage: DamageHistory::default(),
            observers: BTreeMap::new(),
            invariants: Invariants::new(),
            coverage: Coverage::default(),
            history: Arc::default(),
            acks_processed: 0,
            keys: BTreeMap::new(),
            durability_faults: DurabilityFaults {
                voters: spec.voters().collect(),
                ..DurabilityFaults::default()
            },
            voters: (spec.is_dynamic && !spec.has_operator).then(VoterHistory::default),
            checker: None,
            violations: Vec::new(),
            failure_views: Vec::new(),
            steps: (start_time, 0),
        }
    }

    /// Returns the hook by which a cluster's nodes are observed.
    pub fn hook(monitor: &Rc<RefCell<Self>>) -> StepHook {
        let monitor = monitor.clone();
        Rc::new(move |id: NodeId, node: Option<&Node>| monitor.borrow_mut().on_step(id, node))
    }

    /// Also passes every view to `checker`.
    pub fn add_checker(&mut self, checker: Rc<RefCell<dyn ViewChecker>>) {
        self.checker = Some(checker);
    }

    /// Adds events that were counted elsewhere.
    pub fn add_coverage(&mut self, coverage: &Coverage) {
        self.coverage.merge(coverage);
    }

    /// Returns the history that the clients write to.
    pub fn history(&self) -> SharedHistory {
        self.history.clone()
    }

    /// Observes a node after a step. `node` is `None` before the node has started and after it has ended.
    pub fn on_step(&mut self, id: NodeId, node: Option<&Node>) {
        self.count_steps(id);
        self.observe_damage_reports(id, node);
        let at = self.now();
        let Some(node) = node else {
            if self.observers.remove(&id).is_some() {
                self.invariants.restarted(at, id, RestartCause::Process);
                self.history.lock().expect("the lock is not poisoned").shares.restarted(at, id);
                self.coverage.restarted(id);
                self.checker.iter().for_each(|checker| checker.borrow_mut().restarted(id));
            }
            return;
        };
        if let Some(history) = &mut self.voters
            && let Some((index, voters)) = node.committed_voters()
        {
            history.committed(at, index, || voters.0.iter().map(|(id, it)| (*id, it.directory)).collect());
        }
        let observer = self.observers.entry(id).or_insert_with(|| NodeObserver::new(id, node));
        if let Some(view) = observer.update(node) {
            trace_view(view);
            for key in &view.changes.assignments {
                match view.metadata.assignments.get(key) {
                    Some(assignment) => drop(self.keys.insert(assignment.name.clone(), *key)),
                    // Records appended in the step that deleted the partition were never observed, but are
                    // still acknowledged.
                    None => self.keys.retain(|_, existing| existing != key),
                }
            }
            record_leaders(&self.history, at, view);
            self.invariants.observe(at, view, &NodeLogs(node));
            self.coverage.observe(view);
            let violations = self.checker.as_ref().map(|checker| checker.borrow_mut().observe(view));
            for violation in violations.into_iter().flatten() {
                self.report(format!("{:>8} ms  {violation}", at.get()));
            }
        }
        self.process_acks();
        self.capture_failure_views();
    }

    /// Passes the acknowledgements since the last call to the invariants.
    fn process_acks(&mut self) {
        let at = self.now();
        let history = self.history.clone();
        let history = history.lock().expect("the lock is not poisoned");
        for ((topic, index), last) in history.acked_since(self.acks_processed) {
            trace!("{topic}-{index} is acknowledged up to {last}");
            if let Some(key) = self.keys.get(&format!("{topic}-{index}")) {
                self.invariants.acked(at, *key, Offset::new(last));
            }
        }
        self.acks_processed = history.acked();
    }

    /// Saves every node's view at the first violation.
    fn capture_failure_views(&mut self) {
        if self.failure_views.is_empty() && !self.invariants.violations().is_empty() {
            self.failure_views = self.observers.values().map(|observer| observer.view().clone()).collect();
        }
    }

    /// Records a loss of data on a node. [`Self::restored`] records the recovery.
    pub fn record_damage(&mut self, node: NodeId, damage: DiskDamage) {
        let span = TimeSpan { from: self.now(), until: None };
        self.durability_faults.damage_events.push(DamageEvent { node, damage, span });
        match damage {
            DiskDamage::DiskLost => self.invariants.lost_disk(node),
            DiskDamage::PowerLost | DiskDamage::SyncFailed | DiskDamage::LogsLost => {}
        }
        self.update_lossy();
    }

    /// Whether the disk of `node` was ever replaced.
    pub fn has_lost_disk(&self, node: NodeId) -> bool {
        let mut events = self.durability_faults.damage_events.iter();
        events.any(|event| event.node == node && event.damage == DiskDamage::DiskLost)
    }

    /// Whether the faults so far permit a loss of the partition's records.
    pub fn may_have_lost(&self, partition: &TopicPartition) -> bool {
        !self.guarantees().loss_windows(partition).is_empty()
    }

    /// Permits the loss of a partition's records from now on, as after an unclean election.
    pub fn permit_loss(&mut self, partition: TopicPartition) {
        let span = TimeSpan { from: self.now(), until: None };
        self.durability_faults.unclean_elections.push((partition, span));
        self.update_lossy();
    }

    /// Records that the quorum was recovered from a metadata log that may be stale.
    pub fn quorum_recovered(&mut self) {
        self.invariants.quorum_recovered();
    }

    /// Records that all nodes were restored from a backup.
    pub fn cluster_restored(&mut self) {
        self.process_acks();
        self.invariants.cluster_restored();
        self.durability_faults.is_restored = true;
    }

    /// Records that a node's metadata log was destroyed or rolled back.
    pub fn lost_metadata_log(&mut self, node: NodeId) {
        self.invariants.lost_disk(node);
    }

    /// Records that a controller's metadata directory was destroyed.
    pub fn lost_directory(&mut self, disk: VoterKey) {
        let now = self.now();
        self.voters.iter_mut().for_each(|history| history.lost(now, disk));
    }

    /// Records the cluster's response `claim` to a request that was sent at `sent`.
    pub fn claimed(&mut self, sent: Instant, claim: VoterClaim) {
        let (sent, now) = (Millis::default().after(sent - self.start_time), self.now());
        if let Some(history) = &mut self.voters {
            history.claimed(sent, now, claim);
        }
    }

    /// Returns the number of acknowledged voter changes.
    pub fn voter_changes(&self) -> u64 {
        self.voters.as_ref().map_or(0, VoterHistory::acknowledged)
    }

    /// Records that a node has rejoined all its ISRs.
    pub fn restored(&mut self, node: NodeId) {
        let now = self.now();
        let open = |event: &&mut DamageEvent| event.node == node && event.span.until.is_none();
        self.durability_faults
            .damage_events
            .iter_mut()
            .filter(open)
            .for_each(|event| event.span.until = Some(now));
        self.update_lossy();
    }

    /// Returns the guarantees that hold given the faults so far.
    fn guarantees(&self) -> Guarantees {
        let history = self.history.lock().expect("the lock is not poisoned");
        Guarantees::new(self.durability_faults.clone(), verdict::topic_guarantees(history.plans()))
    }

    /// Updates which partitions the invariants treat as lossy.
    fn update_lossy(&mut self) {
        let (now, guarantees) = (self.now(), self.guarantees());
        for (name, key) in &self.keys {
            let Some((topic, _)) = name.rsplit_once('-') else { continue };
            let Ok(topic) = TopicName::new(topic) else { continue };
            let lossy = guarantees.is_lossy(&TopicPartition { topic, partition: key.1 }, now);
            self.invariants.set_lossy(*key, lossy);
        }
    }

    /// Records a violation that the harness itself detected.
    pub fn report(&mut self, description: String) {
        trace!("violated: {description}");
        if self.failure_views.is_empty() {
            self.failure_views = self.observers.values().map(|observer| observer.view().clone()).collect();
        }
        self.violations.push(description);
    }

    /// Checks that the final read reached the end of every log. Missing records are reported by the history checkers.
    pub fn check_final_read(&mut self, final_read: &FinalRead) {
        for ((topic, index), (end, position)) in &final_read.unread {
            self.report(format!("{topic}-{index} was read to {position:?}, but ends at {end:?}"));
        }
        for ((topic, index), at) in &final_read.behind {
            self.report(format!("the group did not reach the end of {topic}-{index}; it is at {at:?}"));
        }
        // Lost share state is not reinitialized until the group's offsets are reset.
        if !self.may_have_lost(&states_partition()) {
            for (topic, index) in &final_read.undrained {
                self.report(format!("the share group did not reach the end of {topic}-{index}"));
            }
        }
    }

    /// Checks that all images are equal, once the cluster is idle.
    pub fn check_images(&mut self, cluster: &SimCluster) {
        let at = self.now();
        for (id, observer) in &mut self.observers {
            if let Some(node) = cluster.machine(*id).node() {
                let view = observer.update_with_digest(&node);
                self.invariants.observe(at, view, &NodeLogs(&node));
            }
        }
        self.capture_failure_views();
    }

    /// Runs the final checks. With default timeouts, unnecessary failovers are violations too.
    pub fn verdict(&mut self, faults: &FaultLog, has_default_timeouts: bool) -> RunVerdict {
        let mut violations: Vec<String> =
            self.invariants.violations().iter().map(ToString::to_string).collect();
        violations.append(&mut self.violations);
        if let Some(history) = &mut self.voters {
            for (at, node) in logs::take_advice() {
                let at = Millis::default().after(at - self.start_time);
                history.claimed(at, at, VoterClaim::Replace(node));
            }
            violations.extend(history.check());
        }
        {
            let history = self.history.lock().expect("the lock is not poisoned");
            violations.extend(verdict::client_violations(&history, self.durability_faults.clone(), faults));
            verdict::add_coverage(&history, faults, &mut self.coverage);
        }
        if has_default_timeouts && faults.is_tolerable() {
            violations.extend(unnecessary_failovers(&self.coverage, faults.count(FaultKind::Stall)));
        }
        self.coverage.count_many(Event::RecordCompacted, self.invariants.compacted());
        for (_, event) in faults.events.iter().filter(|(_, event)| event.is_start) {
            self.coverage.count_fault(event.kind);
        }
        RunVerdict { violations, coverage: std::mem::take(&mut self.coverage) }
    }

    /// Returns every node's view at the first violation.
    pub fn failure_views(&self) -> &[NodeView] {
        &self.failure_views
    }

    fn now(&self) -> Millis {
        Millis::default().after(self.start_time.elapsed())
    }

    /// Panics if a process keeps running without time advancing, because the run would never end.
    fn count_steps(&mut self, id: NodeId) {
        let now = Instant::now();
        if self.steps.0 != now {
            self.steps = (now, 0);
        }
        self.steps.1 += 1;
        assert!(
            self.steps.1 < STEPS_PER_INSTANT_MAX,
            "node {id} took {STEPS_PER_INSTANT_MAX} steps at {} ms",
            self.now().get()
        );
    }
}

/// Records leadership changes for the share and trimmed checkers, because clients cannot observe them.
fn record_leaders(history: &SharedHistory, at: Millis, view: &NodeView) {
    let mut history = history.lock().expect("the lock is not poisoned");
    for partition in view.changes.partitions.iter().filter_map(|key| view.partitions.get(key)) {
        let epoch = partition.leader_epoch.filter(|_| partition.role == RoleView::Leader);
        history.shares.record_leadership(at, view.node, &partition.name, epoch);
        if let Some(epoch) = epoch.filter(|_| partition.name == TRIMMED) {
            history.trimmed.record_leader_epoch(epoch);
        }
    }
}

fn trace_view(view: &NodeView) {
    let id = view.node;
    if view.changes.metadata {
        trace!("node {id} metadata {} {:?}", view.metadata.end, view.metadata.digest);
    }
    for key in &view.changes.assignments {
        trace!("node {id} assignment {:?}", view.metadata.assignments.get(key));
    }
    if view.changes.quorum {
        trace!("node {id} quorum {:?}", view.quorum);
    }
    for key in &view.changes.partitions {
        trace!("node {id} partition {:?}", view.partitions.get(key));
    }
}
