//! Failover after `kill -9` of a node that leads a third of the partitions: the time until each has a new
//! leader.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use needs::wait::block_on;

use crate::report::Measurement;
use crate::scenario::{Scale, Scenario, create_many, led_by};
use crate::server::{BenchCluster, client_for};

const PARTITIONS: u64 = 1_000;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the scenarios that kill another node and the active controller.
pub fn scenarios() -> Vec<Scenario> {
    let scenario = |name, description, with_controller| {
        Scenario::exclusive(name, description, 3, move |cluster, scale| run(cluster, scale, with_controller))
    };
    vec![
        scenario(
            "failover",
            "three nodes, 1,000 partitions, kill -9 of a node other than the active controller",
            false,
        ),
        scenario("failover-controller", "the same, kill -9 of the active controller", true),
    ]
}

/// Returns the ID of the node to stop, which is the active controller if `with_controller`, and the port of
/// another node.
pub fn victim_and_witness(cluster: &BenchCluster<'_>, with_controller: bool) -> Result<(i32, u16)> {
    let controller = block_on(client::quorum::describe(&mut cluster.client()?))?.partition.leader_id.0;
    let ids = || cluster.nodes.iter().map(|node| node.id);
    let victim = ids().find(|&id| (id == controller) == with_controller).context("no node to stop")?;
    let witness = cluster.nodes.iter().find(|node| node.id != victim).context("no other node")?;
    Ok((victim, witness.port))
}

fn run(cluster: &mut BenchCluster<'_>, scale: &Scale, with_controller: bool) -> Result<Vec<Measurement>> {
    create_many(cluster, usize::try_from(scale.scaled(PARTITIONS))?)?;
    let (victim, witness) = victim_and_witness(cluster, with_controller)?;
    let mut client = client_for(witness)?;
    ensure!(led_by(&block_on(client.metadata(None, false))?, victim) > 0, "node {victim} leads nothing");
    let start_time = Instant::now();
    cluster.node(victim)?.kill()?;
    loop {
        let metadata = block_on(client.metadata(None, false))?;
        let leaderless = led_by(&metadata, victim) + led_by(&metadata, -1);
        if leaderless == 0 {
            break;
        }
        let elapsed = start_time.elapsed();
        ensure!(elapsed < TIMEOUT, "{leaderless} partitions have no new leader after {elapsed:?}");
        std::thread::sleep(Duration::from_millis(2));
    }
    let value = start_time.elapsed().as_secs_f64() * 1e3;
    Ok(vec![Measurement::new("ms until all partitions have a leader", value)])
}
