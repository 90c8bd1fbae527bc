//! Java share consumers (KIP-932) on a cluster that loses members and nodes.
//!
//! Like all tests here, these need Kafka's jars.

use std::collections::BTreeMap;
use std::path::Path;

use cluster::{Cluster, ClusterSpec};
use kastle_kafka_tests::{BackgroundTool, Kafka};
use needs::wait::{Wait, eventually, require};
use serde_json::Value;

const TOPICS: &str = "org.apache.kafka.tools.TopicCommand";
const PRODUCER: &str = "org.apache.kafka.tools.VerifiableProducer";
const CONSUMER: &str = "org.apache.kafka.tools.VerifiableShareConsumer";
const CONSOLE: &str = "org.apache.kafka.tools.consumer.ConsoleShareConsumer";
/// The time that a consumer gets to make progress.
const WAIT: Wait = Wait::secs(90).every_ms(100);
const RECORDS: usize = 4_000;
/// Kafka's default delivery count limit, which a record reaches if it is always released.
const DELIVERIES_MAX: usize = 5;

/// Starts three nodes with short record locks and session timeouts.
fn three_nodes() -> (Kafka, Cluster) {
    let kafka = Kafka::find().expect("Kafka's jars, and Java");
    let lines = [
        "group.share.min.record.lock.duration.ms=1000",
        "group.share.record.lock.duration.ms=3000",
        "group.share.min.session.timeout.ms=6000",
        "group.share.session.timeout.ms=6000",
        "group.share.min.heartbeat.interval.ms=300",
        "group.share.heartbeat.interval.ms=300",
        "share.coordinator.state.topic.num.partitions=3",
    ];
    let shape = lines.iter().fold(ClusterSpec::new(3), |shape, line| shape.with(line));
    (kafka, Cluster::start(shape).expect("three nodes"))
}

fn check(kafka: &Kafka, class: &str, server: &str, arguments: &str, expected: &[&str]) -> String {
    let mut args = vec!["--bootstrap-server", server];
    args.extend(arguments.split_whitespace());
    kafka.check(class, &args, expected).expect("the tool succeeds with the same output as on Kafka")
}

/// Starts a share consumer that reads from the earliest offset and logs its events.
fn consumer(kafka: &Kafka, server: &str, arguments: &str, output: &Path) -> BackgroundTool {
    let mut args = vec!["--bootstrap-server", server, "--verbose", "--offset-reset-strategy", "earliest"];
    args.extend(arguments.split_whitespace());
    kafka.start(CONSUMER, &args, output).expect("the process starts")
}

/// Shows the last output of the `consumers` on a timeout.
fn wait(failure_message: &str, consumers: &[&BackgroundTool], mut condition: impl FnMut() -> bool) {
    let last = |it: &&BackgroundTool| it.text().lines().rev().take(20).collect::<Vec<_>>().join("\n");
    if eventually(WAIT, || require(condition(), "progress")).is_err() {
        panic!("{failure_message}\n{}", consumers.iter().map(last).collect::<Vec<_>>().join("\n\n"));
    }
}

fn events(consumer: &BackgroundTool, name: &str) -> Vec<Value> {
    let text = consumer.text();
    let events = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    events.filter(|event| event["name"] == name).collect()
}

/// Returns the delivery count of each record.
fn delivered(consumers: &[&BackgroundTool]) -> BTreeMap<usize, usize> {
    let mut times = BTreeMap::new();
    for number in consumers.iter().flat_map(|consumer| values(consumer, "record_data")) {
        *times.entry(number).or_default() += 1;
    }
    times
}

/// Returns the record values in a program's events with the given name.
fn values(program: &BackgroundTool, name: &str) -> Vec<usize> {
    let number = |event: Value| event["value"].as_str().and_then(|value| value.parse().ok());
    events(program, name).into_iter().map(|event| number(event).expect("a number")).collect()
}

/// Returns the number of successful acknowledgements per partition and offset.
fn acknowledged(consumers: &[&BackgroundTool]) -> BTreeMap<(u64, u64), usize> {
    let mut times = BTreeMap::new();
    let acks = consumers.iter().flat_map(|consumer| events(consumer, "offsets_acknowledged"));
    for event in acks.filter(|event| event["success"] == true) {
        for partition in event["partitions"].as_array().into_iter().flatten() {
            let index = partition["partition"].as_u64().expect("a number");
            for offset in partition["offsets"].as_array().into_iter().flatten() {
                *times.entry((index, offset.as_u64().expect("an offset"))).or_default() += 1;
            }
        }
    }
    times
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn each_record_is_accepted_once_while_a_consumer_and_the_leader_are_killed() {
    let (kafka, mut cluster) = three_nodes();
    let server = cluster.bootstrap();
    let dir = tempfile::tempdir().expect("a directory");
    check(&kafka, TOPICS, &server, "--create --topic t --replica-assignment 1:2:3", &["Created topic t."]);
    let read = |name: &str| {
        consumer(
            &kafka,
            &server,
            "--topic t --group-id g --acknowledgement-mode sync",
            &dir.path().join(name),
        )
    };
    let (survivor, mut victim) = (read("lasting"), read("doomed"));
    // If one consumer joined late, the other could read everything.
    wait("the partition is not assigned to both consumers", &[&survivor, &victim], || {
        let members = cluster::run(&["groups", "members", "g", "-b", &server]);
        members.is_ok_and(|members| members.matches("t:0").count() == 2)
    });
    let produce = format!("--topic t --max-messages {RECORDS} --throughput 1000 --acks -1");
    let mut args = vec!["--bootstrap-server", &server];
    args.extend(produce.split_whitespace());
    let producer = kafka.start(PRODUCER, &args, &dir.path().join("producer")).expect("the process starts");
    wait("a consumer gets no records", &[&survivor, &victim], || {
        [&survivor, &victim].iter().all(|consumer| !events(consumer, "record_data").is_empty())
    });
    victim.kill().expect("the process runs");
    cluster.node(1).kill().expect("the process runs");
    // The producer drops its in-flight records when the leader is killed.
    wait("the producer does not finish", &[&producer], || !events(&producer, "tool_data").is_empty());
    let sent = values(&producer, "producer_send_success");
    assert!(sent.len() > RECORDS / 2, "only {} records were written", sent.len());
    let both = [&survivor, &victim];
    wait("some records are never delivered", &both, || {
        let read = delivered(&both);
        sent.iter().all(|record| read.contains_key(record))
    });
    cluster.node(1).start().expect("the node restarts");
    // Checks the lag, not the consumers' events, because a response is lost if its sender or receiver is
    // killed.
    wait("some records are never accepted", &both, || {
        let lag = cluster::run(&["groups", "lag", "g", "--no-seconds", "--json", "-b", &server]);
        let lag: Option<Value> = lag.ok().and_then(|lag| serde_json::from_str(&lag).ok());
        lag.is_some_and(|lag| lag[0]["partitions"][0]["lag"] == 0)
    });
    let twice: Vec<_> = acknowledged(&both).into_iter().filter(|(_, times)| *times > 1).collect();
    assert!(twice.is_empty(), "accepted and delivered again: {twice:?}");
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn only_released_records_are_redelivered_up_to_the_limit() {
    let (kafka, cluster) = three_nodes();
    let server = cluster.bootstrap();
    let dir = tempfile::tempdir().expect("a directory");
    check(&kafka, TOPICS, &server, "--create --topic t --partitions 1", &["Created topic t."]);
    check(&kafka, PRODUCER, &server, "--topic t --max-messages 12 --acks -1", &["\"acked\":12"]);
    // The pattern applies by offset: 0, 4 and 8 are accepted, and so on.
    let arguments =
        "--topic t --group-id g --acknowledgement-mode sync --ack-pattern accept,release,reject,renew";
    let reader = consumer(&kafka, &server, arguments, &dir.path().join("reader"));
    let expected: BTreeMap<usize, usize> =
        (0..12).map(|record| (record, if record % 4 == 1 { DELIVERIES_MAX } else { 1 })).collect();
    wait("not every record reaches a final state", &[&reader], || {
        let renewed = |(&record, times): (&usize, &usize)| (record, if record % 4 == 3 { 1 } else { *times });
        delivered(&[&reader]).iter().map(renewed).collect::<BTreeMap<_, _>>() == expected
    });
    drop(reader);
    check(&kafka, PRODUCER, &server, "--topic t --max-messages 1 --acks -1", &["\"acked\":1"]);
    let arguments =
        "--topic t --group g --max-messages 1 --timeout-ms 30000 --formatter-property print.offset=true";
    check(&kafka, CONSOLE, &server, arguments, &["Offset:12\t0"]);
}
