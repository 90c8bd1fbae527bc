//! Groups trash entries by topic ID and cause, so that a topic with thousands of partitions is one row.

use std::collections::{BTreeMap, BTreeSet};

use model::{TopicId, TrashCause};
use record_schemas::diagnosis::{RestorableTopic, TrashEntry, TrashListing};
use serde::Serialize;

/// The entries of one topic that have one cause.
#[derive(Serialize)]
pub(super) struct Group {
    pub topic: String,
    /// `None` if the log had no topic ID.
    topic_id: Option<String>,
    pub cause: String,
    /// Whether it is a deleted topic that can be restored as a whole.
    is_deleted_topic: bool,
    #[serde(flatten)]
    pub amount: Amount,
    /// The time of the latest entry, which `principal` and `detail` describe.
    pub time: i64,
    /// The earliest expiry of an entry.
    pub expires_at: Option<i64>,
    principal: Option<String>,
    detail: String,
}

/// The extent of some entries.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Amount {
    entries: usize,
    partitions: usize,
    /// The offsets that at least one replica has.
    pub records: i64,
    /// The size of all replicas and remote segments.
    pub size_bytes: i64,
}

/// Returns the groups, and one for each deleted topic even if no reachable broker has an entry of it.
pub(super) fn groups(listing: &TrashListing) -> Vec<Group> {
    let mut members: BTreeMap<_, Vec<&TrashEntry>> = BTreeMap::new();
    let deleted: BTreeMap<_, _> = listing
        .deleted_topics
        .iter()
        .map(|it| ((it.topic.as_str(), it.topic_id, TrashCause::TopicDeleted.name()), it))
        .collect();
    members.extend(deleted.keys().map(|key| (*key, Vec::new())));
    let leaders = LeaderCauses::new(&listing.entries);
    for entry in &listing.entries {
        members.entry((entry.topic.as_str(), entry.topic_id, leaders.cause(entry))).or_default().push(entry);
    }
    members.iter().map(|(key, entries)| Group::new(*key, entries, deleted.get(key).copied())).collect()
}

/// The entries that say why each partition's log start offset advanced, which those of followers do not.
pub(super) struct LeaderCauses<'a>(BTreeMap<(TopicId, i32), Vec<&'a TrashEntry>>);

impl<'a> LeaderCauses<'a> {
    pub(super) fn new(entries: &'a [TrashEntry]) -> Self {
        let is_leaders = |cause: TrashCause| cause.advances_start() && cause != TrashCause::FollowedLeader;
        let mut partitions: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for entry in entries.iter().filter(|it| TrashCause::from_name(&it.cause).is_some_and(is_leaders)) {
            partitions.entry((entry.topic_id, entry.partition)).or_default().push(entry);
        }
        Self(partitions)
    }

    /// Returns the entry's cause. A follower's entry has that of a leader's entry with some of the same offsets.
    pub(super) fn cause(&self, entry: &'a TrashEntry) -> &'a str {
        let is_followers = entry.cause == TrashCause::FollowedLeader.name();
        let leaders = self.0.get(&(entry.topic_id, entry.partition)).filter(|_| is_followers);
        let overlaps =
            |it: &&TrashEntry| it.start_offset < entry.end_offset && entry.start_offset < it.end_offset;
        &leaders.into_iter().flatten().copied().find(overlaps).unwrap_or(entry).cause
    }
}

impl Group {
    fn new(
        (topic, id, cause): (&str, TopicId, &str),
        entries: &[&TrashEntry],
        deleted: Option<&RestorableTopic>,
    ) -> Self {
        let latest = entries.iter().filter(|it| it.cause == cause).max_by_key(|it| it.time);
        let expiries = entries.iter().map(|it| it.expires_at).chain(deleted.map(|it| it.expires_at));
        let principal = deleted.map(|it| &it.principal).or(latest.map(|it| &it.principal));
        let mut amount = Amount::of(entries.iter().copied());
        amount.partitions = deleted.map_or(amount.partitions, |it| it.partitions.unsigned_abs() as usize);
        Self {
            topic: topic.to_owned(),
            topic_id: (!id.is_zero()).then(|| id.to_string()),
            cause: cause.to_owned(),
            is_deleted_topic: deleted.is_some(),
            amount,
            time: deleted.map(|it| it.time).or(latest.map(|it| it.time)).unwrap_or_default(),
            expires_at: expiries.filter(|time| *time >= 0).min(),
            principal: principal.filter(|it| !it.is_empty()).cloned(),
            detail: latest.map(|it| it.detail.clone()).unwrap_or_default(),
        }
    }
}

impl Amount {
    pub(super) fn of<'a>(entries: impl IntoIterator<Item = &'a TrashEntry>) -> Self {
        let mut amount = Self::default();
        let mut ranges: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for it in entries {
            amount.entries += 1;
            amount.size_bytes = amount.size_bytes.saturating_add(it.bytes.max(0));
            let partition = ranges.entry((&it.topic, it.topic_id, it.partition)).or_default();
            partition.insert((it.start_offset, it.end_offset));
        }
        amount.partitions = ranges.len();
        for partition in ranges.values() {
            let mut counted_to = 0;
            for &(start, end) in partition {
                let added = end.saturating_sub(start.max(counted_to)).max(0);
                amount.records = amount.records.saturating_add(added);
                counted_to = counted_to.max(end);
            }
        }
        amount
    }
}

#[cfg(test)]
mod tests {
    use record_schemas::diagnosis::{TrashEntry, TrashListing};

    use super::groups;

    /// Takes entries as partition, offsets and cause, and expects the cause, records and entries of each group.
    fn check(entries: &[(i32, i64, i64, &str)], expected: &[(&str, i64, usize)]) {
        let entries = entries.iter().map(|&(partition, start_offset, end_offset, cause)| TrashEntry {
            partition,
            start_offset,
            end_offset,
            cause: cause.to_owned(),
            ..TrashEntry::default()
        });
        let groups = groups(&TrashListing { entries: entries.collect(), ..TrashListing::default() });
        let actual = groups.iter().map(|it| (it.cause.as_str(), it.amount.records, it.amount.entries));
        assert_eq!(actual.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_record_counts_once_however_many_replicas_have_it() {
        let entries = [(0, 0, 10, "stray"), (0, 2, 4, "stray"), (0, 5, 12, "stray"), (0, 20, 21, "stray")];
        check(&entries, &[("stray", 13, 4)]);
        check(&[(0, 0, 10, "stray"), (1, 0, 10, "stray")], &[("stray", 20, 2)]);
    }

    #[test]
    fn a_followers_entry_joins_the_leaders_that_has_its_offsets() {
        check(
            &[
                (0, 0, 5, "records-deleted"),
                (0, 5, 9, "retention-changed"),
                (0, 5, 9, "followed-leader"),
                (1, 0, 3, "followed-leader"),
            ],
            &[("followed-leader", 3, 1), ("records-deleted", 5, 1), ("retention-changed", 4, 2)],
        );
    }
}
