//! A KRaft cluster with separate controller and broker processes, run by Kafka or by Kastle.

use std::fs;

use anyhow::Result;
use kastle_kafka_tests::snapshot::ClusterSnapshot;
use kastle_kafka_tests::{Kafka, KafkaCluster, KafkaSpec, PLAINTEXT, Quorum, Role};

use super::clients::await_same;

/// Writes the files of `count` controllers, and of as many brokers with the following IDs.
pub fn prepare(kafka: Kafka, quorum: Quorum, count: usize) -> Result<KafkaCluster> {
    let roles = [vec![Role::Controller; count], vec![Role::Broker; count]].concat();
    let properties = format!(
        "log.dirs={{dir}}/{{id}}.log\ndefault.replication.factor={count}\n\
         offsets.topic.replication.factor={count}\n{PLAINTEXT}"
    );
    KafkaCluster::prepare(
        kafka,
        KafkaSpec { file: "{id}.properties", ..KafkaSpec::new(quorum, &roles, &properties) },
    )
}

/// Writes data under Kafka, migrates to Kastle, writes more, and rolls back to Kafka. Checks the data after each
/// step.
pub fn migrate_and_roll_back(mut cluster: KafkaCluster) -> Result<()> {
    cluster.start_all_kafka()?;
    cluster.client("topics create t -p 2")?;
    let before = write(&cluster)?;
    cluster.hand_over()?;
    await_same(&before, || snapshot(&cluster))?;
    let before = write(&cluster)?;
    cluster.verify_logs()?;
    cluster.roll_back()?;
    await_same(&before, || snapshot(&cluster))?;
    cluster.stop_all()
}

/// Produces 100 more records and returns a snapshot of the cluster.
fn write(cluster: &KafkaCluster) -> Result<ClusterSnapshot> {
    let lines = cluster.dir.join("lines");
    fs::write(&lines, (0..100).map(|number| format!("{number}\n")).collect::<String>())?;
    cluster.client(&format!("produce t -f {}", lines.display()))?;
    snapshot(cluster)
}

fn snapshot(cluster: &KafkaCluster) -> Result<ClusterSnapshot> {
    ClusterSnapshot::capture(&cluster.bootstrap(), &["t"], &[])
}
