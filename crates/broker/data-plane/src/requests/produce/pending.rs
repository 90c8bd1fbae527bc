//! Waits until an appended batch is replicated and synced as its request and its topic require.

use std::sync::Arc;

use model::{ErrorCode, LeaderEpoch, Offset};
use replica::AckState;
use tokio::time::Instant;

use crate::partitions::durability;
use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;
use crate::partitions::waiters::{Waiter, WakeOn};

/// A batch that was appended, or is a duplicate of an earlier append.
pub(crate) struct PendingAppend {
    pub(crate) partition: Arc<Partition>,
    pub(crate) epoch: LeaderEpoch,
    /// The offset after its last record.
    pub(crate) end: Offset,
    pub(crate) needs_sync: bool,
    /// Whether it waits for the ISR despite `acks=1`, because the balancer's change of the leader would otherwise lose it.
    pub(crate) is_handing_over: bool,
}

/// Returns the result for an appended batch, or `None` if it must still wait.
pub(crate) fn try_complete(pending: &PendingAppend, is_acks_all: bool) -> Option<Result<(), ErrorCode>> {
    let waits_for_isr = is_acks_all || pending.is_handing_over;
    if !pending.needs_sync && !waits_for_isr {
        return Some(Ok(()));
    }
    let mut state = pending.partition.peek();
    if pending.needs_sync && state.log.as_ref().is_some_and(|log| log.recovery_point() < pending.end) {
        return None;
    }
    if !waits_for_isr {
        return Some(Ok(()));
    }
    match state.as_leader() {
        Err(error) => Some(Err(error.code())),
        Ok((log, leader)) => {
            // If this broker was reelected, the batch is still valid unless the log was truncated in between.
            let is_in_log = leader.leader_epoch() == pending.epoch
                || log
                    .end_offset_for_epoch(pending.epoch)
                    .is_some_and(|(epoch, end)| epoch == pending.epoch && end >= pending.end);
            if !is_in_log {
                return Some(Err(ErrorCode::NotLeaderOrFollower));
            }
            match leader.ack_state(pending.end) {
                // The high watermark stands still, and `acks=1` must stay available.
                _ if !is_acks_all && leader.check_min_isr().is_err() => Some(Ok(())),
                AckState::Waiting => None,
                AckState::Done => Some(Ok(())),
                AckState::NotEnoughReplicas => Some(Err(ErrorCode::NotEnoughReplicasAfterAppend)),
            }
        }
    }
}

/// Waits until a batch is as durable as its `acks` and `flush.messages` require.
pub(crate) async fn wait(
    plane: &PlaneState,
    pending: &PendingAppend,
    is_acks_all: bool,
    deadline: Instant,
) -> Result<(), ErrorCode> {
    if pending.needs_sync {
        durability::sync_to(plane, &pending.partition, pending.end).await.map_err(|error| error.code())?;
    }
    // A request for several partitions usually finds the later ones complete.
    if let Some(result) = try_complete(pending, is_acks_all) {
        return result;
    }
    let waiter = Waiter::new();
    let completion = async {
        loop {
            pending.partition.waiters.register(&waiter, WakeOn::Commits);
            if let Some(result) = try_complete(pending, is_acks_all) {
                return result;
            }
            waiter.progress().await;
            if let Some(result) = try_complete(pending, is_acks_all) {
                return result;
            }
        }
    };
    tokio::time::timeout_at(deadline, completion).await.unwrap_or(Err(ErrorCode::RequestTimedOut))
}
