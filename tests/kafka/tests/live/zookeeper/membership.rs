//! A cluster of two brokers that loses disks, gains and loses a voter, and gets a third controller.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use cluster::Node;
use kastle_kafka_tests::{Kafka, KafkaSpec, cluster_id};
use needs::wait::{eventually, require};
use zookeeper::{CreateMode, ZkOp};

use super::admin::produce;
use super::cluster::{LiveMigration, WAIT, spec, with_zookeeper};
use super::{page, refusals};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const NO_FAILOVER: &str = "cannot tolerate any failure";

pub fn change_switch_and_roll_back(kafka: Kafka, dir: &Path) -> Result<()> {
    let mut cluster = start(kafka, dir)?;
    restrict_the_brokers(&cluster)?;
    cluster.kastle(1, "topics create t -p 1")?;
    produce(&cluster, 1, "t", "on Kafka\n", "")?;
    ensure!(cluster.migrate(1, "preflight --live")?.contains(NO_FAILOVER));
    cluster.join(2)?;
    leave_with_a_new_disk(&mut cluster).context("leaving with a new disk")?;
    [2, 1].into_iter().try_for_each(|id| cluster.join(id))?;
    add_and_lose_a_voter(&mut cluster).context("changing the voters")?;
    cluster.stop(2)?;
    fs::remove_dir_all(cluster.data(2))?;
    refusals::check(cluster.run("start b2.kastle.properties"), "kastle migrate format")?;
    page::run(&mut cluster, "Replace a disk", 2)?;
    ensure!(cluster.data(2).join("kastle-migration.hold").exists(), "the new disk has no deletion hold");
    switch(&cluster)?;
    refusals::check(cluster.run("start b3.kastle.properties"), "kastle migrate voters")?;
    let mut controller = add_controller(&cluster).context("adding a controller")?;
    for (stopped, other) in [(1, 2), (2, 1)] {
        cluster.kill(stopped);
        eventually(WAIT, || {
            let is_met = cluster.migrate(other, "status")?.contains("out of sync: t-0");
            require(is_met, "the status shows a topic that the brokers may not describe")
        })?;
        produce(&cluster, other, "t", "failed over\n", "")?;
        cluster.start_kastle([stopped])?;
        cluster.await_phase(stopped)?;
    }
    cluster.migrate(2, "finalize --dry-run")?;
    [1, 2].into_iter().try_for_each(|id| cluster.stop(id))?;
    controller.stop()?;
    cluster.run("migrate rollback --to controller.rollback --config controller.properties")?;
    for heading in ["Roll back after the switch", "Restore ZooKeeper"] {
        [1, 2].into_iter().try_for_each(|id| page::run(&mut cluster, heading, id))?;
    }
    ensure!(!cluster.has_znode("/kastle")?, "the lost broker keeps /kastle from being removed");
    cluster.start_kafka([2])?;
    cluster.await_topic(2, "t")?;
    let read = cluster.kastle(2, "consume t --from-beginning -e")?;
    ensure!(read == "on Kafka\nfailed over\nfailed over\n", "{read}");
    Ok(())
}

/// Starts brokers 1 and 2. They are anonymous to each other, and the admin commands authenticate as a super user.
fn start(kafka: Kafka, dir: &Path) -> Result<LiveMigration> {
    let properties = format!(
        "sasl.enabled.mechanisms=PLAIN\n\
         listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} user_admin=\"secret\";\n\
         default.replication.factor=2\nsuper.users=User:admin\nallow.everyone.if.no.acl.found=true\n"
    );
    let listeners = "SASL_PLAINTEXT://127.0.0.1:{port},PLAINTEXT://127.0.0.1:{port+1}";
    let mut cluster = LiveMigration::prepare(kafka, KafkaSpec { listeners, ..spec(dir, &properties) })?;
    let admin = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config={PLAIN} username=\"admin\" password=\"secret\";\n"
    );
    fs::write(cluster.command_config.insert(dir.join("admin.properties")), admin)?;
    [1, 2].into_iter().try_for_each(|id| cluster.start_kafka([id]))?;
    Ok(cluster)
}

/// Leaves the brokers' principal with only ClusterAction.
fn restrict_the_brokers(cluster: &LiveMigration) -> Result<()> {
    cluster.kastle(1, "acls add User:ANONYMOUS --allow ClusterAction --cluster")?;
    cluster.kastle(1, "acls add User:app --allow Read --topic *").map(drop)
}

/// Returns broker 2 to Kafka with a disk that `kastle storage format` has prepared.
fn leave_with_a_new_disk(cluster: &mut LiveMigration) -> Result<()> {
    cluster.stop(2)?;
    fs::remove_dir_all(cluster.data(2))?;
    refusals::check(cluster.migrate(2, "leave --dry-run"), "kastle migrate format")?;
    cluster.run(&format!(
        "storage format --cluster-id={} -c b2.kastle.properties",
        cluster_id(&cluster.data(1))?
    ))?;
    page::run(cluster, "Return a broker", 2)?;
    cluster.await_same_logs("t-0", &[1, 2])
}

fn add_and_lose_a_voter(cluster: &mut LiveMigration) -> Result<()> {
    refusals::check(cluster.migrate(3, "join"), "kastle migrate format")?;
    page::run(cluster, "Add a broker", 3)?;
    change_voters(cluster, &[1, 2, 3])?;
    ensure!(!cluster.migrate(1, "switch --dry-run")?.contains(NO_FAILOVER));
    cluster.kastle(1, "topics create single -p 3 -r 1")?;
    cluster.kastle(1, "topics create u -p 3")?;
    cluster.await_phase(3)?;
    cluster.stop(3)?;
    fs::remove_dir_all(cluster.data(3))?;
    refusals::check(cluster.migrate(3, "format"), "single-")?;
    cluster.migrate(3, "format --accept-data-loss")?;
    // The same loss, if the directory is replaced in `log.dirs` instead.
    let other = cluster.data(3).with_extension("other");
    fs::create_dir(&other)?;
    fs::copy(cluster.data(3).join("meta.properties"), other.join("meta.properties"))?;
    let start = format!("start b3.kastle.properties --override log.dirs={}", other.display());
    refusals::check(cluster.run(&start), "single-")?;
    refusals::check(cluster.migrate(1, "switch --dry-run"), "kastle brokers drain 3 --execute")?;
    cluster.kastle(1, "topics delete single")?;
    cluster.kastle(1, "brokers drain 3 --execute")?;
    refusals::check(cluster.migrate(1, "switch --dry-run"), "kastle migrate voters --voters")?;
    change_voters(cluster, &[1, 2])
}

fn change_voters(cluster: &mut LiveMigration, ids: &[i32]) -> Result<()> {
    let voters: Vec<String> =
        ids.iter().map(|id| format!("{id}@127.0.0.1:{}", cluster.port(*id) + 2)).collect();
    cluster.migrate(1, &format!("voters --voters {}", voters.join(",")))?;
    // A broker whose file is out of date must still start.
    cluster.stop(2)?;
    cluster.start_kastle([2])?;
    cluster.await_phase(2)?;
    for id in ids {
        refusals::check(cluster.migrate(1, "switch"), &format!("with the current voters: {id}"))?;
        page::run(cluster, "Change the voters", *id)?;
    }
    Ok(())
}

/// Switches with two deletions that wait for lost brokers, after a failure that only a node can detect.
fn switch(cluster: &LiveMigration) -> Result<()> {
    let znodes = [
        ("/brokers/topics/old", r#"{"version":2,"partitions":{"0":[1,7]}}"#),
        ("/admin/delete_topics/old", ""),
    ];
    let create = znodes.map(|(path, data)| ZkOp::Create {
        path: path.into(),
        data: data.into(),
        mode: CreateMode::Persistent,
    });
    with_zookeeper(&cluster.connect, async |client| Ok(client.multi(&create).await?))?;
    let staged = cluster.data(2).join("kastle-switch.staged");
    fs::create_dir(&staged)?;
    refusals::check(cluster.migrate(1, "switch --dry-run"), "voter 2 cannot switch: cannot write")?;
    fs::remove_dir(&staged)?;
    cluster.migrate(1, "switch --dry-run")?;
    ensure!(
        cluster.has_znode("/brokers/topics/single")? && !staged.exists(),
        "the dry run has changed something"
    );
    let output = cluster.migrate(1, "switch")?;
    ensure!(output.contains(NO_FAILOVER) && !output.contains("cannot confirm"), "{output}");
    let topics = cluster.kastle(2, "topics list")?;
    ensure!(!topics.contains("single") && !topics.contains("old"), "{topics}");
    ensure!(cluster.await_phase(2)? == "switched");
    [1, 2].into_iter().try_for_each(|id| cluster.migrate(id, "verify").map(drop))
}

/// Adds a dedicated controller with the file and the commands of the page.
fn add_controller(cluster: &LiveMigration) -> Result<Node> {
    let mut section =
        page::section("Add a third controller")?.replace("CLUSTER-ID", &cluster_id(&cluster.data(1))?);
    for (id, host) in (1..).zip(["kafka1:9093", "kafka2:9093", "controller:9093"]) {
        section = section.replace(host, &format!("127.0.0.1:{}", cluster.port(id) + 2));
    }
    let section = section.replace("/var/lib/kastle", &cluster.data(100).display().to_string());
    let blocks: Vec<&str> = section.split("```").collect();
    let file = cluster.dir.join("controller.properties");
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:admin";
    fs::write(&file, blocks[1].trim_start_matches("properties").to_owned() + authorizer)?;
    let mut node = Node::from_config(100, file, 0);
    for command in blocks[3].lines().filter_map(|line| line.strip_prefix("kastle ")) {
        match command.strip_suffix(" -b kafka1:9092") {
            Some(command) => drop(cluster.kastle(1, command)?),
            None if command.starts_with("start ") => drop(node.start()?),
            None => drop(cluster.run(command)?),
        }
    }
    Ok(node)
}
