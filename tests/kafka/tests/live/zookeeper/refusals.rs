//! Steps that must be refused, with a reason, while the cluster keeps running.

use std::fs;

use anyhow::{Result, bail, ensure};
use zookeeper::ZkOp;

use super::cluster::{LiveMigration, with_zookeeper};

/// Checks that a command failed with exit code 1 and printed `reason`.
pub fn check(outcome: Result<String>, reason: &str) -> Result<()> {
    match outcome.map_err(|error| error.to_string()) {
        Err(text) if text.contains(reason) && text.contains("exit status: 1") => Ok(()),
        other => bail!("expected a refusal with `{reason}`, got {other:?}"),
    }
}

/// Checks the unsupported settings of a broker's file and of the znodes, and the steps that are out of order.
pub fn before_the_first_join(cluster: &LiveMigration) -> Result<()> {
    let original = fs::read_to_string(cluster.file(1))?;
    let port = cluster.port(1);
    for (line, reason) in [
        ("inter.broker.protocol.version=2.7", "inter.broker.protocol.version"),
        ("authorizer.class.name=com.example.Authorizer", "com.example.Authorizer"),
        ("principal.builder.class=com.example.Builder", "com.example.Builder"),
        ("create.topic.policy.class.name=com.example.Policy", "com.example.Policy"),
        ("zookeeper.metadata.migration.enable=true", "Kafka's own migration"),
        (&format!("listeners=PLAINTEXT://127.0.0.1:{port},SSL://127.0.0.1:{}", port + 5), "listeners"),
    ] {
        fs::write(cluster.dir.join("changed.properties"), format!("{original}{line}\n"))?;
        check(cluster.run("migrate preflight --live --config changed.properties"), reason)?;
    }
    check(cluster.migrate(1, "join --yes --shutdown-timeout 0"), "lock")?;
    check(cluster.migrate(1, "switch"), "Kafka")?;
    lost_topic_id(cluster)?;
    ensure!(!cluster.has_znode("/kastle")?, "a refused step changed ZooKeeper");
    Ok(())
}

/// Rewrites a topic's znode without its ID, as old tools do, and then repairs it.
fn lost_topic_id(cluster: &LiveMigration) -> Result<()> {
    const PATH: &str = "/brokers/topics/no-id";
    cluster.kastle(1, "topics create no-id -p 1")?;
    let set = |data: Vec<u8>| {
        let operation = ZkOp::SetData { path: PATH.to_owned(), data, version: None };
        with_zookeeper(&cluster.connect, async |client| Ok(client.multi(&[operation]).await?))
    };
    let (original, _) = with_zookeeper(&cluster.connect, async |client| Ok(client.get_data(PATH).await?))?;
    let mut topic: serde_json::Value = serde_json::from_slice(&original)?;
    topic.as_object_mut().and_then(|fields| fields.remove("topic_id"));
    set(topic.to_string().into_bytes())?;
    check(cluster.migrate(1, "preflight --live"), "no-id")?;
    set(original).map(drop)
}

/// Checks the steps that are not possible while broker 1 runs Kastle and the others run Kafka.
pub fn while_mixed(cluster: &LiveMigration) -> Result<()> {
    ensure!(cluster.await_phase(2)? == "mixed");
    check(cluster.migrate(1, "switch"), "Kafka")?;
    check(cluster.migrate(1, "finalize"), "switch")?;
    check(cluster.migrate(1, "rollback --shutdown-timeout 0"), "leave")?;
    check(cluster.migrate(1, "leave --shutdown-timeout 0"), "lock")?;
    check(cluster.migrate(2, "preflight"), "live migration")?;
    // A Kafka broker that hosts the topic would not start.
    check(cluster.kastle(1, "topics alter no-id --set remote.storage.enable=true"), "remote")?;
    check(cluster.kastle(1, "topics alter no-id --set max.decompressed.message.bytes=1000000"), "Kafka")
}
