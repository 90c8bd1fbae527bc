//! Kafka's share group tools (KIP-932), and the commands of `docs/guides/share-groups.md`.

use std::os::unix::fs::symlink;
use std::process::Command;

use cluster::{Cluster, ClusterSpec, binary, get, http_address};
use kastle_kafka_tests::Kafka;
use kastle_kafka_tests::page::steps;

const TOPICS: &str = "org.apache.kafka.tools.TopicCommand";
const PRODUCER: &str = "org.apache.kafka.tools.VerifiableProducer";
const GROUPS: &str = "org.apache.kafka.tools.GroupsCommand";
const SHARE: &str = "org.apache.kafka.tools.consumer.group.ShareGroupCommand";
const PAGE: &str = include_str!("../../../docs/guides/share-groups.md");

/// Starts a single node, with one replica for each internal topic.
fn one_node() -> Cluster {
    let lines = ["offsets.topic.replication.factor=1", "share.coordinator.state.topic.replication.factor=1"];
    let shape = lines.iter().fold(ClusterSpec::new(1), |shape, line| shape.with(line));
    let shape = shape.with("share.coordinator.state.topic.min.isr=1");
    Cluster::start(shape).expect("a node")
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_tools_create_describe_reset_and_delete_a_share_group() {
    let (kafka, cluster) = (Kafka::find().expect("Kafka's jars, and Java"), one_node());
    let server = cluster.bootstrap();
    // Returns the output with each run of spaces collapsed.
    let tool = |class: &str, arguments: &str, expected: &[&str]| -> String {
        let mut args = vec!["--bootstrap-server", &server];
        args.extend(arguments.split_whitespace());
        let text = kafka.check(class, &args, &[]).expect("the tool succeeds");
        let text: String =
            text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ") + "\n").collect();
        for line in expected {
            assert!(text.contains(line), "{class} {arguments}: no {line:?} in\n{text}");
        }
        text
    };
    tool(TOPICS, "--create --topic t --partitions 1", &["Created topic t."]);
    tool(PRODUCER, "--topic t --max-messages 100 --acks -1", &["\"acked\":100"]);
    // Resetting offsets creates the group.
    tool(SHARE, "--reset-offsets --group g --topic t --to-offset 40 --execute", &["g t 0 40\n"]);
    tool(GROUPS, "--list", &["g Share share\n"]);
    tool(SHARE, "--list --state", &["g Empty\n"]);
    tool(SHARE, "--describe --group g", &["g t 0 40 60\n"]);
    tool(SHARE, "--describe --group g --state", &["has no active members.", " Empty 0\n"]);
    tool(SHARE, "--reset-offsets --group g --all-topics --to-latest --execute", &["g t 0 100\n"]);
    tool(SHARE, "--describe --group g", &["g t 0 100 0\n"]);
    tool(SHARE, "--delete-offsets --group g --topic t", &["t Successful\n"]);
    tool(SHARE, "--delete --group g", &["Deletion of requested share groups ('g') was successful."]);
    assert!(!tool(GROUPS, "--list", &[]).contains("Share"));
}

#[test]
fn documented_share_group_commands_print_the_documented_output() {
    let cluster = one_node();
    let server = cluster.bootstrap();
    let dir = tempfile::tempdir().expect("a directory");
    symlink(binary().expect("the binary"), dir.path().join("kastle")).expect("a link");
    let path = format!("{}:{}", dir.path().display(), std::env::var("PATH").unwrap_or_default());
    let run_command = |command: &str| -> String {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("{{ {command}; }} 2>&1")]);
        let output = shell.env("PATH", &path).env("KASTLE_BOOTSTRAP_SERVER", &server).output();
        String::from_utf8_lossy(&output.expect("sh runs").stdout).into_owned()
    };
    let mismatches: Vec<String> =
        steps(PAGE).iter().filter_map(|step| step.difference(&run_command(&step.command))).collect();
    assert!(
        mismatches.is_empty(),
        "docs/guides/share-groups.md differs from the actual output:\n{}",
        mismatches.join("\n")
    );
    let (_, metrics) = get(&http_address(&cluster.brokers()[0]).expect("the node serves HTTP"), "/metrics")
        .expect("a response");
    let documented = PAGE.lines().filter_map(|line| Some(line.strip_prefix("| `")?.split_once('`')?.0));
    for series in documented.filter(|name| name.ends_with("_total")) {
        assert!(metrics.contains(&format!("{series}{{")), "no {series}");
    }
    let dlq_metric = "kafka_server_sharegroupmetrics_deadletterqueuerecordcount_total{group=\"auditors\"} 1";
    assert!(metrics.contains(dlq_metric), "{dlq_metric}");
}
