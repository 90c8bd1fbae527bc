//! Drives a [`ReassignmentSchedule`]: polls the cluster, starts the reassignments that are due, and elects the preferred
//! leader of each completed one.
//!
//! A round that fails because a broker or controller restarts is retried.

use std::num::NonZeroUsize;
use std::time::Duration;

use model::{Millis, TopicPartition};
use reassignment::{ObservedPartition, PartitionMove, ReassignmentSchedule};
use tokio::time::Instant;

use crate::cluster_client::ClusterClient;
use crate::error::{Error, Result};
use crate::leaders::{self, ElectionType};
use crate::partitions::{self, Partitions, topics_of};
use crate::retry::{PropagationWait, RETRY_BACKOFF, UnreachableRetry};

/// The poll interval grows to this limit while nothing changes.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A plan in progress. If it is dropped, the cluster completes the reassignments that have started.
pub struct Execution {
    schedule: ReassignmentSchedule,
    started_at: Instant,
    /// Completed reassignments that still need a preferred leader election.
    awaiting_election: Vec<PartitionMove>,
    retry: UnreachableRetry,
    interval: Duration,
}

impl Execution {
    /// Prepares `moves`, of which at most `concurrency` copy data at the same time.
    pub fn new(moves: Vec<PartitionMove>, concurrency: NonZeroUsize) -> Self {
        Self {
            schedule: ReassignmentSchedule::new(moves, concurrency),
            started_at: Instant::now(),
            awaiting_election: Vec::new(),
            retry: UnreachableRetry::default(),
            interval: Duration::ZERO,
        }
    }

    /// Whether all moves have completed.
    pub fn is_done(&self) -> bool {
        self.schedule.remaining().chain(&self.awaiting_election).next().is_none()
    }

    /// Waits until the next round is due, and runs it.
    pub async fn advance(&mut self, cluster: &mut ClusterClient) -> Result {
        tokio::time::sleep(self.interval).await;
        let outcome = self.round(cluster).await;
        self.interval = match self.retry.check(outcome).await? {
            Some(true) => Duration::ZERO,
            _ => (self.interval + RETRY_BACKOFF / 4).min(MAX_POLL_INTERVAL),
        };
        Ok(())
    }

    /// Measures the number of partitions and of bytes that remain.
    pub async fn remaining(&self, cluster: &mut ClusterClient) -> Result<(usize, u64)> {
        let active: Vec<PartitionMove> = self.schedule.active().cloned().collect();
        let copied: u64 = super::copied_bytes_per_move(cluster, &active).await?.into_iter().sum();
        let bytes = self.schedule.remaining().map(PartitionMove::copy_bytes).sum::<u64>() - copied;
        Ok((self.schedule.remaining().count(), bytes))
    }

    /// Runs one round. Returns whether any reassignment started or completed.
    async fn round(&mut self, cluster: &mut ClusterClient) -> Result<bool> {
        let active: Vec<PartitionMove> = self.schedule.active().cloned().collect();
        // Query the controller first. For a reassignment that it has completed, a broker's metadata then
        // shows either the result or a state that cannot be mistaken for one.
        let moving = super::list(cluster).await?;
        let partitions = partitions_of(cluster, &active).await?;
        let observe = |name: &TopicPartition| match partitions.get(name) {
            _ if moving.iter().any(|it| it.partition == *name) => ObservedPartition::Reassigning,
            Some(partition) => ObservedPartition::Stable(partition.replicas.clone()),
            None => ObservedPartition::Deleted,
        };
        let step = self.schedule.step(Millis::default().after(self.started_at.elapsed()), &observe);
        let step =
            step.map_err(|error| Error::Rejected(format!("cannot continue the reassignment: {error}")))?;
        let has_changed = !(step.due.is_empty() && step.done.is_empty());
        self.awaiting_election.extend(step.done.into_iter().filter(|done| needs_election(done, &partitions)));
        super::start(cluster, &step.due).await?;
        step.due.iter().for_each(|due| self.schedule.mark_started(&due.partition));
        if !self.awaiting_election.is_empty() {
            elect(cluster, &self.awaiting_election).await?;
            self.awaiting_election.clear();
        }
        Ok(has_changed)
    }
}

async fn partitions_of(cluster: &mut ClusterClient, moves: &[PartitionMove]) -> Result<Partitions> {
    let topics = topics_of(moves.iter().map(|it| &it.partition));
    partitions::describe(cluster, Some(&topics)).await
}

/// Whether the preferred replica is in the ISR but is not the leader.
fn needs_election(done: &PartitionMove, partitions: &Partitions) -> bool {
    partitions
        .get(&done.partition)
        .is_some_and(|it| it.leader != Some(done.to[0]) && it.isr.contains(&done.to[0]))
}

/// Requests preferred leader elections. One that fails now is left to `auto.leader.rebalance.enable`.
async fn elect(cluster: &mut ClusterClient, done: &[PartitionMove]) -> Result {
    let names: Vec<TopicPartition> = done.iter().map(|it| it.partition.clone()).collect();
    leaders::request(cluster, ElectionType::Preferred, Some(&names)).await.map_err(Error::retriable)?;
    let propagation = PropagationWait::start();
    loop {
        let partitions = partitions_of(cluster, done).await?;
        if !done.iter().any(|done| needs_election(done, &partitions)) || !propagation.next_poll().await {
            return Ok(());
        }
    }
}
