//! The balancer in clusters of real processes, under a librdkafka producer and consumer. The tests print the producer's
//! latency before and during the moves.

mod traffic;

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kastle_cluster::{Cluster, ClusterSpec, Disk, run};
use needs::wait::{Wait, eventually, require};
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use serde_json::{Value, json};

use self::traffic::Traffic;

const MB: u64 = 1 << 20;
/// The time for which the producer's latency is measured before the moves.
const BASELINE: Duration = Duration::from_secs(5);

/// Three combined nodes and further brokers. The controllers' files have the settings.
fn spec(nodes: i32) -> ClusterSpec {
    let settings = "balancer.window.ms=3000\nbalancer.broker.timeout.ms=4000\nbalancer.max.bytes.per.second=4000000\n\
                    offsets.topic.num.partitions=3\nlog.segment.delete.delay.ms=2000";
    ClusterSpec { voters: Some(3), ..ClusterSpec::new(nodes) }.with(settings)
}

fn kastle(cluster: &Cluster, command: &str) -> Result<String> {
    let bootstrap = cluster.bootstrap();
    run(&Vec::from_iter(command.split(' ').chain(["-b", &bootstrap])))
}

/// Creates the topic `t` with `megabytes` of records that are not numbered.
fn create(cluster: &Cluster, options: &str, megabytes: u64) -> Result<()> {
    kastle(cluster, &format!("topics create t {options}"))?;
    traffic::fill(cluster, "t", megabytes * MB)
}

fn status(cluster: &Cluster) -> Result<Value> {
    Ok(serde_json::from_str(&kastle(cluster, "balancer status --json")?)?)
}

fn await_status(cluster: &Cluster, is_reached: impl Fn(&Value) -> bool) -> Result<Value> {
    eventually(Wait::secs(180).every_ms(300), || {
        let status = status(cluster)?;
        require(is_reached(&status), format!("another status than {status}")).map(|()| status)
    })
}

/// Returns the current value of `field` for each broker.
fn loads(status: &Value, field: &str) -> Vec<u64> {
    let brokers = status["brokers"].as_array().into_iter().flatten();
    brokers.filter_map(|broker| broker["before"][field].as_u64()).collect()
}

#[test]
fn three_brokers_become_five_and_even_out() -> Result<()> {
    let mut cluster = Cluster::prepare(spec(5))?;
    cluster.format()?;
    (1..=3).try_for_each(|id| cluster.node(id).spawn())?;
    (1..=3).try_for_each(|id| cluster.node(id).await_serving())?;
    create(&cluster, "--partitions 27", 40)?;
    // With `acks=1`, any other change of the leader can lose records.
    let traffic = [Traffic::start(&cluster, "all")?, Traffic::start(&cluster, "1")?];
    cluster.spawn_all()?;
    std::thread::sleep(BASELINE);
    let planned = status(&cluster)?;
    assert_eq!((&planned["mode"], &planned["state"]), (&json!("recommend"), &json!("planned")), "{planned}");
    assert_eq!(loads(&planned, "replicas"), [30, 30, 30, 0, 0]);
    ensure!(
        planned["bytes"].as_u64() > Some(30 * MB) && planned["durationMs"].as_u64() > Some(4_000),
        "{planned}"
    );

    traffic.iter().for_each(Traffic::begin_moves);
    kastle(&cluster, "balancer mode automatic")?;
    let even = await_status(&cluster, |it| it["state"] == "balanced")?;
    traffic.into_iter().try_for_each(|it| it.finish(&cluster, "five brokers"))?;
    ensure!(loads(&even, "replicas").iter().all(|count| (17..=19).contains(count)), "{even}");
    assert_eq!(loads(&even, "leaders"), [6; 5]);
    let history = kastle(&cluster, "explain partition t --limit 1000")?;
    ensure!(history.contains("cause: the balancer started to move the replica from broker"), "{history}");

    kastle(&cluster, "topics create later --partitions 10")?;
    let settled = await_status(&cluster, |it| loads(it, "replicas").iter().sum::<u64>() == 120)?;
    assert_eq!(settled["replicaMoves"], 0, "{settled}");
    Ok(())
}

#[test]
fn a_killed_controllers_replicas_are_replaced_across_a_failover() -> Result<()> {
    let mut cluster = Cluster::start(spec(4))?;
    create(&cluster, "--partitions 12", 30)?;
    kastle(&cluster, "balancer mode automatic")?;
    let traffic = Traffic::start(&cluster, "all")?;
    std::thread::sleep(BASELINE);
    await_status(&cluster, |it| it["state"] == "balanced")?;
    let lost = tokio::runtime::Runtime::new()?.block_on(cluster.controller())?;
    cluster.node(lost).kill()?;
    await_status(&cluster, |it| it["state"] == "moving")?;
    traffic.begin_moves();
    let repaired = await_status(&cluster, |it| it["state"] == "balanced")?;
    traffic.finish(&cluster, "lost broker")?;
    assert_eq!(loads(&repaired, "replicas"), [1, 2, 3, 4].map(|id| if id == lost { 0 } else { 15 }));
    let described: Value =
        serde_json::from_str(&kastle(&cluster, "explain partition t --limit 1000 --json")?)?;
    let partitions = described["partitions"].as_array().context("partitions")?;
    ensure!(
        partitions.iter().all(|it| it["isr"].as_array().is_some_and(|isr| isr.len() == 3)),
        "{partitions:?}"
    );
    ensure!(
        described.to_string().contains(&format!("broker {lost} has been down for longer than")),
        "{described}"
    );
    Ok(())
}

#[test]
fn moves_are_throttled_survive_a_failover_and_are_reverted_when_turned_off() -> Result<()> {
    let mut cluster = Cluster::start(spec(4).with_controllers(3).with("balancer.moves.per.broker=2"))?;
    create(&cluster, "--replica-assignment 1:2,2:3,3:1,1:2,2:3,3:1,1:2,2:3", 32)?;
    kastle(
        &cluster,
        "configs set --broker-defaults balancer.max.bytes.per.second=1024 balancer.mode=automatic",
    )?;
    await_status(&cluster, |it| it["runningMoves"].as_u64() >= Some(2) && it["leaderMoves"] == 0)?;
    let active = tokio::runtime::Runtime::new()?.block_on(cluster.controller())?;
    cluster.node(active).kill()?;
    let adopted = await_status(&cluster, |it| it["state"] == "moving")?;
    let moves = adopted["moves"].as_array().context("moves")?;
    let running =
        Vec::from_iter(moves.iter().filter(|it| it["kind"] == "replica" && !it["copiedBytes"].is_null()));
    ensure!(
        running.len() == 2 && running.iter().all(|it| it["copiedBytes"].as_u64() < it["bytes"].as_u64()),
        "{adopted}"
    );

    kastle(&cluster, "balancer mode off")?;
    eventually(Wait::secs(60), || {
        require(kastle(&cluster, "brokers moves --json")?.trim() == "[]", "no moves")
    })?;
    let brokers: Value = serde_json::from_str(&kastle(&cluster, "brokers list --json")?)?;
    assert_eq!(brokers[3]["replicas"], 0, "{brokers}");
    ensure!(kastle(&cluster, "explain partition t --limit 1000")?.contains("to 4: balancer.mode is off"));
    Ok(())
}

/// Fills the disk of `dir` with another file, until `free` bytes are left.
fn fill(dir: &Path, free: u64) -> Result<()> {
    let space = statvfs(dir)?;
    let bytes = space.f_bavail * space.f_frsize - free;
    Ok(fallocate(File::create(dir.with_file_name("other"))?, FallocateFlags::empty(), 0, bytes)?)
}

#[test]
#[ignore = "needs root, loop devices and e2fsprogs"]
fn a_filling_disk_is_relieved_within_its_broker_and_then_to_others() -> Result<()> {
    Disk::find()?;
    let root = tempfile::tempdir()?;
    let mount = |name: String| Disk::new(&root.path().join(name));
    let disks = ["a1", "b1", "a2", "b2", "a3", "b3"]
        .map(str::to_owned)
        .map(mount)
        .into_iter()
        .collect::<Result<Vec<_>>>()?;
    let logs = |disk: &Disk| disk.dir().join("logs");
    let dirs =
        [&disks[0], &disks[1]].map(|disk| logs(disk).display().to_string().replace("1/outer", "{id}/outer"));
    let cluster =
        Cluster::start(spec(3).with(&format!("log.dirs={}\nmin.insync.replicas=1", dirs.join(","))))?;
    create(&cluster, "--partitions 12 --replication-factor 2", 120)?;
    kastle(&cluster, "balancer mode automatic")?;
    let traffic = Traffic::start(&cluster, "all")?;
    std::thread::sleep(BASELINE);
    let before = await_status(&cluster, |it| it["state"] == "balanced")?;
    let await_cause = |cause: &str| {
        eventually(Wait::secs(120).every_ms(500), || {
            require(kastle(&cluster, "explain partition t --limit 1000")?.contains(cause), cause)
        })
    };

    traffic.begin_moves();
    fill(&logs(&disks[0]), 115 * MB)?;
    await_cause("the replica on broker 1 to another log directory: a disk of broker 1 is 8")?;
    let moved = await_status(&cluster, |it| it["state"] == "balanced")?;
    assert_eq!(loads(&moved, "replicas"), loads(&before, "replicas"));

    fill(&logs(&disks[1]), 115 * MB)?;
    await_cause("the replica from broker 1 to")?;
    let relieved = await_status(&cluster, |it| it["state"] == "balanced")?;
    ensure!(loads(&relieved, "bytes")[0] + 15 * MB < loads(&moved, "bytes")[0], "{relieved}");
    traffic.finish(&cluster, "filling disk")
}
