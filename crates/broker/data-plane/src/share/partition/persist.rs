//! Persists acknowledgements and other state changes through the share coordinator, one write at a time.

use std::sync::Arc;

use model::ErrorCode;
use share_partition::{DeliveryState, DlqCause, StateUpdate};

use crate::partitions::traffic::TrafficCounter;
use crate::share::partition::{ServingState, SharePartitionRuntime, SharePhase};
use crate::share::persister::{ShareState, StateBatch};

/// Kafka's codes for the delivery state of a record.
const AVAILABLE: i8 = 0;
const ACKNOWLEDGED: i8 = 2;
const ARCHIVING: i8 = 3;
const ARCHIVED: i8 = 4;

/// Decodes a persisted delivery state, or returns `None` for an invalid code. The reason for archiving is not
/// persisted, so it is derived from the delivery count.
pub fn decode_state(code: i8, is_limit_reached: bool) -> Option<DeliveryState> {
    match code {
        AVAILABLE => Some(DeliveryState::Available),
        ACKNOWLEDGED => Some(DeliveryState::Acknowledged),
        ARCHIVING => Some(DeliveryState::Archiving(if is_limit_reached {
            DlqCause::DeliveryLimitReached
        } else {
            DlqCause::Rejected
        })),
        ARCHIVED => Some(DeliveryState::Archived),
        _ => None,
    }
}

/// Starts a write, unless one is in progress or nothing has changed.
pub fn start_if_needed(share_partition: &Arc<SharePartitionRuntime>) {
    let next = match &mut *share_partition.phase() {
        SharePhase::Serving(serving) => next(serving),
        _ => None,
    };
    let Some(first) = next else { return };
    let (owner, stop) = (share_partition.clone(), share_partition.plane.stop.clone());
    share_partition.spawn(async move {
        tokio::select! {
            () = write_updates(&owner, first) => {}
            () = stop.cancelled() => {}
        }
    });
}

async fn write_updates(share_partition: &Arc<SharePartitionRuntime>, first: (StateUpdate, ShareState)) {
    let mut next = Some(first);
    while let Some((update, state)) = next {
        let result = share_partition
            .services
            .persister
            .write(share_partition.key.clone(), share_partition.epoch, state)
            .await;
        if let Err(code) = result {
            let (group, partition) = (&share_partition.key.group, &share_partition.partition.name);
            tracing::warn!(group, %partition, error = code.name(), "cannot persist the state of a share partition");
        }
        next = complete_write(share_partition, &update, result);
    }
}

/// Returns the next update to write.
fn next(serving: &mut ServingState) -> Option<(StateUpdate, ShareState)> {
    let update = serving.records.start_persist()?;
    let batches = update.batches.iter().map(|batch| StateBatch {
        first: batch.range.start,
        last: batch.range.end.plus(-1),
        delivery_state: match batch.delivery_state {
            DeliveryState::Available => AVAILABLE,
            DeliveryState::Acknowledged => ACKNOWLEDGED,
            DeliveryState::Archiving(_) => ARCHIVING,
            DeliveryState::Archived => ARCHIVED,
        },
        delivery_count: batch.delivery_count,
    });
    let state = ShareState {
        state_epoch: serving.state_epoch,
        start_offset: Some(update.start),
        delivery_complete_count: i32::try_from(update.delivery_complete_count).ok(),
        batches: batches.collect(),
    };
    Some((update, state))
}

/// Completes the requests that waited for a write, and returns the next update.
fn complete_write(
    share_partition: &Arc<SharePartitionRuntime>,
    update: &StateUpdate,
    result: Result<(), ErrorCode>,
) -> Option<(StateUpdate, ShareState)> {
    let limits = share_partition.settings().limits;
    let now = share_partition.plane.options.clock.now();
    let mut phase = share_partition.phase();
    let SharePhase::Serving(serving) = &mut *phase else { return None };
    serving.records.complete_persist(now, result.is_ok(), &limits);
    if serving.is_closing {
        // A failed write returns records to members that have no session any more.
        serving.records.release_all(&limits);
    }
    let member_result = result.map_err(error_for_member);
    for sender in serving.waiting.remove(&update.write_id).into_iter().flatten() {
        share_partition
            .partition
            .traffic
            .add(TrafficCounter::ShareAcknowledgeFailed, member_result.is_err().into());
        // The request may have been dropped.
        let _ = sender.send(member_result);
    }
    let next = match result {
        Err(code) if is_fatal(code) => {
            *phase = SharePhase::Failed(error_for_member(code));
            None
        }
        _ => {
            let next = next(serving);
            phase.close_if_done();
            next
        }
    };
    drop(phase);
    share_partition.flush_pending();
    share_partition.waiters.wake();
    next
}

/// Whether the error invalidates this leader's copy of the state.
fn is_fatal(code: ErrorCode) -> bool {
    use ErrorCode as E;
    matches!(
        code,
        E::FencedLeaderEpoch | E::FencedStateEpoch | E::GroupIdNotFound | E::UnknownTopicOrPartition
    )
}

/// Maps a coordinator error to the member's error code.
pub fn error_for_member(code: ErrorCode) -> ErrorCode {
    use ErrorCode as E;
    match code {
        E::NotCoordinator | E::CoordinatorNotAvailable | E::CoordinatorLoadInProgress => {
            E::CoordinatorNotAvailable
        }
        E::GroupIdNotFound | E::UnknownTopicOrPartition => code,
        E::FencedLeaderEpoch | E::FencedStateEpoch => E::NotLeaderOrFollower,
        _ => E::UnknownServerError,
    }
}
