//! Tests `kastle migrate` without running servers: the files that it writes, their permissions, and its usage
//! errors.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// A ZooKeeper export of a Kafka 3.9.2 cluster, including credentials.
const CLUSTER: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../zookeeper-mode/zookeeper/tests/fixtures/kafka-3.9.2.jsonl");

/// Runs `kastle migrate`, and returns its exit status and output.
fn migrate(dir: &Path, arguments: &[&str]) -> (Option<i32>, String) {
    kastle(dir, &[&["migrate"], arguments].concat())
}

fn kastle(dir: &Path, arguments: &[&str]) -> (Option<i32>, String) {
    let mut kastle = Command::new(env!("CARGO_BIN_EXE_kastle"));
    let output = kastle.current_dir(dir).args(arguments).output().expect("the binary runs");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&text).into_owned())
}

#[test]
fn export_is_private_and_can_be_read_back() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::write(dir.path().join("b.properties"), "broker.id=1\nzookeeper.connect=z:2181\n").expect("a file");
    let from = ["--config", "b.properties", "--zookeeper"];
    let (status, text) = migrate(dir.path(), &[&["export", "--to", "out"], &from[..], &[CLUSTER]].concat());
    assert_eq!(status, Some(0), "{text}");
    assert!(text.contains("out contains user credentials"), "{text}");
    let out = dir.path().join("out");
    assert_eq!(fs::metadata(&out).expect("it was written").permissions().mode() & 0o777, 0o600);
    assert_eq!(fs::read(&out).expect("readable"), fs::read(CLUSTER).expect("readable"));
    let (status, text) = migrate(dir.path(), &[&["fence"], &from[..], &["out"]].concat());
    assert_eq!(status, Some(2), "a file cannot be fenced: {text}");
}

#[test]
fn config_without_roles_or_zookeeper_is_a_usage_error() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::write(dir.path().join("b.properties"), "log.dirs=d\n").expect("a file");
    let (status, text) = migrate(dir.path(), &["--config", "b.properties"]);
    assert_eq!(status, Some(2), "{text}");
    assert!(text.contains("neither process.roles nor zookeeper.connect"), "{text}");
}

#[test]
fn node_does_not_start_during_a_rollback() {
    let dir = tempfile::tempdir().expect("a directory");
    let lines = "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://127.0.0.1:0,C://127.0.0.1:0\n\
                 controller.listener.names=C\nlog.dirs=d\ncontroller.quorum.bootstrap.servers=127.0.0.1:9093\n";
    fs::write(dir.path().join("b.properties"), lines).expect("a file");
    let id = "MkU3OEVBNTcwNTJENDM2Qg";
    let (status, text) =
        kastle(dir.path(), &["storage", "format", "-t", id, "-c", "b.properties", "--standalone"]);
    assert_eq!(status, Some(0), "{text}");
    let journal = format!(
        r#"{{"version":1,"stage":"returning","cluster":"{id}","node":1,"zookeeper":"z:2181","old_file":"a","new_file":"b",
            "begun_at":0,"levels":{{}},"identities":{{}}}}"#
    );
    fs::write(dir.path().join("d/kastle-migration.json"), journal).expect("a file");
    let (status, text) = kastle(dir.path(), &["start", "b.properties"]);
    assert_eq!(status, Some(1), "{text}");
    assert!(text.contains("its migration was interrupted; run `kastle migrate rollback` again"), "{text}");
}

#[test]
fn a_trial_is_not_written_to_the_real_cluster() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::write(dir.path().join("b.trial.properties"), "broker.id=1\nlog.dirs=d.trial\n").expect("a file");
    for step in ["rollback", "finalize", "join", "--yes"] {
        let (status, text) = migrate(dir.path(), &[step, "--config", "b.trial.properties"]);
        assert!(status == Some(1) && text.contains("belongs to a trial"), "{step}: {text}");
    }
}
