//! Kafka's group tools, and Java consumers with the consumer group protocol (KIP-848).
//!
//! Like all tests here, these need Kafka's jars.

use std::collections::BTreeSet;

use cluster::{Cluster, ClusterSpec};
use kastle_kafka_tests::{BackgroundTool, Kafka};
use needs::wait::{Wait, eventually, require};
use serde_json::Value;

const TOPICS: &str = "org.apache.kafka.tools.TopicCommand";
const GROUP: &str = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand";
const GROUPS: &str = "org.apache.kafka.tools.GroupsCommand";
const PRODUCER: &str = "org.apache.kafka.tools.VerifiableProducer";
const CONSUMER: &str = "org.apache.kafka.tools.VerifiableConsumer";
const CONFIGS: &str = "org.apache.kafka.tools.ConfigCommand";
/// The time that a consumer gets to make progress.
const WAIT: Wait = Wait::secs(60).every_ms(100);
const RECORDS: u32 = 6_000;

/// Starts three nodes with short session timeouts.
fn three_nodes() -> (Kafka, Cluster) {
    let kafka = Kafka::find().expect("Kafka's jars, and Java");
    let lines = ["min.session.timeout.ms=6000", "session.timeout.ms=6000", "min.heartbeat.interval.ms=300"];
    let shape =
        lines.iter().fold(ClusterSpec::new(3), |shape, line| shape.with(&format!("group.consumer.{line}")));
    let shape = shape.with("group.consumer.heartbeat.interval.ms=300");
    let cluster = Cluster::start(shape.with("group.initial.rebalance.delay.ms=100")).expect("three nodes");
    (kafka, cluster)
}

/// Runs a tool with whitespace-separated `arguments` and checks its output.
fn check(kafka: &Kafka, class: &str, server: &str, arguments: &str, expected: &[&str]) -> String {
    let mut args = vec!["--bootstrap-server", server];
    args.extend(arguments.split_whitespace());
    kafka.check(class, &args, expected).expect("the tool succeeds with the same output as on Kafka")
}

/// Collapses each run of spaces.
fn columns(text: &str) -> String {
    text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ") + "\n").collect()
}

/// Returns the consumer's JSON events with the given name.
fn events(consumer: &BackgroundTool, name: &str) -> Vec<Value> {
    let text = consumer.text();
    let events = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    events.filter(|event| event["name"] == name).collect()
}

/// Returns the record values that a consumer reported.
fn read(consumer: &BackgroundTool) -> BTreeSet<u32> {
    let records = events(consumer, "record_data");
    records.iter().filter_map(|event| event["value"].as_str()?.parse().ok()).collect()
}

/// Whether a consumer was assigned partitions. It may still read nothing if others have consumed everything.
fn has_partitions(consumer: &BackgroundTool) -> bool {
    let assignments = events(consumer, "partitions_assigned");
    assignments
        .iter()
        .any(|event| event["partitions"].as_array().is_some_and(|partitions| !partitions.is_empty()))
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_tools_list_describe_reset_and_delete_groups() {
    let (kafka, cluster) = three_nodes();
    let server = cluster.bootstrap();
    let group = |arguments: &str, expected: &[&str]| check(&kafka, GROUP, &server, arguments, expected);
    check(&kafka, TOPICS, &server, "--create --topic t --partitions 1", &["Created topic t."]);
    check(&kafka, PRODUCER, &server, "--topic t --max-messages 100 --acks -1", &["\"acked\":100"]);
    for (id, protocol) in [("old", "CLASSIC"), ("new", "CONSUMER")] {
        let consume = format!("--topic t --group-id {id} --group-protocol {protocol} --max-messages 100");
        check(&kafka, CONSUMER, &server, &consume, &["offsets_committed"]);
    }
    let listed = columns(&check(&kafka, GROUPS, &server, "--list", &[]));
    assert!(
        listed.contains("old Classic consumer\n") && listed.contains("new Consumer consumer\n"),
        "{listed}"
    );
    let described = columns(&group("--describe --all-groups", &["has no active members"]));
    assert!(described.contains("old t 0 100 100 0 - - -\n"), "{described}");
    assert!(described.contains("new t 0 100 100 0 - - -\n"), "{described}");
    let state = columns(&group("--describe --group new --state", &[]));
    assert!(state.contains(" Empty 0\n"), "{state}");
    for (strategy, offset) in [
        ("--to-earliest", 0),
        ("--to-latest", 100),
        ("--to-current", 100),
        ("--to-offset 40", 40),
        ("--shift-by -30", 70),
        ("--by-duration PT1H", 0),
        ("--to-datetime 2100-01-01T00:00:00.000", 100),
    ] {
        let planned =
            columns(&group(&format!("--reset-offsets --group old --topic t {strategy} --dry-run"), &[]));
        assert!(planned.contains(&format!("old t 0 {offset}\n")), "{strategy}: {planned}");
    }
    for id in ["old", "new"] {
        group(&format!("--reset-offsets --group {id} --topic t --to-offset 40 --execute"), &[]);
        let moved = columns(&group(&format!("--describe --group {id}"), &[]));
        assert!(moved.contains(&format!("{id} t 0 40 100 60 - - -\n")), "{moved}");
    }
    group(
        "--delete-offsets --group old --topic t",
        &["Request succeeded for deleting offsets from group old"],
    );
    group("--delete --group old --group new", &["Deletion of requested consumer groups", "was successful."]);
    assert!(!check(&kafka, GROUPS, &server, "--list", &[]).contains("consumer"));
    let deleted = kafka
        .tool(GROUP, &["--bootstrap-server", &server, "--describe", "--group", "old"])
        .expect("the process runs");
    assert!(deleted.text.contains("Group old not found."), "{deleted:?}");
    let set = "--alter --entity-type groups --entity-name g --add-config consumer.session.timeout.ms=7000";
    check(&kafka, CONFIGS, &server, set, &["Completed updating config for group g."]);
    let expected = "consumer.session.timeout.ms=7000 sensitive=false synonyms={DYNAMIC_GROUP_CONFIG";
    check(&kafka, CONFIGS, &server, "--describe --entity-type groups --entity-name g", &[expected]);
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn java_consumers_migrate_protocols_lose_a_member_and_read_every_record() {
    let (kafka, cluster) = three_nodes();
    let server = cluster.bootstrap();
    let dir = tempfile::tempdir().expect("a directory");
    check(&kafka, TOPICS, &server, "--create --topic t --partitions 6", &["Created topic t."]);
    let start = |class: &str, name: &str, arguments: &str| {
        let mut args = vec!["--bootstrap-server", &server];
        args.extend(arguments.split_whitespace());
        kafka.start(class, &args, &dir.path().join(name)).expect("the process starts")
    };
    let consumer = |name: &str, protocol: &str| {
        let arguments = format!("--topic t --group-id g --verbose --group-protocol {protocol}");
        let consumer = start(CONSUMER, name, &arguments);
        eventually(WAIT, || require(has_partitions(&consumer), "the consumer has partitions"))
            .expect("the clients make progress");
        consumer
    };
    let sent = format!("--topic t --acks -1 --throughput 200 --max-messages {RECORDS}");
    let producer = start(PRODUCER, "producer", &sent);
    let mut classic = consumer("classic", "CLASSIC");
    let first = consumer("first", "CONSUMER");
    let mut victim = consumer("mortal", "CONSUMER");
    let listed = columns(&check(&kafka, GROUPS, &server, "--list", &[]));
    assert!(listed.contains("g Consumer consumer\n"), "the group has members of both protocols: {listed}");
    victim.kill().expect("the process stops");
    classic.stop().expect("the process stops");
    let second = consumer("second", "CONSUMER");
    let members = columns(&check(&kafka, GROUP, &server, "--describe --group g --members --verbose", &[]));
    assert!(members.contains("t:"), "{members}");
    eventually(WAIT, || {
        require(producer.text().contains(&format!("\"acked\":{RECORDS}")), "the producer has finished")
    })
    .expect("the clients make progress");
    let all = [&classic, &first, &victim, &second];
    let every: BTreeSet<u32> = (0..RECORDS).collect();
    let consumed = || all.iter().flat_map(|consumer| read(consumer)).collect::<BTreeSet<u32>>();
    eventually(WAIT, || require(consumed() == every, "all records are consumed"))
        .expect("the clients make progress");
    eventually(WAIT, || {
        let described = columns(&check(&kafka, GROUP, &server, "--describe --group g", &[]));
        let committed: u32 =
            described.lines().filter_map(|line| line.split(' ').nth(3)?.parse::<u32>().ok()).sum();
        assert!(committed <= RECORDS, "{described}");
        require(committed == RECORDS, "all offsets are committed")
    })
    .expect("the clients make progress");
    for text in all.map(BackgroundTool::text) {
        assert!(!text.contains("Exception"), "{text}");
    }
}
