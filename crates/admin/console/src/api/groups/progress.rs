//! Finds the committed offsets that do not advance although records are waiting.
//!
//! The protocol has no commit time, so this needs two observations. The earlier one is either the coordinator's sample,
//! or the user's previous request. That one also saves reading the same timestamps again. Each user has separate entries.

use std::collections::BTreeMap;

use client::groups::lag::{FirstRecord, PartitionLag};
use client::groups::observe::Group;
use client::offsets::NamedPartition;
use locks::Mutex;
use private_rpc::diagnosis::CommitPosition;

use crate::caller::CacheKey;
use crate::statistics::LagHistory;
use crate::sync::lock;

/// The number of partitions in all entries, which need about 10 MiB. The least recently used entries are removed.
const PARTITIONS_MAX: usize = 50_000;
/// The number of entries.
const ENTRIES_MAX: usize = 256;
/// The time after which an observation is not compared anymore.
const AGE_MAX_MS: i64 = 15 * 60_000;
/// The time for which a group counts as committing after an offset has moved.
const ADVANCED_MS: i64 = 60_000;

/// The last observation of each group by each user.
#[derive(Default)]
pub(super) struct Observations(Mutex<BTreeMap<(CacheKey, String), Observation>>);

#[derive(Default)]
struct Observation {
    at_ms: i64,
    partitions: BTreeMap<NamedPartition, PartitionLag>,
}

impl Observations {
    /// Compares the group with its last observation. Returns whether a committed offset has advanced recently.
    pub fn compare(&self, user: CacheKey, group: &mut Group, now_ms: i64) -> bool {
        let all = lock(&self.0);
        let last = all.get(&(user, group.id.clone())).filter(|it| now_ms - it.at_ms < AGE_MAX_MS);
        let mut has_advanced = false;
        for partition in group.partitions.values_mut() {
            let earlier = last.and_then(|it| it.partitions.get(&partition.id));
            has_advanced |= earlier.is_some_and(|it| it.committed < partition.committed);
            carry_over(earlier, partition, now_ms);
        }
        has_advanced && last.is_some_and(|it| now_ms - it.at_ms < ADVANCED_MS)
    }

    /// Stores the group's current state.
    pub fn store(&self, user: CacheKey, group: &Group, now_ms: i64) {
        if !group.has_offsets {
            return;
        }
        let partitions = group.partitions.clone();
        let mut all = lock(&self.0);
        all.retain(|_, it| now_ms - it.at_ms < AGE_MAX_MS);
        all.insert((user, group.id.clone()), Observation { at_ms: now_ms, partitions });
        while all.len() > ENTRIES_MAX
            || all.values().map(|it| it.partitions.len()).sum::<usize>() > PARTITIONS_MAX
        {
            let oldest = all.iter().min_by_key(|(_, it)| it.at_ms).map(|(key, _)| key.clone());
            all.remove(&oldest.expect("an empty map is within the limits"));
        }
    }
}

/// Returns the times with the sampled total lag since the committed offsets last moved back. A reset to earlier offsets
/// raises the lag, which says nothing about producers or members.
pub(super) fn samples_since_rewind(group: &Group, history: &LagHistory) -> Vec<(i64, i64)> {
    let mut later = group.partitions.values().filter_map(|it| it.committed).fold(0, i64::saturating_add);
    let mut samples = Vec::new();
    for ((time, lag), committed) in
        history.times.iter().zip(&history.total.records).zip(&history.total.committed).rev()
    {
        if *committed > Some(later) {
            break;
        }
        later = committed.unwrap_or(later);
        samples.extend(lag.map(|lag| (*time, lag)));
    }
    samples.reverse();
    samples
}

/// Extends the waiting times with the offsets that the coordinator sampled, and the samples of the total lag. Returns
/// whether an offset has advanced recently.
pub(super) fn add_positions(
    group: &mut Group,
    positions: &BTreeMap<(String, i32), CommitPosition>,
    samples: &[(i64, i64)],
    now_ms: i64,
) -> bool {
    // An offset is also unchanged while there is nothing to consume, and a new record may have an old timestamp.
    let lag_since_ms =
        samples.iter().rev().take_while(|(_, lag)| *lag > 0).last().map_or(now_ms, |(at, _)| *at);
    let mut has_advanced = false;
    for position in positions.values() {
        let id = NamedPartition::new(position.topic.as_str(), position.partition);
        let Some(partition) = group.partitions.get_mut(&id) else { continue };
        let is_unchanged = partition.committed == Some(position.offset);
        has_advanced |= partition.committed > Some(position.offset)
            || is_unchanged && position.has_moved && now_ms - position.since < ADVANCED_MS;
        if let (true, FirstRecord::At(timestamp)) = (is_unchanged, partition.first_record) {
            let since_ms = position.since.max(timestamp).max(lag_since_ms);
            partition.waiting_since_ms = partition.waiting_since_ms.map(|own| own.min(since_ms));
        }
    }
    has_advanced
}

fn carry_over(earlier: Option<&PartitionLag>, partition: &mut PartitionLag, now_ms: i64) {
    if !partition.has_lag() {
        return;
    }
    // A marker that waited is not a record that waited. A share group can progress beyond an unchanged start offset.
    let unchanged = earlier.filter(|it| {
        it.committed == partition.committed && !it.has_only_markers() && it.records() <= partition.records()
    });
    partition.waiting_since_ms = Some(unchanged.and_then(|it| it.waiting_since_ms).unwrap_or(now_ms));
    let position = |it: &PartitionLag| it.committed.max(it.start);
    if let Some(earlier) = earlier.filter(|it| position(it) == position(partition)) {
        partition.first_record = earlier.first_record;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes a partition at the time 100 and again at 200, each time with its start, committed and end offset.
    fn check(first: [i64; 3], record: FirstRecord, second: [i64; 3], expected: (Option<i64>, Option<i64>)) {
        let observed = |[start, committed, end]: [i64; 3]| PartitionLag {
            start: Some(start),
            committed: Some(committed),
            end: Some(end),
            ..PartitionLag::new(NamedPartition::new("t", 0))
        };
        let (mut earlier, mut later) = (observed(first), observed(second));
        carry_over(None, &mut earlier, 100);
        earlier.first_record = record;
        carry_over(Some(&earlier), &mut later, 200);
        assert_eq!((later.waiting_since_ms, later.age_ms(200)), expected, "{first:?} {second:?}");
    }

    #[test]
    fn records_wait_since_they_were_first_seen_at_the_same_offset() {
        check([0, 5, 9], FirstRecord::At(50), [0, 5, 20], (Some(100), Some(150)));
        check([0, 5, 9], FirstRecord::At(50), [0, 6, 20], (Some(200), None));
        check([0, 5, 9], FirstRecord::At(50), [7, 5, 20], (Some(100), None));
        check([0, 5, 5], FirstRecord::Unknown, [0, 5, 6], (Some(200), None));
        check([0, 5, 6], FirstRecord::NoneBefore(6), [0, 5, 8], (Some(200), None));
        check([0, 5, 9], FirstRecord::At(50), [0, 9, 9], (None, Some(0)));
    }

    #[test]
    fn samples_before_a_reset_to_earlier_offsets_are_ignored() {
        let mut history = LagHistory { times: vec![1, 2, 3, 4], ..LagHistory::default() };
        history.total.records = vec![Some(0), Some(90), None, Some(70)];
        history.total.committed = vec![Some(100), Some(10), None, Some(30)];
        for (committed, expected) in [(30, &[(2, 90), (4, 70)][..]), (29, &[])] {
            let mut group = Group::default();
            group.partition(&NamedPartition::new("t", 0)).committed = Some(committed);
            assert_eq!(samples_since_rewind(&group, &history), expected);
        }
    }

    #[test]
    fn sampled_offset_extends_the_wait_only_as_far_as_a_record_is_known_to_have_waited() {
        let check = |offset: i64, record: FirstRecord, samples: &[(i64, i64)], expected: i64| {
            let mut group = Group::default();
            let it = group.partition(&NamedPartition::new("t", 0));
            (it.committed, it.first_record, it.waiting_since_ms) = (Some(5), record, Some(900));
            let position =
                CommitPosition { topic: "t".to_owned(), partition: 0, offset, since: 200, has_moved: false };
            add_positions(&mut group, &BTreeMap::from([(("t".to_owned(), 0), position)]), samples, 900);
            let since = group.partitions.values().next().and_then(|it| it.waiting_since_ms);
            assert_eq!(since, Some(expected), "{offset} {record:?} {samples:?}");
        };
        check(5, FirstRecord::At(0), &[(100, 1)], 200);
        check(5, FirstRecord::At(300), &[(100, 1)], 300);
        check(5, FirstRecord::At(0), &[(100, 1), (300, 0), (400, 1)], 400);
        check(5, FirstRecord::Unknown, &[(100, 1)], 900);
        check(4, FirstRecord::At(0), &[(100, 1)], 900);
    }
}
