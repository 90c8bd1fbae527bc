//! Rollbacks of clusters in which much was created on Kastle. Each broker has a directory of its own, which stands for
//! its machine, and each command sees only one of them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cluster::binary;
use kastle_kafka_tests::snapshot::ClusterSnapshot;
use kastle_kafka_tests::{Kafka, KafkaCluster, KafkaSpec, cluster_id};
use needs::wait::{Wait, eventually, require};
use serde_json::Value;

use super::clients::{Clients, await_same};
use super::replicas::await_in_sync;

const WAIT: Wait = Wait::secs(120).every_ms(100);
const SEGMENT: &str = "00000000000000000000.log";
const EXPORTS: &str = "--from ../1.rollback ../2.rollback ../3.rollback";

/// Brokers with the file `ID/server.properties`.
struct Brokers {
    clients: Clients,
    cluster: KafkaCluster,
}

impl Brokers {
    /// Writes the files of `count` ZooKeeper-mode brokers of Kafka 2.8, or of one combined KRaft node of Kafka 3.9 if
    /// `count` is `None`. ZooKeeper and the clients' tools are those of Kafka 3.9.
    fn new(count: Option<usize>) -> Result<Self> {
        let replicas = count.unwrap_or(1);
        let lines = format!(
            "log.dirs={{dir}}/{{id}}/a\ndefault.replication.factor={replicas}\n\
             offsets.topic.replication.factor={replicas}\n\
             offsets.topic.num.partitions=1\ngroup.initial.rebalance.delay.ms=0\n"
        );
        let acls =
            "authorizer.class.name=kafka.security.authorizer.AclAuthorizer\nsuper.users=User:ANONYMOUS";
        let spec = match count {
            Some(count) => KafkaSpec::zookeeper(count, &format!("{acls}\n{lines}")),
            None => KafkaSpec::combined(&lines),
        };
        let mut cluster =
            KafkaCluster::prepare(Kafka::find_3()?, KafkaSpec { file: "{id}/server.properties", ..spec })?;
        let clients = Clients::new(&cluster);
        if count.is_some() {
            cluster.kafka = Kafka::find_2()?;
        }
        Ok(Self { clients, cluster })
    }

    fn path(&self, id: usize, name: &str) -> PathBuf {
        self.cluster.dir.join(id.to_string()).join(name)
    }

    /// Runs `kastle migrate` on machine `id`, and checks its exit code and output. Returns its standard output.
    fn migrate(&self, id: usize, arguments: &str, code: i32, expected: &[&str]) -> Result<String> {
        let mut command = Command::new(binary()?);
        command.current_dir(self.path(id, "")).arg("migrate").args(arguments.split(' '));
        let output = command.args(["--config", "server.properties"]).output()?;
        let text =
            format!("{}{}", String::from_utf8_lossy(&output.stderr), String::from_utf8_lossy(&output.stdout));
        let is_expected = output.status.code() == Some(code) && expected.iter().all(|it| text.contains(it));
        ensure!(
            is_expected,
            "{arguments} on machine {id}: {}, expected {code} and {expected:?} in:\n{text}",
            output.status
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Replaces `old` with `new` in a file of machine 1.
    fn edit(&self, name: &str, old: &str, new: &str) -> Result<()> {
        let path = self.path(1, name);
        Ok(fs::write(&path, fs::read_to_string(&path)?.replace(old, new))?)
    }

    fn set_group_config(&self) -> Result<()> {
        let alter =
            "--alter --entity-type groups --entity-name g --add-config consumer.session.timeout.ms=50000";
        let arguments: Vec<&str> =
            alter.split(' ').chain(["--bootstrap-server", &self.clients.server]).collect();
        let tools = Kafka::find()?;
        tools.check(tools.configs, &arguments, &["Completed"]).map(drop)
    }

    /// Takes a snapshot without the topic configs, which a rollback may drop.
    fn snapshot(&self, topics: &[&str]) -> Result<ClusterSnapshot> {
        // The last broker runs whenever any does.
        let server = self.clients.server.rsplit(',').next().context("no broker")?;
        let mut snapshot = ClusterSnapshot::capture(server, topics, &["g"])?;
        snapshot.0.retain(|name, _| !name.starts_with("topic "));
        Ok(snapshot)
    }
}

/// Copies a partition of machine 1 under the name of a topic that does not exist.
fn add_forgotten_partition(brokers: &Brokers, to: &Path) -> Result<Vec<u8>> {
    let records = fs::read(brokers.path(1, "a/old-0").join(SEGMENT))?;
    ensure!(!records.is_empty());
    fs::create_dir(to)?;
    fs::write(to.join(SEGMENT), &records)?;
    Ok(records)
}

/// Creates what Kafka 2.8 does not have, or ZooKeeper rejects. Returns the findings that must be listed.
fn create_on_kastle(brokers: &Brokers) -> Result<[&'static str; 5]> {
    let clients = &brokers.clients;
    clients.kastle("topics create new -p 6 -c compression.lz4.level=3 -c retention.ms=86400000")?;
    await_in_sync(&clients.server, "new")?;
    ["old", "new"].iter().try_for_each(|topic| clients.produce(topic))?;
    clients.kastle("groups reset-offsets g --topic new --to-offset 5 --execute")?;
    clients.kastle("acls add alice --allow Read --topic new")?;
    clients.kastle("acls add alice --allow Read --group ..")?;
    clients.kastle("acls add alice --allow Read --group a/b")?;
    brokers.set_group_config()?;
    Ok(["compression.lz4.level", "/kafka-acl/Group/..", "Group a/b", "group g", "-stray is not a replica"])
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kafka_2_8_starts_after_a_rollback_from_several_machines() -> Result<()> {
    let mut brokers = Brokers::new(Some(3))?;
    let (clients, all) = (&brokers.clients, "--config ../2/server.properties ../3/server.properties");
    brokers.cluster.start_all_kafka()?;
    clients.kastle("topics create old -p 1")?;
    await_in_sync(&clients.server, "old")?;
    clients.produce("old")?;
    brokers.cluster.stop_all()?;
    let forgotten = add_forgotten_partition(&brokers, &brokers.path(1, "elsewhere"))?;
    std::os::unix::fs::symlink("../elsewhere", brokers.path(1, "a/forgotten-0"))?;
    brokers.migrate(1, &format!("--yes {all}"), 0, &[])?;

    let two_dirs = format!("/1/a,{}\n", brokers.path(1, "b").display());
    brokers.edit("server.kastle.properties", "/1/a\n", &two_dirs)?;
    let cluster = cluster_id(&brokers.path(1, "a"))?;
    let config = format!("--config={}", brokers.path(1, "server.kastle.properties").display());
    cluster::run(&["storage", "format", "--ignore-formatted", &format!("--cluster-id={cluster}"), &config])?;
    brokers.cluster.start_kastle([1, 2, 3])?;
    let listed = create_on_kastle(&brokers)?;
    brokers.cluster.verify_logs()?;
    brokers.cluster.node(1).stop()?;
    brokers.migrate(
        1,
        "rollback",
        1,
        &["node 2: it was not inspected", "node 3: Kastle is still running"],
    )?;
    // Machine 1 has neither these records nor this topic, and is the first to return.
    clients.kastle("topics create late -r 2")?;
    ["old", "late"].iter().try_for_each(|topic| clients.produce(topic))?;
    let topics = ["old", "new", "late"];
    // The group commands fail while the metadata still lists the stopped broker.
    let expected = eventually(WAIT, || brokers.snapshot(&topics))?;
    brokers.cluster.kill(2);
    brokers.cluster.kill(3);

    let export =
        |id: usize| brokers.migrate(id, &format!("rollback --to ../{id}.rollback"), 0, &[]).map(drop);
    (1..=3).try_for_each(export)?;
    brokers.migrate(3, &format!("rollback {EXPORTS}"), 1, &["add it to log.dirs"])?;
    brokers.edit("server.properties", "/1/a\n", &two_dirs)?;
    export(1)?;
    let planned = brokers.migrate(1, &format!("rollback {EXPORTS} --dry-run --json"), 0, &[])?;
    let findings = serde_json::from_str::<Value>(&planned)?["findings"].to_string();
    ensure!(listed.iter().all(|text| findings.contains(text)), "{findings}");
    brokers.migrate(1, &format!("rollback {EXPORTS}"), 0, &[&listed[..], &["stays fenced"]].concat())?;
    brokers.migrate(1, &format!("rollback {EXPORTS}"), 0, &["Nothing to do"])?;
    brokers.migrate(3, &format!("rollback {EXPORTS}"), 0, &["removed the fence", "machines of nodes 2."])?;
    brokers.migrate(2, "rollback", 0, &["Rolled back. Start Kafka"])?;

    brokers.cluster.start_all_kafka()?;
    await_same(&expected, || brokers.snapshot(&topics))?;
    topics.iter().try_for_each(|topic| await_in_sync(&clients.server, topic))?;
    let acls = cluster::run(&["acls", "list", "-b", &clients.server])?;
    ensure!(acls.contains("alice"), "{acls}");
    clients.kastle("topics alter new --set retention.ms=86400001")?;
    clients.kastle("topics create forgotten -p 1")?;
    await_in_sync(&clients.server, "forgotten")?;
    assert_eq!(fs::metadata(brokers.path(1, "a/forgotten-0").join(SEGMENT)).map_or(0, |it| it.len()), 0);
    let set_aside = fs::read_dir(brokers.path(1, "a/__kastle_set_aside-0"))?.flatten();
    let kept: Vec<Vec<u8>> =
        set_aside.filter_map(|entry| fs::read(entry.path().join(SEGMENT)).ok()).collect();
    assert_eq!(kept, [forgotten]);
    Ok(())
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn offsets_in_a_newer_format_are_kept_through_a_second_migration_and_a_later_release() -> Result<()> {
    let mut brokers = Brokers::new(Some(1))?;
    let clients = &brokers.clients;
    brokers.cluster.start_all_kafka()?;
    clients.kastle("topics create old -p 1")?;
    clients.produce("old")?;
    brokers.cluster.stop_all()?;
    add_forgotten_partition(&brokers, &brokers.path(1, "a/forgotten-0"))?;
    brokers.migrate(1, "--yes", 0, &[])?;
    brokers.cluster.start_kastle([1])?;
    brokers.cluster.verify_logs()?;
    brokers.cluster.stop_all()?;
    brokers.migrate(1, "rollback", 0, &[])?;
    brokers.cluster.start_all_kafka()?;
    clients.kastle("topics create again -p 1")?;
    clients.produce("again")?;
    brokers.cluster.stop_all()?;

    brokers.migrate(1, "--yes", 0, &[])?;
    brokers.cluster.start_kastle([1])?;
    brokers.cluster.verify_logs()?;
    clients.change_features(&["upgrade", "--feature", "group.version=1"])?;
    clients.consume_with_new_protocol()?;
    clients.kastle("groups reset-offsets g --topic old --to-offset 5 --execute")?;
    let expected = brokers.snapshot(&["old", "again"])?;
    brokers.cluster.node(1).stop()?;
    brokers.migrate(
        1,
        "rollback --json",
        1,
        &[r#""severity":"refuses""#, r#""level":"error""#, "topic __consumer_offsets"],
    )?;
    brokers.migrate(1, "status", 0, &["has-run"])?;
    brokers.migrate(
        1,
        "rollback --kafka-version 3.9.2",
        0,
        &["consumer group new", "feature group.version"],
    )?;
    brokers.cluster.kafka = clients.tools.clone();
    brokers.cluster.start_all_kafka()?;
    await_same(&expected, || brokers.snapshot(&["old", "again"]))
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn kraft_3_9_starts_once_a_raised_feature_has_been_lowered() -> Result<()> {
    let mut brokers = Brokers::new(None)?;
    let clients = &brokers.clients;
    brokers.cluster.format("MkU3OEVBNTcwNTJENDM2Qg")?;
    brokers.cluster.start_all_kafka()?;
    clients.kastle("topics create again -p 1")?;
    clients.produce("again")?;
    brokers.cluster.stop_all()?;
    brokers.migrate(1, "--yes", 0, &[])?;

    brokers.cluster.start_kastle([1])?;
    brokers.cluster.verify_logs()?;
    clients.change_features(&["upgrade", "--feature", "group.version=1"])?;
    clients.consume_with_new_protocol()?;
    clients.kastle("groups reset-offsets g --topic again --to-offset 5 --execute")?;
    brokers.set_group_config()?;
    let expected = brokers.snapshot(&["again"])?;
    brokers.cluster.node(1).stop()?;
    brokers.migrate(1, "rollback", 1, &["feature group.version: its level 1 needs Kafka 4.0", "group g"])?;
    brokers.cluster.node(1).start()?;
    clients.change_features(&["downgrade", "--feature", "group.version=0"])?;
    brokers.cluster.node(1).stop()?;
    brokers.migrate(1, "rollback", 1, &["still has the earlier level 1 of group.version"])?;

    let metadata_log = brokers.path(1, "a/__cluster_metadata-0");
    let snapshots = || {
        let paths = fs::read_dir(&metadata_log).into_iter().flatten().flatten().map(|entry| entry.path());
        paths.filter(|path| path.extension().is_some_and(|it| it == "checkpoint")).max()
    };
    let before = snapshots();
    brokers.edit(
        "server.kastle.properties",
        "\nlog.dirs",
        "\nmetadata.log.max.snapshot.interval.ms=1000\nlog.dirs",
    )?;
    brokers.cluster.node(1).start()?;
    eventually(WAIT, || require(snapshots() != before, "a new snapshot of the metadata"))?;
    brokers.cluster.node(1).stop()?;
    brokers.migrate(1, "rollback", 0, &["consumer group new"])?;
    brokers.cluster.start_all_kafka()?;
    await_same(&expected, || brokers.snapshot(&["again"]))
}
