//! Kafka's tools print the same output for the same sequence of operations, on a Kafka node and on a Kastle
//! node.
//!
//! Like all tests here, these need Kafka's jars.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kastle_kafka_tests::{Kafka, KafkaCluster, KafkaSpec, PLAINTEXT, ToolOutput};
use needs::wait::{eventually, require};
use serde_json::Value;

const TOPICS: &str = "org.apache.kafka.tools.TopicCommand";
const GROUP: &str = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand";
const GROUPS: &str = "org.apache.kafka.tools.GroupsCommand";
const TRANSACTIONS: &str = "org.apache.kafka.tools.TransactionsCommand";
const PRODUCER: &str = "org.apache.kafka.tools.VerifiableProducer";
const CONSUMER: &str = "org.apache.kafka.tools.VerifiableConsumer";
const COPIER: &str = "org.apache.kafka.tools.TransactionalMessageCopier";

/// The tools and arguments to run, in order, while a consumer of group `live` is active.
const COMMANDS: [(&str, &str); 22] = [
    (PRODUCER, "--topic s --max-messages 100 --acks -1"),
    (PRODUCER, "--topic t --max-messages 300 --acks -1 --repeating-keys 10"),
    (CONSUMER, "--topic t --group-id old --group-protocol CLASSIC --max-messages 300 --verbose"),
    (CONSUMER, "--topic t --group-id new --group-protocol CONSUMER --max-messages 300 --verbose"),
    (
        COPIER,
        "--input-topic s --input-partition 0 --output-topic u --max-messages 100 --consumer-group copiers \
         --transaction-size 50 --transactional-id copier --group-mode --use-group-metadata",
    ),
    (GROUPS, "--list"),
    (GROUP, "--list --state"),
    (GROUP, "--describe --all-groups"),
    (GROUP, "--describe --all-groups --state"),
    (GROUP, "--describe --all-groups --members --verbose"),
    (GROUP, "--reset-offsets --group new --topic t --to-offset 20 --execute"),
    (GROUP, "--reset-offsets --group live --topic t --to-earliest --execute"),
    (GROUP, "--reset-offsets --group old --all-topics --shift-by -5 --dry-run"),
    (GROUP, "--delete-offsets --group old --topic t"),
    (GROUP, "--delete-offsets --group live --topic t"),
    (GROUP, "--describe --group new"),
    (GROUP, "--describe --group old"),
    (GROUP, "--delete --group old --group live --group nobody"),
    (GROUP, "--describe --group nobody"),
    (TRANSACTIONS, "list"),
    (TRANSACTIONS, "describe --transactional-id copier"),
    (TRANSACTIONS, "find-hanging --topic u --partition 0"),
];
/// The time that a consumer gets to receive its assignment.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The properties of a single node, valid for both Kafka and Kastle.
const PROPERTIES: &str = "log.dirs={dir}/data
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
";

/// Runs all commands against one node. Returns each command with its normalized output.
fn run_commands(kafka: &Kafka, is_kastle: bool) -> Vec<(String, String)> {
    let spec = KafkaSpec::combined(&format!("{PLAINTEXT}{PROPERTIES}"));
    let mut cluster = KafkaCluster::prepare(kafka.clone(), spec).expect("the file is written");
    cluster.format("AAAAAAAAAAAAAAAAAAAAAQ").expect("a new directory");
    let started =
        if is_kastle { cluster.start_kastle_with([1], "properties") } else { cluster.start_kafka([1]) };
    started.expect("the node starts");
    let server = cluster.bootstrap();
    let run = |class: &str, arguments: &str| {
        let option = if class == COPIER { "--broker-list" } else { "--bootstrap-server" };
        let args: Vec<&str> = [option, &server].into_iter().chain(arguments.split_whitespace()).collect();
        kafka.tool(class, &args).expect("the process runs")
    };
    for topic in ["s --partitions 1", "t --partitions 2", "u --partitions 1"] {
        assert!(run(TOPICS, &format!("--create --topic {topic}")).ok);
    }
    let live = ["--bootstrap-server", &server, "--topic", "t", "--group-id", "live"];
    let live = kafka.start(CONSUMER, &live, &cluster.dir.join("live")).expect("the process starts");
    eventually(TIMEOUT, || require(live.text().contains("partitions_assigned"), live.text()))
        .expect("the consumer gets partitions");
    let outputs = COMMANDS.iter().map(|(class, arguments)| {
        let ToolOutput { text, ok } = run(class, arguments);
        let text = text.replace(&server, "SERVER");
        let text = if [PRODUCER, CONSUMER, COPIER].contains(class) { events(&text) } else { table(&text) };
        (format!("{class} {arguments}"), format!("{text}succeeded: {ok}"))
    });
    outputs.collect()
}

/// Normalizes a client's JSON events so that neither batching nor the number of assignment steps affects them.
fn events(text: &str) -> String {
    let (mut seen, mut committed) = (BTreeSet::new(), BTreeMap::new());
    for mut event in text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
        for offset in event["offsets"].as_array().into_iter().flatten() {
            committed.insert(offset["partition"].to_string(), offset.to_string());
        }
        let name = event["name"].as_str().unwrap_or_default();
        if name == "partitions_assigned" {
            let partitions = event["partitions"].as_array().expect("a list of partitions");
            seen.extend(partitions.iter().map(|partition| format!("assigned {partition}")));
        } else if ["record_data", "producer_send_success", "shutdown_complete"].contains(&name) {
            event.as_object_mut().expect("the event is an object").remove("timestamp");
            seen.insert(event.to_string());
        }
    }
    seen.into_iter().chain(committed.into_values()).map(|line| line + "\n").collect()
}

/// Normalizes a table: sorts its lines, collapses spaces and masks the values that differ between runs.
fn table(text: &str) -> String {
    let lines: BTreeSet<String> = text
        .lines()
        .map(|line| {
            let line = line.split_whitespace().map(mask_volatile).collect::<Vec<_>>().join(" ");
            // The rest of the line is an age.
            line.split_once(" TIME ").map_or(line.clone(), |(before, _)| before.to_owned())
        })
        .collect();
    lines.into_iter().map(|line| line + "\n").collect()
}

/// Masks member ids and timestamps in a word.
fn mask_volatile(word: &str) -> String {
    let is_uuid = |window: &[u8]| {
        let at_hyphen = |index| [8, 13, 18, 23].contains(&index);
        window.iter().enumerate().all(|(index, byte)| match at_hyphen(index) {
            true => *byte == b'-',
            false => byte.is_ascii_hexdigit(),
        })
    };
    let is_short_id =
        word.len() == 22 && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    match word.as_bytes().windows(36).position(is_uuid) {
        Some(index) => format!("{}ID{}", &word[..index], &word[index + 36..]),
        None if is_short_id => "ID".to_owned(),
        None if word.len() == 13 && word.bytes().all(|byte| byte.is_ascii_digit()) => "TIME".to_owned(),
        None => word.to_owned(),
    }
}

fn lines_only_in(text: &str, other: &str) -> String {
    text.lines().filter(|line| !other.lines().any(|it| it == *line)).collect::<Vec<_>>().join("\n")
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn tool_output_is_the_same_for_kafka_and_kastle() {
    let kafka = Kafka::find().expect("Kafka's jars, and Java");
    let (from_kafka, from_kastle) = std::thread::scope(|scope| {
        let from_kafka = scope.spawn(|| run_commands(&kafka, false));
        let from_kastle = run_commands(&kafka, true);
        (from_kafka.join().expect("the run against Kafka succeeds"), from_kastle)
    });
    let differs = |((command, from_kafka), (_, from_kastle)): (&(String, String), &(String, String))| {
        let (kafka, kastle) =
            (lines_only_in(from_kafka, from_kastle), lines_only_in(from_kastle, from_kafka));
        (from_kafka != from_kastle)
            .then(|| format!("{command}\n--- only Kafka\n{kafka}\n--- only Kastle\n{kastle}\n"))
    };
    let differences: Vec<String> = from_kafka.iter().zip(&from_kastle).filter_map(differs).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
