//! A broker is rebuilt with a wrong clock, under controllers that exchange no clocks. It is the only broker of
//! Kastle, unless a test starts a second one.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, ensure};
use cluster::run;
use kastle_kafka_tests::{Kafka, KafkaCluster, KafkaSpec, PLAINTEXT, Quorum, Role};
use needs::wait::{Wait, eventually, require};
use serde_json::Value;

use super::ClusterPermit;
use super::machines::CLUSTER_ID;

const WAIT: Wait = Wait::secs(120);
const SETTINGS: &str = "log.dirs={dir}/data-{id}
log.retention.check.interval.ms=1000
log.cleaner.dedupe.buffer.size=2097152
";
/// Topic configs need no agreement of the brokers, so only the doubt about its clock keeps a leader from erasing.
const TOPIC: &str = "--replica-assignment 1:2 -c cleanup.policy=delete -c retention.ms=86400000";
const RECORDS: usize = 10;

#[test]
#[ignore = "needs Java, Kafka's jars and libfaketime (see tests/README.md); run with --include-ignored"]
fn a_rebuilt_leader_erases_nothing_by_its_clock_under_a_kraft_controller() -> Result<()> {
    let _permit = ClusterPermit::acquire();
    check_rebuilt_leader(&mut kraft_with_rebuilt_broker(Role::Combined)?, "properties")
}

#[test]
#[ignore = "needs Java, Kafka's jars and libfaketime (see tests/README.md); run with --include-ignored"]
fn a_rebuilt_leader_whose_clock_is_behind_stamps_records_by_the_controllers() -> Result<()> {
    let _permit = ClusterPermit::acquire();
    let mut cluster = kraft_with_rebuilt_broker(Role::Combined)?;
    cluster.client("configs set --topic t message.timestamp.type=LogAppendTime --yes")?;
    lead_with_clock(&mut cluster, "properties", "-12h")?;
    check_stamp(&cluster)
}

#[test]
#[ignore = "needs Java, Kafka's jars and libfaketime (see tests/README.md); run with --include-ignored"]
fn a_rebuilt_leader_erases_nothing_by_its_clock_in_zookeeper_mode() -> Result<()> {
    let _permit = ClusterPermit::acquire();
    let mut cluster = KafkaCluster::prepare(Kafka::find_3()?, KafkaSpec::zookeeper(2, SETTINGS))?;
    write_and_lose_broker(&mut cluster)?;
    for step in ["format", "join --yes", "confirm-deletions --yes"] {
        run_with_file(&cluster, &format!("migrate {step}"))?;
    }
    check_rebuilt_leader(&mut cluster, "kastle.properties")
}

#[test]
#[ignore = "needs Java, Kafka's jars and libfaketime (see tests/README.md); run with --include-ignored"]
fn a_rebuilt_leader_takes_the_time_of_another_broker_under_a_kraft_controller() -> Result<()> {
    let _permit = ClusterPermit::acquire();
    let mut cluster = kraft_with_rebuilt_broker(Role::Broker)?;
    cluster.stop(2)?;
    cluster.start_kastle_with([2], "properties")?;
    // Two clocks that agree give broker 2 the cluster's time.
    cluster.start_kastle_with([1], "properties")?;
    lose_broker(&mut cluster)?;
    format_broker(&cluster)?;
    cluster.client("configs set --topic t message.timestamp.type=LogAppendTime --yes")?;
    lead_with_clock(&mut cluster, "properties", "+2d")?;
    check_stamp(&cluster)?;
    // A topic whose records expire shows that retention has run on this broker.
    cluster.client("topics create short --replica-assignment 1 -c retention.ms=2000")?;
    cluster.client("perf produce short --records 1 --record-size 100B --yes")?;
    eventually(WAIT, || require_start(&cluster, "short", 1))?;
    require_start(&cluster, "t", 0)
}

/// Broker 2 has `role`. If that does not include the controller, a third node is the controller.
fn kraft_with_rebuilt_broker(role: Role) -> Result<KafkaCluster> {
    let controller = (role == Role::Broker).then_some(Role::Controller);
    let roles: Vec<Role> = [Role::Broker, role].into_iter().chain(controller).collect();
    let spec = KafkaSpec::new(Quorum::Static, &roles, &format!("{PLAINTEXT}{SETTINGS}"));
    let mut cluster = KafkaCluster::prepare(Kafka::find()?, spec)?;
    cluster.format(CLUSTER_ID)?;
    write_and_lose_broker(&mut cluster)?;
    format_broker(&cluster)?;
    Ok(cluster)
}

fn format_broker(cluster: &KafkaCluster) -> Result<String> {
    run_with_file(cluster, &format!("storage format --cluster-id={CLUSTER_ID}"))
}

/// Starts Kafka, writes the topic `t`, and then removes broker 1 with its files.
fn write_and_lose_broker(cluster: &mut KafkaCluster) -> Result<()> {
    cluster.start_all_kafka()?;
    cluster.client(&format!("topics create t {TOPIC}"))?;
    cluster.client(&format!("perf produce t --records {RECORDS} --record-size 100B --yes"))?;
    lose_broker(cluster)
}

fn lose_broker(cluster: &mut KafkaCluster) -> Result<()> {
    cluster.stop(1)?;
    Ok(fs::remove_dir_all(cluster.dir.join("data-1"))?)
}

/// Starts Kastle on broker 1 with this error of its clock, and elects it.
fn lead_with_clock(cluster: &mut KafkaCluster, extension: &str, error: &str) -> Result<()> {
    let node = (cluster.machine(1).node(extension))
        .with_env("LD_PRELOAD", libfaketime()?)
        .with_env("FAKETIME", error.into())
        .with_env("FAKETIME_DONT_FAKE_MONOTONIC", "1".into())
        .with_env("FAKETIME_FORCE_MONOTONIC_FIX", "0".into());
    cluster.machine_mut(1).kastle.insert(node).start()?;
    eventually(WAIT, || {
        cluster.client("leaders elect --yes")?;
        let topic: Value = serde_json::from_str(&cluster.client("topics describe t --json")?)?;
        require(topic.to_string().contains(r#""leader":1"#), format!("broker 1 leads: {topic}"))
    })
}

/// Lets broker 1 lead with a clock that is ahead, and restores the records that it removes.
fn check_rebuilt_leader(cluster: &mut KafkaCluster, extension: &str) -> Result<()> {
    lead_with_clock(cluster, extension, "+2d")?;
    eventually(WAIT, || require_start(cluster, "t", RECORDS))?;
    let listing = cluster.client("trash list t --json")?;
    ensure!(listing.contains("clock-in-doubt"), "{listing}");
    cluster.stop(1)?;
    cluster.start_kastle_with([1], extension)?;
    eventually(WAIT, || cluster.client("trash restore t --dry-run"))?;
    cluster.client("trash restore t --yes")?;
    let restored = cluster.client("consume t-restored --from-beginning --exit-at-end --format %o\\n")?;
    ensure!(restored.lines().count() == RECORDS, "{restored}");
    Ok(())
}

/// Checks that the leader of `t` gives a new record the true time.
fn check_stamp(cluster: &KafkaCluster) -> Result<()> {
    cluster.client("perf produce t --records 1 --record-size 100B --yes")?;
    let stamp = cluster.client(&format!("consume t --offset {RECORDS} --max 1 --format %T"))?;
    let error = UNIX_EPOCH.elapsed()?.abs_diff(Duration::from_millis(stamp.trim().parse()?));
    ensure!(error < Duration::from_hours(1), "the timestamp is off by {error:?}");
    Ok(())
}

fn require_start(cluster: &KafkaCluster, topic: &str, start: usize) -> Result<()> {
    let offsets: Value = serde_json::from_str(&cluster.client(&format!("topics offsets {topic} --json"))?)?;
    let has_start = offsets.to_string().contains(&format!(r#""start":{start}"#));
    require(has_start, format!("the log of {topic} starts at {start}: {offsets}"))
}

/// Runs a `kastle` command with Kafka's file of broker 1.
fn run_with_file(cluster: &KafkaCluster, command: &str) -> Result<String> {
    let file = cluster.file(1).display().to_string();
    run(&Vec::from_iter(command.split(' ').chain(["--config", &file])))
}

fn libfaketime() -> Result<PathBuf> {
    let architecture = std::env::consts::ARCH;
    let path = PathBuf::from(format!("/usr/lib/{architecture}-linux-gnu/faketime/libfaketimeMT.so.1"));
    match path.exists() {
        true => Ok(path),
        false => needs::missing("libfaketime is not installed", "apt-get install libfaketime"),
    }
}
