//! Tests of the workload against real nodes over in-memory pipes and disks. Without faults, every record is
//! acknowledged and read; with a node killed and restarted, no acknowledged record is lost.
//!
//! The simulated machines are not used, so that the workload is tested on its own.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use checker::guarantees::DurabilityFaults;
use checker::history::{
    History, OpId, OpKind, PollResult, ProducerMode, ProducerSession, ReadRecord, SendOutcome, SentBatch,
};
use config::{NodeConfig, Properties};
use disk::{Crash, Disk, MemDisk, write_atomically};
use kastle_sim::faults::FaultLog;
use kastle_sim::verdict::{all_lossy, client_violations};
use kastle_sim::workload::queue::{ClientEnv, FinalRead, StopSignal, TopicPlan, Workload, WorkloadOptions};
use kastle_sim::workload::record::{DONE, Histories};
use log::dirs::identity::{META_PROPERTIES, MetaProperties};
use model::{ErrorCode, NodeId, Offset, Timestamp, TopicPartition, Uuid};
use net::pipe::PipeNetwork;
use net::{Blocking, Clock, Network, NetworkThreads, VirtualClock};
use server::{Node, NodeOptions};
use tokio::runtime::RngSeed;
use tokio::task::LocalSet;
use world::SimProcess;

const CLUSTER: Uuid = Uuid::from_u128(0x4b41_5354_4c45);
const NODES: i32 = 3;

/// Three combined nodes, each in its own process.
struct PipeCluster {
    network: PipeNetwork,
    disks: BTreeMap<i32, MemDisk>,
    processes: BTreeMap<i32, SimProcess>,
    clock: Arc<dyn Clock>,
    starts: u64,
}

impl PipeCluster {
    fn start() -> Self {
        let network = PipeNetwork::new();
        let disks = (1..=NODES).map(|id| (id, formatted(id))).collect();
        let clock = Arc::new(VirtualClock::starting_at(Timestamp::new(1_700_000_000_000)));
        let mut cluster = Self { network, disks, processes: BTreeMap::new(), clock, starts: 0 };
        for id in 1..=NODES {
            cluster.network.host(&format!("n{id}"));
        }
        for id in 1..=NODES {
            cluster.boot(id);
        }
        cluster
    }

    fn boot(&mut self, id: i32) {
        self.starts += 1;
        let options = NodeOptions {
            config: node_config(id),
            disk: Arc::new(self.disks[&id].clone()),
            network: Arc::new(self.network.host(&format!("n{id}"))),
            clock: self.clock.clone(),
            seed: self.starts,
            boot: Some("boot".to_owned()),
            blocking: Blocking::Inline,
            authorizer: None,
            store: None,
            threads: NetworkThreads::none(),
        };
        let main = async move {
            let node = Node::start(options).await.unwrap_or_else(|error| panic!("node {id}: {error}"));
            let failed = node.failed().await;
            panic!("node {id}: {failed}");
        };
        self.processes.insert(id, SimProcess::start(main, || {}));
    }

    fn kill(&mut self, id: i32) {
        self.network.kill(&format!("n{id}"));
        self.processes.remove(&id).expect("the node is running").kill();
        self.disks[&id].crash(Crash::Process);
    }
}

fn formatted(id: i32) -> MemDisk {
    let disk = MemDisk::new();
    let dir = Path::new("/data");
    disk.create_dir_all(dir).expect("an empty disk accepts directories");
    let directory = Uuid::from_u128(1_000 + u128::from(id.unsigned_abs()));
    let meta = MetaProperties { cluster: CLUSTER.into(), node: NodeId::new(id), directory };
    write_atomically(&disk, &dir.join(META_PROPERTIES), meta.to_text().as_bytes())
        .expect("the disk is empty");
    disk
}

fn node_config(id: i32) -> NodeConfig {
    let voters: Vec<String> = (1..=NODES).map(|id| format!("{id}@n{id}:9093")).collect();
    let text = format!(
        "process.roles=broker,controller\nnode.id={id}\nlog.dirs=/data\n\
         listeners=PLAINTEXT://n{id}:9092,CONTROLLER://n{id}:9093\n\
         controller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         controller.quorum.voters={}\nauto.create.topics.enable=false\n\
         errors.deadletterqueue.auto.create.topics.enable=true\n",
        voters.join(",")
    );
    let properties = Properties::parse("test.properties", text.as_bytes()).expect("well-formed");
    NodeConfig::from_properties(&properties).unwrap_or_else(|error| panic!("{error}"))
}

/// The result of a run.
struct WorkloadRun {
    histories: Histories,
    final_read: FinalRead,
}

/// Runs the workload for 20 virtual seconds. Node `killed` is disconnected at 6 s, killed at 7 s and
/// restarted at 12 s.
fn check(seed: u64, options: WorkloadOptions, killed: Option<i32>) -> WorkloadRun {
    kastle_sim::logs::install();
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().start_paused(true).rng_seed(RngSeed::from_bytes(&seed.to_be_bytes()));
    let runtime = builder.build().expect("a runtime");
    let history = Arc::new(Mutex::new(Histories::default()));
    let shared_history = history.clone();
    let run = async move {
        let mut cluster = PipeCluster::start();
        let network = cluster.network.clone();
        let env = ClientEnv {
            network: Arc::new(move |host| -> Arc<dyn Network> { Arc::new(network.host(host)) }),
            bootstrap: (1..=NODES).map(|id| (format!("n{id}"), 9092)).collect(),
            clock: cluster.clock.clone(),
            history: shared_history,
        };
        let workload = Workload::new(options, env, seed);
        let stop = StopSignal::new();
        let faults = async {
            tokio::time::sleep(Duration::from_secs(6)).await;
            // Disconnect it first, so that requests in flight get no response and must be retried.
            killed.iter().for_each(|id| cluster.network.isolate(&format!("n{id}")));
            tokio::time::sleep(Duration::from_secs(1)).await;
            killed.into_iter().for_each(|id| cluster.kill(id));
            tokio::time::sleep(Duration::from_secs(5)).await;
            if let Some(id) = killed {
                cluster.network.heal(&format!("n{id}"));
                cluster.boot(id);
            }
            tokio::time::sleep(Duration::from_secs(8)).await;
            stop.set();
        };
        tokio::join!(workload.run(&stop), faults);
        workload.final_phase(Duration::from_secs(60)).await
    };
    let in_time = async { tokio::time::timeout(Duration::from_secs(600), run).await };
    let final_read = LocalSet::new().block_on(&runtime, in_time).expect("the run ends");
    assert!(final_read.is_complete(), "{final_read:?}");
    drop(runtime);
    let histories = history.lock().expect("the lock is not poisoned").clone();
    assert_eq!(violations(&histories, DurabilityFaults::default()), [""; 0]);
    WorkloadRun { histories, final_read }
}

impl WorkloadRun {
    fn count(&self, filter: impl Fn(&OpKind) -> bool) -> usize {
        self.histories.history.ops().iter().filter(|op| filter(&op.kind)).count()
    }

    fn sent(&self) -> usize {
        self.count(|kind| matches!(kind, OpKind::Send(_)))
    }

    fn acked(&self) -> usize {
        self.count(
            |kind| matches!(kind, OpKind::Send(batch) if matches!(batch.outcome, SendOutcome::Acked(_))),
        )
    }

    fn attempts(&self) -> u32 {
        self.histories.history.ops().iter().flat_map(|op| op.batches()).map(|batch| batch.attempts).sum()
    }

    fn sessions(&self) -> BTreeSet<ProducerSession> {
        let batches = self.histories.history.ops().iter().flat_map(|op| op.batches());
        let session = |batch: &SentBatch| match batch.producer {
            ProducerMode::Idempotent(session) => Some(session),
            ProducerMode::OneInFlight | ProducerMode::ManyInFlight => None,
        };
        batches.filter_map(session).collect()
    }

    /// Asserts that no client saw corruption, truncation or an offset reset.
    fn assert_healthy(&self) {
        for op in self.histories.history.ops() {
            let is_wrong = matches!(
                op.kind,
                OpKind::Corrupt { .. } | OpKind::Truncated { .. } | OpKind::Reset { .. } | OpKind::Note(_)
            );
            assert!(!is_wrong, "{}: {op:?}", self.histories.history.name(op.process));
        }
    }
}

/// Returns the checkers' violations.
fn violations(histories: &Histories, faults: DurabilityFaults) -> Vec<String> {
    client_violations(histories, faults, &FaultLog::default())
}

fn quiet() -> WorkloadOptions {
    WorkloadOptions {
        idempotent_producers: 2,
        plain_producers: 1,
        members: 0,
        transactional_producers: 0,
        keyed: 0,
        share_members: 0,
        tiered: false,
        expects_zookeeper: false,
        consumers: 2,
        topics: vec![
            TopicPlan::standard(),
            TopicPlan { partitions: 1, flushes: true, ..TopicPlan::standard() },
        ],
        producer_think: Duration::from_millis(300),
        admin_think: None,
    }
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn without_faults_everything_is_acknowledged_and_seen() {
    for seed in 1..=3 {
        let run_result = check(seed, quiet(), None);
        run_result.assert_healthy();
        let sent = run_result.sent();
        assert_eq!(run_result.acked(), sent, "every batch is acknowledged");
        assert!(sent > 100, "{sent} batches are too few to mean anything");
        assert_eq!(run_result.final_read.partitions, 3);
        assert_eq!(run_result.sessions().len(), 2, "each idempotent producer keeps one ID");
        let polled = run_result.count(|kind| matches!(kind, OpKind::Poll(poll) if !poll.runs.is_empty()));
        assert!(polled > 50, "{polled} polls are too few to mean anything");
    }
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn a_share_group_processes_everything_even_if_a_node_dies() {
    for (seed, killed) in [(1, None), (2, Some(1)), (3, Some(3))] {
        let run_result = check(seed, WorkloadOptions { share_members: 3, ..quiet() }, killed);
        let (delivered, redelivered, acknowledged) = run_result.histories.shares.counts();
        assert!(
            delivered > 300 && acknowledged > 100,
            "{delivered} deliveries and {acknowledged} acknowledgements are too few"
        );
        assert!(redelivered > 0, "nothing was redelivered");
    }
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn killing_and_restarting_a_node_loses_nothing() {
    let (mut attempts, mut sent) = (0, 0);
    for seed in 1..=3 {
        let run_result = check(seed, quiet(), Some(seed.try_into().expect("few seeds")));
        run_result.assert_healthy();
        let sends = run_result.sent();
        assert!(run_result.acked() * 10 > sends * 8, "{} of {sends} acknowledged", run_result.acked());
        attempts += run_result.attempts() as usize;
        sent += sends;
    }
    assert!(attempts > sent, "the kills caused no retries");
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn concurrent_admin_operations_lose_nothing() {
    for seed in 1..=3 {
        let options = WorkloadOptions { admin_think: Some(Duration::from_millis(300)), ..quiet() };
        let run_result = check(seed, options, None);
        let done = run_result.count(|kind| matches!(kind, OpKind::Admin { outcome, .. } if outcome == DONE));
        let ended =
            run_result.count(|kind| matches!(kind, OpKind::Admin { outcome, .. } if !outcome.is_empty()));
        assert!(ended > 40 && done * 2 > ended, "{done} of {ended} operations done");
        assert!(run_result.final_read.partitions > 3, "no topic was created or grown");
        let corrupt =
            run_result.count(|kind| matches!(kind, OpKind::Corrupt { .. } | OpKind::Truncated { .. }));
        assert_eq!(corrupt, 0);
    }
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn the_same_seed_produces_the_same_history() {
    let render = |seed| format!("{:?}", check(seed, quiet(), Some(1)).histories);
    let (first, replay) = (render(7), render(7));
    assert!(first == replay, "a run and its replay differ");
    assert_ne!(first, render(8));
}

/// Returns a copy of the histories with `corrupt` applied to each operation.
fn corrupted(histories: &Histories, corrupt: impl Fn(OpId, &mut OpKind)) -> Histories {
    let (history, mut copy) = (&histories.history, History::default());
    let mut moments = Vec::new();
    for op in history.ops() {
        let ended = op.completed.filter(|ended| *ended != op.invoked);
        moments.extend([Some(op.invoked), ended].into_iter().flatten().map(|moment| (moment, op)));
    }
    moments.sort_by_key(|(moment, _)| moment.order);
    for (moment, op) in moments {
        if moment == op.invoked {
            let (mut kind, process) = (op.kind.clone(), copy.process(history.name(op.process)));
            corrupt(op.id, &mut kind);
            let is_instantaneous = op.completed == Some(op.invoked);
            let id = if is_instantaneous {
                copy.record(process, moment.at, kind)
            } else {
                copy.invoke(process, moment.at, kind)
            };
            assert_eq!(id, op.id);
            continue;
        }
        match copy.op(op.id).kind.clone() {
            OpKind::Send(batch) => copy.end_send(op.id, moment.at, batch.outcome),
            OpKind::Poll(poll) => copy.end_poll(op.id, moment.at, poll.runs),
            OpKind::List { offset: Some(offset), .. } => copy.end_list(op.id, moment.at, offset),
            OpKind::Admin { outcome, .. } => copy.end_admin(op.id, moment.at, &outcome),
            other => panic!("{other:?} is instantaneous"),
        }
    }
    let mut histories = histories.clone();
    histories.history = copy;
    histories
}

/// Changes the records of every poll of the partition.
fn change_records(partition: &TopicPartition, kind: &mut OpKind, change: impl Fn(&mut Vec<ReadRecord>)) {
    let OpKind::Poll(PollResult { runs }) = kind else { return };
    runs.iter_mut().filter(|run| run.partition == *partition).for_each(|run| change(&mut run.records));
}

/// Returns the median acknowledged send to `partition`: its ID, first value and base offset.
fn some_acked(history: &History, partition: &TopicPartition) -> (OpId, u64, Offset) {
    let sends = history.ops().iter().flat_map(|op| op.batches().map(move |batch| (op.id, batch)));
    let mut acked: Vec<_> = sends
        .filter(|(_, batch)| batch.partition == *partition)
        .filter_map(|(id, batch)| Some((id, batch.values[0], batch.base()?)))
        .collect();
    acked.sort_by_key(|&(_, _, base)| base);
    assert!(acked.len() > 10, "{} acknowledged sends are too few", acked.len());
    acked[acked.len() / 2]
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn a_corrupted_history_is_detected() {
    let histories = check(4, quiet(), None).histories;
    let rendered = |histories: &Histories| -> Vec<_> {
        let ops = histories.history.ops().iter();
        ops.map(|op| (op.invoked, op.completed, op.kind.clone())).collect()
    };
    let copy = corrupted(&histories, |_, _| {});
    assert!(rendered(&copy) == rendered(&histories), "an unchanged copy is identical");
    assert_eq!(violations(&copy, DurabilityFaults::default()), [""; 0]);
    let first = |op: &checker::history::Op| op.batches().next().map(|batch| batch.partition.clone());
    let partition = histories.history.ops().iter().find_map(first).expect("something was sent");
    let (send, value, base) = some_acked(&histories.history, &partition);
    let expect = |class: &str, is_exempt: Option<bool>, tampered: Histories| {
        let rendered = violations(&tampered, DurabilityFaults::default());
        let is_named =
            rendered.iter().any(|one| one.starts_with(&format!("clients: {class} on {partition}")));
        assert!(is_named, "no {class}: {rendered:#?}");
        assert!(
            rendered.iter().all(|one| one.lines().next().is_some_and(|line| line.len() < 400)),
            "{rendered:#?}"
        );
        let rendered = violations(&tampered, all_lossy([&partition]));
        assert!(is_exempt.is_none_or(|exempt| exempt == rendered.is_empty()), "{class}: {rendered:#?}");
    };
    let unread = |_, kind: &mut OpKind| {
        change_records(&partition, kind, |records| records.retain(|read| read.value != value));
    };
    expect("lost-write", Some(true), corrupted(&histories, unread));
    let truncate_tail = |_, kind: &mut OpKind| {
        change_records(&partition, kind, |records| records.retain(|read| read.offset < base));
    };
    expect("unseen", Some(true), corrupted(&histories, truncate_tail));
    let moved = |op, kind: &mut OpKind| {
        if let (OpKind::Send(batch), true) = (kind, op == send) {
            batch.outcome = SendOutcome::Acked(Some(base.plus(1)));
        }
    };
    // The values now also appear twice after one attempt, which is exempt only for idempotent producers.
    expect("inconsistent-offsets", None, corrupted(&histories, moved));
    let reject = |op, kind: &mut OpKind| {
        if let (OpKind::Send(batch), true) = (kind, op == send) {
            batch.outcome = SendOutcome::Rejected(ErrorCode::NotEnoughReplicas);
        }
    };
    expect("aborted-read", Some(false), corrupted(&histories, reject));
    let stray = |_, kind: &mut OpKind| {
        change_records(&partition, kind, |records| {
            records.iter_mut().filter(|read| read.value == value).for_each(|read| read.value = 1 << 40);
        });
    };
    expect("phantom-read", Some(false), corrupted(&histories, stray));
}
