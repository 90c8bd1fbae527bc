//! Hands a log directory back and forth between a Kafka broker and Kastle, after clean shutdowns and after
//! `kill -9`.
//!
//! The directory holds the only replica of every topic, including the internal ones. Each owner must report
//! the same state as the previous one and log no warnings or errors.

mod members;
mod state;
mod workload;

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use cluster::{Cluster, ClusterSpec, Node};
use kastle_kafka_tests::{JavaServer, Kafka, dumped_files, extra_broker};
use state::broker_state;
use workload::{COMPACTED, RECORDS, Workload, log_start};

/// The id of the node that owns the directory.
pub const OWNER_ID: i32 = 10;
/// The owner in each round and how it stops. Kafka owns the directory at the end.
const ROUNDS: [(Owner, Shutdown); 4] = [
    (Owner::Kafka, Shutdown::Clean),
    (Owner::Kastle, Shutdown::Killed),
    (Owner::Kafka, Shutdown::Killed),
    (Owner::Kastle, Shutdown::Clean),
];
/// Makes background tasks run frequently.
const SETTINGS: &str = "offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
log.initial.task.delay.ms=0
log.cleaner.backoff.ms=100
log.flush.offset.checkpoint.interval.ms=500
log.flush.start.offset.checkpoint.interval.ms=500
";
/// The timeout for tasks that run every 500 ms.
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(20);
/// Expected warnings: a config that only Kafka supports, discovery of the active controller, and Kafka's
/// retention and cleaner conflicting when both run constantly. Kafka also tries to auto-create a topic once
/// per concurrent request, and before its metadata shows that the topic exists. The directory changes its owner
/// without `kastle migrate`, so Kafka's file has no `console.*` keys. Kafka renames the trash as a stray log.
const HARMLESS: [&str; 7] = [
    "/__kastle_trash-",
    "Kafka last used these directories",
    "without effect in Kastle",
    "the web console relies on the default",
    "cannot fetch the metadata log; retrying",
    "scheduled task 'kafka-log-retention'",
    "with error 'TOPIC_ALREADY_EXISTS'",
];
const DUMP: &str = "org.apache.kafka.tools.DumpLogSegments";

/// The broker implementation that owns the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Owner {
    Kafka,
    Kastle,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shutdown {
    Clean,
    Killed,
}

/// Three Kastle nodes, and the directory of a fourth node.
struct Fixture {
    kafka: Kafka,
    cluster: Cluster,
    dir: tempfile::TempDir,
    /// The fourth node, while Kastle owns the directory.
    node: Node,
    /// The fourth node, while Kafka owns the directory.
    broker: Option<JavaServer>,
}

impl Fixture {
    fn new(kafka: Kafka) -> Self {
        let shape = ClusterSpec::new(3).with("offsets.topic.num.partitions=1");
        let cluster =
            Cluster::start(shape.with("transaction.state.log.num.partitions=1")).expect("three nodes");
        let dir = tempfile::tempdir().expect("a temporary directory");
        let node = Node::new(OWNER_ID, dir.path()).expect("free ports");
        let lines = extra_broker::properties(&cluster, OWNER_ID, node.client_port, &dir.path().join("data"));
        fs::write(node.config(), lines + SETTINGS).expect("writable");
        let id = extra_broker::cluster_id(&cluster).expect("the cluster is formatted");
        kafka.format(node.config(), &id).expect("a new directory");
        Self { kafka, cluster, dir, node, broker: None }
    }

    fn bootstrap(&self) -> String {
        format!("127.0.0.1:{},{}", self.node.client_port, self.cluster.bootstrap())
    }

    fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    fn start(&mut self, owner: Owner) {
        match owner {
            Owner::Kafka => {
                self.broker = Some(self.kafka.broker(self.node.config()).expect("the node starts"))
            }
            Owner::Kastle => drop(self.node.start().expect("the node starts")),
        }
    }

    /// Stops the current owner and checks that it logged no warnings or errors.
    fn stop(&mut self, shutdown: Shutdown) {
        let log = match (self.broker.take(), shutdown) {
            (Some(mut broker), Shutdown::Clean) => {
                broker.stop().and_then(|()| broker.log()).expect("the process stops")
            }
            (Some(mut broker), Shutdown::Killed) => {
                broker.kill().and_then(|()| broker.log()).expect("the process runs")
            }
            (None, Shutdown::Clean) => {
                assert!(self.node.stop().expect("the process stops").success());
                self.node.log()
            }
            (None, Shutdown::Killed) => self.node.kill().map(|()| self.node.log()).expect("the process runs"),
        };
        let is_problem = |line: &&str| {
            let is_harmless = HARMLESS.iter().any(|harmless| line.contains(harmless));
            !is_harmless && (line.contains("WARN") || line.contains("ERROR"))
        };
        let problems: Vec<&str> = log.lines().filter(is_problem).collect();
        assert!(problems.is_empty(), "{}\n\n{log}", problems.join("\n"));
    }

    /// Returns the state that the current owner reports.
    fn state(&self) -> Vec<String> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(broker_state(self.node.client_port, &self.bootstrap())).expect("the broker responds")
    }

    /// Runs a round of the workload and waits for compaction and the checkpoints.
    fn run_round(&self, workload: &Workload, round: usize) {
        let cleaned = self.checkpoint("cleaner-offset-checkpoint", COMPACTED);
        workload.run_round(round).unwrap_or_else(|error| panic!("round {round}: {error:#}"));
        wait("the log start offset is not checkpointed", || {
            self.checkpoint("log-start-offset-checkpoint", RECORDS) == log_start(round)
        });
        wait("nothing is compacted", || self.checkpoint("cleaner-offset-checkpoint", COMPACTED) > cleaned);
    }

    /// Returns a topic's offset in a checkpoint file.
    fn checkpoint(&self, name: &str, topic: &str) -> i64 {
        let text = fs::read_to_string(self.data().join(name)).unwrap_or_default();
        let of_topic = text.lines().find_map(|line| line.strip_prefix(&format!("{topic} 0 ")));
        of_topic.map_or(0, |offset| offset.parse().expect("an offset"))
    }

    /// Makes DumpLogSegments read every batch and verify the indexes.
    fn dump(&self) {
        let entries =
            fs::read_dir(self.data()).expect("the path exists").map(|entry| entry.expect("an entry").path());
        let logs = entries.filter(|path| path.is_dir() && !path.ends_with("__cluster_metadata-0"));
        // The tool fails on the empty log that Kafka itself creates in the trash.
        let logs = logs.filter(|path| !path.to_string_lossy().contains("/__kastle_trash-"));
        let lists: Vec<String> = logs.map(|dir| dumped_files(&dir)).collect();
        let files = || lists.iter().flat_map(|list| list.split(',')).filter(|file| !file.is_empty());
        // A batch that compaction emptied still has a timestamp, which the tool does not see.
        let is_emptied = |file: &str| file.contains("/latest-0/") && file.ends_with(".timeindex");
        let deep = files().filter(|file| !is_emptied(file)).collect::<Vec<_>>().join(",");
        let dumped = self.kafka.check(DUMP, &["--deep-iteration", "--files", &deep], &["isvalid: true"]);
        let dumped = dumped.expect("Kafka reads the segments");
        let problem =
            ["isvalid: false", "mismatch", "Mismatch", "Found "].iter().find(|it| dumped.contains(**it));
        assert_eq!(problem, None, "{dumped}");
        let indexes = files().filter(|file| file.ends_with("index")).collect::<Vec<_>>().join(",");
        let passed = ["passed sanity check"];
        self.kafka
            .check(DUMP, &["--index-sanity-check", "--files", &indexes], &passed)
            .expect("the indexes are valid");
    }
}

fn wait(failure_message: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + BACKGROUND_TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "{failure_message}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn check_same(actual: &[String], expected: &[String], context: &str) {
    for (actual, expected) in actual.iter().zip(expected) {
        assert_eq!(actual, expected, "{context}");
    }
    assert_eq!(actual.len(), expected.len(), "{context}");
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_and_kastle_serve_the_same_state_from_one_directory() {
    let kafka = Kafka::find().expect("Kafka's jars, and Java");
    let mut fixture = Fixture::new(kafka);
    fixture.start(ROUNDS[0].0);
    let workload = Workload::start(&fixture.bootstrap(), fixture.node.client_port)
        .expect("topics and clients are created");
    for (round, (owner, shutdown)) in ROUNDS.into_iter().enumerate() {
        fixture.run_round(&workload, round);
        let expected = fixture.state();
        fixture.stop(shutdown);
        if owner == Owner::Kastle {
            fixture.dump();
        }
        let next = ROUNDS.get(round + 1).map_or(Owner::Kafka, |next| next.0);
        fixture.start(next);
        check_same(
            &fixture.state(),
            &expected,
            &format!("{next:?} after {owner:?}, which stopped with {shutdown:?}"),
        );
    }
    fixture.stop(Shutdown::Clean);
}
