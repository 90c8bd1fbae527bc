//! Moves the records that a mirror has given up to the trash, and corrects the checkpoints.

use std::sync::Arc;

use apply_plan::mirror::{MirroredReplica, Truncation};
use log::checkpoint::{HIGH_WATERMARK, LOG_START, RECOVERY_POINT};
use model::Offset;

use crate::partitions::checkpoint;
use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;

/// Applies those of `truncations` that are pending.
pub(super) async fn truncate(plane: &Arc<PlaneState>, truncations: &[Truncation]) {
    let if_pending = |truncation: &Truncation| {
        let partition = plane.partition(truncation.key)?;
        let state = partition.peek();
        let log = state.log.as_ref()?;
        let replica = MirroredReplica {
            end: log.end_offset(),
            last_epoch: log.last_fetched_epoch(),
            is_leading: state.is_leader_in(truncation.leader_epoch),
        };
        truncation.is_pending(&replica).then(|| (partition.clone(), truncation.offset))
    };
    let pending: Vec<_> = truncations.iter().filter_map(if_pending).collect();
    if pending.is_empty() {
        return;
    }
    let work = move || pending.iter().for_each(|(partition, offset)| truncate_log(partition, *offset));
    plane.options.blocking.run(work).await;
    for name in [LOG_START, RECOVERY_POINT, HIGH_WATERMARK] {
        checkpoint::rewrite_invalid(plane, name).await;
    }
}

fn truncate_log(partition: &Partition, offset: Offset) {
    let mut state = partition.write();
    state.replica.go_offline();
    let is_compacted = state.settings.topic.cleanup.compact;
    let Some(log) = &mut state.log else { return };
    let truncated = log.safe_truncation(offset, is_compacted).and_then(|offset| {
        let end = log.end_offset();
        tracing::warn!(partition = %partition.name, from = %end, to = %offset, "truncating a mirrored log to match its source");
        log.truncate_follower(offset, end)
    });
    if let Err(error) = truncated {
        tracing::error!(partition = %partition.name, %error, "cannot truncate the log");
        state.fail();
    }
}
