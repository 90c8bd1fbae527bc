//! The SCRAM users and ACLs of a ZooKeeper cluster survive the migration to Kastle and the rollback.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use cluster::run;
use kastle_kafka_tests::{Kafka, KafkaCluster, KafkaSpec};

const ACLS: &str = "kafka.admin.AclCommand";
const CONFIGS: &str = "kafka.admin.ConfigCommand";
const TOPICS: &str = "org.apache.kafka.tools.TopicCommand";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

/// Starts a broker. On its PLAINTEXT listener every client is a super user, and alice authenticates on the other.
fn start(kafka: Kafka) -> Result<KafkaCluster> {
    let properties = format!(
        "log.dirs={{dir}}/log\noffsets.topic.replication.factor=1\nsasl.enabled.mechanisms=SCRAM-SHA-256\n\
         listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config={SCRAM};\n\
         authorizer.class.name=kafka.security.authorizer.AclAuthorizer\nsuper.users=User:ANONYMOUS\n"
    );
    let listeners = "PLAINTEXT://127.0.0.1:{port},SASL_PLAINTEXT://127.0.0.1:{spare_port}";
    let mut cluster =
        KafkaCluster::prepare(kafka, KafkaSpec { listeners, ..KafkaSpec::zookeeper(1, &properties) })?;
    let alice = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n\
         sasl.jaas.config={SCRAM} username=\"alice\" password=\"secret\";\n"
    );
    fs::write(cluster.dir.join("alice"), alice)?;
    cluster.start_all_kafka()?;
    Ok(cluster)
}

fn tool(cluster: &KafkaCluster, class: &str, arguments: &str) -> Result<String> {
    let arguments = format!("--bootstrap-server {} {arguments}", cluster.bootstrap());
    cluster.kafka.check(class, &arguments.split(' ').collect::<Vec<_>>(), &[])
}

/// Allows alice to describe one topic by a literal ACL and two by a prefixed ACL. A fourth topic stays hidden.
fn fill(cluster: &KafkaCluster) -> Result<()> {
    cluster.client("topics create orders pay-in pay-out hidden")?;
    let user = "--entity-type users --entity-name alice";
    tool(cluster, CONFIGS, &format!("--alter {user} --add-config SCRAM-SHA-256=[password=secret]"))?;
    let acl = "--add --allow-principal User:alice --operation Describe";
    tool(cluster, ACLS, &format!("{acl} --topic orders"))?;
    tool(cluster, ACLS, &format!("{acl} --topic pay- --resource-pattern-type prefixed")).map(drop)
}

/// Returns all ACLs and the topics that alice can list.
fn acls(cluster: &KafkaCluster) -> Result<(Vec<String>, String)> {
    let mut acls: Vec<String> = tool(cluster, ACLS, "--list")?.lines().map(str::to_owned).collect();
    acls.sort_unstable();
    let (sasl, alice) = (format!("127.0.0.1:{}", cluster.machine(1).spare_port), cluster.dir.join("alice"));
    let list =
        ["--list", "--bootstrap-server", &sasl, "--command-config", alice.to_str().context("a UTF-8 path")?];
    Ok((acls, cluster.kafka.check(TOPICS, &list, &[])?))
}

fn checkpoint(dir: &Path) -> Result<PathBuf> {
    let mut paths = fs::read_dir(dir)?.flatten().map(|entry| entry.path());
    paths
        .find(|path| path.extension().is_some_and(|extension| extension == "checkpoint"))
        .context("no initial snapshot")
}

/// CVE-2024-27309.
#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn users_and_acls_survive_migration_and_rollback() -> Result<()> {
    let mut cluster = start(Kafka::find_3()?)?;
    fill(&cluster)?;
    let before = acls(&cluster)?;
    assert_eq!(before.1, "orders\npay-in\npay-out\n");
    cluster.stop_all()?;

    cluster.migrate_all("--yes")?;
    let snapshot = checkpoint(&cluster.dir.join("log/__cluster_metadata-0"))?;
    let imported = run(&["log", "dump", snapshot.to_str().context("a UTF-8 path")?])?;
    for part in ["AccessControlEntry", "pay-", "UserScramCredential", "alice"] {
        ensure!(imported.contains(part), "no {part} in {imported}");
    }
    cluster.start_kastle([1])?;
    assert_eq!(acls(&cluster)?, before);

    cluster.roll_back()?;
    assert_eq!(acls(&cluster)?, before);
    Ok(())
}
