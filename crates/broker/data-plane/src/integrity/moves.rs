//! Verifies and syncs the logs that a move copies or relies on, by the rules in [`crate::partitions::move_state`].
//!
//! The logs take turns segment by segment, so that a large one does not delay the others.

use std::sync::Arc;
use std::time::Duration;

use cluster_link::BrokerConnections;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use log::integrity::Gap;
use log::{Log, LogError};
use model::{NodeId, Offset};
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::integrity::segments::RangeVerification;
use crate::integrity::{compare, gaps};
use crate::partitions::durability;
use crate::partitions::integrity::WHOLE_LOG;
use crate::partitions::move_state::MoveVerification;
use crate::partitions::partition::{Partition, PartitionActions};
use crate::partitions::plane::PlaneState;

/// The logs that are read or synced at a time, which leaves disk capacity for clients.
const CONCURRENCY: usize = 2;
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// The interval at which leaders look for reassignments that the controller has left incomplete.
const COMPLETION_INTERVAL: Duration = Duration::from_secs(15);
/// The time for which a slow replica can delay its own removal by a comparison.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which replicas that differ are compared again.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(30);

struct VerificationTask {
    plane: Arc<PlaneState>,
    partition: Arc<Partition>,
    canceled: CancellationToken,
    permits: Arc<Semaphore>,
    peers: Arc<BrokerConnections>,
}

/// Runs until the node stops.
pub async fn run(plane: Arc<PlaneState>) {
    let working = async { tokio::join!(verify_queued(&plane), request_completions(&plane)) };
    plane.stop.run_until_cancelled(Box::pin(working)).await;
}

async fn verify_queued(plane: &Arc<PlaneState>) {
    let permits = Arc::new(Semaphore::new(CONCURRENCY));
    let peers = Arc::new(compare::connections(plane));
    let (mut queue, mut running) = (plane.integrity.moves.subscribe(), FuturesUnordered::new());
    loop {
        let mut queued = Vec::new();
        plane.integrity.moves.send_if_modified(|it| {
            queued.extend(std::mem::take(it));
            false
        });
        for (key, canceled) in queued {
            let Some(partition) = plane.partition(key) else { continue };
            running.push(
                VerificationTask {
                    plane: plane.clone(),
                    partition,
                    canceled,
                    permits: permits.clone(),
                    peers: peers.clone(),
                }
                .run(),
            );
        }
        tokio::select! {
            biased;
            _ = queue.changed() => {}
            Some(()) = running.next() => {}
        }
    }
}

/// Kafka's and earlier controllers complete a reassignment only in a change of its partition. None may follow if such a
/// controller becomes active while a reassignment waits for a verification.
async fn request_completions(plane: &PlaneState) {
    loop {
        sleep(COMPLETION_INTERVAL).await;
        let published = plane.options.published.get();
        if published.zookeeper.is_some() || !plane.options.broker.controller_ignores_health() {
            continue;
        }
        for (topic, index, it) in published.image.partitions_on(plane.options.node) {
            let has_caught_up = !it.removing.is_empty() && it.adding.iter().all(|node| it.isr.contains(node));
            if has_caught_up && let Some(partition) = plane.partition((topic.id, index)) {
                let mut effects = Vec::new();
                if let Some(leader) = partition.write().replica.leader_mut() {
                    leader.confirm_isr(&mut effects);
                }
                plane.run_actions(&partition, PartitionActions::from_effects(effects));
            }
        }
    }
}

impl VerificationTask {
    async fn run(self) {
        let mut next = Offset::ZERO;
        while let Some(Err(error)) =
            self.canceled.run_until_cancelled(Box::pin(self.attempt(&mut next))).await
        {
            if !self.is_hosted() {
                return;
            }
            self.update(|it| {
                if it.error.is_none() {
                    tracing::warn!(partition = %self.partition.name, error, "a move waits for a log; retrying");
                }
                it.error = Some(error);
            });
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// Damage is no error: reads stop at it, and the controller waits for its repair.
    async fn attempt(&self, next: &mut Offset) -> Result<(), String> {
        let mut verification =
            RangeVerification::new(&self.plane, &self.partition, *next..WHOLE_LOG.end, true);
        while self.verify_segment(&mut verification).await.map_err(|error| error.to_string())? {
            if let Some(gap) = verification.undecided_gap.take() {
                return Err(Box::pin(self.await_decision(gap)).await);
            }
            *next = verification.remaining.start;
            self.update(|it| (it.next, it.error) = (it.next.and(Some(*next)), None));
        }
        self.update(|it| it.next = None);
        if self.partition.peek().lacks_oldest_records() {
            return Err("the oldest segments are missing".to_owned());
        }
        while let Some(peer) = Box::pin(self.find_difference()).await {
            let reason = format!("the replica differs from that of broker {peer}, which would be removed");
            self.update(|it| it.error = Some(reason));
            sleep(COMPARISON_INTERVAL).await;
        }
        let _permit = self.permits.acquire().await;
        let end = self.partition.peek().log.as_ref().map_or(Offset::ZERO, Log::end_offset);
        let synced = durability::sync_to(&self.plane, &self.partition, end).await;
        synced.map_err(|error| format!("cannot sync the log: {error}"))?;
        self.update(|it| it.is_done = true);
        Ok(())
    }

    /// Returns a replica that the move would remove, and that may have the only copy of some records.
    async fn find_difference(&self) -> Option<NodeId> {
        let Self { plane, partition, peers, .. } = self;
        let removed = partition.peek().moving.as_ref()?.replaced_by(plane.options.node);
        for peer in removed {
            let Some(is_fenced) = plane.options.published.get().image.broker(peer).map(|it| it.fenced) else {
                continue;
            };
            let differs = if is_fenced {
                compare::differing_peer(&partition.peek()) == Some(peer)
            } else {
                compare::differs_from(plane, partition, (peers.as_ref(), peer), COMPARISON_TIMEOUT).await
            };
            if differs && self.is_hosted() {
                return Some(peer);
            }
        }
        None
    }

    /// Waits until a gap can be decided, because in a copy it would pass for compaction. Returns the reason for the wait.
    async fn await_decision(&self, gap: Gap) -> String {
        let reason = format!(
            "offsets {} to {} are missing, and a replica that may have them is unavailable",
            gap.offsets.start,
            gap.offsets.end.plus(-1)
        );
        self.update(|it| it.error = Some(reason.clone()));
        while self.is_hosted() && gaps::is_damage(&self.plane, &self.partition, &gap).await.is_none() {
            sleep(RETRY_BACKOFF).await;
        }
        reason
    }

    /// Returns false if no segment was left.
    async fn verify_segment(&self, verification: &mut RangeVerification) -> Result<bool, LogError> {
        let _permit = self.permits.acquire().await;
        while verification.step().await?.is_some() {
            if verification.verifier.is_none() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn is_hosted(&self) -> bool {
        self.plane.partition(self.partition.key).is_some_and(|it| Arc::ptr_eq(&it, &self.partition))
    }

    /// Records progress, unless another verification has replaced this one.
    fn update(&self, change: impl FnOnce(&mut MoveVerification)) {
        let is_hosted = self.is_hosted();
        let mut state = self.partition.write();
        let current = state.moving.as_mut().and_then(|it| it.verification.as_mut());
        let Some(current) = current.filter(|_| is_hosted && !self.canceled.is_cancelled()) else { return };
        change(current);
        self.plane.advance_move(self.partition.key, &mut state);
        drop(state);
        self.partition.waiters.wake();
    }
}
