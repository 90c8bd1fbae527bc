//! Migration and rollback of KRaft clusters with a dedicated controller, for static and dynamic quorums.

use anyhow::Result;
use kastle_kafka_tests::{Kafka, KafkaCluster, Quorum};

use super::separate_roles::{migrate_and_roll_back, prepare};

const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";

/// Formats a controller, with additional `options`, and a broker.
fn format(kafka: Kafka, quorum: Quorum, options: &[&str]) -> Result<KafkaCluster> {
    let cluster = prepare(kafka, quorum, 1)?;
    cluster.kafka.format(&cluster.file(1), CLUSTER, options)?;
    cluster.kafka.format(&cluster.file(2), CLUSTER, &[])?;
    Ok(cluster)
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn static_quorum_is_migrated_and_rolled_back() -> Result<()> {
    let kafka = Kafka::find()?;
    migrate_and_roll_back(format(kafka, Quorum::Static, &[])?)
}

/// KIP-853.
#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn dynamic_quorum_is_migrated_and_rolled_back() -> Result<()> {
    let kafka = Kafka::find()?;
    migrate_and_roll_back(format(kafka, Quorum::Dynamic, &["--standalone"])?)
}
