//! What of a log does not grow any more, for who keeps it elsewhere as well; and a log that begins behind that.

use std::io;
use std::ops::Range;
use std::time::Duration;

use model::{LeaderEpoch, Offset, Timestamp};

use crate::disk::read_file;
use crate::error::LogError;
use crate::partition::Log;
use crate::partition::cut::SNAPSHOT_SUFFIX;
use crate::partition::open::SNAPSHOT_BYTES_MAX;
use crate::partition::read::FileSlice;
use crate::producers::Producers;
use crate::segment::{Walk, file_name};
use crate::transactions::Aborted;

/// A segment that does not grow any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClosedSegment {
    /// Its first offset.
    pub base: Offset,
    /// Where the next one begins.
    pub end: Offset,
    /// Its size.
    pub bytes: u64,
    /// The time of its newest record, or of its file where records have none.
    pub newest: Timestamp,
}

/// A part of a segment, and what is known of it.
pub struct Extract {
    /// The offset of the first batch. The log may begin within it.
    pub base: Offset,
    /// Its batches. The file stays readable when the segment is deleted.
    pub batches: FileSlice,
    /// Transactions with records in it that were aborted.
    pub aborted: Vec<Aborted>,
    /// Which leaders wrote it, and from where on.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The producers as they were at its end, as in their snapshot; empty where there is none.
    pub producers: Vec<u8>,
}

impl Log {
    /// The closed segments that reach behind `from`, in order.
    pub fn closed(&mut self, from: Offset) -> Result<Vec<ClosedSegment>, LogError> {
        let last = self.segments.len() - 1;
        let mut closed = Vec::new();
        for index in self.segment_index(from)..last {
            let end = self.segments[index + 1].base;
            if end > from && self.segments[index].size > 0 {
                self.load_indexes(index)?;
                let (base, bytes) = (self.segments[index].base, u64::from(self.segments[index].size));
                closed.push(ClosedSegment { base, end, bytes, newest: self.time_of(index)? });
            }
        }
        Ok(closed)
    }

    /// Bytes of the segment that grows.
    pub fn growing_bytes(&self) -> u64 {
        u64::from(self.active_ref().size)
    }

    /// Bytes of the segments that begin at `from` or behind.
    pub fn bytes_from(&self, from: Offset) -> u64 {
        let behind = self.segments.iter().filter(|segment| segment.base >= from);
        behind.map(|segment| u64::from(segment.size)).sum()
    }

    /// Ends the segment that grows if its newest record is older than `age`: nobody else would, where nothing is
    /// written any more.
    pub fn close_older(&mut self, age: Duration, now: Timestamp) -> Result<(), LogError> {
        let last = self.segments.len() - 1;
        if self.segments[last].size == 0 {
            return Ok(());
        }
        self.prepare_write()?;
        self.load_indexes(last)?;
        let most = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        if now.get().saturating_sub(self.time_of(last)?.get()) > most { self.roll(self.end) } else { Ok(()) }
    }

    /// The batches of `range`, which ends with its segment; the first may begin before.
    pub fn extract(&mut self, range: Range<Offset>) -> Result<Extract, LogError> {
        let found = self.locate(range.start, usize::MAX, range.end, true)?;
        let path = self.segments[self.segment_index(range.start)].path(&self.dir);
        let Some((_, batches)) = found.filter(|(_, batches)| batches.upto == range.end) else {
            let reason = format!("it does not hold all records from offset {} to {}", range.start, range.end);
            return Err(LogError::Damaged { path, reason });
        };
        let mut walk = Walk::new(
            batches.file.clone(),
            batches.position as u32,
            batches.position as u32 + batches.len as u32,
        );
        let first = walk
            .peek_header()
            .map_err(|error| self.damaged(&self.segments[self.segment_index(range.start)], error))?;
        let aborted = self.aborted_between(range.start, range.end)?;
        let begun = self.epochs.at(range.start).map(|epoch| (epoch, range.start));
        let later = self.leader_epochs().filter(|(_, start)| range.start < *start && *start < range.end);
        let epochs = begun.into_iter().chain(later).collect();
        let snapshot = self.dir.join(file_name(range.end, SNAPSHOT_SUFFIX));
        let producers = match read_file(self.disk.as_ref(), &snapshot, SNAPSHOT_BYTES_MAX) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read.map_err(LogError::io("read", &snapshot))?,
        };
        Ok(Extract { base: first.base_offset, batches, aborted, epochs, producers })
    }

    /// Which leaders wrote the log, and from where on.
    pub fn leader_epochs(&self) -> impl Iterator<Item = (LeaderEpoch, Offset)> {
        self.epochs.begun()
    }

    /// Takes over the `producers` that wrote what lies before this log, which has no record yet. A snapshot that is
    /// damaged changes nothing: says whether it was taken.
    pub fn adopt_producers(&mut self, producers: &[u8]) -> Result<bool, LogError> {
        let Ok(producers) = Producers::decode(producers) else { return Ok(false) };
        if self.size_bytes() > 0 {
            return Ok(false);
        }
        self.producers = producers;
        self.write_producer_snapshot(self.end)?;
        Ok(true)
    }
}
