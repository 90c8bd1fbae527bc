//! Kafka's tools and the Java consumer on tiered topics (KIP-405), and the commands of
//! `docs/operations/tiered-storage.md`.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use cluster::{Cluster, ClusterSpec, binary};
use kastle_kafka_tests::Kafka;
use kastle_kafka_tests::page::{section_steps, steps};
use needs::wait::{Wait, eventually, require, unmet};

const WAIT: Wait = Wait::secs(60);
const TOPICS: &str = "org.apache.kafka.tools.TopicCommand";
const PRODUCER: &str = "org.apache.kafka.tools.VerifiableProducer";
const CONSUMER: &str = "org.apache.kafka.tools.consumer.ConsoleConsumer";
const OFFSETS: &str = "org.apache.kafka.tools.GetOffsetShell";
const PAGE: &str = include_str!("../../../docs/operations/tiered-storage.md");

/// Starts a node with short upload and retention intervals. Also returns its remote storage directory.
fn one_node() -> (Cluster, tempfile::TempDir) {
    let store = tempfile::tempdir().expect("a directory");
    let shape = ClusterSpec::new(1)
        .with("offsets.topic.replication.factor=1")
        .with("remote.log.storage.system.enable=true")
        .with(&format!("remote.log.storage.location={}", store.path().display()))
        .with("remote.log.manager.task.interval.ms=200")
        .with("remote.log.manager.task.retry.backoff.max.ms=500")
        .with("log.retention.check.interval.ms=200");
    (Cluster::start(shape).expect("a node"), store)
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn java_consumer_reads_records_that_are_only_in_remote_storage() {
    let kafka = Kafka::find().expect("Kafka's jars, and Java");
    let (cluster, _store) = one_node();
    let server = cluster.bootstrap();
    let tool = |class: &str, arguments: &str| -> String {
        let mut args = vec!["--bootstrap-server", &server];
        args.extend(arguments.split_whitespace());
        kafka.check(class, &args, &[]).expect("the tool succeeds")
    };
    let configs = "--config remote.storage.enable=true --config local.retention.ms=1000";
    tool(TOPICS, &format!("--create --topic t --partitions 1 {configs}"));
    tool(PRODUCER, "--topic t --max-messages 20000 --acks -1");
    let is_deleted = || tool(OFFSETS, "--topic t --time earliest-local").contains("t:0:20000");
    eventually(WAIT, || require(is_deleted(), "no local segments")).expect("the local segments are deleted");
    assert!(tool(OFFSETS, "--topic t --time earliest").contains("t:0:0"));
    assert!(tool(OFFSETS, "--topic t --time latest-tiered").contains("t:0:19999"));
    let read = tool(CONSUMER, "--topic t --from-beginning --max-messages 20000 --timeout-ms 30000");
    let values: Vec<i64> = read.lines().filter_map(|line| line.parse().ok()).collect();
    assert_eq!(values, (0..20_000).collect::<Vec<_>>());
}

/// Returns the page without its recovery section, and that section.
fn sections() -> (String, &'static str) {
    let (before, rest) = PAGE.split_once("## Recover orphaned segments").expect("the section exists");
    let (recovery, after) = rest.split_once("\n## ").expect("another section follows");
    (format!("{before}{after}"), recovery)
}

/// Runs a command of the page against `server`, and returns its output.
fn shell(server: &str, command: &str) -> String {
    let dir = tempfile::tempdir().expect("a directory");
    symlink(binary().expect("the binary"), dir.path().join("kastle")).expect("a link");
    let path = format!("{}:{}", dir.path().display(), std::env::var("PATH").unwrap_or_default());
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{{ {command}; }} 2>&1")]);
    let output = shell.env("PATH", &path).env("KASTLE_BOOTSTRAP_SERVER", server).output();
    String::from_utf8_lossy(&output.expect("sh runs").stdout).into_owned()
}

#[test]
fn documented_tiered_storage_commands_print_the_documented_output() {
    let (cluster, _store) = one_node();
    let server = cluster.bootstrap();
    // This node has shorter intervals than the page's.
    let run_command = |command: &str| shell(&server, &command.replace("sleep 40", "sleep 4"));
    let mismatches: Vec<String> =
        steps(&sections().0).iter().filter_map(|step| step.difference(&run_command(&step.command))).collect();
    assert!(
        mismatches.is_empty(),
        "docs/operations/tiered-storage.md differs from the actual output:\n{}",
        mismatches.join("\n")
    );
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[test]
fn documented_steps_recover_orphaned_segments() {
    let (mut cluster, store) = one_node();
    let server = cluster.bootstrap();
    let configs = "--config remote.storage.enable=true --config local.retention.ms=1000";
    shell(&server, &format!("kastle topics create audit --partitions 1 {configs}"));
    shell(&server, "printf 'a\\nb\\nc\\n' | kastle produce audit");
    let uploaded = eventually(WAIT, || {
        let offsets = shell(&server, "kastle topics offsets audit");
        require(offsets.split_whitespace().skip(5).eq(["0", "0", "3", "3", "3"]), &offsets)
    });
    uploaded.expect("the segment is uploaded");
    cluster.node(1).stop().expect("the process stops");
    let manifests =
        files(store.path()).into_iter().filter(|path| path.extension() == Some("manifest".as_ref()));
    manifests.for_each(|path| std::fs::remove_file(path).expect("the path exists"));
    cluster.node(1).start().expect("the process starts");
    for step in section_steps(sections().1) {
        let command = step.command.replace("/mnt/tier/kastle", &store.path().to_string_lossy());
        let difference = || step.difference(&shell(&server, &command.replace("sleep 40", "true")));
        eventually(WAIT, || difference().map_or(Ok(()), |it| Err(unmet(it)))).expect("the documented output");
    }
    assert!(cluster.node(1).log().contains("uploads to the remote storage are stalled"));
    assert_eq!(shell(&server, "kastle cluster check > /dev/null; echo $?"), "0\n");
}
