//! Measures segments for `retention.bytes`. Bytes that a fault has added to a file must not displace older records.

use disk::OpenMode;

use crate::index::{IndexEntry, OffsetEntry};
use crate::partition::Log;
use crate::segment::{BatchCursor, INDEX_SUFFIX, file_name};

impl Log {
    /// Returns the size of the batches of segment `index`.
    pub(super) fn batch_bytes(&self, index: usize) -> u64 {
        let segment = &self.segments[index];
        let size = match self.expected_summary(index).filter(|it| it.is_closed) {
            Some(listed) => listed.size.min(segment.size),
            None => {
                let damaged: u32 = segment.damage.iter().map(|it| it.span.end - it.span.start).sum();
                let trailing = segment.trailing.as_ref().filter(|it| it.end == segment.size);
                segment.size.saturating_sub(damaged).min(trailing.map_or(u32::MAX, |it| it.start))
            }
        };
        size.into()
    }

    /// Finds the trailing bytes of each closed segment that no manifest lists, once.
    pub(super) fn measure_unlisted(&mut self) {
        for index in 0..self.segments.len() - 1 {
            let segment = &self.segments[index];
            if segment.summary.is_none() && segment.trailing.is_none() {
                let size = segment.size;
                self.segments[index].trailing = self.end_of_batches(index).map(|end| end..size);
            }
        }
    }

    /// Returns the position after the ascending batches from the last index entry on, unless the file cannot be opened.
    fn end_of_batches(&self, index: usize) -> Option<u32> {
        let segment = &self.segments[index];
        let file = self.disk.open(&segment.path(&self.dir), OpenMode::Read).ok()?;
        let scan = |position| {
            let mut cursor = BatchCursor::new(file.clone(), position, segment.size);
            let (mut end, mut next) = (None, segment.base_offset);
            while let Ok(Some(batch)) = cursor.next()
                && (next..self.segment_end(index)).contains(&batch.header.last_offset())
            {
                (end, next) = (Some(batch.end()), batch.header.next_offset());
            }
            end
        };
        Some(self.last_indexed_position(index).and_then(scan).or_else(|| scan(0)).unwrap_or(0))
    }

    /// Reads only the last entry, because the indexes of a large log take gigabytes.
    fn last_indexed_position(&self, index: usize) -> Option<u32> {
        let path = self.dir.join(file_name(self.segments[index].base_offset, INDEX_SUFFIX));
        let (file, mut entry) = (self.disk.open(&path, OpenMode::Read).ok()?, [0; OffsetEntry::BYTES]);
        file.read_at(&mut entry, file.len().ok()?.checked_sub(OffsetEntry::BYTES as u64)?).ok()?;
        Some(OffsetEntry::read(&entry).position)
    }
}
