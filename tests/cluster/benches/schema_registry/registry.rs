//! Measures the load time, memory, lookups and registrations of a registry with many versions.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kastle_cluster::{Cluster, Node};
use model::ErrorCode;
use serde_json::Value;

use crate::corpus::{self, SchemaVersion, VERSIONS_PER_SUBJECT};
use crate::http::{self, Connection};
use crate::produce::Producer;
use crate::{Cost, median, percentile, start_cluster};

const ROUNDS: usize = 3;
const LOOKUP_ROUND: Duration = Duration::from_millis(700);
const CONNECTIONS: usize = 4;
/// The lookups cycle through this many versions, which are spread over all subjects.
const LOOKUPS_MAX: usize = 10_000;
const REGISTRATIONS_MAX: usize = 1_000;

pub fn measure(size: usize) -> Result<()> {
    let mut cluster = start_cluster(1)?;
    let mut requests = corpus::requests(0..1)?;
    store(&cluster, &requests, 1)?;
    let (base_seconds, base_bytes) = restart(cluster.node(1), 1)?;
    println!(
        "RESTART is the time from the start of the process until it returns the last ID. LOAD and MEMORY are"
    );
    println!("what the versions add to {base_seconds:.2} s and {:.0} MB with one version.", base_bytes / 1e6);
    println!(
        "{:>9}{:>9}{:>11}{:>8}{:>11}{:>10}{:>8}{:>11}{:>8}",
        "VERSIONS", "LOG-MB", "RESTART-S", "LOAD-S", "MEMORY-MB", "BY-ID/S", "CPU-US", "BY-TEXT/S", "CPU-US"
    );
    for step in [1, size / 4, size / 2, size].windows(2) {
        let (added, versions) = (corpus::requests(step[0]..step[1])?, step[1]);
        store(&cluster, &added, versions)?;
        requests.extend(added);
        let (seconds, bytes) = restart(cluster.node(1), versions)?;
        let log_megabytes = requests.iter().map(Vec::len).sum::<usize>() as f64 / 1e6;
        let (load, megabytes) = (seconds - base_seconds, (bytes - base_bytes) / 1e6);
        print!("{versions:>9}{log_megabytes:>9.0}{seconds:>11.2}{load:>8.2}{megabytes:>11.0}");
        let by_id = look_up(&cluster.nodes[0], versions, |index| http::get_by_id(index + 1))?;
        let by_text = look_up(&cluster.nodes[0], versions, |index| post(SchemaVersion::at(index), ""))?;
        print!("{:>10.0}{:>8.1}", by_id.per_second, by_id.cpu_seconds * 1e6);
        println!("{:>11.0}{:>8.1}", by_text.per_second, by_text.cpu_seconds * 1e6);
    }

    println!("\n{:<48}{:>8}{:>8}", format!("REGISTRATION WITH {size} VERSIONS"), "P50-MS", "P99-MS");
    register(&cluster.nodes[0], size, "one node")?;
    drop(cluster);
    let cluster = start_cluster(3)?;
    let leader = store(&cluster, &requests, size)?;
    register(&cluster.nodes[leader as usize % 3], size, "three nodes, through a follower")
}

/// Writes to `_schemas`, and waits until every broker has `last_id`. Returns the leader's node ID.
fn store(cluster: &Cluster, requests: &[Vec<u8>], last_id: usize) -> Result<i32> {
    let mut producer = Producer::connect(cluster, "_schemas")?;
    requests.iter().try_for_each(|request| producer.call(request, ErrorCode::None))?;
    cluster.nodes.iter().try_for_each(|node| http::await_id(node, last_id))?;
    Ok(producer.leader)
}

/// Returns the seconds until a restarted node has `last_id`, and its resident bytes then.
fn restart(node: &mut Node, last_id: usize) -> Result<(f64, f64)> {
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        node.stop()?;
        let start = Instant::now();
        node.start()?;
        http::await_id(node, last_id)?;
        rounds.push((start.elapsed().as_secs_f64(), node.resident_bytes()? as f64));
    }
    Ok((median(rounds.iter().map(|round| round.0)), median(rounds.iter().map(|round| round.1))))
}

fn look_up(node: &Node, versions: usize, request: impl Fn(usize) -> Vec<u8>) -> Result<Cost> {
    // The multiplier is a prime, so consecutive requests are for distant versions.
    let requests: Vec<_> =
        (0..LOOKUPS_MAX.min(versions)).map(|index| request(index * 7_919 % versions)).collect();
    let repeat = |requests: &[Vec<u8>]| -> Result<usize> {
        let (mut connection, start, mut count) = (Connection::open(node)?, Instant::now(), 0);
        while start.elapsed() < LOOKUP_ROUND {
            connection.call(&requests[count % requests.len()])?;
            count += 1;
        }
        Ok(count)
    };
    let round = || {
        std::thread::scope(|scope| {
            let shares = requests.chunks(requests.len().div_ceil(CONNECTIONS));
            let threads: Vec<_> = shares.map(|share| scope.spawn(|| repeat(share))).collect();
            threads.into_iter().map(|thread| thread.join().expect("a client does not panic")).sum()
        })
    };
    Ok(Cost::median(&(0..ROUNDS).map(|_| Cost::of(node, round)).collect::<Result<Vec<_>>>()?))
}

/// Prints the latency of adding a version to existing subjects, one at a time.
fn register(node: &Node, size: usize, label: &str) -> Result<()> {
    let (mut connection, mut milliseconds) = (Connection::open(node)?, Vec::new());
    for subject in 0..REGISTRATIONS_MAX.min(size / VERSIONS_PER_SUBJECT) {
        let request = post(SchemaVersion { subject, version: VERSIONS_PER_SUBJECT + 1 }, "/versions");
        let start = Instant::now();
        let response = connection.call(&request)?;
        milliseconds.push(start.elapsed().as_secs_f64() * 1e3);
        let id = &serde_json::from_slice::<Value>(response)?["id"];
        ensure!(*id == size + 1 + subject, "a new schema got the ID {id}");
    }
    let [p50, p99] = [50, 99].map(|percent| percentile(milliseconds.iter().copied(), percent));
    println!("{label:<48}{p50:>8.2}{p99:>8.2}");
    Ok(())
}

fn post(version: SchemaVersion, suffix: &str) -> Vec<u8> {
    http::request(
        "POST",
        &format!("/subjects/{}-value{suffix}", version.topic()),
        &version.body().to_string(),
    )
}
