//! Committed offsets: OffsetCommit throughput, and the time to load a million offsets.
//!
//! The load time is the difference in the time from start to a successful OffsetFetch, with and without the
//! offsets.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use client::coordinator::Coordinator;
use model::ErrorCode;
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use wire::messages::{GroupId, OffsetCommitRequest, OffsetFetchRequest, ResponseKind, text, topic};

use crate::load::raw::RawConnection;
use crate::report::Measurement;
use crate::scenario::{Scale, Scenario, warm_up};
use crate::server::{BenchCluster, await_coordinator};

const COMMIT: i16 = 9;
const FETCH: i16 = 9;
const TOPIC: &str = "work";
const CONNECTIONS: u64 = 8;
/// Partitions of the topic, and offsets per request.
const PARTITIONS: i32 = 1_000;
const GROUPS: u64 = 1_000;
/// The default partition count of `__consumer_offsets` on both brokers. All groups map to the first
/// partition.
const OFFSETS_PARTITIONS: i32 = 50;
const READY_TIMEOUT: Duration = Duration::from_secs(180);
const RETRY_BACKOFF: Duration = Duration::from_millis(2);

/// Returns the commit and the load scenario.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        Scenario::shared(
            "offset-commit",
            "one node, 8 connections, sequential OffsetCommit requests for one partition",
            1,
            commits,
        ),
        Scenario::exclusive(
            "offset-load",
            "restart of one node with 1,000,000 offsets in one partition",
            1,
            loads,
        ),
    ]
}

fn commits(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let port = cluster.create_topic(TOPIC, 1, &[])?[0];
    await_coordinator(port, Coordinator::Group, "g0")?;
    warm_up::until_steady(
        cluster,
        scale,
        |_, window| Ok(drive(port, window)? as f64 / window.as_secs_f64()),
    )?;
    let (cpu_before, start_time) = (cluster.cpu_seconds()?, Instant::now());
    let commit_count = drive(port, scale.min_duration())? as f64;
    let (elapsed, cpu) = (start_time.elapsed().as_secs_f64(), cluster.cpu_seconds()? - cpu_before);
    cluster.delete_topic(TOPIC)?;
    Ok(vec![
        Measurement::new("commits/s", commit_count / elapsed),
        Measurement::new("CPU µs per commit", cpu * 1e6 / commit_count),
    ])
}

/// Commits sequentially on each connection, for a separate group. Returns the number of commits.
fn drive(port: u16, duration: Duration) -> Result<i64> {
    let until = Instant::now() + duration;
    let connection = |number: u64| -> Result<i64> {
        let (mut client, group) = (RawConnection::connect(port)?, format!("g{number}"));
        let mut offset = 0;
        while Instant::now() < until {
            commit(&mut client, &group, 1, offset)?;
            offset += 1;
        }
        Ok(offset)
    };
    std::thread::scope(|scope| {
        let connections: Vec<_> =
            (0..CONNECTIONS).map(|number| scope.spawn(move || connection(number))).collect();
        connections.into_iter().map(|thread| thread.join().expect("a commit thread does not panic")).sum()
    })
}

/// Sends one commit, retrying while the coordinator is not ready.
fn commit(client: &mut RawConnection, group: &str, partitions: i32, offset: i64) -> Result<()> {
    let partition = |index: i32| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(index)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text("")))
    };
    let item = OffsetCommitRequestTopic::default()
        .with_name(topic(TOPIC))
        .with_partitions((0..partitions).map(partition).collect());
    let request = OffsetCommitRequest::default().with_group_id(GroupId(text(group))).with_topics(vec![item]);
    let deadline = Instant::now() + READY_TIMEOUT;
    loop {
        let ResponseKind::OffsetCommit(response) = client.call(COMMIT, request.clone())? else {
            bail!("unexpected response to OffsetCommit");
        };
        let codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
        match ErrorCode::from_code(codes.max().context("the response has no partition")?) {
            ErrorCode::None => return Ok(()),
            code if code.is_retriable() && Instant::now() < deadline => std::thread::sleep(RETRY_BACKOFF),
            code => bail!("OffsetCommit failed: {}", code.name()),
        }
    }
}

fn loads(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    let port = cluster.create_topic(TOPIC, PARTITIONS, &[])?[0];
    let groups = names(usize::try_from(scale.scaled(GROUPS))?);
    let last = groups.last().context("there are no groups")?.clone();
    await_coordinator(port, Coordinator::Group, &last)?;
    commit(&mut RawConnection::connect(port)?, &last, 1, 7)?;
    let (empty, _) = restart(cluster, port, &last)?;
    let mut client = RawConnection::connect(port)?;
    groups.iter().try_for_each(|group| commit(&mut client, group, PARTITIONS, 7))?;
    drop(client);
    let (full, cpu) = restart(cluster, port, &last)?;
    let offsets = groups.len() as f64 * f64::from(PARTITIONS);
    Ok(vec![
        Measurement::note("offsets", offsets),
        Measurement::note("s to start with one", empty),
        Measurement::new("s to start with all", full),
        Measurement::new("s to load them", (full - empty).max(0.001)),
        Measurement::new("CPU-s of the start", cpu),
        Measurement::new("MiB resident after loading", cluster.resident_bytes()? as f64 / f64::from(1 << 20)),
    ])
}

/// Restarts the node cleanly. Returns the seconds until the group's offsets can be fetched, and the CPU time
/// by then.
fn restart(cluster: &mut BenchCluster<'_>, port: u16, group: &str) -> Result<(f64, f64)> {
    cluster.node(1)?.stop()?;
    let start_time = Instant::now();
    cluster.spawn(1)?;
    while !has_offsets(port, group).unwrap_or(false) {
        ensure!(
            start_time.elapsed() < READY_TIMEOUT,
            "cannot fetch the offsets of {group} after {READY_TIMEOUT:?}"
        );
        std::thread::sleep(RETRY_BACKOFF);
    }
    Ok((start_time.elapsed().as_secs_f64(), cluster.cpu_seconds()?))
}

fn has_offsets(port: u16, group: &str) -> Result<bool> {
    let item = OffsetFetchRequestTopics::default().with_name(topic(TOPIC)).with_partition_indexes(vec![0]);
    let item =
        OffsetFetchRequestGroup::default().with_group_id(GroupId(text(group))).with_topics(Some(vec![item]));
    let request = OffsetFetchRequest::default().with_groups(vec![item]);
    let ResponseKind::OffsetFetch(response) = RawConnection::connect(port)?.call(FETCH, request)? else {
        bail!("unexpected response to OffsetFetch");
    };
    let group = response.groups.first().context("the response has no group")?;
    let fetched = group.topics.first().and_then(|topic| topic.partitions.first());
    Ok(group.error_code == 0 && fetched.is_some_and(|fetched| fetched.committed_offset == 7))
}

/// Returns group names that all map to the first partition of `__consumer_offsets`.
fn names(count: usize) -> Vec<String> {
    let numbered = (0_u64..).map(|number| format!("group-{number}"));
    numbered.filter(|name| partition_of(name) == 0).take(count).collect()
}

/// Maps a group to its partition as Kafka does, with Java's string hash.
fn partition_of(name: &str) -> i32 {
    let hash = name.bytes().fold(0_i32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    (hash & i32::MAX) % OFFSETS_PARTITIONS
}

#[cfg(test)]
mod tests {
    use super::{names, partition_of};

    #[test]
    fn groups_of_one_partition_are_found() {
        // "Aa" and "BB" have the same hash in Java: 2112.
        assert_eq!((partition_of("Aa"), partition_of("BB")), (12, 12));
        assert!(names(3).iter().all(|name| partition_of(name) == 0));
        assert_eq!(names(3).len(), 3);
    }
}
