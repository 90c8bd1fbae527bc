//! Serves the state and the batches of a replica for the repair of another one.

use std::ops::Range;

use log::LogError;
use log::integrity::{RepairRead, VerifyOptions};
use model::{ErrorCode, Offset, PartitionIndex};
use private_rpc::operations::{ReadForRepair, Rejection, RepairSourceRead};

use super::local::{LocalReplica, OFFLINE, source_state};
use crate::DataPlane;
use crate::integrity::peer_fetch::READ_BYTES;

impl DataPlane {
    /// Handles the operation. After a failed read, the replica verifies that segment.
    pub async fn read_for_repair(&self, request: ReadForRepair) -> Result<RepairSourceRead, Rejection> {
        let local =
            LocalReplica::find(&self.plane, (request.topic_id, PartitionIndex::new(request.partition)))?;
        let (offsets, failed) = (request.offsets.offsets(), |it: String| (ErrorCode::KafkaStorageError, it));
        let verifies = request.verifies && !offsets.is_empty();
        if verifies {
            local.verify(offsets.start).await.map_err(failed)?;
        }
        local.blocking(move |local| read(local, offsets, verifies)).await.map_err(failed)
    }
}

fn read(
    local: &LocalReplica,
    Range { start, mut end }: Range<Offset>,
    is_verified: bool,
) -> Result<RepairSourceRead, String> {
    let mut state = local.partition.peek();
    let mut response = RepairSourceRead { batches_end: start.get(), ..source_state(&state).ok_or(OFFLINE)? };
    if start >= end {
        return Ok(response);
    }
    let now = local.plane.options.clock.now();
    state.used_at = Some(now);
    state.repair.pause_compaction(now);
    let log = state.log.as_mut().ok_or(OFFLINE)?;
    if is_verified {
        // No digest proves this repair, so it would copy the gap.
        log.check_gaps_decided(start..start.next()).map_err(|it| it.to_string())?;
    }
    // A read in a gap must not continue in the next segment, which may be unverified.
    if let Some(segment) = log.begin_verify(start, VerifyOptions::default()) {
        end = end.min(segment.offsets().end);
        response.verified_end = if is_verified { segment.offsets().end.get() } else { 0 };
    }
    let located = log.read_for_repair(start..end, READ_BYTES);
    drop(state);
    let read = located.and_then(RepairRead::read);
    // A truncation may have put other batches at the same position.
    let current = source_state(&local.partition.peek()).ok_or(OFFLINE)?;
    match read {
        _ if current.revision != response.revision => {
            Ok(RepairSourceRead { batches_end: start.get(), ..current })
        }
        Ok((batches, end)) => Ok(RepairSourceRead { batches, batches_end: end.get(), ..response }),
        Err(LogError::Damaged { .. } | LogError::OutOfRange { .. }) => Ok(response),
        Err(error) => {
            local.plane.suspect(local.partition.key, start);
            Err(error.to_string())
        }
    }
}
