//! A tool rewrites a topic's znode without its ID, or with another one, in each phase of the migration.

use anyhow::{Result, ensure};
use needs::wait::{eventually, require};
use serde_json::{Value, json};
use zookeeper::ZkOp;

use super::admin::produce;
use super::cluster::{LiveMigration, WAIT, spec, with_zookeeper};

const TOPIC: &str = "/brokers/topics/t";
const OTHER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qw";

/// Brokers 1 and 2, and a topic with a replica on each.
struct Scenario {
    cluster: LiveMigration,
    id: Value,
    records: String,
}

#[test]
#[ignore = "needs a JDK and Kafka's jars (see tests/README.md); run with --include-ignored"]
fn a_topic_keeps_its_id_and_its_records_when_a_tool_rewrites_its_znode() -> Result<()> {
    let _permit = crate::live::ClusterPermit::acquire();
    super::with_each_release(|kafka, dir| {
        let mut cluster = LiveMigration::prepare(kafka, spec(dir, ""))?;
        [1, 2].into_iter().try_for_each(|id| cluster.start_kafka([id]))?;
        cluster.kastle(1, "topics create t -p 1 -r 2")?;
        let mut scenario = Scenario { cluster, id: Value::Null, records: String::new() };
        scenario.id = scenario.znode()?["topic_id"].take();
        scenario.check("on Kafka")?;
        scenario.under_kafkas_controller()?;
        scenario.under_the_interim_controller()
    })
}

impl Scenario {
    fn under_kafkas_controller(&mut self) -> Result<()> {
        self.join(2)?;
        self.rewrite(None)?;
        self.write(ZkOp::Delete { path: "/controller".to_owned(), version: None })?;
        eventually(WAIT, || require(self.znode()?["topic_id"].is_string(), "Kafka assigns a new ID"))?;
        self.cluster.start_kastle([2])?;
        self.check("replaced before the first start")?;
        for id in [None, Some(OTHER_ID)] {
            self.rewrite(id)?;
            self.check("rewritten while mixed")?;
        }
        self.cluster.stop(2)?;
        self.rewrite(Some(OTHER_ID))?;
        self.cluster.migrate(2, "leave")?;
        ensure!(self.znode()?["topic_id"] == self.id && self.cluster.data(2).join("t-0").exists());
        self.join(2)?;
        self.cluster.start_kastle([2])?;
        self.check("changed before `leave`")
    }

    fn under_the_interim_controller(&mut self) -> Result<()> {
        self.join(1)?;
        for id in [Some(OTHER_ID), None] {
            [1, 2].into_iter().try_for_each(|id| self.cluster.stop(id))?;
            self.rewrite(id)?;
            if id.is_none() {
                // Version 0.3 recorded no IDs.
                self.write(ZkOp::Delete { path: "/kastle/topic_ids/t".to_owned(), version: None })?;
            }
            [1, 2].into_iter().try_for_each(|id| self.cluster.start_kastle([id]))?;
            self.check("rewritten while all nodes were stopped")?;
        }
        self.rewrite(None)?;
        self.check("dropped before the switch")?;
        self.cluster.migrate(1, "switch")?;
        self.check("switched")
    }

    fn join(&mut self, id: i32) -> Result<()> {
        self.cluster.stop(id)?;
        let voter = format!("2@127.0.0.1:{}", self.cluster.port(2) + 1);
        self.cluster.migrate(id, &format!("join --yes --voters {voter}")).map(drop)
    }

    /// Checks that the ID is back, and that both replicas have all records and a new one.
    fn check(&mut self, step: &str) -> Result<()> {
        eventually(WAIT, || {
            require(self.znode()?["topic_id"] == self.id, format!("the ID is restored: {step}"))
        })?;
        self.cluster.await_phase(2)?;
        let line = format!("{step}\n");
        produce(&self.cluster, 2, "t", &line, "")?;
        self.records += &line;
        let read = self.cluster.kastle(2, "consume t --from-beginning -e")?;
        ensure!(read == self.records, "{step}: the topic has {read:?}");
        for id in [1, 2] {
            let mut entries = std::fs::read_dir(self.cluster.data(id))?.flatten();
            ensure!(
                !entries.any(|it| it.file_name().to_string_lossy().ends_with("-stray")),
                "{step}: broker {id}"
            );
        }
        self.cluster.await_same_logs("t-0", &[1, 2])
    }

    fn znode(&self) -> Result<Value> {
        with_zookeeper(&self.cluster.connect, async |client| {
            Ok(serde_json::from_slice(&client.get_data(TOPIC).await?.0)?)
        })
    }

    fn rewrite(&self, id: Option<&str>) -> Result<()> {
        let mut znode = json!({"version": 1, "partitions": self.znode()?["partitions"]});
        if let Some(id) = id {
            znode["topic_id"] = json!(id);
        }
        self.write(ZkOp::SetData {
            path: TOPIC.to_owned(),
            data: znode.to_string().into_bytes(),
            version: None,
        })
    }

    fn write(&self, operation: ZkOp) -> Result<()> {
        with_zookeeper(&self.cluster.connect, async |client| {
            Ok(client.multi(&[operation]).await.map(drop)?)
        })
    }
}
