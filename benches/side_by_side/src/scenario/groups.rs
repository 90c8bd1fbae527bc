//! A large consumer group: all members join at once, and then one leaves.
//!
//! Both brokers use a heartbeat interval of 500 ms, and all members heartbeat immediately after one has left,
//! so that the server is measured and not the interval. Classic groups have the default initial rebalance
//! delay of both brokers, 3 s.

use std::time::Instant;

use anyhow::Result;
use client::coordinator::Coordinator;

use crate::load::members::{BenchGroup, BenchGroupProtocol, GroupSetup};
use crate::report::Measurement;
use crate::scenario::{Scale, Scenario};
use crate::server::{BenchCluster, await_coordinator};

const MEMBERS: u64 = 1_000;
/// Size of the group that runs first, to warm up the JVM.
const WARM_UP_MEMBERS: u64 = 100;

/// Returns one scenario for each protocol.
pub fn scenarios() -> Vec<Scenario> {
    let scenario = |name, description, protocol| {
        Scenario::exclusive(name, description, 1, move |cluster, scale| run(cluster, scale, protocol))
    };
    vec![
        scenario(
            "group-classic",
            "one node, 1,000 members join one classic group at once, then one leaves",
            BenchGroupProtocol::Classic,
        ),
        scenario("group-consumer", "the same with the KIP-848 protocol", BenchGroupProtocol::Consumer),
    ]
}

fn run(
    cluster: &mut BenchCluster<'_>,
    scale: &Scale,
    protocol: BenchGroupProtocol,
) -> Result<Vec<Measurement>> {
    measure_group(cluster, "warm", scale.scaled(WARM_UP_MEMBERS), protocol)?;
    measure_group(cluster, "large", scale.scaled(MEMBERS), protocol)
}

fn measure_group(
    cluster: &BenchCluster<'_>,
    name: &str,
    members: u64,
    protocol: BenchGroupProtocol,
) -> Result<Vec<Measurement>> {
    let members = usize::try_from(members)?;
    let partitions = i32::try_from(members)?;
    let port = cluster.create_topic(name, partitions, &[])?[0];
    await_coordinator(port, Coordinator::Group, name)?;
    let setup = GroupSetup { port, group: name.to_owned(), topic: name.to_owned(), partitions };
    let cpu_before = cluster.cpu_seconds()?;
    let start_time = Instant::now();
    let members = BenchGroup::start(setup, protocol, members)?;
    let (epoch, stable_at) = members.await_stable(0)?;
    let joined = stable_at.saturating_duration_since(start_time);
    let cpu = cluster.cpu_seconds()? - cpu_before;
    let left = members.remove_one(epoch)?;
    Ok(vec![
        Measurement::new("s until all have joined", joined.as_secs_f64()),
        Measurement::new("CPU-s until then", cpu),
        Measurement::new("s until one has left", left.as_secs_f64()),
    ])
}
