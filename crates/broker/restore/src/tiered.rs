//! The remote segments' part of a plan. They stay in their folder, so they return only with their topic, or in place.

use metadata::PartitionRegistration;
use model::TrashCause;
use private_rpc::diagnosis::{RestoredPartition, TrashEntry};
use record_schemas::metadata::DeletedPartition;

use crate::from_entry;

/// The `start_offset` of a plan that leaves the local logs as they are.
const LOCAL_UNCHANGED: i64 = i64::MAX;

/// Whether the entry has remote segments that can return in place.
pub(crate) fn can_return(entry: &TrashEntry) -> bool {
    entry.is_remote
        && TrashCause::from_name(&entry.cause)
            .is_some_and(|it| it.advances_start() || it == TrashCause::TieringDisabled)
}

/// Adds the `remote` segments to the plan for a partition of a deleted topic.
///
/// A leader hides remote records that its log does not reach. So without a local copy that does, the partition starts
/// empty at their end, on the first replica for which `is_reachable` holds.
pub(crate) fn continue_topic(
    plan: RestoredPartition,
    remote: &TrashEntry,
    partition: &DeletedPartition,
    is_reachable: impl Fn(i32) -> bool,
) -> RestoredPartition {
    if !plan.is_available || remote.start_offset >= remote.end_offset {
        return plan;
    }
    if plan.end_offset >= remote.end_offset || plan.leader_epoch > remote.leader_epoch {
        let remote_start_offset = remote.start_offset.min(plan.start_offset);
        return RestoredPartition { remote_start_offset, bytes: plan.bytes + remote.bytes, ..plan };
    }
    let leader =
        partition.replicas.iter().copied().find(|node| is_reachable(*node)).unwrap_or(remote.broker_id);
    RestoredPartition {
        holders: vec![leader],
        entry_id: String::new(),
        start_offset: remote.end_offset,
        remote_start_offset: remote.start_offset,
        ..from_entry(remote)
    }
}

/// Plans the restore in place back to the `oldest` selected of a partition's `remote` entries. `extend` plans the local
/// logs, at least back to the given offset. Also returns the first offset that consumers will skip, if there is one.
pub(crate) fn in_place(
    partition: &PartitionRegistration,
    oldest: &TrashEntry,
    remote: &[&TrashEntry],
    extend: impl FnOnce(Option<i64>) -> Option<RestoredPartition>,
) -> Option<(RestoredPartition, Option<i64>)> {
    let mut returning: Vec<_> = remote.iter().filter(|it| it.end_offset > oldest.start_offset).collect();
    returning.sort_by_key(|it| it.start_offset);
    let reached =
        |end: i64, it: &&&TrashEntry| if it.start_offset <= end { it.end_offset.max(end) } else { end };
    let gap = oldest.has_gap.then(|| returning.iter().fold(oldest.end_offset, reached));
    // Local copies of remote records are not worth a smaller ISR.
    let is_useful = |it: &RestoredPartition| match gap {
        Some(gap) => it.start_offset <= gap,
        None => it.holders.len() == partition.isr.len() || it.start_offset < oldest.start_offset,
    };
    let local = extend(gap).filter(is_useful);
    let skipped = gap.filter(|_| local.is_none());
    let local = local.or_else(|| {
        let mut holders: Vec<i32> = partition.isr.iter().map(|it| it.get()).collect();
        holders.sort_by_key(|node| *node != oldest.broker_id);
        let unchanged =
            RestoredPartition { holders, start_offset: LOCAL_UNCHANGED, bytes: 0, ..from_entry(oldest) };
        oldest.is_contiguous.then_some(unchanged)
    })?;
    let plan = RestoredPartition {
        entry_id: String::new(),
        remote_start_offset: oldest.start_offset.min(local.start_offset),
        end_offset: returning.iter().map(|it| it.end_offset).fold(local.end_offset, i64::max),
        bytes: local.bytes + returning.iter().map(|it| it.bytes).sum::<i64>(),
        ..local
    };
    Some((plan, skipped))
}
