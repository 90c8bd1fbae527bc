//! A second cluster that mirrors the first, with faults in both and between them.
//!
//! ```text
//!   create -> faults, power loss of the source, truncations -+-> failover, while the source's clients run -+-> checks
//!                                                            +-> the source's clients stop -> promotion ---+
//! ```
//!
//! The source has the usual workload and checkers. The standby has its own [`Nemesis`], and its own check of the invariants.

mod checks;
mod promotion;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use checker::coverage::{Coverage, Event};
use client::ClusterClient;
use config::ClientSecurity;
use model::{Millis, TopicPartition};
use net::Network;
use private_rpc::diagnosis::{MirrorEntry, MirrorRequest};
use private_rpc::operations::MirrorAction;
use tokio::time::{Instant, sleep};
use world::trace;

pub use self::promotion::PromotionStep;
use crate::cluster::SimCluster;
use crate::faults::{FaultKind, FaultLog, Nemesis};
use crate::monitor::RunMonitor;
use crate::spec::SimClusterSpec;
use crate::workload::queue::{ClientEnv, Workload, WorkloadOptions};

const NAME: &str = "dr";
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time after which the operator interrupts a command, whose broker may have lost power.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for anything to happen without faults.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(120);

/// The result of a step, with its violation.
type Step<T = ()> = Result<T, String>;

/// The second cluster of a run, and its operator.
pub struct Standby {
    sites: Sites,
    nemesis: Nemesis,
    rng: fastrand::Rng,
    /// Whether the run ends in a promotion instead of a failover.
    is_planned: bool,
    interrupted: PromotionStep,
    /// Whether the steps so far have succeeded.
    is_intact: bool,
}

/// The state that the concurrent tasks of a run share.
struct Sites {
    source: Rc<SimCluster>,
    source_monitor: Rc<RefCell<RunMonitor>>,
    source_faults: Rc<RefCell<FaultLog>>,
    local: Rc<SimCluster>,
    monitor: Rc<RefCell<RunMonitor>>,
    faults: Rc<RefCell<FaultLog>>,
    workload: Workload,
    /// The operator's host.
    network: Arc<dyn Network>,
    coverage: RefCell<Coverage>,
}

/// Chooses the faults of one of the two clusters. None destroys a disk.
pub(crate) fn choose_faults(rng: &mut fastrand::Rng) -> Vec<FaultKind> {
    let mut kinds = FaultKind::random_lossless_subset(rng);
    kinds.extend(FaultKind::MIRROR_FAULTS.into_iter().filter(|_| rng.bool()));
    kinds
}

impl Standby {
    /// Prepares a cluster with the faults in `only`, or with a random subset. Any ten consecutive seeds interrupt each step
    /// of a promotion and of a failover.
    pub(crate) fn new(
        seed: u64,
        only: Option<Vec<FaultKind>>,
        source: Rc<SimCluster>,
        source_monitor: Rc<RefCell<RunMonitor>>,
        source_faults: Rc<RefCell<FaultLog>>,
    ) -> Self {
        let mut rng = fastrand::Rng::with_seed(!seed);
        let spec =
            SimClusterSpec { is_standby: true, voters: 3, nodes: rng.i32(3..=4), ..source.spec.clone() };
        let monitor = Rc::new(RefCell::new(RunMonitor::new(source.start_time, &spec)));
        let local =
            Rc::new(SimCluster::new(rng.u64(..), spec, source.network.clone(), RunMonitor::hook(&monitor)));
        let (faults, kinds) =
            (Rc::<RefCell<FaultLog>>::default(), only.unwrap_or_else(|| choose_faults(&mut rng)));
        let nemesis = Nemesis::new(local.clone(), monitor.clone(), rng.fork(), Some(&kinds), faults.clone());
        let env = ClientEnv::of(&local, monitor.borrow().history());
        let (network, workload) =
            ((env.network)("operator"), Workload::new(WorkloadOptions::random(&mut rng), env, rng.u64(..)));
        let sites = Sites {
            source,
            source_monitor,
            source_faults,
            local,
            monitor,
            faults,
            workload,
            network,
            coverage: RefCell::default(),
        };
        let interrupted = PromotionStep::ALL[(seed / 2) as usize % PromotionStep::ALL.len()];
        Self { sites, nemesis, rng, is_planned: seed.is_multiple_of(2), interrupted, is_intact: true }
    }

    /// Creates the mirror, injects faults for about `length`, and leaves everything healed.
    pub(crate) async fn run(&mut self, source: &mut Nemesis, length: Duration) {
        let result = self.copy(source, length).await;
        self.record(result);
    }

    /// Checks the copy once the source's clients have stopped, and promotes it unless it has failed over.
    pub(crate) async fn complete(&mut self) {
        if self.is_intact && self.is_planned {
            let result = self.promote().await;
            self.record(result);
        }
        if self.is_intact {
            let result = self.sites.check_promoted().await;
            self.record(result);
        }
    }

    /// Adds the standby's violations, faults and coverage to those of the source.
    pub(crate) fn finish(&self) {
        let Sites { source_monitor, source_faults, local, monitor, faults, coverage, .. } = &self.sites;
        monitor.borrow_mut().check_images(local);
        monitor.borrow_mut().check_damage_reports(local);
        let (verdict, mut source) =
            (monitor.borrow_mut().verdict(&faults.borrow(), false), source_monitor.borrow_mut());
        verdict.violations.into_iter().for_each(|it| source.report(format!("standby: {it}")));
        source.add_coverage(&verdict.coverage);
        source.add_coverage(&coverage.borrow());
        source_faults
            .borrow_mut()
            .notes
            .extend(faults.borrow().events.iter().map(|(at, it)| (*at, format!("standby: {it}"))));
    }

    fn record(&mut self, result: Step) {
        if let Err(violation) = result {
            self.is_intact = false;
            self.sites.source_monitor.borrow_mut().report(format!("mirror: {violation}"));
        }
    }

    async fn copy(&mut self, source: &mut Nemesis, length: Duration) -> Step {
        self.sites.local.spec.nodes().for_each(|id| self.sites.local.boot(id));
        self.sites.await_healthy().await?;
        let servers =
            Vec::from_iter(self.sites.source.hosts().iter().map(|host| format!("{host}:9092"))).join(",");
        let (settings, options) =
            (vec![entry("bootstrap.servers", &servers)], vec![entry("replication.factor", "3")]);
        self.sites
            .execute(MirrorAction::Create, MirrorRequest { source: settings, options, ..named(&[]) })
            .await?;
        let end = Instant::now() + length;
        while Instant::now() < end {
            let until = end.min(Instant::now() + Duration::from_millis(self.rng.u64(5_000..20_000)));
            let disturbed = tokio::join!(biased; source.run(until), self.nemesis.run(until), self.sites.disturb(self.rng.fork(), until));
            disturbed.2?;
            if self.rng.u8(..3) == 0 {
                Box::pin(self.lose_source_power(source)).await;
            }
        }
        if self.is_planned {
            return Ok(());
        }
        // The source's clients go on, and its faults too.
        self.sites.execute(MirrorAction::Resume, named(&[])).await?;
        let until = Instant::now() + Duration::from_secs(20);
        tokio::join!(biased; source.run(until), Box::pin(self.fail_over())).1
    }

    /// Makes the source lose its unsynced records, and lets its clients replace them before the mirror can notice.
    async fn lose_source_power(&mut self, source: &mut Nemesis) {
        sleep(Duration::from_secs(self.rng.u64(0..8))).await;
        self.sites.separate();
        let fault = source.inject_on(FaultKind::PowerMany, self.sites.source.spec.nodes().collect()).await;
        fault.into_iter().for_each(|it| source.heal(it));
        sleep(Duration::from_secs(self.rng.u64(0..40))).await;
        self.sites.source.network.heal_links();
    }
}

impl Sites {
    /// Separates the clusters at times, and has the operator change the mirror. The changes may fail.
    async fn disturb(&self, mut rng: fastrand::Rng, until: Instant) -> Step {
        while Instant::now() < until {
            let rate = vec![entry("rate.bytes", ["0", "0", "1000"][rng.usize(..3)])];
            match rng.u8(..8) {
                0 => self.separate(),
                1 => self.source.network.heal_links(),
                2 => drop(self.call(MirrorAction::Pause, &named(&[])).await),
                3 => {
                    drop(self.call(MirrorAction::Alter, &MirrorRequest { options: rate, ..named(&[]) }).await)
                }
                4 => self.truncate_failed().await?,
                _ => drop(self.call(MirrorAction::Resume, &named(&[])).await),
            }
            sleep(
                Duration::from_millis(rng.u64(..4_000)).min(until.saturating_duration_since(Instant::now())),
            )
            .await;
        }
        self.source.network.heal_links();
        self.check_offsets().await
    }

    fn separate(&self) {
        self.note("the clusters are separated".to_owned());
        let [theirs, ours] = [&self.source, &self.local].map(|it| it.hosts());
        self.source.network.partition(
            &Vec::from_iter(theirs.iter().map(String::as_str)),
            &Vec::from_iter(ours.iter().map(String::as_str)),
        );
    }

    /// Gives up the records of the failed partitions, each of which must have a cause.
    async fn truncate_failed(&self) -> Step {
        let (copies, mut failed) = (self.copies(), Vec::new());
        for copy in copies.iter().filter(|it| it.is_copying() && !it.stored.failure.is_empty()) {
            self.check_failure(copy)?;
            failed.push(copy.name.topic.to_string());
        }
        failed.dedup();
        for topic in failed {
            // The topic's other partitions may fail before the request arrives.
            let all = copies.iter().map(|it| &it.name).filter(|it| it.topic.as_str() == topic);
            all.cloned().for_each(|it: TopicPartition| self.monitor.borrow_mut().permit_loss(it));
            let result =
                self.call(MirrorAction::Resume, &MirrorRequest { truncates: true, ..named(&[topic]) }).await;
            self.coverage.borrow_mut().count_many(Event::MirrorTruncated, result.is_ok().into());
        }
        Ok(())
    }

    fn client(&self, cluster: &SimCluster) -> ClusterClient {
        let addresses = cluster.hosts().into_iter().map(|host| (host, 9092)).collect();
        ClusterClient::on_network(self.network.clone(), addresses, &ClientSecurity::default(), None)
            .expect("plaintext needs no files")
    }

    /// Sends a request once. The blockers of a response count as an error.
    async fn call(&self, operation: MirrorAction, request: &MirrorRequest) -> Step {
        let mut client = self.client(&self.local);
        let response = Box::pin(client::within(
            REQUEST_TIMEOUT,
            client::mirrors::change(&mut client, operation, request, "change the mirror"),
        ))
        .await;
        let blockers = response.map_err(|error| error.to_string()).map(|it| it.blockers.join("; "));
        let result = blockers.and_then(|it| if it.is_empty() { Ok(()) } else { Err(it) });
        let MirrorRequest { topics, options, truncates, .. } = request;
        self.note(format!(
            "mirror operation {operation:?} {topics:?} {options:?} truncates={truncates}: {result:?}"
        ));
        result
    }

    /// Repeats a request until it succeeds.
    async fn execute(&self, operation: MirrorAction, request: MirrorRequest) -> Step {
        eventually(async || self.call(operation, &request).await).await
    }

    async fn await_healthy(&self) -> Step {
        let is_healthy = async || {
            self.local.spec.nodes().for_each(|node| self.local.restart_if_exited(node));
            let problems = self.local.health_problems(|_, _| false);
            if problems.is_empty() {
                Ok(())
            } else {
                Err(format!("the standby is not healthy: {}", problems.join("; ")))
            }
        };
        eventually(is_healthy).await
    }

    /// Adds a line to the trace and to the report of a failed run.
    fn note(&self, line: String) {
        trace!("{line}");
        self.source_faults
            .borrow_mut()
            .notes
            .push((Millis::default().after(self.source.start_time.elapsed()), line));
    }
}

/// Repeats `attempt` until it succeeds, and returns its last error after [`SETTLE_TIMEOUT`].
async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Step<T>) -> Step<T> {
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            result => return result,
        }
    }
}

fn named(topics: &[String]) -> MirrorRequest {
    MirrorRequest { name: NAME.to_owned(), topics: topics.to_vec(), ..MirrorRequest::default() }
}

fn entry(name: &str, value: &str) -> MirrorEntry {
    MirrorEntry { name: name.to_owned(), value: value.to_owned() }
}
