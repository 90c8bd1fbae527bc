//! A cluster with TLS, SCRAM, ACLs, a control plane listener, two log directories, a chroot and
//! `zookeeper.set.acl`.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cluster::create_ca;
use kastle_kafka_tests::{Kafka, KafkaSpec};
use needs::wait::{eventually, require};
use zookeeper::{ZkError, ZkOp};

use super::cluster::{IDS, LiveMigration, WAIT, spec, with_zookeeper};
use super::{page, refusals};
use crate::live::workload::{ClientSettings, PREFIX, Workload};

const DIGEST: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const CHROOT: &str = "/apps/kafka";
/// The control plane listener has the name that the metadata quorum's listener gets by default.
const LISTENERS: &str =
    "CLIENT://127.0.0.1:{port},INTERNAL://localhost:{port+1},CONTROLLER://localhost:{port+2}";

/// Migrates the cluster under load, switches it, and returns it to Kafka with all nodes stopped.
pub fn switch_and_roll_back(kafka: Kafka, dir: &Path) -> Result<()> {
    let mut cluster = start(kafka, dir)?;
    cluster.kastle(1, "users set java")?;
    for user in ["java", "librdkafka"] {
        for resource in ["topic", "group", "transactional-id"] {
            cluster.kastle(1, &format!("acls add User:{user} --allow All --{resource} {PREFIX} --prefix"))?;
        }
        cluster.kastle(1, &format!("acls add User:{user} --allow IdempotentWrite --cluster"))?;
    }
    cluster.kastle(1, "topics create hidden")?;
    let (java, librdkafka) = (scram_client(&cluster, "java"), plain_client(&cluster, "librdkafka"));
    eventually(WAIT, || {
        let has_acls =
            |id| cluster.kastle(id, "acls list --cluster").is_ok_and(|it| it.contains("librdkafka"));
        require(IDS.into_iter().all(has_acls), "the user and the ACLs are loaded")
    })?;
    let workload = Workload::start(&cluster.kafka, dir, &java, &librdkafka)?;
    for id in IDS {
        cluster.migrate(id, "preflight --live")?;
        cluster.join(id)?;
        workload.await_progress().with_context(|| format!("after broker {id} joined"))?;
        check_access(&cluster, id, "java")?;
    }
    cluster.kastle(1, "users set interim")?;
    check_znode_acls(&cluster)?;
    cluster.migrate(1, "switch")?;
    ensure!(cluster.await_phase(2)? == "switched");
    cluster.kastle(1, "users set switched")?;
    workload.await_progress().context("after the switch")?;
    workload.finish()?;
    let read = |cluster: &LiveMigration| cluster.kastle(1, "consume live-c -p 0 --from-beginning -e");
    let before = read(&cluster)?;
    IDS.into_iter().try_for_each(|id| cluster.stop(id))?;
    IDS.into_iter().try_for_each(|id| page::run(&mut cluster, "Roll back after the switch", id))?;
    refusals::check(cluster.migrate(1, "leave"), "rollback")?;
    IDS.into_iter().try_for_each(|id| page::run(&mut cluster, "Restore ZooKeeper", id))?;
    ensure!(!cluster.has_znode("/kastle")?, "the rollback removes /kastle");
    cluster.start_all_kafka()?;
    ensure!(cluster.await_phase(1)? == "kafka");
    cluster.await_topic(1, "live-c")?;
    ensure!(read(&cluster)? == before, "the records differ after the rollback");
    ["java", "interim", "switched"].into_iter().try_for_each(|user| check_access(&cluster, 2, user))
}

/// Checks that `user` can authenticate with SCRAM on broker `id`, and cannot see a topic without an ACL.
fn check_access(cluster: &LiveMigration, id: i32, user: &str) -> Result<()> {
    let lines: Vec<String> =
        scram_client(cluster, user).iter().map(|(key, value)| format!("{key}={value}")).collect();
    fs::write(cluster.dir.join("user.properties"), lines.join("\n"))?;
    let port = cluster.port(id) + 1;
    let topics = cluster.run(&format!("topics list -b localhost:{port} --command-config user.properties"))?;
    ensure!(
        !topics.contains("hidden") && topics.contains(PREFIX) == (user == "java"),
        "{user} sees {topics}"
    );
    Ok(())
}

/// Checks that a client without the brokers' credentials can neither change Kastle's znodes nor read a secret.
fn check_znode_acls(cluster: &LiveMigration) -> Result<()> {
    with_zookeeper(&cluster.connect, async |client| {
        for path in ["/kastle/plan", "/brokers/ids/1", "/controller"] {
            let write = ZkOp::SetData { path: path.to_owned(), data: Vec::new(), version: Some(i32::MAX) };
            let outcome = client.multi(&[write]).await.map_err(|failed| failed.error);
            ensure!(outcome == Err(ZkError::NoAuth), "{path}: {outcome:?}");
        }
        ensure!(client.get_data("/config/users/interim").await == Err(ZkError::NoAuth));
        Ok(())
    })
}

fn start(kafka: Kafka, dir: &Path) -> Result<LiveMigration> {
    create_ca(dir)?;
    let export = "pkcs12 -export -passout pass:changeit -in node.pem -out node.p12";
    ensure!(Command::new("openssl").current_dir(dir).args(export.split(' ')).status()?.success());
    let sections = format!(
        "Server {{ {DIGEST} user_kafka=\"secret\"; }};\nClient {{ {DIGEST} username=\"kafka\" password=\"secret\"; }};"
    );
    fs::write(dir.join("jaas.conf"), sections)?;
    let flag = format!("-Djava.security.auth.login.config={}/jaas.conf", dir.display());
    let spec = KafkaSpec {
        listeners: LISTENERS,
        chroot: CHROOT,
        zookeeper_properties: "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        zookeeper_flag: Some(flag.clone()),
        ..spec(dir, &broker_lines())
    };
    let mut cluster = LiveMigration::prepare(kafka, spec)?;
    with_zookeeper(cluster.connect.trim_end_matches(CHROOT), async |client| {
        Ok(client.ensure_path(CHROOT).await?)
    })?;
    let user = "--alter --entity-type users --entity-name admin --add-config SCRAM-SHA-256=[password=secret]";
    let arguments: Vec<&str> = ["--zookeeper", &cluster.connect].into_iter().chain(user.split(' ')).collect();
    cluster.kafka.check(cluster.kafka.configs, &arguments, &[])?;
    let admin = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config={PLAIN} username=\"admin\" password=\"secret\";\n"
    );
    fs::write(dir.join("admin.properties"), admin)?;
    (cluster.java_flag, cluster.command_config) = (Some(flag), Some(dir.join("admin.properties")));
    cluster.start_all_kafka()?;
    Ok(cluster)
}

fn broker_lines() -> String {
    format!(
        "listener.security.protocol.map=CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_SSL,CONTROLLER:SSL
inter.broker.listener.name=INTERNAL
control.plane.listener.name=CONTROLLER
listener.name.controller.ssl.client.auth=required
sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256
sasl.enabled.mechanisms=SCRAM-SHA-256
listener.name.internal.scram-sha-256.sasl.jaas.config={SCRAM} username=\"admin\" password=\"secret\";
listener.name.client.sasl.enabled.mechanisms=PLAIN
listener.name.client.plain.sasl.jaas.config={PLAIN} user_admin=\"secret\" user_librdkafka=\"secret\";
ssl.keystore.type=PKCS12
ssl.keystore.location={{dir}}/node.p12
ssl.keystore.password=changeit
ssl.truststore.type=PEM
ssl.truststore.location={{dir}}/ca.pem
zookeeper.set.acl=true
log.dirs={{dir}}/{{port}}-a,{{dir}}/{{port}}-b
"
    )
}

fn scram_client(cluster: &LiveMigration, user: &str) -> ClientSettings {
    settings(&[
        ("bootstrap.servers", &IDS.map(|id| format!("localhost:{}", cluster.port(id) + 1)).join(",")),
        ("security.protocol", "SASL_SSL"),
        ("sasl.mechanism", "SCRAM-SHA-256"),
        ("sasl.jaas.config", &format!("{SCRAM} username=\"{user}\" password=\"secret\";")),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", &cluster.dir.join("ca.pem").display().to_string()),
    ])
}

fn plain_client(cluster: &LiveMigration, user: &str) -> ClientSettings {
    settings(&[
        ("bootstrap.servers", &cluster.bootstrap()),
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.username", user),
        ("sasl.password", "secret"),
    ])
}

fn settings(pairs: &[(&str, &str)]) -> ClientSettings {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}
