//! The progress of a scan in one partition. It does no IO.
//!
//! Fetch reads only forward. To find older records, the scan reads a *window* that ends at its position, and then the
//! window before it. A window is sized to fit one response. It grows quickly across the gaps that compaction leaves,
//! and if it then reaches far into dense records, the scan bisects the gap instead of reading them all.
//!
//! Invariant: every matching record between the start of the scan and [`PartitionScan::cursor`] has been taken.

use std::ops::Range;

use super::batches::{Coverage, OwnedRecord, Selection};
use super::query::Direction;

/// The stored size that a window aims at, somewhat below the size limit of a partition in a response.
const WINDOW_BYTES: i64 = 768 << 10;
/// The factor by which a window may grow.
const GROWTH_MAX: i64 = 8;
/// A window is abandoned if it needs more than this many further responses.
const RESPONSES_MAX: i64 = 4;

/// The unread offsets of a partition, and the records that were read and not taken yet.
#[derive(Debug)]
pub(super) struct PartitionScan {
    direction: Direction,
    unread: Range<i64>,
    ready: Selection,
    /// The timestamp of the last record that was read, or of the next one if `is_next_known`.
    frontier: Option<i64>,
    is_next_known: bool,
    window: Option<Window>,
    /// The number of offsets of the next window.
    span: i64,
    /// The last response of an abandoned window.
    dense: Option<Range<i64>>,
}

/// A window that has been read up to `next`.
#[derive(Debug, Default)]
struct Window {
    start: i64,
    next: i64,
    stored_bytes: usize,
    first_timestamp: Option<i64>,
    selection: Selection,
}

impl PartitionScan {
    /// `span` is the number of offsets of the first window.
    pub fn new(direction: Direction, unread: Range<i64>, span: i64) -> Self {
        let ready = Selection::default();
        Self {
            direction,
            unread,
            ready,
            frontier: None,
            is_next_known: false,
            window: None,
            span,
            dense: None,
        }
    }

    /// Returns the offset from which another scan would continue.
    pub fn cursor(&self) -> i64 {
        match (self.direction, self.peek()) {
            (Direction::Older, Some(record)) => record.offset + 1,
            (Direction::Older, None) => self.unread.end,
            (Direction::Newer, Some(record)) => record.offset,
            (Direction::Newer, None) => self.unread.start,
        }
    }

    /// Returns the number of offsets between the cursor and the end of the scan.
    pub fn remaining(&self) -> i64 {
        match self.direction {
            Direction::Older => self.cursor() - self.unread.start.min(self.unread.end),
            Direction::Newer => self.unread.end.max(self.unread.start) - self.cursor(),
        }
    }

    pub fn peek(&self) -> Option<&OwnedRecord> {
        match self.direction {
            Direction::Older => self.ready.records.back(),
            Direction::Newer => self.ready.records.front(),
        }
    }

    pub fn take(&mut self) -> Option<OwnedRecord> {
        match self.direction {
            Direction::Older => self.ready.records.pop_back(),
            Direction::Newer => self.ready.records.pop_front(),
        }
    }

    pub fn needs_fetch(&self) -> bool {
        self.ready.records.is_empty() && !self.unread.is_empty()
    }

    pub fn frontier(&self) -> Option<i64> {
        self.frontier
    }

    /// Whether the next record has been seen, and was too large to keep.
    pub fn has_deferred_record(&self) -> bool {
        self.is_next_known
    }

    /// Returns the offsets to fetch.
    pub fn fetch_range(&self) -> Range<i64> {
        self.fetch_offset()..self.unread.end
    }

    fn fetch_offset(&self) -> i64 {
        match (&self.window, &self.dense, self.direction) {
            (_, _, Direction::Newer) => self.unread.start,
            (Some(window), _, _) => window.next,
            (None, Some(dense), _) => dense.end.midpoint(self.unread.end).max(self.unread.start),
            (None, None, _) => self.unread.end.saturating_sub(self.span).max(self.unread.start),
        }
    }

    /// Returns the offsets to read from the response, and the selection to add their records to. The first batch of a
    /// window may start before the fetch offset; the window then includes all of it.
    pub fn begin_read(&mut self) -> (Range<i64>, Selection) {
        match &mut self.window {
            Some(window) => (window.next..self.unread.end, std::mem::take(&mut window.selection)),
            None => (self.unread.clone(), Selection::default()),
        }
    }

    /// Applies the response to a request for [`Self::fetch_range`].
    pub fn end_read(&mut self, coverage: &Coverage, selection: Selection) {
        let fetched = self.fetch_offset();
        let Range { start, end: next } = coverage.offsets;
        let (start, next) =
            if start < next { (start.min(fetched), next) } else { (fetched, next.max(fetched)) };
        if self.direction == Direction::Newer {
            self.unread.start = next;
            return self.make_ready(selection, coverage.timestamps.map(|(_, last)| last));
        }
        let mut window = self.window.take().unwrap_or(Window { start, ..Window::default() });
        window.stored_bytes += coverage.stored_bytes;
        window.first_timestamp = window.first_timestamp.or(coverage.timestamps.map(|(first, _)| first));
        (window.next, window.selection) = (next, selection);
        let stride = coverage.offsets.end - coverage.offsets.start;
        if next >= self.unread.end {
            self.complete(window);
        } else if stride > 0 && (self.unread.end - next) / RESPONSES_MAX > stride {
            self.dense = Some(coverage.offsets.clone());
        } else {
            self.window = Some(window);
        }
    }

    /// Applies a response that shows that the log has no batch from the fetch offset on.
    pub fn end_without_records(&mut self) {
        let (offsets, selection) = self.begin_read();
        self.end_read(&Coverage { offsets: offsets.end..offsets.end, ..Coverage::default() }, selection);
    }

    /// Restricts the scan to the offsets that the log has now, after retention or truncation.
    pub fn restrict(&mut self, log: &Range<i64>) {
        self.unread = self.unread.start.max(log.start)..self.unread.end.min(log.end);
        (self.window, self.dense) = (None, None);
    }

    fn complete(&mut self, window: Window) {
        let offsets = self.unread.end - window.start;
        let fitting = offsets.saturating_mul(WINDOW_BYTES) / (window.stored_bytes as i64).max(1);
        self.span = fitting.clamp(1, offsets.saturating_mul(GROWTH_MAX).max(1));
        self.unread.end = window.start;
        if let Some((offset, _)) = window.selection.excluded {
            (self.unread.end, self.span) = (offset + 1, self.span.min(offset + 1 - window.start));
        }
        let end = self.unread.end;
        if let Some(dense) = self.dense.take_if(|dense| end - dense.end <= dense.end - dense.start) {
            self.span = dense.end - dense.start;
        }
        self.make_ready(window.selection, window.first_timestamp);
    }

    fn make_ready(&mut self, selection: Selection, last_timestamp: Option<i64>) {
        self.is_next_known = selection.excluded.is_some() && selection.records.is_empty();
        self.frontier =
            selection.excluded.map(|(_, timestamp)| timestamp).or(last_timestamp).or(self.frontier);
        self.ready = selection;
    }
}

#[cfg(test)]
mod tests {
    use super::super::batches::{Allowance, Coverage, OwnedRecord};
    use super::{Direction, PartitionScan};

    const BATCH: usize = 7;
    const RESPONSE: usize = 30 * BATCH;

    /// Takes `count` records from a log with these offsets, and returns them with the number of fetches.
    fn scan(log: &[i64], end: i64, direction: Direction, count: usize) -> (Vec<i64>, usize) {
        let mut scan = PartitionScan::new(direction, 0..end, 10);
        let (mut taken, mut fetches) = (Vec::new(), 0);
        while taken.len() < count && scan.remaining() > 0 {
            if let Some(record) = scan.take() {
                taken.push(record.offset);
                continue;
            }
            fetches += 1;
            let index = log.partition_point(|offset| *offset < scan.fetch_offset());
            if index == log.len() {
                scan.end_without_records();
                continue;
            }
            let first = index / BATCH * BATCH;
            let response = &log[first..log.len().min(first + RESPONSE)];
            let (wanted, mut selection) = scan.begin_read();
            let clamp = |offset: i64| offset.clamp(wanted.start, wanted.end);
            let offsets = clamp(response[0])..clamp(response[response.len() - 1] + 1);
            let mut coverage = Coverage { offsets, ..Coverage::default() };
            let allowance = Allowance { count: 50, bytes: usize::MAX, keeps_one: false };
            for &offset in response.iter().filter(|offset| wanted.contains(offset)) {
                coverage.stored_bytes += (1 << 20) / RESPONSE;
                if selection
                    .add(OwnedRecord { offset, ..OwnedRecord::default() }, direction, allowance)
                    .is_break()
                {
                    coverage.offsets.end = offset;
                    break;
                }
            }
            scan.end_read(&coverage, selection);
        }
        (taken, fetches)
    }

    #[test]
    fn every_record_is_returned_once_in_both_directions() {
        let clusters =
            (0..40_i64).flat_map(|at| (0..at * 13 % 400).map(move |it| at.pow(5) * 1_000 + it * 2));
        for log in [vec![], vec![0], vec![5, 1 << 40], (0..3_000).collect(), clusters.collect()] {
            for tail in [1, 2, 1 << 33] {
                let end = log.last().unwrap_or(&0) + tail;
                assert_eq!(scan(&log, end, Direction::Newer, usize::MAX).0, log);
                let reversed: Vec<i64> = log.iter().rev().copied().collect();
                assert_eq!(scan(&log, end, Direction::Older, usize::MAX).0, reversed);
            }
        }
    }

    #[test]
    fn the_newest_records_behind_a_large_gap_take_few_fetches() {
        for gap in [1_000_000, 5_000_000, 1_000_000_000_000] {
            let log: Vec<i64> = (0..500_000).chain([gap]).collect();
            let (taken, fetches) = scan(&log, gap + 1, Direction::Older, 3);
            assert_eq!(taken, [gap, 499_999, 499_998]);
            assert!(fetches < 70, "{fetches} fetches for a gap of {gap}");
        }
    }
}
