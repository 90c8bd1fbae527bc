//! Controlled shutdown of one of three nodes, which moves its leaderships first.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use needs::wait::block_on;

use crate::report::Measurement;
use crate::scenario::failover::victim_and_witness;
use crate::scenario::{Scale, Scenario, create_many, led_by};
use crate::server::{BenchCluster, client_for};

const PARTITIONS: u64 = 1_000;
/// The other node may learn of the last leader change shortly after the process has exited.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the scenario.
pub fn scenarios() -> Vec<Scenario> {
    vec![Scenario::exclusive(
        "shutdown",
        "three nodes, 1,000 partitions, SIGTERM to a node other than the active controller",
        3,
        run,
    )]
}

fn run(cluster: &mut BenchCluster<'_>, scale: &Scale) -> Result<Vec<Measurement>> {
    create_many(cluster, usize::try_from(scale.scaled(PARTITIONS))?)?;
    let (victim, witness) = victim_and_witness(cluster, false)?;
    let mut client = client_for(witness)?;
    ensure!(led_by(&block_on(client.metadata(None, false))?, victim) > 0, "node {victim} leads nothing");
    let start_time = Instant::now();
    cluster.node(victim)?.stop()?;
    let value = start_time.elapsed().as_secs_f64() * 1e3;
    let exited_at = Instant::now();
    loop {
        let metadata = block_on(client.metadata(None, false))?;
        let leaderless = led_by(&metadata, victim) + led_by(&metadata, -1);
        if leaderless == 0 {
            break;
        }
        ensure!(
            exited_at.elapsed() < PROPAGATION_TIMEOUT,
            "{leaderless} partitions were left without a leader"
        );
    }
    Ok(vec![Measurement::new("ms to shut down", value)])
}
