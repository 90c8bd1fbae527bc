//! Keeps damaged entries out of the plan for deleted records.

use private_rpc::diagnosis::{RestorePlan, RestoredPartition, TrashEntry, TrashListing, TrashQuery};

use crate::{RestoreError, advances_start, by_partition, first_offset, overlaps, some_of};

/// Rejects a plan that uses a damaged entry while it ignores another copy. Returns a warning for any other that
/// uses one.
pub(crate) fn check(
    plan: &RestorePlan,
    listing: &TrashListing,
    query: &TrashQuery,
) -> Result<Option<String>, RestoreError> {
    let entries = by_partition(listing.entries.iter().filter(|it| it.topic_id == plan.topic_id));
    let (mut affected, mut ignores_copy) = (Vec::new(), !listing.unreachable.is_empty());
    for log in &plan.partitions {
        let entries = &entries[&log.partition];
        for broker in log.holders.iter().filter(|it| is_damaged(log, **it, entries)) {
            affected.push(format!("{} (broker {broker})", log.partition));
            let mut others = entries.iter().filter(|it| it.is_remote || !log.holders.contains(&it.broker_id));
            ignores_copy |= others.any(|it| overlaps(log, it));
        }
    }
    if affected.is_empty() {
        return Ok(None);
    }
    if ignores_copy && !query.allows_missing && query.entry_id.is_empty() {
        return Err(RestoreError::Damaged(plan.topic.clone(), some_of(&affected)));
    }
    Ok(Some(format!("These partitions return from a damaged copy: {}.", some_of(&affected))))
}

/// Reorders `candidates`, the best last, so that a damaged one yields to an intact copy of its offsets elsewhere.
pub(crate) fn prefer_intact(
    candidates: &[RestoredPartition],
    entries: &[&TrashEntry],
) -> Vec<RestoredPartition> {
    let intact = Vec::from_iter(candidates.iter().filter(|it| is_intact(it, entries)));
    let has_substitute = |log: &RestoredPartition| {
        let mut others = intact.iter().filter(|it| it.holders != log.holders || it.remote_start_offset >= 0);
        others.any(|it| first_offset(it) < log.end_offset && log.start_offset < it.end_offset)
    };
    let mut sorted = candidates.to_vec();
    sorted.sort_by_cached_key(|it| is_intact(it, entries) || !has_substitute(it));
    sorted
}

/// Whether `log` uses no damaged one of the partition's `entries`.
pub(crate) fn is_intact(log: &RestoredPartition, entries: &[&TrashEntry]) -> bool {
    !log.holders.iter().any(|broker| is_damaged(log, *broker, entries))
}

/// Whether `broker` would restore `log` from a damaged one of the partition's `entries`.
fn is_damaged(log: &RestoredPartition, broker: i32, entries: &[&TrashEntry]) -> bool {
    if let Some(only) = entries.iter().find(|it| it.id == log.entry_id && !advances_start(it)) {
        return only.lacks_records;
    }
    let mut damaged = entries.iter().filter(|it| it.lacks_records && it.broker_id == broker);
    damaged.any(|it| advances_start(it) && overlaps(log, it))
}
