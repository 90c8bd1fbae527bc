//! Checks the batches of a read without the log's lock: their CRCs, and their offsets and leader epochs, which the CRC omits.
//!
//! Each batch must end where the next one starts, unless the log has gaps there. Transactional batches also need verified
//! segments, because nothing else shows that a transaction index of Kafka is missing.

use std::ops::Range;

use model::Offset;
use records::batch::{BatchError, BatchHeader, BatchRef, HEADER_BYTES};

use crate::epochs::LeaderEpochCache;
use crate::error::LogError;
use crate::partition::Log;
use crate::partition::file_check::FileCheck;
use crate::partition::read::FileSlice;

/// The distance from a transactional batch within which its marker is expected, apart from the next segment.
const TRANSACTION_BYTES: u64 = 256 << 20;
/// The bytes that are read at once, unless a batch is larger. They stay in the CPU's cache until their CRC is computed.
const WINDOW_BYTES: usize = 256 << 10;

/// A located read.
pub struct ReadCheck {
    /// The base offset of the segment.
    pub base: Offset,
    slice: FileSlice,
    /// The offsets of the segment that are known to have no gaps.
    contiguous: Range<Offset>,
    /// The size of the batches between the slice and the next damage or the end of the segment.
    following_bytes: usize,
    /// The offset after those batches.
    following_end: Offset,
    epochs: LeaderEpochCache,
    files: Vec<FileCheck>,
    /// The unverified segments that may have the markers of the batches.
    unverified: Option<Range<Offset>>,
    /// Whether it checks all that a consumer needs.
    is_complete: bool,
    /// The segment's count of cache misses when the read was located.
    misses: u32,
}

/// The reason why the batches of a read must be verified before they are served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadFinding {
    /// A batch is unreadable or has a wrong CRC.
    Corrupt,
    /// A base offset or leader epoch is unexpected in the segment with this base offset. See [`Log::report_mismatch_at`].
    HeaderMismatch(Offset),
    /// These segments may have markers that the transaction indexes lack.
    Unverified(Range<Offset>),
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
        self.read_check(offsets.start, index, slice).map(Some)
    }

    /// Returns the check of the batches that a read of `from` has found in segment `index`.
    pub(super) fn read_check(
        &self,
        from: Offset,
        index: usize,
        slice: FileSlice,
    ) -> Result<ReadCheck, LogError> {
        let segment = &self.segments[index];
        let slice_end = slice.position as u32 + slice.len as u32;
        let damage = segment.damage.iter().find(|it| it.span.start >= slice_end);
        Ok(ReadCheck {
            files: self.file_checks(from, index, &slice)?,
            slice,
            contiguous: self.expected_summary(index).map(|it| it.gaps_end..it.end).unwrap_or_default(),
            following_bytes: damage.map_or(segment.size, |it| it.span.start).saturating_sub(slice_end)
                as usize,
            following_end: damage.map_or(self.segment_end(index), |it| it.offsets.start),
            epochs: self.epochs.clone(),
            unverified: self.unverified_from(index),
            base: segment.base_offset,
            is_complete: true,
            misses: segment.loaded.misses(),
        })
    }

    /// Notes that `check` has passed, so that other reads of its batches need none while they stay cached. The log must have
    /// the same [revision](Self::revision) as when it began.
    pub fn end_read_check(&mut self, check: &ReadCheck) {
        let (index, start) = (self.segment_index(check.base), check.slice.position as u32);
        let segment = &mut self.segments[index];
        // Nothing shows later that a transaction index was missing.
        if segment.base_offset == check.base && check.is_complete && check.unverified.is_none() {
            segment.loaded.mark_checked(start..start + check.slice.len as u32, check.misses);
        }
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
    /// Reads and checks the batches. A concurrent truncation can cause a finding too.
    pub fn run(&self) -> Option<ReadFinding> {
        let (mut end, mut are_expected, mut has_transactions) = (None, true, false);
        let following = self.scan(|header| {
            are_expected &=
                !self.epochs.contradicts(header) && end.is_none_or(|it| self.can_follow(header, it));
            has_transactions |= header.is_transactional();
            end = Some(header.next_offset());
        });
        let Some(following) = following else { return Some(ReadFinding::Corrupt) };
        if let Some(offsets) = self.unverified.as_ref().filter(|_| has_transactions) {
            return Some(ReadFinding::Unverified(offsets.clone()));
        }
        if let Some(failed) = self.files.iter().find(|it| !it.passes()) {
            return Some(ReadFinding::HeaderMismatch(failed.expected.base));
        }
        are_expected &= end.is_some_and(|end| match following.as_slice() {
            [] => self.can_continue(end, self.following_end),
            header => BatchHeader::parse(header).is_ok_and(|it| self.can_follow(&it, end)),
        });
        (!are_expected).then_some(ReadFinding::HeaderMismatch(self.base))
    }

    /// Returns the check for a reader that does not use the transaction indexes.
    pub fn without_transactions(self) -> Self {
        Self { unverified: None, is_complete: false, ..self }
    }

    /// Passes the header of each batch to `visit`, and returns the bytes of the header after them. Returns `None` if a batch is
    /// unreadable or has a wrong CRC.
    fn scan(&self, mut visit: impl FnMut(&BatchHeader)) -> Option<Vec<u8>> {
        let FileSlice { file, position, len, .. } = &self.slice;
        let total = len + self.following_bytes.min(HEADER_BYTES);
        let (mut buffer, mut done) = (vec![0; total.min(WINDOW_BYTES + HEADER_BYTES)], 0);
        loop {
            let size = buffer.len().min(total - done);
            let window = &mut buffer[..size];
            file.read_at(window, position + done as u64).ok().filter(|read| *read == size)?;
            let (mut used, mut needed) = (0, 0);
            while done < *len && needed == 0 {
                match BatchRef::parse(&window[used..size.min(used + len - done)]) {
                    Ok(batch) => {
                        batch.check_crc().ok()?;
                        visit(&batch.header);
                        (used, done) = (used + batch.header.size_bytes, done + batch.header.size_bytes);
                    }
                    // The next window starts with this batch.
                    Err(_) if used > 0 => break,
                    Err(BatchError::Partial { needed: bytes, .. }) if bytes <= len - done => needed = bytes,
                    Err(_) => return None,
                }
            }
            if done == *len && size - used == total - done {
                return Some(window[used..].to_vec());
            }
            buffer.resize(buffer.len().max(needed), 0);
        }
    }

    fn can_follow(&self, header: &BatchHeader, end: Offset) -> bool {
        // The header of a compressed message of format 0 or 1 has only its last offset.
        self.can_continue(end, header.base_offset) || (header.is_legacy_wrapper() && end < header.base_offset)
    }

    fn can_continue(&self, end: Offset, start: Offset) -> bool {
        end == start || (end < start && !self.contiguous.contains(&end))
    }
}
