//! Removes the records of a mirrored partition that an operator has given up, because its source has other ones.
//!
//! A replica does that before it leads in the truncation's leader epoch or a later one, so no leader's log is truncated.
//! Followers then find the divergence as after any election. The records go to the trash.

use std::sync::Arc;

use log::checkpoint::{HIGH_WATERMARK, LOG_START, RECOVERY_POINT};
use metadata::Image;
use model::{LeaderEpoch, Offset};

use crate::partitions::checkpoint;
use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;

/// Truncates those of `partitions` that this broker is about to lead, and that still have such records.
pub(super) async fn truncate(plane: &Arc<PlaneState>, image: &Image, partitions: &[Arc<Partition>]) {
    let truncation = |partition: &Arc<Partition>| {
        let (topic, index) = partition.key;
        let stored = image.mirrors().topic(topic).map(|_| image.mirrors().partition(topic, index))?;
        let offset = Offset::new(stored.pending_truncation()?);
        let state = partition.peek();
        let log = state.log.as_ref()?;
        let is_pending = image.partition(topic, index)?.leader == Some(plane.options.node)
            && log.end_offset() > offset
            && log.last_fetched_epoch() < Some(LeaderEpoch::new(stored.truncation_epoch))
            && !state.is_leader_in(image.partition(topic, index)?.leader_epoch);
        is_pending.then(|| (partition.clone(), offset))
    };
    let pending: Vec<_> = partitions.iter().filter_map(truncation).collect();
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
