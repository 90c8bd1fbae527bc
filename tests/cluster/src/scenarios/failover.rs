//! Measures the time until every partition has a new leader after its leader is killed.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use needs::wait::{Wait, eventually_async, require};
use wire::messages::MetadataResponse;

use crate::cluster::{Cluster, ClusterSpec, metadata};
use crate::scenarios::scale::{TopicsSpec, create};

const ELECTION: Wait = Wait::secs(60).every_ms(5).fail_fast();

/// Result of a run.
#[derive(Clone, Copy, Debug)]
pub struct FailoverOutcome {
    /// Partitions that the killed node led.
    pub led: usize,
    /// Time from `kill -9` until a client sees a new leader for all of them.
    pub elapsed: Duration,
}

/// Creates `topics` on three nodes and kills one, which leads a third of the partitions. With
/// `kill_controller`, that node is the active controller.
pub async fn run(topics: TopicsSpec, kill_controller: bool) -> Result<FailoverOutcome> {
    let mut cluster = Cluster::start(ClusterSpec::new(3))?;
    create(&cluster, topics).await?;
    let before = cluster.metadata_of(1).await?;
    let controller = cluster.controller().await?;
    let victim = (1..=3).find(|&id| (id == controller) == kill_controller).context("three nodes")?;
    let witness = (1..=3).find(|&id| id != victim).context("three nodes")?;
    let led = led_by(&before, victim);
    let mut client = cluster.client_of(witness).await?;
    let start = Instant::now();
    cluster.node(victim).kill()?;
    eventually_async(ELECTION, async || {
        let current = metadata(&mut client).await?;
        let (elapsed, left) = (start.elapsed(), led_by(&current, victim) + led_by(&current, -1));
        require(left == 0, format!("{left} more partitions have a new leader"))?;
        Ok(FailoverOutcome { led, elapsed })
    })
    .await
}

fn led_by(metadata: &MetadataResponse, node: i32) -> usize {
    let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.filter(|partition| partition.leader_id.0 == node).count()
}
