//! Computes the records of one log that a rule would delete, from its files and without changing them.
//!
//! The broker may be running. A segment that cannot be read counts as old, which can only widen the hold.

use std::io;

use config::TopicConfig;
use disk::{Disk, OpenMode};
use log::deletion_hold::{DeletionKind, DeletionRule};
use model::Offset;

use crate::inventory::{ReplicaInventory, last_indexed_position, read_header, segment_path};

const TIME_ENTRY_BYTES: u64 = 12;

/// The files of one log.
pub struct LogFiles<'a> {
    pub disk: &'a dyn Disk,
    pub inventory: ReplicaInventory,
    /// The log start offset.
    pub start: Offset,
    /// The cleaner's checkpoint, or 0.
    pub cleaned: Offset,
    /// The time until which the broker ran, in milliseconds.
    pub ran_until_ms: i64,
}

/// A segment with records above the log start offset.
#[derive(Clone, Copy)]
pub struct SegmentSpan {
    pub base: Offset,
    pub end: Offset,
    pub bytes: u64,
}

impl LogFiles<'_> {
    /// Returns the segments in order.
    pub fn segments(&self) -> Vec<SegmentSpan> {
        let all = &self.inventory.segments;
        let ends = all.keys().skip(1).chain([&self.inventory.end]);
        let spans = all.iter().zip(ends).map(|((&base, &bytes), &end)| SegmentSpan { base, end, bytes });
        spans.filter(|it| it.bytes > 0 && it.end > it.base.max(self.start)).collect()
    }

    /// Returns those of `segments` that `rule` deletes or compacts at `time_ms`.
    pub fn due(
        &self,
        mut segments: Vec<SegmentSpan>,
        rule: &DeletionRule,
        config: &TopicConfig,
        time_ms: i64,
    ) -> Vec<SegmentSpan> {
        let is_older =
            |segment: &SegmentSpan, age_ms| !self.has_newer(segment, time_ms.saturating_sub_unsigned(age_ms));
        let count = match rule.kind {
            DeletionKind::Age => segments.iter().take_while(|it| is_older(it, rule.limit)).count(),
            DeletionKind::Size => {
                let mut rest = total_bytes(&segments);
                let is_excess = |segment: &&SegmentSpan| {
                    rest -= segment.bytes;
                    rest >= rule.limit
                };
                segments.iter().take_while(is_excess).count()
            }
            DeletionKind::Compaction => {
                let active = self.inventory.segments.keys().next_back();
                let is_cleanable = |it: &&SegmentSpan| {
                    Some(&it.base) != active
                        && (it.end <= self.cleaned || rule.limit == 0 || is_older(it, rule.limit))
                };
                let cleanable = &segments[..segments.iter().take_while(is_cleanable).count()];
                let dirty = &cleanable[cleanable.partition_point(|it| it.end <= self.cleaned)..];
                let lag_max_ms = u64::try_from(config.compaction_lag_max.as_millis()).unwrap_or(u64::MAX);
                let is_due = total_bytes(dirty) as f64
                    > total_bytes(cleanable) as f64 * config.cleanable_ratio_min
                    || dirty.first().is_some_and(|first| is_older(first, lag_max_ms));
                if is_due { cleanable.len() } else { 0 }
            }
            DeletionKind::Tombstones => 0,
        };
        segments.truncate(count);
        segments
    }

    /// Returns the timestamp of a segment's first batch, if it has one.
    pub fn first_timestamp_ms(&self, segment: &SegmentSpan) -> Option<i64> {
        let file =
            self.disk.open(&segment_path(&self.inventory.path, segment.base, "log"), OpenMode::Read).ok()?;
        Some(read_header(file.as_ref(), 0).ok()??.max_timestamp.get()).filter(|it| *it >= 0)
    }

    /// Whether a segment was written after `time_ms`.
    pub fn is_modified_after(&self, segment: &SegmentSpan, time_ms: i64) -> bool {
        let modified = self.disk.modified(&segment_path(&self.inventory.path, segment.base, "log"));
        modified.is_ok_and(|modified| modified.get() > time_ms)
    }

    /// Whether a segment has a record that is newer than `time_ms`.
    pub fn has_newer(&self, segment: &SegmentSpan, time_ms: i64) -> bool {
        match self.search_timestamps(segment, time_ms) {
            Ok(..0) => self.is_modified_after(segment, time_ms),
            found => found.is_ok_and(|found| found > time_ms),
        }
    }

    /// Returns a timestamp above `time_ms`, or else the largest one.
    fn search_timestamps(&self, segment: &SegmentSpan, time_ms: i64) -> io::Result<i64> {
        let path = |extension| segment_path(&self.inventory.path, segment.base, extension);
        let (mut largest, mut position) = (-1, 0);
        if let Ok(index) = self.disk.open(&path("timeindex"), OpenMode::Read) {
            // The entries of an open index are followed by zeros.
            let (mut low, mut high) = (0, index.len()? / TIME_ENTRY_BYTES);
            while low < high {
                let (middle, mut bytes) = (low.midpoint(high), [0; 8]);
                index.read_at(&mut bytes, middle * TIME_ENTRY_BYTES)?;
                match i64::from_be_bytes(bytes) {
                    timestamp @ 1.. => (low, largest) = (middle + 1, timestamp),
                    _ => high = middle,
                }
            }
            position = last_indexed_position(self.disk, &path("index"), segment.bytes)?;
        }
        let file = self.disk.open(&path("log"), OpenMode::Read)?;
        while largest <= time_ms
            && let Some(header) = read_header(file.as_ref(), position)?
        {
            largest = largest.max(header.max_timestamp.get());
            position += header.size_bytes as u64;
        }
        Ok(largest)
    }
}

/// Returns the size of the segments.
pub fn total_bytes(segments: &[SegmentSpan]) -> u64 {
    segments.iter().map(|segment| segment.bytes).sum()
}
