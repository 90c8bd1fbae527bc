//! Format 4, from 0.4. `../released-4.sh` wrote the archive, which has the directories of three nodes: `data` and
//! `data2` are one cluster, and `source` is the source of its mirrors. The values of a topic count from 1.
//!
//! - The trash has the topic `deleted` with an offset of the group `billing`, and the first 15 records of `trimmed`.
//!   `purged` was erased, and `restored` is back and protected. Each had 20 records.
//! - The registry has the IDs 1 to 4, and 5 was deleted permanently. `orders` has one encoded record.
//! - The mirrors `running` and `promoted` each copied a topic of that name with 20 records, and a group's offset.
//!   `promoted` got ten more records after its promotion.
//! - The balancer is moving the 600 records of `moved` from broker 1 to broker 2.

use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use kastle_cluster::{free_ports, run, verify_logs};
use needs::wait::{Wait, eventually, require};
use serde_json::{Value, json};

use super::{RestoredNode, first_settings};

const WAIT: Wait = Wait::secs(120);
/// Nothing expires, whatever the date and the free disk space. Within its window, the balancer neither starts a move nor
/// cancels one to a broker that is down.
const SETTINGS: &str = "log.retention.ms=-1\noffsets.retention.minutes=2147483647\n\
    log.trash.retention.ms=31536000000000\nlog.trash.min.free.bytes=0\nbalancer.window.ms=86400000\n\
    offsets.topic.num.partitions=1";

#[test]
fn data_of_the_fourth_release_is_usable_from_its_snapshot() -> Result<()> {
    unpack()?.check(restore_topic)
}

#[test]
fn data_of_the_fourth_release_is_usable_from_its_metadata_log() -> Result<()> {
    let nodes = unpack()?;
    remove_snapshots(&nodes.first.dir.path().join("data/__cluster_metadata-0"))?;
    nodes.check(restore_topic)
}

#[test]
fn data_of_the_fourth_release_survives_a_quorum_recovery() -> Result<()> {
    let nodes = unpack()?;
    let [first, second] = [&nodes.first, &nodes.second].map(|it| it.node.config().display().to_string());
    run(&["quorum", "recover", "--yes", "--config", &first, &second])?;
    // A recovery forgets deleted topics, so only the records return.
    nodes.check(|node| node.run("trash restore deleted --as deleted").map(drop))
}

struct RestoredNodes {
    first: RestoredNode,
    second: RestoredNode,
    source: RestoredNode,
}

/// Each node gets its own copy of the archive. Its settings replace the earlier lines of its file.
fn unpack() -> Result<RestoredNodes> {
    const ARCHIVE: &str = "released-4.tar.gz";
    let [registry, broker] = free_ports()?;
    let settings = |dir: &Path, name: &str, controller: u16| {
        format!("{SETTINGS}\n{}\nlog.dirs={}", first_settings(dir, controller), dir.join(name).display())
    };
    let first = RestoredNode::unpack(ARCHIVE, |dir, port| {
        format!("{}\nschema.registry.listener=localhost:{registry}", settings(dir, "data", port))
    })?;
    let mut second = RestoredNode::unpack(ARCHIVE, |dir, _| {
        let settings = settings(dir, "data2", first.node.controller_port);
        format!("{settings}\nnode.id=2\nprocess.roles=broker\nlisteners=PLAINTEXT://localhost:{broker}")
    })?;
    second.node.client_port = broker;
    let source = RestoredNode::unpack(ARCHIVE, |dir, port| settings(dir, "source", port))?;
    Ok(RestoredNodes { first, second, source })
}

fn remove_snapshots(dir: &Path) -> Result<()> {
    let mut removed = 0;
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if name.ends_with(".checkpoint") && !name.starts_with("00000000000000000000-") {
            fs::remove_file(dir.join(name))?;
            removed += 1;
        }
    }
    require(removed > 0, "the archive has a snapshot")
}

impl RestoredNodes {
    fn check(mut self, restore_deleted: fn(&RestoredNode) -> Result<()>) -> Result<()> {
        self.source.node.start()?;
        self.first.node.start()?;
        check_move(&self.first, &mut self.second)
            .and_then(|()| restore_deleted(&self.first))
            .and_then(|()| check_trash(&self.first))
            .and_then(|()| check_schemas(&self.first))
            .and_then(|()| check_mirrors(&self.first, &self.source))
            .and_then(|()| {
                [&self.first, &self.second, &self.source].iter().try_for_each(|it| verify_logs(&it.node))
            })
            .with_context(|| self.first.node.log())
    }
}

fn check_move(node: &RestoredNode, target: &mut RestoredNode) -> Result<()> {
    node.await_json("balancer status", "/runningMoves", json!(1))?;
    node.run("configs unset --broker-defaults balancer.max.bytes.per.second")?;
    target.node.start()?;
    node.await_json("explain partition moved 0", "/partitions/0/replicas", json!([2]))?;
    node.await_json("balancer status", "/runningMoves", json!(0))?;
    node.await_numbers("moved", 1..=600)
}

fn restore_topic(node: &RestoredNode) -> Result<()> {
    node.run("topics restore deleted")?;
    node.await_committed("billing", 5)?;
    ensure!(node.run("topics describe deleted --configs")?.contains("max.message.bytes=54321"));
    Ok(())
}

fn check_trash(node: &RestoredNode) -> Result<()> {
    node.await_numbers("trimmed", 16..=20)?;
    node.run("trash restore trimmed")?;
    ["trimmed", "deleted", "restored"].iter().try_for_each(|topic| node.await_numbers(topic, 1..=20))?;
    rejected(node.run("topics restore purged"), "no deleted topic")?;
    rejected(node.run("topics delete restored"), "POLICY_VIOLATION")
}

fn check_schemas(node: &RestoredNode) -> Result<()> {
    let subjects =
        ["money 1 2 PROTOBUF", "notes 1 4 JSON", "orders-key 1 3 PROTOBUF", "orders-value 1 1 AVRO"];
    node.await_rows("schemas list", &subjects)?;
    let decoded =
        node.run("consume orders --from-beginning --exit-at-end --decode key,value --format %k=%v")?;
    assert_eq!(decoded, r#"{"total":{"cents":7}}={"id":1}"#);
    rejected(node.produce("orders", 1..=1), "INVALID_RECORD")?;

    let register = |subject: &str, format: &str, schema: &str| {
        node.run_with_file(&format!("schemas register {subject} --type {format}"), schema)
    };
    let money = r#"syntax = "proto3"; message Money { int32 cents = 1; }"#;
    assert_eq!(register("same", "protobuf", money)?, "registered same version 1 with ID 2\n");
    assert_eq!(register("later", "avro", r#""long""#)?, "registered later version 1 with ID 6\n");
    Ok(())
}

fn check_mirrors(node: &RestoredNode, source: &RestoredNode) -> Result<()> {
    node.await_numbers("running", 1..=20)?;
    node.await_committed("running", 5)?;
    rejected(node.produce("running", 0..=0), "mirror")?;
    ensure!(node.run("mirrors describe running")?.contains("127.0.4.1:9474"));
    // The source is the same cluster on another port.
    node.run(&format!("mirrors alter running --source {}", source.server))?;
    source.produce("running", 21..=40)?;
    source.run("groups reset-offsets running --topic running --to-offset 25 --execute")?;
    node.await_numbers("running", 1..=40)?;
    node.await_committed("running", 25)?;
    assert_eq!(node.rows("mirrors verify running")?, ["running 40 0 0"]);

    node.produce("promoted", 31..=40)?;
    node.await_numbers("promoted", 1..=40)?;
    node.await_committed("promoted", 5)?;
    node.run("mirrors delete promoted --yes").map(drop)
}

fn rejected(result: Result<String>, cause: &str) -> Result<()> {
    ensure!(result.as_ref().is_err_and(|it| it.to_string().contains(cause)), "expected {cause}: {result:?}");
    Ok(())
}

impl RestoredNode {
    /// Runs `command` with the path of a file that contains `text`.
    fn run_with_file(&self, command: &str, text: &str) -> Result<String> {
        let path = self.dir.path().join("input");
        fs::write(&path, text)?;
        self.run(&format!("{command} {}", path.display()))
    }

    fn produce(&self, topic: &str, numbers: RangeInclusive<u32>) -> Result<String> {
        let lines = String::from_iter(numbers.map(|number| format!("{number}\n")));
        self.run_with_file(&format!("produce {topic} --file"), &lines)
    }

    /// Waits until the topic has exactly these values.
    fn await_numbers(&self, topic: &str, expected: RangeInclusive<u32>) -> Result<()> {
        eventually(WAIT, || {
            let values = self.run(&format!("consume {topic} --from-beginning --exit-at-end"))?;
            let numbers = values.lines().map(str::parse).collect::<Result<Vec<u32>, _>>()?;
            require(
                numbers == Vec::from_iter(expected.clone()),
                format!("{topic} has {expected:?}, not {numbers:?}"),
            )
        })
    }

    fn await_committed(&self, group: &str, offset: i64) -> Result<()> {
        self.await_json(
            &format!("groups lag {group} --no-seconds"),
            "/0/partitions/0/committed",
            json!(offset),
        )
    }

    fn await_json(&self, command: &str, pointer: &str, expected: Value) -> Result<()> {
        eventually(WAIT, || {
            let output: Value = serde_json::from_str(&self.run(&format!("{command} --json"))?)?;
            require(
                output.pointer(pointer) == Some(&expected),
                format!("{pointer} is {expected} in {output}"),
            )
        })
    }
}
