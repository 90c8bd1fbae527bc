//! Migration and rollback of a cluster that Kafka itself migrated from ZooKeeper to KRaft (KIP-866).
//!
//! The default run has one controller and one broker. With three of each, it reports how long Kafka's own
//! migration takes, for comparison with `kastle migrate`:
//! `KASTLE_PARTITIONS=1000 cargo test --release -p kastle-kafka-tests --test kafka migrated -- --include-ignored --nocapture`

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use kastle_kafka_tests::{JavaServer, Kafka, KafkaCluster, Quorum, cluster_id};
use needs::wait::{Wait, eventually, require};

use super::clients::create;
use super::outage::partitions;
use super::replicas::await_in_sync;
use super::separate_roles::{migrate_and_roll_back, prepare};

const TOPIC: &str = "many";
const DUAL_WRITE: &str = "zookeeper.metadata.migration.enable=true\n";
const MIGRATION_COMPLETE: &str = "Completed migration of metadata from ZooKeeper to KRaft";

/// A broker's configuration during dual-write mode and after ZooKeeper is removed.
struct BrokerConfigs {
    dual_write: String,
    kraft: String,
}

/// Runs Kafka's rolling migration on a cluster with a topic of `partitions` partitions. Returns its duration.
fn leave_zookeeper(cluster: &mut KafkaCluster, partitions: usize) -> Result<Duration> {
    cluster.start_zookeeper()?;
    let connect = format!("zookeeper.connect={}\n", cluster.connect);
    let (brokers, controllers, server) =
        (cluster.brokers(), cluster.dedicated_controllers(), cluster.bootstrap());
    let lines = brokers
        .iter()
        .map(|&id| put_on_zookeeper(&cluster.file(id), &connect))
        .collect::<Result<Vec<_>>>()?;
    cluster.start_kafka(&brokers)?;
    create(&server, TOPIC, partitions)?;
    await_in_sync(&server, TOPIC)?;

    let start = Instant::now();
    let controller_lines = provision(cluster, &connect)?;
    cluster.start_kafka(&controllers)?;
    let restart_brokers = |cluster: &mut KafkaCluster, line_of: fn(&BrokerConfigs) -> &String| {
        brokers.iter().zip(&lines).try_for_each(|(&id, lines)| {
            restart(cluster, id, line_of(lines))?;
            await_in_sync(&server, TOPIC)
        })
    };
    restart_brokers(cluster, |lines| &lines.dual_write)?;
    await_migration(cluster)?;
    restart_brokers(cluster, |lines| &lines.kraft)?;
    controllers.iter().zip(&controller_lines).try_for_each(|(&id, lines)| restart(cluster, id, lines))?;
    let elapsed = start.elapsed();
    cluster.stop_all()?;
    cluster.kill_zookeeper();
    Ok(elapsed)
}

/// Rewrites a KRaft broker's config file for ZooKeeper mode, without any controller settings.
fn put_on_zookeeper(file: &Path, connect: &str) -> Result<BrokerConfigs> {
    let kraft = fs::read_to_string(file)?;
    let old = kraft.replace("process.roles=broker\n", "").replace("node.id", "broker.id") + connect;
    let zk_only = old.split_inclusive('\n').filter(|line| !line.starts_with("controller."));
    fs::write(file, zk_only.collect::<String>())?;
    Ok(BrokerConfigs { dual_write: old + DUAL_WRITE, kraft })
}

/// Formats the controllers and enables the migration from ZooKeeper. Returns their final configurations.
fn provision(cluster: &KafkaCluster, connect: &str) -> Result<Vec<String>> {
    let id = cluster_id(&cluster.file(cluster.brokers()[0]).with_extension("log"))?;
    let provision = |node: i32| {
        let file = cluster.file(node);
        cluster.kafka.format(&file, &id, &[])?;
        let kraft = fs::read_to_string(&file)?;
        fs::write(&file, format!("{kraft}{connect}{DUAL_WRITE}"))?;
        Ok(kraft)
    };
    cluster.dedicated_controllers().into_iter().map(provision).collect()
}

fn restart(cluster: &mut KafkaCluster, id: i32, lines: &str) -> Result<()> {
    cluster.stop(id)?;
    fs::write(cluster.file(id), lines)?;
    cluster.start_kafka([id])
}

/// Waits until the active controller logs that the metadata migration is complete.
fn await_migration(cluster: &KafkaCluster) -> Result<()> {
    let controllers = || cluster.machines.iter().filter(|it| it.is_controller).flat_map(|it| &it.kafka);
    eventually(Wait::secs(120).fail_fast(), || {
        let logs = controllers().map(JavaServer::log).collect::<Result<String>>()?;
        require(logs.contains(MIGRATION_COMPLETE), MIGRATION_COMPLETE)
    })
}

#[test]
#[ignore = "needs Java and Kafka's jars (cargo run -p kastle-needs); run with --include-ignored"]
fn cluster_migrated_to_kraft_by_kafka_is_migrated_and_rolled_back() -> Result<()> {
    let kafka = Kafka::find_3()?;
    let (count, partitions) = match partitions()? {
        Some(partitions) => (3, partitions),
        None => (1, 10),
    };
    let mut cluster = prepare(kafka, Quorum::Static, count)?;
    let elapsed = leave_zookeeper(&mut cluster, partitions)?;
    println!("{partitions} partitions: Kafka's migration took {:.0} s", elapsed.as_secs_f64());
    migrate_and_roll_back(cluster)
}
