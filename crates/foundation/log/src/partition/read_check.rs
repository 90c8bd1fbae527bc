//! Checks the batches of a read without the log's lock: their CRCs, and their offsets, which the CRC omits.
//!
//! Each batch must end where the next one starts, unless the log has gaps there.

use std::ops::Range;

use model::Offset;
use records::batch::{BatchHeader, Batches, HEADER_BYTES};

use crate::error::LogError;
use crate::partition::Log;
use crate::partition::read::FileSlice;

/// A located read.
pub struct ReadCheck {
    slice: FileSlice,
    /// The offsets of the segment that are known to have no gaps.
    contiguous: Range<Offset>,
    /// The size of the batches between the slice and the next damage or the end of the segment.
    following_bytes: usize,
    /// The offset after those batches.
    following_end: Offset,
}

impl Log {
    /// Locates the batches that [`Log::read`] would return.
    pub fn begin_read_check(
        &mut self,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Result<Option<ReadCheck>, LogError> {
        let Some((index, slice)) = self.locate(offsets.start, bytes_max, offsets.end, true)? else {
            return Ok(None);
        };
        let segment = &self.segments[index];
        let slice_end = slice.position as u32 + slice.len as u32;
        let damage = segment.damage.iter().find(|it| it.span.start >= slice_end);
        Ok(Some(ReadCheck {
            slice,
            contiguous: self.expected_summary(index).map(|it| it.gaps_end..it.end).unwrap_or_default(),
            following_bytes: damage.map_or(segment.size, |it| it.span.start).saturating_sub(slice_end)
                as usize,
            following_end: damage.map_or(self.segment_end(index), |it| it.offsets.start),
        }))
    }
}

impl ReadCheck {
    /// Reads the batches and the header after them. A concurrent truncation can make the check fail too.
    pub fn passes(&self) -> bool {
        let len = self.slice.len + self.following_bytes.min(HEADER_BYTES);
        let Ok(bytes) = (FileSlice { len, ..self.slice.clone() }).read() else { return false };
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
