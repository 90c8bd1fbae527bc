//! Checks the batches of a read without the log's lock: their CRCs, and their offsets, which the CRC omits.
//!
//! Each batch must end where the next one starts, unless the log has gaps there. Transactional batches also need verified
//! segments, because nothing else shows that a transaction index of Kafka is missing.

use std::ops::Range;

use model::Offset;
use records::batch::{BatchHeader, Batches, HEADER_BYTES};

use crate::error::LogError;
use crate::partition::Log;
use crate::partition::read::FileSlice;

/// The distance from a transactional batch within which its marker is expected, apart from the next segment.
const TRANSACTION_BYTES: u64 = 256 << 20;

/// A located read.
pub struct ReadCheck {
    slice: FileSlice,
    /// The offsets of the segment that are known to have no gaps.
    contiguous: Range<Offset>,
    /// The size of the batches between the slice and the next damage or the end of the segment.
    following_bytes: usize,
    /// The offset after those batches.
    following_end: Offset,
    /// The requested offset.
    from: Offset,
    /// The unverified segments that may have the markers of the batches.
    unverified: Option<Range<Offset>>,
}

impl Log {
    /// Locates the batches that a consumer's read would return.
    pub fn begin_read_check(
        &mut self,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Result<Option<ReadCheck>, LogError> {
        let Some((index, slice)) = self.locate(offsets.start, bytes_max, offsets.end, true)? else {
            return Ok(None);
        };
        let next =
            if slice.is_skippable() { self.skip_empty_batches(offsets.clone()) } else { offsets.start };
        if next > offsets.start {
            return self.begin_read_check(next..offsets.end, bytes_max);
        }
        let segment = &self.segments[index];
        let slice_end = slice.position as u32 + slice.len as u32;
        let damage = segment.damage.iter().find(|it| it.span.start >= slice_end);
        Ok(Some(ReadCheck {
            slice,
            contiguous: self.expected_summary(index).map(|it| it.gaps_end..it.end).unwrap_or_default(),
            following_bytes: damage.map_or(segment.size, |it| it.span.start).saturating_sub(slice_end)
                as usize,
            following_end: damage.map_or(self.segment_end(index), |it| it.offsets.start),
            from: offsets.start,
            unverified: self.unverified_from(index),
        }))
    }

    /// Returns the offsets of the nearby segments from `first` on that no verification has read.
    fn unverified_from(&self, first: usize) -> Option<Range<Offset>> {
        let (mut found, mut bytes): (Option<Range<Offset>>, u64) = (None, 0);
        for (index, segment) in self.segments.iter().enumerate().skip(first) {
            let is_undecided = segment.gap_hold.as_ref().is_some_and(|it| it.undecided.is_some());
            if segment.size > 0 && segment.summary.is_none() && segment.damage.is_empty() && !is_undecided {
                found = Some(found.map_or(segment.base_offset, |it| it.start)..self.segment_end(index));
            }
            bytes += if index > first { u64::from(segment.size) } else { 0 };
            if bytes >= TRANSACTION_BYTES {
                break;
            }
        }
        found
    }
}

impl ReadCheck {
    /// Reads the batches, and returns the offsets to verify before they are served. A concurrent truncation can make them
    /// suspect too.
    pub fn suspect_offsets(self) -> Option<Range<Offset>> {
        let len = self.slice.len + self.following_bytes.min(HEADER_BYTES);
        match (FileSlice { len, ..self.slice.clone() }).read() {
            Ok(bytes) if self.are_valid(&bytes) => self.unverified.filter(|_| {
                Batches::new(&bytes).map_while(Result::ok).any(|it| it.header.is_transactional())
            }),
            _ => Some(self.from..self.from.next()),
        }
    }

    /// Checks the batches and the header after them.
    fn are_valid(&self, bytes: &[u8]) -> bool {
        let (batches, following) = bytes.split_at(self.slice.len);
        let mut previous_end = None;
        for batch in Batches::new(batches) {
            let Ok(header) = batch.and_then(|it| it.check_crc().map(|()| it.header)) else { return false };
            if previous_end.is_some_and(|end| !self.can_follow(&header, end)) {
                return false;
            }
            previous_end = Some(header.next_offset());
        }
        previous_end.is_some_and(|end| match following {
            [] => self.can_continue(end, self.following_end),
            header => BatchHeader::parse(header).is_ok_and(|it| self.can_follow(&it, end)),
        })
    }

    fn can_follow(&self, header: &BatchHeader, end: Offset) -> bool {
        // The header of a compressed message of format 0 or 1 has only its last offset.
        self.can_continue(end, header.base_offset) || (header.is_legacy_wrapper() && end < header.base_offset)
    }

    fn can_continue(&self, end: Offset, start: Offset) -> bool {
        end == start || (end < start && !self.contiguous.contains(&end))
    }
}
