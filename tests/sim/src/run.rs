//! One run: builds a random cluster from a seed, runs the workload under faults, heals it and checks the
//! result.
//!
//! ```text
//!  boot -> warm-up -> faults and workload -> heal -> converge -> final read -> check
//! ```
//!
//! A run does not depend on the host: time is tokio's paused time, all randomness comes from the seed, and
//! one thread does everything. The same seed therefore gives the same trace, line by line.

mod options;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::time::Duration;

use checker::coverage::{Coverage, Event};
use model::NodeId;
pub use options::RunOptions;
use options::{add_damage, choose_faults, choose_spec};
use server::{Stall, StallCause};
use tokio::runtime::{Builder, RngSeed};
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep, timeout};
use world::disk;
use world::network::{self, SimNetwork};
use world::store;
use world::trace;

use crate::balancing::{Balancing, lacks_only_a_new_copy};
use crate::cluster::{Machine, MachineState, SimCluster};
use crate::faults::{FaultKind, FaultLog, Nemesis};
use crate::logs;
use crate::migration::Migration;
use crate::mirroring::{self, Standby};
use crate::monitor::{RunMonitor, RunVerdict};
use crate::mutant::Mutant;
use crate::operator::{OddFault, OddNodeRun, Operator, OperatorAction};
use crate::panics;
use crate::remote_storage;
use crate::report::FailureReport;
use crate::workload::queue::{ClientEnv, StopSignal, TopicPlan, Workload, WorkloadOptions};
use crate::workload::schemas::{self, SharedSchemas};

/// Initial period without faults.
const WARM_UP: Duration = Duration::from_secs(5);
/// Time limit from power-on until every node of a new cluster is serving.
const BOOT_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for the cluster to become healthy after all faults are healed.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(120);
/// Time limit for a client to stop.
const CLIENT_STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for reading all acknowledged records.
const READ_TIMEOUT: Duration = Duration::from_secs(120);
/// Time limit for leaders to clean up the remote storage at the end. After tiering is disabled, they check
/// for late uploads after `file.delete.delay.ms`, which is 1 min.
const STORE_TIMEOUT: Duration = Duration::from_secs(100);
/// Time for stalled uploads to resume: above the longest backoff, 30 s.
const RESUME_TIMEOUT: Duration = Duration::from_secs(40);
/// Number of members of the share group, if there is one.
const SHARE_MEMBERS: u32 = 4;
/// Time limit for a whole run, above the sum of all other limits.
const RUN_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The result of a run.
#[derive(Debug)]
pub struct RunOutcome {
    /// The seed.
    pub seed: u64,
    /// The violations, in the order of detection.
    pub violations: Vec<String>,
    /// Event counts.
    pub coverage: Coverage,
    /// The observed effects of the faults.
    pub effects: FaultEffects,
    /// The trace, if one was requested.
    pub trace: Vec<String>,
    /// A human-readable report, if the run failed.
    pub report: Option<FailureReport>,
}

/// The effects of the faults, counted where they occurred.
#[derive(Clone, Debug, Default)]
pub struct FaultEffects {
    /// Network counts.
    pub network: network::NetworkCounts,
    /// Counts of each disk.
    pub disks: Vec<disk::DiskCounts>,
    /// The largest clock error that was corrected, in milliseconds.
    pub clock_error_ms: u64,
    /// Number of stalls.
    pub stalls: u64,
    /// Number of `voter-leaves` faults.
    pub leaves: u64,
    /// Voter changes that were acknowledged to the operator.
    pub voter_changes: u64,
    /// Number of times that a controller listener moved to another port.
    pub moves: u64,
    /// The number of times that a voter was formatted with `--standalone` again.
    pub second_quorums: u64,
    /// Number of quorum recoveries.
    pub recoveries: u64,
    /// Remote storage counts.
    pub store: store::StoreCounts,
}

impl RunOutcome {
    /// Creates the result of a run that was aborted before its checks.
    fn aborted(seed: u64, reason: String) -> Self {
        Self {
            seed,
            violations: vec![reason],
            coverage: Coverage::default(),
            effects: FaultEffects::default(),
            trace: trace::finish(),
            report: None,
        }
    }

    /// Whether anything was violated.
    pub fn failed(&self) -> bool {
        !self.violations.is_empty()
    }
}

/// Runs a seed on this thread.
pub fn run(seed: u64, options: &RunOptions) -> RunOutcome {
    model::mutant::plant(options.mutant.map(Mutant::name));
    panics::collect();
    logs::install();
    // Discard the log lines that an earlier run has left.
    logs::take_advice();
    logs::take_reports();
    logs::take_damage();
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_be_bytes());
    let mut builder = Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).rng_seed(RngSeed::from_bytes(&bytes)).build();
    let runtime = runtime.expect("a runtime without IO can always be built");
    let running = async {
        logs::start_clock();
        if options.is_traced {
            trace::start();
        }
        timeout(RUN_TIMEOUT, SimRun::new(seed, options).drive()).await
    };
    // Catch panics so that a campaign can continue with the next seed.
    let result = catch_unwind(AssertUnwindSafe(|| LocalSet::new().block_on(&runtime, running)));
    model::mutant::plant(None);
    match result {
        Ok(Ok(outcome)) => outcome,
        // A run that does not terminate is a failure.
        Ok(Err(_)) => {
            RunOutcome::aborted(seed, format!("the run did not end within {} s", RUN_TIMEOUT.as_secs()))
        }
        Err(_) => {
            let panics = panics::collected().join("; ");
            RunOutcome::aborted(seed, format!("the simulation itself panicked: {panics}"))
        }
    }
}

/// A run in progress.
struct SimRun {
    seed: u64,
    length: Duration,
    is_idle: bool,
    actions: Option<Vec<OperatorAction>>,
    odd_faults: Option<Vec<OddFault>>,
    restores: bool,
    start_time: Instant,
    cluster: Rc<SimCluster>,
    monitor: Rc<RefCell<RunMonitor>>,
    nemesis: Nemesis,
    migration: Option<Migration>,
    standby: Option<Standby>,
    faults: Rc<RefCell<FaultLog>>,
    workload: Workload,
    schemas: SharedSchemas,
}

impl SimRun {
    fn new(seed: u64, options: &RunOptions) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let start_time = Instant::now();
        let spec = choose_spec(seed, options, &mut rng);
        let kinds = options.faults.clone().or_else(|| match options.mirror {
            true => Some(mirroring::choose_faults(&mut rng)),
            false => choose_faults(&spec, &mut rng),
        });
        let kinds = kinds.map(|kinds| add_damage(&spec, kinds));
        let network = SimNetwork::new(rng.u64(..), spec.links);
        let monitor = Rc::new(RefCell::new(RunMonitor::new(start_time, &spec)));
        let cluster = Rc::new(SimCluster::new(rng.u64(..), spec, network, RunMonitor::hook(&monitor)));
        let faults = Rc::new(RefCell::new(FaultLog::default()));
        let nemesis =
            Nemesis::new(cluster.clone(), monitor.clone(), rng.fork(), kinds.as_deref(), faults.clone());
        let only = options.migration_faults.as_deref();
        let migration = Migration::new(cluster.clone(), monitor.clone(), faults.clone(), only);
        let standby = options.mirror.then(|| {
            Standby::new(seed, options.faults.clone(), cluster.clone(), monitor.clone(), faults.clone())
        });
        let env = ClientEnv::of(&cluster, monitor.borrow().history());
        let keyed = if cluster.spec.compacts { 2 } else { 0 };
        let share_members = if cluster.spec.shares { SHARE_MEMBERS } else { 0 };
        let tiered = cluster.spec.tiered;
        let mut workload_options = WorkloadOptions {
            keyed,
            share_members,
            tiered,
            expects_zookeeper: options.zookeeper,
            ..WorkloadOptions::random(&mut rng)
        };
        // A share group must process all records, so it cannot have a topic with retention.
        if tiered && share_members == 0 {
            workload_options.topics.push(TopicPlan::with_retention());
        }
        let workload = Workload::new(workload_options, env, rng.u64(..));
        Self {
            seed,
            length: options.length,
            is_idle: options.is_idle || options.schemas,
            actions: options.actions.clone(),
            odd_faults: options.odd_faults.clone(),
            restores: options.restores,
            start_time,
            cluster,
            monitor,
            nemesis,
            migration,
            standby,
            faults,
            workload,
            schemas: SharedSchemas::default(),
        }
    }

    async fn drive(mut self) -> RunOutcome {
        let network = tokio::task::spawn_local(self.cluster.network.run());
        if let Some(migration) = &mut self.migration {
            migration.start().await;
        }
        for id in self.cluster.spec.nodes() {
            self.cluster.boot(id);
        }
        if self.await_healthy(BOOT_TIMEOUT, "a new cluster").await {
            match self.cluster.spec.has_operator {
                true => self.run_operator().await,
                false => self.run_phases().await,
            }
        }
        network.abort();
        self.finish()
    }

    async fn run_operator(&mut self) {
        let (cluster, monitor, log) = (self.cluster.clone(), self.monitor.clone(), self.faults.clone());
        let operator = Operator::new(cluster, monitor, log, &mut self.nemesis, &self.workload);
        if let Some(retention) = self.cluster.spec.file_retention {
            let kinds = self.odd_faults.as_deref().unwrap_or(&OddFault::ALL);
            Box::pin(OddNodeRun::new(operator, retention, self.restores).run(kinds, self.length)).await;
        } else {
            let trash = self.cluster.spec.uses_trash.then_some(&OperatorAction::TRASH[..]);
            Box::pin(operator.run(self.actions.as_deref().or(trash), self.length)).await;
        }
        self.monitor.borrow_mut().check_images(&self.cluster);
    }

    /// Runs all phases between the boot and the final checks.
    async fn run_phases(&mut self) {
        let stop = StopSignal::new();
        let clients = match self.is_idle {
            true if self.cluster.spec.has_registry => schemas::start(&self.workload, &self.schemas, &stop),
            true => Vec::new(),
            false => self.workload.start(&stop),
        };
        let balancing = self
            .cluster
            .spec
            .balances
            .then(|| Balancing::start(self.seed, &self.cluster, &self.monitor, &self.workload));
        sleep(WARM_UP).await;
        match (&mut self.migration, &mut self.standby) {
            (Some(migration), _) => Box::pin(migration.run(&mut self.nemesis, self.length)).await,
            (_, Some(standby)) => Box::pin(standby.run(&mut self.nemesis, self.length)).await,
            _ => self.nemesis.run(Instant::now() + self.length).await,
        }
        self.give_up_lost_partitions().await;
        // The check of the balancer stops two brokers, which may have the only intact copy.
        if balancing.is_some()
            && self.nemesis.has_damage(None)
            && self.await_healthy(CONVERGE_TIMEOUT, "a healed cluster").await
        {
            self.nemesis.await_intact(false).await;
        }
        if let Some(balancing) = balancing {
            Box::pin(
                balancing
                    .complete(async || self.await_healthy(CONVERGE_TIMEOUT, "a balancing cluster").await),
            )
            .await;
        }
        let is_healthy = self.await_healthy(CONVERGE_TIMEOUT, "a healed cluster").await;
        stop.set();
        for client in clients {
            match timeout(CLIENT_STOP_TIMEOUT, client).await {
                Ok(Ok(())) => {}
                Ok(Err(failed)) => self.monitor.borrow_mut().report(format!("a client failed: {failed}")),
                Err(_) => self.monitor.borrow_mut().report("a client did not stop".to_owned()),
            }
        }
        if is_healthy && self.cluster.spec.has_registry {
            let brokers = self.cluster.hosts();
            let final_read = schemas::final_read(&self.workload, &self.schemas, brokers).await;
            final_read.unwrap_or_else(|failure| self.monitor.borrow_mut().report(failure));
        }
        if is_healthy && !self.is_idle {
            self.await_uploads().await;
            let final_read = self.workload.final_phase(READ_TIMEOUT).await;
            self.monitor.borrow_mut().check_final_read(&final_read);
            self.await_healthy(CONVERGE_TIMEOUT, "the idle cluster").await;
            self.await_store_cleanup().await;
            self.nemesis.await_intact(self.migration.is_none()).await;
            if let Some(standby) = &mut self.standby {
                Box::pin(standby.complete()).await;
            }
        }
        self.monitor.borrow_mut().check_images(&self.cluster);
        let history = self.monitor.borrow().history();
        remote_storage::record_uploaded(
            &self.cluster,
            &mut history.lock().expect("the lock is not poisoned"),
        );
    }

    /// Follows the manual for the partitions whose only replica was on a lost disk, which otherwise stay offline.
    async fn give_up_lost_partitions(&mut self) {
        // Nodes that have just started have no metadata yet.
        for _ in 0..600 {
            if self.cluster.machines.values().any(|machine| machine.is_serving()) {
                break;
            }
            sleep(Duration::from_millis(100)).await;
        }
        let Some(metadata) = self.cluster.newest_metadata() else { return };
        let mut lost = BTreeSet::new();
        for topic in metadata.image.topics() {
            for (partition, it) in topic.partitions() {
                let replicas = Vec::from_iter(it.replicas.iter().filter(|node| !it.adding.contains(node)));
                if matches!(*replicas, [node] if self.monitor.borrow().has_lost_disk(*node)) {
                    lost.insert(model::TopicPartition { topic: topic.name.clone(), partition });
                }
            }
        }
        if !lost.is_empty() {
            let (cluster, monitor, log) = (self.cluster.clone(), self.monitor.clone(), self.faults.clone());
            Box::pin(Operator::new(cluster, monitor, log, &mut self.nemesis, &self.workload).give_up(lost))
                .await;
        }
    }

    /// Waits until every node is serving and every partition has a leader and a full ISR.
    ///
    /// The balancer's copies can overlap without end, because the workload keeps changing the load. So the copies that
    /// run now must end, but later ones may still be running.
    async fn await_healthy(&self, within: Duration, subject: &str) -> bool {
        let initial = self.cluster.newest_metadata();
        let healed = Instant::now();
        let mut deadline = healed + within;
        let mut restarted = BTreeSet::new();
        loop {
            self.restart_unregistered(&mut restarted);
            let mut problems = {
                let current = self.cluster.newest_metadata();
                self.cluster.health_problems(|topic, partition| {
                    initial.as_ref().zip(current.as_ref()).is_some_and(|(initial, current)| {
                        lacks_only_a_new_copy([&initial.image, &current.image], topic, partition)
                    })
                })
            };
            if let Some(migration) = &self.migration {
                migration.restart_exited();
                problems.extend(migration.problems());
            }
            if problems.is_empty() {
                return true;
            }
            if self.cluster.awaits_slow_disk(healed) {
                deadline = Instant::now() + within;
            }
            if Instant::now() >= deadline {
                let seconds = within.as_secs();
                let problems = problems.join("; ");
                let violation = format!("{subject} is not healthy after {seconds} s: {problems}");
                self.monitor.borrow_mut().report(violation);
                return false;
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Waits until no upload is stalled. If a leader cannot tell whether records were deleted on purpose, an
    /// operator deletes them as the documentation says, and the record checkers decide whether that lost
    /// anything.
    async fn await_uploads(&self) {
        for stall in self.lasting_stalls().await {
            if let StallCause::Gap(end) = stall.cause {
                world::trace!("an operator deletes the records of {} below {end}", stall.partition);
                self.workload.delete_records(&stall.partition, end).await;
            }
        }
        for stall in self.lasting_stalls().await {
            let violation = format!("uploads of {} stay stalled: {}", stall.partition, stall.reason);
            self.monitor.borrow_mut().report(violation);
        }
    }

    async fn lasting_stalls(&self) -> Vec<Stall> {
        let deadline = Instant::now() + RESUME_TIMEOUT;
        loop {
            let stalls = remote_storage::stalls(&self.cluster);
            if stalls.is_empty() || Instant::now() >= deadline {
                return stalls;
            }
            sleep(Duration::from_millis(500)).await;
        }
    }

    /// Waits until the remote storage has exactly the expected objects.
    async fn await_store_cleanup(&mut self) {
        let current_violations = || {
            let monitor = self.monitor.borrow();
            let history = monitor.history();
            let history = history.lock().expect("the lock is not poisoned");
            remote_storage::violations(&self.cluster, &history)
        };
        let mut violations = current_violations();
        if !violations.is_empty() {
            // Segments that no manifest lists stay for the trash's retention.
            let (cluster, monitor, log) = (self.cluster.clone(), self.monitor.clone(), self.faults.clone());
            let mut operator = Operator::new(cluster, monitor, log, &mut self.nemesis, &self.workload);
            Box::pin(operator.shorten_trash_retention()).await;
        }
        let deadline = Instant::now() + STORE_TIMEOUT;
        while !violations.is_empty() && Instant::now() < deadline {
            sleep(Duration::from_millis(500)).await;
            violations = current_violations();
        }
        violations.into_iter().for_each(|subject| self.monitor.borrow_mut().report(subject));
    }

    /// Restarts, once, a node that could not register until the faults ended and exited right after, as
    /// systemd would.
    fn restart_unregistered(&self, restarted: &mut BTreeSet<NodeId>) {
        for machine in self.cluster.machines.values() {
            let failed_to_register =
                || machine.exit_error().is_some_and(|reason| reason.contains("was not registered within"));
            if machine.state() == MachineState::Down && failed_to_register() && restarted.insert(machine.id) {
                self.cluster.restart_if_exited(machine.id);
            }
        }
    }

    fn finish(self) -> RunOutcome {
        self.migration.iter().for_each(Migration::finish);
        self.standby.iter().for_each(Standby::finish);
        let trace = trace::finish();
        let mut monitor = self.monitor.borrow_mut();
        monitor.check_damage_reports(&self.cluster);
        for panic in panics::collected() {
            monitor.report(format!("panicked: {panic}"));
        }
        let (spec, schemas) = (&self.cluster.spec, self.schemas.borrow());
        schemas.violations().iter().for_each(|violation| monitor.report(violation.clone()));
        let verdict = monitor.verdict(&self.faults.borrow(), spec.has_default_timeouts && !spec.has_operator);
        let report = (!verdict.violations.is_empty()).then(|| {
            FailureReport::new(
                self.seed,
                self.start_time,
                &self.cluster,
                &self.faults.borrow(),
                &monitor,
                &verdict,
            )
        });
        let effects = FaultEffects {
            network: self.cluster.network.counts(),
            disks: self.cluster.machines.values().map(|machine| machine.disk.counts()).collect(),
            clock_error_ms: self.cluster.clock_error_ms(),
            stalls: self.faults.borrow().count(FaultKind::Stall),
            leaves: self.faults.borrow().count(FaultKind::VoterLeaves),
            voter_changes: monitor.voter_changes(),
            moves: self.cluster.machines.values().map(Machine::moves).sum(),
            second_quorums: self.faults.borrow().count(FaultKind::FormattedStandalone),
            recoveries: self.faults.borrow().count(FaultKind::MajorityLost),
            store: self.cluster.store.counts(),
        };
        let RunVerdict { violations, mut coverage } = verdict;
        coverage.count_many(Event::SchemaRegistered, schemas.ids().len() as u64);
        RunOutcome { seed: self.seed, violations, coverage, effects, trace, report }
    }
}
