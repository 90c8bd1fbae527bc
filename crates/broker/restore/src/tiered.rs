//! The remote segments' part of a plan. They stay in their folder if they return with their topic or in place. A new topic
//! gets a copy.

use metadata::PartitionRegistration;
use model::TrashCause;
use private_rpc::diagnosis::{RestorePlan, RestoredPartition, TrashEntry};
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

/// Describes why the folder of a deleted topic's partition does not lead up to its `local` log. `remote` is `None` if the
/// folder cannot be read.
pub(crate) fn folder_problem(local: &RestoredPartition, remote: Option<&TrashEntry>) -> Option<String> {
    match remote {
        None => (local.start_offset != 0).then(|| "the storage cannot be read".to_owned()),
        Some(remote) if remote.has_gap => Some("the manifest or a segment is missing".to_owned()),
        Some(remote) => (remote.end_offset < local.start_offset)
            .then(|| format!("from offset {} up to offset {}", remote.end_offset, local.start_offset)),
    }
}

/// Adds the `remote` segments to the plan for a partition of a deleted topic.
///
/// A leader hides remote records that its log does not reach. So without a local copy that does, the partition starts
/// empty at their end, on the first replica for which `is_reachable` holds. They also replace a damaged copy that ends there.
pub(crate) fn continue_topic(
    (plan, is_damaged): (RestoredPartition, bool),
    remote: &TrashEntry,
    partition: &DeletedPartition,
    is_reachable: impl Fn(i32) -> bool,
) -> RestoredPartition {
    let leader =
        partition.replicas.iter().copied().find(|node| is_reachable(*node)).unwrap_or(remote.broker_id);
    if !plan.is_available || remote.start_offset >= remote.end_offset {
        // Only a partition with a holder stores its restore, without which no leader accepts the gap.
        let needs_holder = remote.has_gap && plan.holders.is_empty();
        return if needs_holder { RestoredPartition { holders: vec![leader], ..plan } } else { plan };
    }
    let is_replaced = is_damaged && !remote.has_gap && plan.end_offset == remote.end_offset;
    if (plan.end_offset >= remote.end_offset && !is_replaced) || plan.leader_epoch > remote.leader_epoch {
        if folder_problem(&plan, Some(remote)).is_some() {
            return plan;
        }
        let remote_start_offset = remote.start_offset.min(plan.start_offset);
        return RestoredPartition { remote_start_offset, bytes: plan.bytes + remote.bytes, ..plan };
    }
    RestoredPartition {
        holders: vec![leader],
        entry_id: String::new(),
        start_offset: remote.end_offset,
        remote_start_offset: remote.start_offset,
        accepts_gap: plan.accepts_gap,
        ..from_entry(remote)
    }
}

/// Plans the restore in place back to the `oldest` selected of a partition's `remote` entries. `extend` plans the local
/// logs, at least back to the given offset. Also describes each range of offsets that consumers will skip.
pub(crate) fn in_place(
    partition: &PartitionRegistration,
    oldest: &TrashEntry,
    remote: &[&TrashEntry],
    extend: impl FnOnce(Option<i64>) -> Option<RestoredPartition>,
) -> Option<(RestoredPartition, Vec<String>)> {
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
    let first_skipped = gap.filter(|_| local.is_none());
    let local = local.or_else(|| {
        let mut holders: Vec<i32> = partition.isr.iter().map(|it| it.get()).collect();
        holders.sort_by_key(|node| *node != oldest.broker_id);
        let unchanged =
            RestoredPartition { holders, start_offset: LOCAL_UNCHANGED, bytes: 0, ..from_entry(oldest) };
        oldest.is_contiguous.then_some(unchanged)
    })?;
    let end_offset = returning.iter().map(|it| it.end_offset).fold(local.end_offset, i64::max);
    let gaps = returning.iter().flat_map(|it| &it.gaps).map(|it| it.start..it.end.min(local.start_offset));
    let gaps: Vec<_> = gaps.filter(|it| !it.is_empty()).collect();
    let mut skipped: Vec<_> =
        gaps.iter().map(|it| format!("offsets {} to {}", it.start, it.end - 1)).collect();
    if skipped.is_empty() {
        // A leader of an earlier release reports only `has_gap`.
        skipped.extend(first_skipped.map(|offset| format!("from offset {offset}")));
    }
    let plan = RestoredPartition {
        entry_id: String::new(),
        remote_start_offset: oldest.start_offset.min(local.start_offset),
        end_offset,
        skipped_offsets: gaps.iter().map(|it| (it.end.min(end_offset) - it.start).max(0)).sum(),
        bytes: local.bytes + returning.iter().map(|it| it.bytes).sum::<i64>(),
        ..local
    };
    Some((plan, skipped))
}

/// Plans a new log for each contiguous run of remote entries among a partition's `entries`. One of the `local` plans
/// continues it if possible. Diverged records stand alone, because a local entry may be of another history.
pub(crate) fn copies(entries: &[&TrashEntry], local: &[RestoredPartition]) -> Vec<RestoredPartition> {
    let is_diverged = |it: &TrashEntry| {
        matches!(TrashCause::from_name(&it.cause), Some(TrashCause::Truncated | TrashCause::Obsolete))
    };
    let mut remote: Vec<&TrashEntry> = entries.iter().copied().filter(|it| it.is_remote).collect();
    remote.sort_by_key(|it| it.start_offset);
    let mut plans = Vec::new();
    for run in remote.chunk_by(|one, next| !is_diverged(one) && one.end_offset == next.start_offset) {
        let (first, last) = (run[0], run[run.len() - 1]);
        let continuing = local
            .iter()
            .filter(|it| !is_diverged(last) && (it.start_offset..=it.end_offset).contains(&last.end_offset));
        let end = last.segment_end_offset;
        let log = match continuing.max_by_key(|it| (it.leader_epoch, it.end_offset, -it.start_offset)) {
            Some(log) if log.start_offset <= first.start_offset => continue,
            Some(log) => log.clone(),
            None => RestoredPartition { start_offset: end, end_offset: end, bytes: 0, ..from_entry(last) },
        };
        plans.push(RestoredPartition {
            remote_start_offset: first.start_offset,
            // The path is CLUSTER/FOLDER/PARTITION.
            source_folder: first.path.rsplit('/').nth(1).unwrap_or_default().to_owned(),
            diverged_at: if is_diverged(first) { first.time } else { 0 },
            bytes: log.bytes + run.iter().map(|it| it.bytes).sum::<i64>(),
            ..log
        });
    }
    plans
}

/// Completes the plan for a new topic that is tiered, because some of its partitions copy remote records.
pub(crate) fn complete_copies(plan: &mut RestorePlan) {
    if plan.partitions.iter().all(|it| it.source_folder.is_empty()) {
        return;
    }
    for partition in &mut plan.partitions {
        // The others have nothing in the remote storage before their local logs.
        partition.accepts_gap = partition.source_folder.is_empty();
        if partition.start_offset == partition.end_offset {
            partition.entry_id.clear();
        }
    }
    plan.warnings.push("The leaders serve the remote records once they have copied them.".to_owned());
}
