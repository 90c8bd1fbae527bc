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

use anyhow::Result;
use cluster::{Cluster, ClusterSpec};
use kastle_kafka_tests::{Kafka, KafkaCluster, KafkaSpec, dumped_files};
use needs::wait::{Wait, block_on, eventually, require};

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
log.retention.check.interval.ms=500
log.flush.offset.checkpoint.interval.ms=500
log.flush.start.offset.checkpoint.interval.ms=500
";
/// The timeout for tasks that run every 500 ms.
const WAIT: Wait = Wait::secs(20).every_ms(50);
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
    /// The fourth node.
    extra: KafkaCluster,
    cluster: Cluster,
}

impl Fixture {
    fn new(kafka: Kafka) -> Self {
        let shape = ClusterSpec::new(3).with("offsets.topic.num.partitions=1");
        let cluster =
            Cluster::start(shape.with("transaction.state.log.num.partitions=1")).expect("three nodes");
        let spec = KafkaSpec::joining(&cluster, OWNER_ID, SETTINGS);
        let extra = KafkaCluster::prepare(kafka, spec).expect("the file is written");
        extra.format(cluster.id()).expect("a new directory");
        Self { extra, cluster }
    }

    fn bootstrap(&self) -> String {
        format!("{},{}", self.extra.bootstrap(), self.cluster.bootstrap())
    }

    fn data(&self) -> PathBuf {
        self.extra.dir.join("data")
    }

    fn start(&mut self, owner: Owner) {
        let started = match owner {
            Owner::Kafka => self.extra.start_kafka([OWNER_ID]),
            Owner::Kastle => self.extra.start_kastle_with([OWNER_ID], "properties"),
        };
        started.expect("the node starts");
    }

    /// Stops the current owner and checks that it logged no warnings or errors.
    fn stop(&mut self, shutdown: Shutdown) {
        let machine = self.extra.machine_mut(OWNER_ID);
        let log = machine.file.with_extension(if machine.kafka.is_some() { "kafka" } else { "log" });
        match shutdown {
            Shutdown::Clean => machine.stop().expect("the process stops"),
            Shutdown::Killed => machine.kill(),
        }
        let log = String::from_utf8_lossy(&fs::read(log).expect("the owner has a log")).into_owned();
        let is_problem = |line: &&str| {
            let is_harmless = HARMLESS.iter().any(|harmless| line.contains(harmless));
            !is_harmless && (line.contains("WARN") || line.contains("ERROR"))
        };
        let problems: Vec<&str> = log.lines().filter(is_problem).collect();
        assert!(problems.is_empty(), "{}\n\n{log}", problems.join("\n"));
    }

    /// Returns the state that the current owner reports.
    fn state(&self) -> Vec<String> {
        block_on(broker_state(self.extra.port(OWNER_ID), &self.bootstrap())).expect("the broker responds")
    }

    /// Runs a round of the workload and waits for compaction and the checkpoints.
    fn run_round(&self, workload: &Workload, round: usize) -> Result<()> {
        let cleaned = self.checkpoint("cleaner-offset-checkpoint", COMPACTED);
        workload.run_round(round)?;
        let start = || self.checkpoint("log-start-offset-checkpoint", RECORDS);
        eventually(WAIT, || require(start() == log_start(round), "the log start offset is checkpointed"))?;
        let first = self.data().join(format!("{RECORDS}-0/00000000000000000000.log"));
        eventually(WAIT, || {
            require(first.exists() == (round < 2), "Kafka deletes the first segment in round 2")
        })?;
        eventually(WAIT, || {
            require(self.checkpoint("cleaner-offset-checkpoint", COMPACTED) > cleaned, "the log is compacted")
        })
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
        let dumped =
            self.extra.kafka.check(DUMP, &["--deep-iteration", "--files", &deep], &["isvalid: true"]);
        let dumped = dumped.expect("Kafka reads the segments");
        let problem =
            ["isvalid: false", "mismatch", "Mismatch", "Found "].iter().find(|it| dumped.contains(**it));
        assert_eq!(problem, None, "{dumped}");
        let indexes = files().filter(|file| file.ends_with("index")).collect::<Vec<_>>().join(",");
        let passed = ["passed sanity check"];
        self.extra
            .kafka
            .check(DUMP, &["--index-sanity-check", "--files", &indexes], &passed)
            .expect("the indexes are valid");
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
    let workload = Workload::start(&fixture.bootstrap(), fixture.extra.port(OWNER_ID))
        .expect("topics and clients are created");
    for (round, (owner, shutdown)) in ROUNDS.into_iter().enumerate() {
        fixture.run_round(&workload, round).unwrap_or_else(|error| panic!("round {round}: {error:#}"));
        let expected = fixture.state();
        // In the last round, Kafka has deleted and compacted segments that the manifests list.
        fixture.extra.verify_logs().expect("no log is damaged");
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
        fixture.extra.verify_logs().expect("no log is damaged");
    }
    fixture.stop(Shutdown::Clean);
}
