//! Reads from a log by offset, returning a file range suitable for `sendfile`.

use std::cell::LazyCell;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use disk::DiskFile;
use model::Offset;
use records::batch::{BatchHeader, BatchRef, Batches, HEADER_BYTES};

use crate::damage::GapHold;
use crate::error::LogError;
use crate::partition::Log;
use crate::segment::{FileBatch, ScanError};
use crate::summary::skips_offsets;

/// The number of batches without records that a consumer's read skips in one segment, and the number of such segments.
const EMPTY_BATCHES_MAX: usize = 64;

/// A range of complete batches in a segment file.
#[derive(Clone)]
pub struct FileSlice {
    /// The file. It stays readable after the segment is deleted.
    pub file: Arc<dyn DiskFile>,
    /// The position of the first batch.
    pub position: u64,
    /// The total size of the batches.
    pub len: usize,
    /// Whether more records are readable, because the slice was cut short by the size limit or the end of the
    /// segment.
    pub has_more: bool,
    /// An exclusive upper bound on the offsets in the slice.
    pub end_offset: Offset,
}

/// The end of a read within a segment.
#[derive(Clone, Copy)]
struct ReadEnd {
    /// The position after the last batch.
    end: u32,
    /// An exclusive upper bound on the offsets before that position.
    end_offset: Offset,
    /// Whether more records are readable after it.
    has_more: bool,
}

impl FileSlice {
    /// Reads the slice into memory.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.len];
        let read = self.file.read_at(&mut bytes, self.position)?;
        if read < self.len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(bytes)
    }

    /// Whether the batches have no records, and others follow them.
    pub fn is_skippable(&self) -> bool {
        let is_empty = |batch: BatchRef<'_>| batch.header.count == 0 && batch.check_crc().is_ok();
        self.has_more
            && self.len.is_multiple_of(HEADER_BYTES)
            && self.len <= EMPTY_BATCHES_MAX * HEADER_BYTES
            && self.read().is_ok_and(|bytes| Batches::new(&bytes).all(|it| it.is_ok_and(is_empty)))
    }
}

impl Log {
    /// Returns batches starting with the one that contains `from`, limited to `max_bytes` and to batches that
    /// end at or below `upper`.
    ///
    /// With `at_least_one`, the first batch is returned even if it exceeds `max_bytes`. Returns `None` if
    /// there is nothing to read. A read stops before damage or an unexplained gap, and fails at it.
    pub fn read(
        &mut self,
        from: Offset,
        max_bytes: usize,
        upper: Offset,
        at_least_one: bool,
    ) -> Result<Option<FileSlice>, LogError> {
        Ok(self.locate(from, max_bytes, upper, at_least_one)?.map(|(_, slice)| slice))
    }

    /// Returns the offset at which a consumer continues if the rest of its segment has no records, as after compaction or an
    /// accepted loss. kafka-go and older releases of Sarama do not advance after a response with only such batches.
    pub fn skip_empty_batches(&mut self, offsets: Range<Offset>) -> Offset {
        let mut next = offsets.start;
        for _ in 0..EMPTY_BATCHES_MAX {
            match self.locate(next, EMPTY_BATCHES_MAX * HEADER_BYTES, offsets.end, true) {
                Ok(Some((index, slice)))
                    if slice.end_offset == self.segment_end(index) && slice.is_skippable() =>
                {
                    next = slice.end_offset;
                }
                Ok(Some(_)) => return next,
                _ => break,
            }
        }
        offsets.start
    }

    /// Returns the header of the last batch with a client's records, unless it is unreadable or far from the end.
    pub fn newest_batch(&mut self) -> Option<BatchHeader> {
        self.batch_before(self.end_offset)
    }

    /// Like [`Self::newest_batch`], for the batches below offset `end`.
    pub fn batch_before(&mut self, mut end: Offset) -> Option<BatchHeader> {
        for _ in 0..EMPTY_BATCHES_MAX {
            if end <= self.start_offset {
                break;
            }
            let slice = self.read(Offset::new(end.get() - 1), 1, self.end_offset, true).ok()??;
            let header = Batches::new(&slice.read().ok()?).next()?.ok()?.header;
            if !header.is_control() && header.count > 0 {
                return Some(header);
            }
            end = header.base_offset;
        }
        None
    }

    /// Like [`Log::read`], but crosses unexplained gaps. Only for the inspection of a log.
    pub fn read_stored(
        &mut self,
        offsets: Range<Offset>,
        max_bytes: usize,
    ) -> Result<Option<FileSlice>, LogError> {
        Ok(self.locate_across(offsets, max_bytes, true, |_| true)?.map(|(_, slice)| slice))
    }

    /// Like [`Log::read`], but also returns the index of the segment.
    pub(super) fn locate(
        &mut self,
        from: Offset,
        max_bytes: usize,
        upper: Offset,
        at_least_one: bool,
    ) -> Result<Option<(usize, FileSlice)>, LogError> {
        self.locate_across(from..upper, max_bytes, at_least_one, |it| it.is_passable)
    }

    /// Like [`Log::locate`], and `crosses` selects the unexplained gaps that are skipped.
    pub(super) fn locate_across(
        &mut self,
        offsets: Range<Offset>,
        max_bytes: usize,
        at_least_one: bool,
        crosses: fn(&GapHold) -> bool,
    ) -> Result<Option<(usize, FileSlice)>, LogError> {
        let (from, upper) = (offsets.start, offsets.end.min(self.end_offset));
        self.check_in_range(from)?;
        if max_bytes == 0 && !at_least_one {
            return Ok(None);
        }
        let mut index = self.segment_index(from);
        if let Some(slice) = self.read_recent_writes(index, from..upper, max_bytes)? {
            return Ok(Some((index, slice)));
        }
        while from < upper && index < self.segments.len() && self.segments[index].base_offset < upper {
            let (first, file) = self.find_first_batch(index, from)?;
            let damage = self.segments[index].damage.iter().find(|it| it.overlaps(&(from..upper)));
            let damage = damage.filter(|_| !model::is_planted!(ReadSkipsDamage));
            if let Some(damage) =
                damage.filter(|it| first.is_none_or(|first| first.position >= it.span.start))
            {
                return Err(self.damage_error(damage));
            }
            let (upper, precedes_damage) = damage.map_or((upper, false), |it| (it.offsets.start, true));
            // Compaction may have removed the rest of the segment.
            let Some(first) = first else {
                self.check_first_batch(index, from, None)?;
                if self.segments[index].gap_hold.as_deref().is_some_and(|it| !crosses(it)) {
                    return Err(self.gap_error(self.segment_end(index)));
                }
                index += 1;
                continue;
            };
            if first.header.next_offset() > self.end_offset {
                // The CRC does not cover the base offset. Without this check, the log would appear to end
                // here.
                let (position, base_offset, end) =
                    (first.position, first.header.base_offset, self.end_offset);
                let reason = format!(
                    "the batch at position {position} has offset {base_offset}, but the log end offset is {end}"
                );
                return Err(LogError::Corrupt { path: self.segments[index].path(&self.dir), reason });
            }
            self.check_first_batch(index, from, Some(&first.header))?;
            self.check_inner_gap(index, from, &first.header, crosses)?;
            if first.header.next_offset() > upper {
                return Ok(None);
            }
            let mut read_end = self.find_read_end(index, &first, max_bytes, upper)?;
            if read_end.end == first.position && at_least_one {
                read_end = ReadEnd { end: first.end(), end_offset: first.header.next_offset(), ..read_end };
            }
            let ReadEnd { end, end_offset, has_more } = self.verify_offset_order(index, &first, read_end)?;
            let len = (end - first.position) as usize;
            let (position, has_more) = (u64::from(first.position), has_more || precedes_damage);
            let slice = FileSlice { file, position, len, has_more, end_offset };
            return Ok((len > 0).then_some((index, slice)));
        }
        Ok(None)
    }

    #[inline]
    pub(super) fn check_in_range(&self, requested: Offset) -> Result<(), LogError> {
        let (start, end) = (self.start_offset, self.end_offset);
        if (start..=end).contains(&requested) {
            Ok(())
        } else {
            Err(LogError::OutOfRange { requested, start, end })
        }
    }

    /// Fast path for a read of whole recent writes to the active segment, if that is segment `index`. Most reads
    /// are of this kind, and they need no file access to locate their batches.
    fn read_recent_writes(
        &self,
        index: usize,
        range: Range<Offset>,
        max_bytes: usize,
    ) -> Result<Option<FileSlice>, LogError> {
        let segment = &self.segments[index];
        if index + 1 < self.segments.len() || range.is_empty() {
            return Ok(None);
        }
        let end = match range.end == self.end_offset {
            true => Some(segment.size),
            false => segment.recent_writes.position_of(range.end),
        };
        let Some((start, end)) = segment.recent_writes.position_of(range.start).zip(end) else {
            return Ok(None);
        };
        let len = (end - start) as usize;
        if len > max_bytes {
            return Ok(None);
        }
        let (file, position) = (self.segment_file(index)?, u64::from(start));
        Ok(Some(FileSlice { file, position, len, has_more: false, end_offset: range.end }))
    }

    /// Returns the batch in segment `index` that contains or follows `from`.
    pub(super) fn find_batch(
        &mut self,
        index: usize,
        from: Offset,
    ) -> Result<(Option<FileBatch>, Arc<dyn DiskFile>), LogError> {
        self.scan_to(index, from, |_| {})
    }

    /// Like [`Log::find_batch`], but fails if it passes a batch whose offset is too low, which may be the requested one.
    fn find_first_batch(
        &mut self,
        index: usize,
        from: Offset,
    ) -> Result<(Option<FileBatch>, Arc<dyn DiskFile>), LogError> {
        let (mut next, mut is_ordered) = (self.segments[index].base_offset, true);
        let found = self.scan_to(index, from, |header| {
            is_ordered &= next <= header.base_offset;
            next = header.next_offset();
        })?;
        if !is_ordered && found.0.is_none_or(|it| it.header.base_offset > from) {
            self.report_mismatch(index, from)?;
        }
        Ok(found)
    }

    /// Scans from an index entry to the batch that contains or follows `from`, and calls `on_skip` for those before it.
    fn scan_to(
        &mut self,
        index: usize,
        from: Offset,
        mut on_skip: impl FnMut(&BatchHeader),
    ) -> Result<(Option<FileBatch>, Arc<dyn DiskFile>), LogError> {
        let mut cursor = self.cursor_from(index, |segment| segment.floor_by_offset(from))?;
        let file = self.segment_file(index)?;
        let segment = &self.segments[index];
        loop {
            match cursor.next().map_err(|error| self.scan_error(segment, error))? {
                Some(file_batch) if file_batch.header.last_offset() < from => on_skip(&file_batch.header),
                found => return Ok((found, file)),
            }
        }
    }

    /// Returns the offset at which a batch of segment `index` starts. The header of a compressed message of
    /// format 0 or 1 does not have it.
    pub(super) fn first_offset_of(&self, index: usize, file_batch: &FileBatch) -> Result<Offset, LogError> {
        let (segment, header) = (&self.segments[index], &file_batch.header);
        if !header.is_legacy_wrapper() {
            return Ok(header.base_offset);
        }
        let mut bytes = vec![0; header.size_bytes];
        let read = self.segment_file(index)?.read_at(&mut bytes, u64::from(file_batch.position));
        let read = read.map_err(LogError::io("read", &segment.path(&self.dir)))?;
        let first = BatchRef::parse(&bytes[..read]).map_or(header.base_offset, |batch| batch.first_offset());
        Ok(first.max(segment.base_offset))
    }

    /// Finds the end of a read that starts at `first` and is limited by `max_bytes` and `upper`.
    fn find_read_end(
        &mut self,
        index: usize,
        first: &FileBatch,
        max_bytes: usize,
        upper: Offset,
    ) -> Result<ReadEnd, LogError> {
        let segment = &self.segments[index];
        let limit = u32::try_from(max_bytes).unwrap_or(u32::MAX).saturating_add(first.position);
        let segment_end = self.segments.get(index + 1).map_or(self.end_offset, |next| next.base_offset);
        if segment.size <= limit && segment_end <= upper {
            return Ok(ReadEnd { end: segment.size, end_offset: segment_end, has_more: segment_end < upper });
        }
        // An index entry has the position and the last offset of a batch. If the entry is within both limits,
        // so are all earlier batches.
        let mut cursor = self.cursor_from(index, |segment| {
            let (by_size, by_offset) = (segment.floor_by_position(limit)?, segment.floor_by_offset(upper)?);
            Some(if by_size.position < by_offset.position { by_size } else { by_offset })
        })?;
        let segment = &self.segments[index];
        if cursor.position() < first.position {
            cursor = segment.cursor(self.segment_file(index)?, first.position);
        }
        // The batch after damage does not bound the offsets before it.
        let segment_end = segment
            .damage
            .iter()
            .find(|it| it.span.start > first.position)
            .map_or(segment_end, |it| it.offsets.start);
        let mut end = cursor.position();
        while let Some(file_batch) = cursor.next().map_err(|error| self.scan_error(segment, error))? {
            let is_readable = file_batch.header.next_offset() <= upper;
            if file_batch.end() > limit || !is_readable {
                return Ok(ReadEnd {
                    end,
                    end_offset: file_batch.header.base_offset.min(segment_end),
                    has_more: is_readable,
                });
            }
            end = file_batch.end();
        }
        Ok(ReadEnd { end, end_offset: segment_end, has_more: segment_end < upper })
    }

    /// Verifies that the batches of a read from `first` on have increasing offsets, which the CRC does not cover, and no
    /// gap that needs a decision. Returns the end of the valid part. Skips batches that this process wrote or has already
    /// verified.
    fn verify_offset_order(
        &mut self,
        index: usize,
        first: &FileBatch,
        read: ReadEnd,
    ) -> Result<ReadEnd, LogError> {
        let (segment, end) = (&self.segments[index], read.end);
        let Some(from) = segment.first_unverified_position(first.position, end) else { return Ok(read) };
        let gaps_end = LazyCell::new(|| self.legitimate_gaps_end(index));
        let segment_end = self.segments.get(index + 1).map_or(self.end_offset, |next| next.base_offset);
        let mut cursor = segment.cursor(self.segment_file(index)?, from);
        let mut last: Option<FileBatch> = None;
        while last.is_none_or(|last| last.position < end) {
            let next = match cursor.next() {
                Ok(next) => next,
                // The reader detects a malformed batch itself.
                Err(ScanError::Batch { .. }) => return Ok(read),
                Err(error) => return Err(self.scan_error(segment, error)),
            };
            if let (Some(last), Some(next)) = (last, next)
                && skips_offsets(&next.header, last.header.next_offset())
                && gaps_end.is_some_and(|it| next.header.base_offset > it)
            {
                let has_more = read.has_more || last.end() < end;
                return Ok(ReadEnd { end: last.end(), end_offset: last.header.next_offset(), has_more });
            }
            let start = next.map_or(segment_end, |next| next.header.base_offset);
            match last.filter(|last| last.header.next_offset() > start) {
                Some(overlapping) if overlapping.position > first.position => {
                    let end_offset = overlapping.header.base_offset.min(read.end_offset);
                    return Ok(ReadEnd { end: overlapping.position, end_offset, ..read });
                }
                Some(overlapping) => {
                    let (position, batch_end) = (overlapping.position, overlapping.header.next_offset());
                    let reason = format!(
                        "the batch at position {position} ends at offset {batch_end}, but the next batch \
                             starts at {start}"
                    );
                    return Err(LogError::Corrupt { path: segment.path(&self.dir), reason });
                }
                None if next.is_none() => break,
                None => last = next,
            }
        }
        self.segments[index].mark_order_verified(from, end);
        Ok(read)
    }
}
