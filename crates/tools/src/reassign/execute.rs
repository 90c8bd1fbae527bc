//! Drives a [`ReassignmentSchedule`]: polls the cluster, starts the reassignments that are due, and elects the preferred
//! leader of each completed one.
//!
//! A round that fails because a broker or controller restarts is retried.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::time::Duration;

use model::{Millis, TopicPartition};
use reassignment::{ObservedPartition, PartitionLayout, PartitionMove, ReassignmentSchedule};
use tokio::time::Instant;
use wire::messages::elect_leaders_request::TopicPartitions;
use wire::messages::{ElectLeadersRequest, topic};

use crate::failure::{CommandResult, Failure, print_note};
use crate::legacy::check_retriable;
use crate::progress::Progress;
use crate::reassign::progress::ReassignProgress;
use crate::reassign::{layout, ongoing};
use client::{ClusterClient, PropagationWait, RETRY_BACKOFF, UnreachableRetry};

/// The poll interval grows to this limit while nothing changes.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);
const PREFERRED: i8 = 0;

struct Execution {
    schedule: ReassignmentSchedule,
    progress: ReassignProgress,
    bar: Progress,
    /// The bytes to copy in all.
    total_bytes: u64,
    bar_updated_at: Instant,
    started_at: Instant,
    /// Completed reassignments that still need a preferred leader election.
    awaiting_election: Vec<PartitionMove>,
}

/// Executes `moves`, and returns when all have completed.
pub async fn run(
    cluster: &mut ClusterClient,
    moves: Vec<PartitionMove>,
    concurrency: NonZeroUsize,
) -> CommandResult {
    if moves.is_empty() {
        return Ok(());
    }
    let (progress, started_at) = (ReassignProgress::new(&moves), Instant::now());
    let total_bytes = moves.iter().map(PartitionMove::copy_bytes).sum();
    let mut execution = Execution {
        schedule: ReassignmentSchedule::new(moves, concurrency),
        progress,
        bar: Progress::bytes("reassigning", total_bytes),
        total_bytes,
        bar_updated_at: started_at,
        started_at,
        awaiting_election: Vec::new(),
    };
    let (mut retry, mut interval) = (UnreachableRetry::default(), Duration::ZERO);
    while execution.schedule.remaining().chain(&execution.awaiting_election).next().is_some() {
        tokio::time::sleep(interval).await;
        let has_changed = retry
            .check(execution.round(cluster).await.map_err(crate::legacy::error))
            .await
            .map_err(Failure::from)
            .map_err(|failure| {
                failure.with_hint(
                    "reassignments in progress will continue; run the command again to plan the rest",
                )
            })?;
        interval = if has_changed == Some(true) {
            Duration::ZERO
        } else {
            (interval + RETRY_BACKOFF / 4).min(MAX_POLL_INTERVAL)
        };
    }
    print_note(format_args!("done in {}", record_formats::time::format_duration(started_at.elapsed())));
    Ok(())
}

impl Execution {
    /// Runs one round. Returns whether any reassignment started or completed.
    async fn round(&mut self, cluster: &mut ClusterClient) -> CommandResult<bool> {
        let active: Vec<PartitionMove> = self.schedule.active().cloned().collect();
        // Query the controller first. For a reassignment that it has completed, a broker's metadata then
        // shows either the result or a state that cannot be mistaken for one.
        let moving = ongoing::list(cluster).await?;
        let partitions = partitions_of(cluster, &active).await?;
        let observe = |name: &TopicPartition| match partitions.get(name) {
            _ if moving.iter().any(|it| it.partition == *name) => ObservedPartition::Reassigning,
            Some(partition) => ObservedPartition::Stable(partition.replicas.clone()),
            None => ObservedPartition::Deleted,
        };
        let step = self.schedule.step(Millis::default().after(self.started_at.elapsed()), &observe);
        let step =
            step.map_err(|error| Failure::rejected(format!("cannot continue the reassignment: {error}")))?;
        let has_changed = !(step.due.is_empty() && step.done.is_empty());
        self.awaiting_election.extend(step.done.into_iter().filter(|done| needs_election(done, &partitions)));
        if !step.due.is_empty() {
            ongoing::start(cluster, &step.due).await?;
            step.due.iter().for_each(|due| self.schedule.mark_started(&due.partition));
        }
        if !self.awaiting_election.is_empty() {
            elect(cluster, &self.awaiting_election).await?;
            self.awaiting_election.clear();
        }
        self.report_progress(cluster).await?;
        Ok(has_changed)
    }

    async fn report_progress(&mut self, cluster: &mut ClusterClient) -> CommandResult {
        let is_line_due = self.progress.is_due(self.started_at.elapsed());
        if is_line_due || (self.bar.is_visible() && self.bar_updated_at.elapsed() >= MAX_POLL_INTERVAL) {
            let active: Vec<PartitionMove> = self.schedule.active().cloned().collect();
            let copied: u64 = ongoing::copied_bytes_per_move(cluster, &active).await?.into_iter().sum();
            let bytes = self.schedule.remaining().map(PartitionMove::copy_bytes).sum::<u64>() - copied;
            let partitions = self.schedule.remaining().count();
            self.bar.set_position(self.total_bytes.saturating_sub(bytes));
            self.bar.set_message(&format!("partitions remaining: {partitions}"));
            self.bar_updated_at = Instant::now();
            if is_line_due {
                let now = self.started_at.elapsed();
                let line = self.progress.line(now, partitions, bytes);
                // The line about a stall has advice that does not fit beside the bar.
                if !self.bar.is_visible() || self.progress.is_stalled(now) {
                    print_note(line);
                }
            }
        }
        Ok(())
    }
}

type Partitions = BTreeMap<TopicPartition, PartitionLayout>;

async fn partitions_of(cluster: &mut ClusterClient, moves: &[PartitionMove]) -> CommandResult<Partitions> {
    let topics: Vec<String> = ongoing::by_topic(moves).map(|(name, _)| name.to_owned()).collect();
    layout::partitions(cluster, Some(&topics)).await
}

/// Whether the preferred replica is in the ISR but is not the leader.
fn needs_election(done: &PartitionMove, partitions: &Partitions) -> bool {
    partitions
        .get(&done.partition)
        .is_some_and(|it| it.leader != Some(done.to[0]) && it.isr.contains(&done.to[0]))
}

/// Requests preferred leader elections. One that fails now is left to `auto.leader.rebalance.enable`.
async fn elect(cluster: &mut ClusterClient, done: &[PartitionMove]) -> CommandResult {
    let topics = ongoing::by_topic(done).map(|(name, moves)| {
        let indexes = moves.iter().map(|it| it.partition.partition.get());
        TopicPartitions::default().with_topic(topic(name)).with_partitions(indexes.collect())
    });
    let request = ElectLeadersRequest::default()
        .with_election_type(PREFERRED)
        .with_topic_partitions(Some(topics.collect()));
    let to = cluster.controller().await?;
    let response = cluster.call(to, request).await?;
    check_retriable("elect leaders", response.error_code, None)?;
    let propagation = PropagationWait::start();
    loop {
        let partitions = partitions_of(cluster, done).await?;
        if !done.iter().any(|done| needs_election(done, &partitions)) || !propagation.next_poll().await {
            return Ok(());
        }
    }
}
