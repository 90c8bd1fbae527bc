//! A Kafka broker registers with Kastle's controllers and replicates to and from Kastle brokers.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster::{Cluster, ClusterSpec};
use kastle_kafka_tests::{Kafka, KafkaCluster, KafkaSpec};
use needs::wait::{Wait, block_on, eventually, require};

const TOPICS: &str = "org.apache.kafka.tools.TopicCommand";
const PRODUCER: &str = "org.apache.kafka.tools.VerifiableProducer";
const COPIER: &str = "org.apache.kafka.tools.TransactionalMessageCopier";
/// The node id of the Kafka broker.
const KAFKA: i32 = 10;
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(20);

/// Three Kastle nodes and one Kafka broker.
struct Brokers {
    extra: KafkaCluster,
    cluster: Cluster,
}

impl Brokers {
    fn start(kafka: Kafka, cluster: Cluster) -> Self {
        let spec = KafkaSpec::joining(&cluster, KAFKA, "");
        let mut extra = KafkaCluster::prepare(kafka, spec).expect("the file is written");
        extra.format(cluster.id()).expect("a new directory");
        extra.start_all_kafka().expect("the Kafka broker registers");
        Self { extra, cluster }
    }

    fn topic(&self, arguments: &[&str], expected: &[&str]) -> String {
        let server = self.cluster.bootstrap();
        let arguments = [&["--bootstrap-server", &server], arguments].concat();
        self.extra.kafka.check(TOPICS, &arguments, expected).expect("the tool succeeds")
    }

    /// Creates a topic with `replicas`, one of which is the Kafka broker, and produces to it. Checks that the
    /// Kafka and Kastle replicas are byte-identical.
    fn fill(&self, name: &str, replicas: &str, kastle_nodes: &[i32]) {
        let created = format!("Created topic {name}.");
        self.topic(&["--create", "--topic", name, "--replica-assignment", replicas], &[&created]);
        let server = self.cluster.bootstrap();
        let sent = ["--bootstrap-server", &server, "--topic", name, "--max-messages", "5000", "--acks", "-1"];
        let acked = "\"sent\":5000,\"acked\":5000";
        self.extra.kafka.check(PRODUCER, &sent, &[acked]).expect("all records are acknowledged");
        let segment = Path::new(&format!("{name}-0")).join("00000000000000000000.log");
        for &id in kastle_nodes {
            wait_until_identical(&self.data().join(&segment), &self.cluster.data_dir(id).join(&segment));
        }
    }

    fn data(&self) -> PathBuf {
        self.extra.dir.join("data")
    }
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_broker_replicates_with_kastle_brokers() {
    let kafka = Kafka::find().expect("Kafka's jars, and Java");
    let mixed = Brokers::start(kafka, Cluster::start(ClusterSpec::new(3)).expect("three nodes"));
    // Kastle leads one topic and Kafka the other.
    mixed.fill("ours", "1:10:2", &[1, 2]);
    mixed.fill("theirs", "10:1:2", &[1, 2]);
    let described = mixed.topic(&["--describe"], &[]);
    for isr in described.lines().filter_map(|line| line.split_once("Isr: ")) {
        let mut ids: Vec<&str> = isr.1.split('\t').next().unwrap_or_default().split(',').collect();
        ids.sort_unstable();
        assert_eq!(ids, ["1", "10", "2"], "{described}");
    }
    // Kastle's coordinator must write each marker to the Kafka broker, or the next transaction cannot start.
    let server = mixed.cluster.bootstrap();
    let args = [
        ["--broker-list", &server],
        ["--input-topic", "ours"],
        ["--input-partition", "0"],
        ["--output-topic", "theirs"],
        ["--max-messages", "1000"],
        ["--consumer-group", "copiers"],
        ["--transactional-id", "copier"],
    ];
    let copied = mixed.extra.kafka.check(COPIER, args.as_flattened(), &["\"totalProcessed\":1000"]);
    copied.expect("transactions complete on a partition that Kafka leads");
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_broker_loads_a_snapshot_and_survives_a_controller_failover() {
    let kafka = Kafka::find().expect("Kafka's jars, and Java");
    let shape = ClusterSpec::new(3)
        .with("metadata.log.segment.bytes=8388608")
        .with("metadata.log.max.record.bytes.between.snapshots=1000000")
        .with("metadata.max.retention.bytes=2000000");
    let cluster = Cluster::start(shape).expect("three nodes");
    let log_start = grow_metadata(&cluster);
    let mut mixed = Brokers::start(kafka, cluster);
    let fetched = checkpoints(&mixed.data());
    assert!(
        fetched.last().is_some_and(|end| *end >= log_start),
        "{fetched:?}: the log starts at {log_start}"
    );
    let controller = active_controller(&mixed.cluster);
    mixed.cluster.node(controller).kill().expect("the process runs");
    let others: Vec<i32> = (1..=3).filter(|&id| id != controller).collect();
    mixed.fill("after", &format!("10:{}:{}", others[0], others[1]), &others);
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_broker_is_the_source_of_a_repair() {
    let kafka = Kafka::find().expect("Kafka's jars, and Java");
    let spec = ClusterSpec::new(3).with("log.scrub.interval.ms=1000");
    let mixed = Brokers::start(kafka, Cluster::start(spec).expect("three nodes"));
    for (name, replicas) in [("ours", "1:10"), ("theirs", "10:1")] {
        mixed.fill(name, replicas, &[1]);
        let segment = Path::new(&format!("{name}-0")).join("00000000000000000000.log");
        let damaged = mixed.cluster.data_dir(1).join(&segment);
        let file = fs::File::options().write(true).open(&damaged).expect("it exists");
        file.write_all_at(b"fault", 62).expect("no other fault");
        wait_until_identical(&mixed.data().join(&segment), &damaged);
    }
}

/// Writes metadata until the first segment of the metadata log is deleted. Returns the new log start offset.
fn grow_metadata(cluster: &Cluster) -> i64 {
    let server = cluster.bootstrap();
    kastle(&["topics", "create", "--bootstrap-server", &server, "large", "--partitions", "1"]);
    let mut round = 0;
    let start = eventually(Wait::secs(300).every_ms(0), || {
        let replicas: Vec<String> = (0..4_000).map(|index| format!("{index}:{}", round % 10)).collect();
        let config = |side: &str| format!("{side}.replication.throttled.replicas={}", replicas.join(","));
        let (leaders, followers) = (config("leader"), config("follower"));
        let set = ["--set", &leaders, "--set", &followers];
        kastle(&[&["topics", "alter", "--bootstrap-server", &server, "large"], &set[..]].concat());
        let start = (1..=3).map(|id| log_start(&cluster.data_dir(id))).min().expect("three nodes");
        round += 1;
        require(start > 0, format!("the metadata log starts after 0 within {round} changes")).map(|()| start)
    });
    start.expect("the first segment is deleted")
}

fn kastle(arguments: &[&str]) {
    cluster::run(arguments).unwrap_or_else(|error| panic!("{:?}: {error:#}", &arguments[..2]));
}

/// Returns the base offset of the oldest segment of a node's metadata log.
fn log_start(data: &Path) -> i64 {
    offsets(data, ".log").first().copied().unwrap_or(0)
}

/// Returns the end offsets of a broker's metadata snapshots, except the bootstrap snapshot.
fn checkpoints(data: &Path) -> Vec<i64> {
    offsets(data, ".checkpoint").into_iter().filter(|end| *end > 0).collect()
}

/// Returns the sorted offsets in the names of the metadata log's files.
fn offsets(data: &Path, extension: &str) -> Vec<i64> {
    let entries = fs::read_dir(data.join("__cluster_metadata-0")).expect("a directory of metadata");
    let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let mut sorted: Vec<i64> = names
        .filter(|name| name.ends_with(extension))
        .filter_map(|name| name.get(..20)?.parse().ok())
        .collect();
    sorted.sort_unstable();
    sorted
}

fn active_controller(cluster: &Cluster) -> i32 {
    let metadata = block_on(cluster.metadata_of(1)).expect("node 1 is available");
    metadata.controller_id.0
}

/// Waits until two segments are identical. The last acknowledged bytes may not be in the file yet.
fn wait_until_identical(kafka_segment: &Path, kastle_segment: &Path) {
    let identical = eventually(REPLICATION_TIMEOUT, || {
        let (kafka, kastle) = (fs::read(kafka_segment)?, fs::read(kastle_segment)?);
        let expected = format!("Kafka's {} bytes equal Kastle's {}", kafka.len(), kastle.len());
        require(!kafka.is_empty() && kafka == kastle, expected)
    });
    identical.expect("the segment is replicated");
}
