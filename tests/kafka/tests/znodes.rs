//! Tests against Kafka 3.9.2 and its ZooKeeper server.
//!
//! The first test loads the cluster of the golden fixture into that server.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use cluster::free_port;
use kastle_kafka_tests::{JavaServer, Kafka};
use model::Uuid;
use record_schemas::metadata::{ConfigRecord, MetadataRecord};
use zookeeper::{
    ClientOptions, FenceOutcome, RestoreOptions, TranslateOptions, ZnodeTree, ZnodeWrite, fence,
    read_data_dir, read_ensemble, restore, translate, unfence, write,
};

mod secure;
mod sessions;

const EXPORT: &str =
    include_str!("../../../crates/zookeeper-mode/zookeeper/tests/fixtures/kafka-3.9.2.jsonl");
/// A Java program that prints the records of Kafka's own migration.
const MIGRATION: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/znodes/Migration.java");
const PRODUCER: &str = "org.apache.kafka.tools.ProducerPerformance";
const OFFSETS: &str = "org.apache.kafka.tools.GetOffsetShell";
const SECRET: &str = "topsecret";

/// Formats and sorts records for comparison, without the generated ACL IDs.
fn comparable(records: impl Iterator<Item = MetadataRecord>) -> Vec<String> {
    let normalize = |mut record: MetadataRecord| {
        if let MetadataRecord::AccessControlEntry(entry) = &mut record {
            entry.id = Uuid::ZERO;
        }
        format!("{record:?}")
    };
    let mut texts: Vec<String> = records.map(normalize).collect();
    texts.sort();
    texts
}

fn from_hex(line: &str) -> Result<MetadataRecord> {
    let digits = |at| u8::from_str_radix(&line[at..at + 2], 16);
    let value: Vec<u8> = (0..line.len()).step_by(2).map(digits).collect::<Result<_, _>>()?;
    Ok(MetadataRecord::from_value(&value)?)
}

/// Returns writes that create the exported znodes below the chroot `/a/b`.
fn writes() -> Result<Vec<ZnodeWrite>> {
    let put = |path: &str, data: &[u8]| ZnodeWrite::Put { path: path.to_owned(), data: data.to_vec() };
    let tree = ZnodeTree::read_export(EXPORT.as_bytes())?;
    let all = tree.iter().map(|(path, znode)| put(&format!("/a/b{path}"), &znode.data));
    Ok([put("/a", b""), put("/a/b", b"")].into_iter().chain(all).collect())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a JDK and Kafka's jars (see tests/README.md); run with --include-ignored"]
async fn a_live_ensemble_translates_as_in_kafkas_own_migration() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let kafka = Kafka::find_3()?;
    let kafka = kafka.with_class(Path::new(MIGRATION), dir.path())?;
    let data = dir.path().join("zookeeper");
    let (mut server, address) = kafka.zookeeper(&data)?;
    let options = ClientOptions::default();
    write(&address, &options, &writes()?).await?;
    let connect = format!("{address}/a/b");

    let tree = read_ensemble(&connect, &options).await?;
    let secrets = TranslateOptions { password_secrets: vec![SECRET.to_owned()] };
    let actual = comparable(translate(&tree, &secrets)?.records.into_iter());
    let printed = kafka.check("Migration", &[&connect, SECRET], &["01"])?;
    let expected =
        printed.lines().filter(|line| line.starts_with("01")).map(from_hex).collect::<Result<Vec<_>>>()?;
    ensure!(expected.len() > 100, "{printed}");
    assert_eq!(actual, comparable(expected.into_iter()));

    check_fence_is_idempotent(&connect).await?;
    let tree = read_ensemble(&connect, &options).await?;
    server.stop()?;
    check_data_dir_matches(&data, &tree)
}

async fn check_fence_is_idempotent(connect: &str) -> Result<()> {
    let options = ClientOptions::default();
    assert_eq!(fence(connect, &options).await?, FenceOutcome::Changed);
    assert_eq!(fence(connect, &options).await?, FenceOutcome::Unchanged);
    assert_eq!(unfence(connect, &options).await?, FenceOutcome::Changed);
    assert_eq!(unfence(connect, &options).await?, FenceOutcome::Unchanged);
    Ok(())
}

/// Checks that the files of the stopped server contain the tree that it served.
fn check_data_dir_matches(data: &Path, tree: &ZnodeTree) -> Result<()> {
    let read = read_data_dir(data, "/a/b")?;
    let different: Vec<_> = tree.iter().filter(|(path, znode)| read.get(path) != Some(*znode)).collect();
    ensure!(different.is_empty() && read.len() == tree.len(), "{different:?}");
    Ok(())
}

/// A single Kafka 3 broker with its own ZooKeeper server.
struct SingleZkBroker {
    kafka: Kafka,
    /// Stopped on drop.
    _zookeeper: JavaServer,
    connect: String,
    config: std::path::PathBuf,
    bootstrap: String,
}

impl SingleZkBroker {
    fn new(kafka: Kafka, dir: &Path) -> Result<Self> {
        let (zookeeper, connect) = kafka.zookeeper(&dir.join("zookeeper"))?;
        let bootstrap = format!("127.0.0.1:{}", free_port()?);
        let config = dir.join("server.properties");
        let lines = [
            "broker.id=1".to_owned(),
            format!("zookeeper.connect={connect}"),
            format!("listeners=PLAINTEXT://{bootstrap}"),
            format!("log.dirs={}", dir.join("log").display()),
        ];
        std::fs::write(&config, lines.join("\n"))?;
        Ok(Self { kafka, _zookeeper: zookeeper, connect, config, bootstrap })
    }

    async fn tree(&self) -> Result<ZnodeTree> {
        Ok(read_ensemble(&self.connect, &ClientOptions::default()).await?)
    }

    /// Produces 100 records to the topic `t`, which is auto-created.
    fn produce(&self) -> Result<()> {
        let servers = format!("bootstrap.servers={}", self.bootstrap);
        let records = ["--num-records", "100", "--record-size", "10", "--throughput", "-1"];
        let arguments = [&["--topic", "t", "--producer-props", &servers], records.as_slice()].concat();
        self.kafka.check(PRODUCER, &arguments, &["100 records sent"]).map(drop)
    }
}

/// Returns a field of `/brokers/topics/t/partitions/0/state`.
fn state(tree: &ZnodeTree, key: &str) -> Result<i64> {
    let znode = tree.get("/brokers/topics/t/partitions/0/state").context("no state")?;
    let state: serde_json::Value = serde_json::from_slice(&znode.data)?;
    state[key].as_i64().with_context(|| format!("no {key} in {state}"))
}

/// Simulates three leader changes and a config change under Kastle.
fn simulate_changes(records: &mut Vec<MetadataRecord>) {
    for record in records.iter_mut() {
        if let MetadataRecord::Partition(record) = record {
            record.leader_epoch += 3;
        }
    }
    let (resource_name, name, value) =
        ("t".to_owned(), "retention.ms".to_owned(), Some("86400000".to_owned()));
    records.push(ConfigRecord { resource_type: 2, resource_name, name, value }.into());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
async fn the_fence_blocks_kafka_and_kafka_resumes_after_a_rollback() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let kafka = Kafka::find_3()?;
    let single = SingleZkBroker::new(kafka, dir.path())?;
    let (connect, options) = (single.connect.as_str(), ClientOptions::default());
    let mut broker = single.kafka.broker(&single.config)?;
    single.produce()?;
    broker.stop()?;
    let stopped = single.tree().await?;
    let mut cluster = translate(&stopped, &TranslateOptions::default())?;

    fence(connect, &options).await?;
    let fenced = single.tree().await?;
    single.kafka.broker_without_controller(&single.config)?.stop()?;
    let after = single.tree().await?;
    for path in ["/controller", "/controller_epoch", "/brokers/topics/t/partitions/0/state"] {
        assert_eq!(after.get(path), fenced.get(path), "{path}");
    }

    simulate_changes(&mut cluster.records);
    let rollback = restore(&after, &cluster.cluster, &cluster.records, &RestoreOptions::default())?;
    write(connect, &options, &rollback.writes).await?;
    unfence(connect, &options).await?;
    let mut broker = single.kafka.broker(&single.config)?;
    assert_eq!(unfence(connect, &options).await?, FenceOutcome::Unchanged, "the broker is the controller");
    single.produce()?;
    let tree = single.tree().await?;
    assert_eq!(state(&tree, "leader")?, 1);
    assert_eq!(state(&tree, "leader_epoch")?, state(&stopped, "leader_epoch")? + 4);
    let config = tree.get("/config/topics/t").context("no config")?;
    ensure!(String::from_utf8_lossy(&config.data).contains("86400000"));
    let arguments = ["--bootstrap-server", &single.bootstrap, "--topic", "t"];
    single.kafka.check(OFFSETS, &arguments, &["t:0:200"])?;
    broker.stop()
}
