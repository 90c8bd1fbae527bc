//! An operator who works on the cluster while faults are active, makes mistakes, and corrects them.
//!
//! ```text
//!  create topics -> [ inject faults -> one action -> heal -> wait until healthy -> list all copies -> read all ] ...
//! ```
//!
//! The other faults lose no data, so [`checker::copies`] knows exactly which records an action gives up. Only plain
//! producers and consumers run, because groups and transactions promise nothing across a restore from a backup. The
//! actions of `trash` and the runs of `odd_node` have their own topics, clients and checker.

mod action;
mod advice;
mod configs;
mod disks;
mod elections;
mod inventory;
mod nodes;
mod odd_node;
mod recovery;
mod requests;
mod restore;
mod trash;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

pub use action::OperatorAction;
use checker::copies::{CopyHistory, LogCopy, Sacrifice};
use checker::coverage::{Coverage, Event};
use metadata::PartitionRegistration;
use model::{Millis, NodeId, TopicPartition};
pub use odd_node::{OddFault, OddNodeRun};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use world::trace;

use crate::cluster::SimCluster;
use crate::faults::{ActiveFault, FaultLog, Nemesis};
use crate::logs;
use crate::monitor::RunMonitor;
use crate::workload::client::SimClient;
use crate::workload::queue::Workload;

/// Time limit for the cluster to become healthy after an action.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(120);
/// Time limit for a state that faults can prevent.
const WAIT_TIMEOUT: Duration = Duration::from_secs(15);
/// Time after which the operator looks for the cause of a read that does not end.
const READ_TIMEOUT: Duration = Duration::from_secs(8);
/// Time limit for uploads to resume, and for reporting a divergence: above the longest backoff of uploads, 30 s.
const RESUME_TIMEOUT: Duration = Duration::from_secs(40);
/// Interval for restarting nodes that have exited.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The result of a step, with the violation that ends the run.
type Step = Result<(), String>;

/// The operator of one run.
pub struct Operator<'a> {
    cluster: Rc<SimCluster>,
    monitor: Rc<RefCell<RunMonitor>>,
    log: Rc<RefCell<FaultLog>>,
    nemesis: &'a mut Nemesis,
    workload: &'a Workload,
    rng: fastrand::Rng,
    client: SimClient,
    /// The tasks of the producers and consumers.
    applications: Vec<JoinHandle<()>>,
    /// The faults that are active during the current action.
    faults: Vec<ActiveFault>,
    /// Partitions whose only complete log the current action has destroyed. They may wait for an unclean election.
    abandoned: BTreeSet<TopicPartition>,
    /// The last time that the cluster was restored from a backup.
    restored_at: Option<Instant>,
    copies: CopyHistory,
    coverage: Coverage,
    /// Number of disks and topics that were created.
    created: u32,
    /// Number of requests whose outcome is unknown.
    unanswered: u32,
    leaders: Rc<RefCell<trash::LeaderLogs>>,
}

impl<'a> Operator<'a> {
    /// Creates the operator of a running cluster.
    pub fn new(
        cluster: Rc<SimCluster>,
        monitor: Rc<RefCell<RunMonitor>>,
        log: Rc<RefCell<FaultLog>>,
        nemesis: &'a mut Nemesis,
        workload: &'a Workload,
    ) -> Self {
        let (mut client, _) = workload.client("administrator");
        Self {
            cluster,
            monitor,
            log,
            nemesis,
            workload,
            rng: client.rng.fork(),
            client,
            applications: Vec::new(),
            faults: Vec::new(),
            abandoned: BTreeSet::new(),
            restored_at: None,
            copies: CopyHistory::default(),
            coverage: Coverage::default(),
            created: 0,
            unanswered: 0,
            leaders: Rc::default(),
        }
    }

    /// Runs the actions in `only`, or a random subset, for `length`, and reports the violations to the monitor.
    pub async fn run(mut self, only: Option<&[OperatorAction]>, length: Duration) {
        let actions = only.map_or_else(|| OperatorAction::random_subset(&mut self.rng), <[_]>::to_vec);
        let result = Box::pin(self.run_actions(&actions, Instant::now() + length)).await;
        self.stop_applications();
        self.collect_reports();
        let mut monitor = self.monitor.borrow_mut();
        let histories = monitor.history();
        let histories = histories.lock().expect("the lock is not poisoned");
        for violation in self.copies.check(&histories.history).into_iter().chain(result.err()) {
            monitor.report(violation);
        }
        let (lost, displaced) = self.copies.counts(&histories.history);
        self.coverage.count_many(Event::RecordSacrificed, lost);
        self.coverage.count_many(Event::RecordDisplaced, displaced);
        monitor.add_coverage(&self.coverage);
    }

    async fn run_actions(&mut self, actions: &[OperatorAction], end: Instant) -> Step {
        self.monitor.borrow_mut().add_checker(self.leaders.clone());
        if !OperatorAction::use_only_trash(actions) {
            self.create_initial_topics().await?;
            self.start_applications();
            self.pause(2_000, 4_000).await;
        }
        while let Some(&action) = self.rng.choice(actions) {
            if !OperatorAction::TRASH.contains(&action) {
                self.faults = self.nemesis.begin_episode(end).await;
            }
            self.note(format!("begins {action}"));
            if self.perform(action, end).await? {
                self.coverage.count_fault(action);
            }
            self.pause(0, 2_000).await;
            self.heal_faults();
            self.nemesis.heal_everything().await;
            self.await_healthy().await?;
            self.verify().await?;
            if Instant::now() >= end {
                break;
            }
        }
        self.await_reports().await;
        self.await_uploads().await?;
        self.verify().await
    }

    /// Returns whether the action was applicable.
    async fn perform(&mut self, action: OperatorAction, end: Instant) -> Result<bool, String> {
        match action {
            OperatorAction::TopicConfigs => Ok(Box::pin(self.change_topic_configs()).await),
            OperatorAction::MinIsr => Box::pin(self.change_min_isr()).await,
            OperatorAction::UncleanElection => Box::pin(self.elect_uncleanly()).await,
            OperatorAction::DiskAdded => Ok(Box::pin(self.add_disk()).await),
            OperatorAction::DisksReordered => Ok(Box::pin(self.reorder_disks()).await),
            OperatorAction::DiskOmitted => Ok(Box::pin(self.omit_disk()).await),
            OperatorAction::DiskRemoved => Ok(Box::pin(self.remove_disk()).await),
            OperatorAction::MetadataOmitted => Ok(Box::pin(self.omit_metadata()).await),
            OperatorAction::NodeRestored => Ok(Box::pin(self.restore_node()).await),
            OperatorAction::ClusterRestored => Box::pin(self.restore_cluster()).await.map(|()| true),
            OperatorAction::StoreRolledBack | OperatorAction::StoreDamaged => {
                Box::pin(self.damage_store(action)).await
            }
            OperatorAction::MachinesLost => Box::pin(self.lose_machines()).await.map(|()| true),
            OperatorAction::MetadataLost => Box::pin(self.lose_metadata()).await.map(|()| true),
            OperatorAction::TopicDeleted
            | OperatorAction::RetentionTypo
            | OperatorAction::RecordsDeleted
            | OperatorAction::TrashPurged => Box::pin(self.use_trash(action, end)).await.map(|()| true),
        }
    }

    /// Waits until every node is serving and every partition has a leader and a full ISR. Nodes that exit are restarted.
    async fn await_healthy(&mut self) -> Step {
        let healed = Instant::now();
        let mut deadline = healed + CONVERGE_TIMEOUT;
        loop {
            let problems = self.cluster.health_problems(|_, _| false).join("; ");
            if problems.is_empty() {
                self.abandoned.clear();
                return Ok(());
            }
            if self.cluster.awaits_slow_disk(healed) {
                deadline = Instant::now() + CONVERGE_TIMEOUT;
            }
            if Instant::now() >= deadline {
                return Err(format!(
                    "the cluster is not healthy after {} s: {problems}",
                    CONVERGE_TIMEOUT.as_secs()
                ));
            }
            sleep(RETRY_INTERVAL).await;
            self.start(&self.all_nodes()).await;
            self.elect_abandoned().await?;
        }
    }

    /// Resumes the uploads of partitions with displaced records, because a leader compares its log with the remote
    /// storage only before it uploads or deletes a segment.
    async fn await_reports(&mut self) {
        self.collect_reports();
        for partition in self.copies.unreported() {
            self.alter(
                Some(partition.topic.as_str()),
                &[configs::TIERING_ON, configs::SMALL_SEGMENTS].concat(),
            )
            .await;
        }
        let deadline = Instant::now() + RESUME_TIMEOUT;
        while !self.copies.unreported().is_empty() && Instant::now() < deadline {
            sleep(RETRY_INTERVAL).await;
            self.collect_reports();
        }
    }

    fn collect_reports(&mut self) {
        let since_start = |at: Instant| Millis::default().after(at - self.cluster.start_time);
        self.copies
            .reports
            .extend(logs::take_reports().into_iter().map(|(at, line)| (since_start(at), line)));
    }

    /// Lists all copies, and reads every partition.
    async fn verify(&mut self) -> Step {
        self.take_inventory().await;
        let (from, deadline) = (self.now(), Instant::now() + CONVERGE_TIMEOUT);
        loop {
            let unread = Box::pin(self.workload.read_all(READ_TIMEOUT)).await;
            let stalls = self.resolve_stalls().await;
            if unread.is_empty() {
                self.copies.full_reads.push((from, self.now()));
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(format!("cannot read {unread:?} to the end; stalled uploads: {stalls:?}"));
            }
        }
    }

    /// Lists all copies, and lets time advance so that a sacrifice is later than the list.
    async fn take_inventory(&mut self) {
        self.copies.inventories.push((self.now(), inventory::all_copies(&self.cluster)));
        sleep(Duration::from_millis(1)).await;
    }

    /// Records that the operator gives up the records of `partition` that `survivors` lack.
    fn sacrifice(&mut self, partition: &TopicPartition, survivors: Vec<LogCopy>, backup: Option<Millis>) {
        let remote = inventory::committed_remote_copies(&self.cluster, partition);
        self.copies.sacrifices.push(Sacrifice {
            at: self.now(),
            partition: partition.clone(),
            survivors,
            backup,
            remote,
            local: self.logs(partition, &self.all_nodes()).into_iter().flat_map(|log| log.records).collect(),
        });
        self.monitor.borrow_mut().permit_loss(partition.clone());
    }

    /// Gives up the records of `partitions` that no node has on its disks any more.
    fn sacrifice_missing_records(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.sacrifice(partition, self.logs(partition, &self.all_nodes()), None);
        }
    }

    fn start_applications(&mut self) {
        self.applications = self.workload.start_plain();
    }

    fn stop_applications(&mut self) {
        self.applications.drain(..).for_each(|task| task.abort());
    }

    fn heal_faults(&mut self) {
        self.faults.drain(..).for_each(|fault| self.nemesis.heal(fault));
    }

    /// Returns the partitions of the operator's topics.
    fn partitions(&self) -> Vec<TopicPartition> {
        self.workload.lock().partitions().iter().map(crate::workload::record::partition).collect()
    }

    /// Returns a partition's state in the newest metadata of a running node.
    fn state(&self, partition: &TopicPartition) -> Option<PartitionRegistration> {
        let metadata = self.cluster.newest_metadata()?;
        let topic = metadata.image.topic(partition.topic.as_str())?;
        metadata.image.partition(topic.id, partition.partition).cloned()
    }

    fn has_leader(&self, partition: &TopicPartition) -> bool {
        self.state(partition).is_some_and(|state| state.leader.is_some())
    }

    /// Returns whether the newest metadata of a running node has `node` as fenced, or `None` if it is unknown.
    fn is_fenced(&self, node: NodeId) -> Option<bool> {
        Some(self.cluster.newest_metadata()?.image.broker(node)?.fenced)
    }

    /// Returns whether `condition` held within [`WAIT_TIMEOUT`].
    async fn wait_until(&self, condition: impl Fn(&Self) -> bool) -> bool {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while !condition(self) {
            if Instant::now() >= deadline {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
        true
    }

    async fn pause(&mut self, min_ms: u64, max_ms: u64) {
        sleep(Duration::from_millis(self.rng.u64(min_ms..=max_ms))).await;
    }

    /// Adds a step to the failure report.
    fn note(&self, step: String) {
        trace!("the operator {step}");
        self.log.borrow_mut().notes.push((self.now(), format!("the operator {step}")));
    }

    fn now(&self) -> Millis {
        Millis::default().after(self.cluster.start_time.elapsed())
    }
}
