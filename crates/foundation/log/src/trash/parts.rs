//! Splits entries into the parts that eviction erases, and orders them.
//!
//! An entry whose log continued after it has a part for each segment, because it may have the records of days.
//!
//! Invariant: within one rank, the parts of a log are in the order of their offsets.

use std::borrow::Cow;
use std::cell::LazyCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;

use model::{Offset, Timestamp, TrashCause};
use removal::TrashedRecords;

use super::entry::{OVERHEAD_BYTES, SegmentFacts};
use super::{Entry, Trash};
use crate::segment::{LOG_SUFFIX, parse_name};

/// The unit of eviction: a whole entry, or its records up to the end of one of its segments.
pub(super) struct Part<'a, R> {
    /// The index of its trash.
    pub dir: usize,
    pub entry: &'a Entry,
    pub end: Offset,
    pub bytes: u64,
    pub rank: R,
    time: Timestamp,
    /// The size of this part, and of the later ones of its log with the same rank.
    remaining_bytes: u64,
}

/// The facts on which the parts of an entry depend.
struct EntryFacts<'a> {
    segment_ends: Cow<'a, BTreeMap<Offset, SegmentFacts>>,
    /// See [`TrashedRecords::bytes_after`].
    bytes_after: u64,
    /// The offset below which a later command would have deleted its records.
    deleted_end: Offset,
}

/// Sorts `parts` by rank and time. The entries that one clock or config has caused count as one removal, whose largest log
/// gives way first, so that a busy log does not displace the others.
pub(super) fn sort<R: Copy + Ord>(parts: &mut [Part<'_, R>]) {
    let removal = |it: &Part<'_, R>| {
        let reason = &it.entry.reason;
        reason.is_shared_by_logs().then(|| (it.rank, reason.cause.name(), reason.detail.to_string()))
    };
    let mut first_times = BTreeMap::new();
    for (removal, time) in parts.iter().filter_map(|it| Some((removal(it)?, it.time))) {
        let first = first_times.entry(removal).or_insert(time);
        *first = time.min(*first);
    }
    for part in parts.iter_mut() {
        part.time = removal(part).map_or(part.time, |it| first_times[&it]);
    }
    let mut logs = BTreeMap::<_, Vec<_>>::new();
    for part in parts.iter_mut().filter(|it| it.entry.is_part()) {
        let Entry { partition, topic_id, last_of_log, reason, .. } = part.entry;
        logs.entry((part.dir, partition, topic_id, last_of_log, reason.cause.advances_start(), part.rank))
            .or_default()
            .push(part);
    }
    for mut of_log in logs.into_values() {
        of_log.sort_by_key(|it| it.end);
        let (mut latest, mut remaining_bytes) = (of_log[0].time, of_log.iter().map(|it| it.bytes).sum());
        for part in of_log {
            latest = part.time.max(latest);
            (part.time, part.remaining_bytes) = (latest, remaining_bytes);
            remaining_bytes -= part.bytes;
        }
    }
    parts.sort_by_key(|it| (it.rank, it.time, Reverse(it.remaining_bytes), it.entry.start, it.end));
}

impl Trash {
    /// Returns the parts of the `entries` of one partition. This trash has the index `dir`.
    pub(super) fn parts<'a, R: Copy + Ord>(
        &self,
        dir: usize,
        entries: &'a [Entry],
        order: &impl Fn(&Entry, TrashedRecords) -> (R, Timestamp),
    ) -> Vec<Part<'a, R>> {
        // This reads the log's directory, which only `retention.bytes` needs.
        let live = LazyCell::new(|| self.segment_sizes(&self.log_dir.join(entries[0].partition.to_string())));
        let is_limited =
            |it: &Entry| it.precedes_log() && it.reason.kept_by.is_some_and(|it| it.bytes.is_some());
        // The size that the log would have after `entry`, had nothing been removed early.
        let bytes_after = |entry: &Entry| -> u64 {
            let trashed = entries.iter().filter(|it| it.topic_id == entry.topic_id && is_limited(it));
            let all = trashed.map(|it| (it.start, it.bytes)).chain(live.iter().copied());
            all.filter(|(start, _)| *start >= entry.end).map(|(_, bytes)| bytes).sum()
        };
        let deleted_end = |entry: &Entry| {
            let deletions =
                entries.iter().filter(|it| it.topic_id == entry.topic_id && it.reason.is_deletion());
            deletions.map(|it| it.end).fold(entry.deleted_end, Offset::max)
        };
        let parts = |entry: &'a Entry| {
            let facts = EntryFacts {
                segment_ends: self.segment_ends(entry),
                bytes_after: if is_limited(entry) { bytes_after(entry) } else { 0 },
                deleted_end: if entry.reason.is_shared_by_logs() { deleted_end(entry) } else { Offset::ZERO },
            };
            split(dir, entry, &facts, order)
        };
        let mut by_entry: Vec<_> = entries.iter().map(parts).collect();
        let ranks: Vec<_> =
            by_entry.iter().filter_map(|it| it.last()).map(|it| (it.rank, it.entry)).collect();
        for (parts, (own, entry)) in by_entry.iter_mut().zip(&ranks) {
            let highest = self.highest_rank((*own, entry), &ranks);
            if highest > *own {
                parts.iter_mut().for_each(|it| it.rank = highest);
            }
        }
        by_entry.into_iter().flatten().collect()
    }

    /// Returns [`Entry::segment_ends`]. Compaction adds to both ends of its entry and omits empty segments, so that has
    /// none stored.
    fn segment_ends<'a>(&self, entry: &'a Entry) -> Cow<'a, BTreeMap<Offset, SegmentFacts>> {
        if entry.reason.cause != TrashCause::CompactionChanged {
            return Cow::Borrowed(&entry.segment_ends);
        }
        let mut sizes = self.segment_sizes(&entry.path);
        sizes.sort();
        Cow::Owned(
            sizes.windows(2).map(|it| (it[1].0, SegmentFacts { bytes: it[0].1, newest: None })).collect(),
        )
    }

    /// Returns the base offset and the size of each segment in `dir`.
    fn segment_sizes(&self, dir: &Path) -> Vec<(Offset, u64)> {
        let measure =
            |name: &str| Some((parse_name(name, LOG_SUFFIX)?, self.disk().file_len(&dir.join(name)).ok()?));
        self.disk().list(dir).unwrap_or_default().iter().filter_map(|it| measure(&it.name)).collect()
    }
}

/// Returns the parts of `entry`. None has a lower rank than an earlier one.
fn split<'a, R: Copy + Ord>(
    dir: usize,
    entry: &'a Entry,
    facts: &EntryFacts<'_>,
    order: &impl Fn(&Entry, TrashedRecords) -> (R, Timestamp),
) -> Vec<Part<'a, R>> {
    let (mut parts, mut rest) = (Vec::<Part<'a, R>>::new(), entry.bytes);
    let mut add = |end, bytes, newest, bytes_after| {
        let (rank, time) =
            order(entry, TrashedRecords { newest, bytes_after, is_deleted: end <= facts.deleted_end });
        let rank = parts.last().map_or(rank, |previous| previous.rank.max(rank));
        parts.push(Part { dir, entry, end, bytes, rank, time, remaining_bytes: bytes });
    };
    for (end, segment) in
        facts.segment_ends.iter().filter(|(end, _)| entry.start < **end && **end < entry.end)
    {
        rest = rest.saturating_sub(segment.bytes);
        add(*end, segment.bytes, segment.newest, facts.bytes_after + rest);
    }
    let newest = facts.segment_ends.range(entry.end..).next().and_then(|(_, it)| it.newest);
    add(entry.end, rest.max(OVERHEAD_BYTES), newest, facts.bytes_after);
    parts
}
