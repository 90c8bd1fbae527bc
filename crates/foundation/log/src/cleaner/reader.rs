//! Reads a segment sequentially, in chunks of complete batches.
//!
//! Every CRC and the digest are verified, because a rewritten segment gets new ones that would hide earlier corruption.

use std::path::PathBuf;
use std::sync::Arc;

use disk::{DiskFile, OpenMode};
use model::{Offset, Timestamp};
use records::batch::{BatchError, BatchHeader, Batches, HEADER_BYTES};

use crate::cleaner::{CleanerError, LogView, SourceSegment};
use crate::segment::{LOG_SUFFIX, file_name};
use crate::summary::Digest;

/// Larger than any request. A batch length above this is treated as corruption, and no memory is allocated
/// for it.
const BATCH_BYTES_MAX: usize = 256 << 20;

/// The read position of a cleaner pass in one segment.
pub(super) struct SegmentReader {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    /// The modification time of the file.
    pub(super) modified: Timestamp,
    position: u32,
    /// The file position of the current chunk.
    chunk_position: u32,
    end: u32,
    /// The offset after the last batch read.
    next_offset: Offset,
    buffer: Vec<u8>,
    source: SourceSegment,
    /// The digest of the batches read so far.
    digest: Digest,
}

impl SegmentReader {
    /// Opens a segment of `view`.
    pub(super) fn open(view: &LogView, source: SourceSegment) -> Result<Self, CleanerError> {
        let path = view.dir.join(file_name(source.base_offset, LOG_SUFFIX));
        let file = view.disk.open(&path, OpenMode::Read).map_err(CleanerError::from_read(&path))?;
        let modified = view.disk.modified(&path).map_err(CleanerError::from_read(&path))?;
        let next_offset = source.base_offset;
        Ok(Self {
            file,
            path,
            modified,
            position: 0,
            chunk_position: 0,
            end: source.size,
            next_offset,
            buffer: Vec::new(),
            source,
            digest: Digest::default(),
        })
    }

    /// Whether the whole segment has been read.
    pub(super) fn is_at_end(&self) -> bool {
        self.position >= self.end
    }

    /// Returns the next complete batches: as many as fit in `bytes`, but at least one. Empty at the end of
    /// the segment.
    pub(super) fn next(&mut self, bytes: usize) -> Result<&[u8], CleanerError> {
        let remaining = (self.end - self.position) as usize;
        if remaining == 0 {
            return Ok(&[]);
        }
        self.fill(bytes.max(HEADER_BYTES).min(remaining))?;
        let first = BatchHeader::parse(&self.buffer).map_err(|error| self.corrupt(self.position, &error))?;
        if first.size_bytes > remaining {
            let error = BatchError::Partial { needed: first.size_bytes, got: remaining };
            return Err(self.corrupt(self.position, &error));
        }
        if first.size_bytes > BATCH_BYTES_MAX {
            let reason =
                format!("batch size {} exceeds the maximum of {BATCH_BYTES_MAX} bytes", first.size_bytes);
            return Err(self.corrupt(self.position, &reason));
        }
        if first.size_bytes > self.buffer.len() {
            self.fill(first.size_bytes)?;
        }
        let len = self.check()?;
        self.chunk_position = self.position;
        self.position += len as u32;
        if self.is_at_end() && self.source.digest.is_some_and(|it| it != self.digest) {
            self.next_offset = self.source.base_offset;
            return Err(self.corrupt(0, &"the batch headers do not have the segment's digest"));
        }
        Ok(&self.buffer[..len])
    }

    /// Returns the file position of the chunk that was read last.
    pub(super) fn chunk_position(&self) -> u32 {
        self.chunk_position
    }

    /// Builds a corruption error for `position`.
    pub(super) fn corrupt(&self, position: u32, reason: &impl ToString) -> CleanerError {
        let (path, after) = (self.path.clone(), self.next_offset);
        CleanerError::Corrupt { path, position, after, reason: reason.to_string() }
    }

    fn fill(&mut self, len: usize) -> Result<(), CleanerError> {
        self.buffer.resize(len, 0);
        let read = self.file.read_at(&mut self.buffer, u64::from(self.position));
        let read = read.map_err(CleanerError::from_read(&self.path))?;
        if read < len {
            let error = BatchError::Partial { needed: len, got: read };
            return Err(self.corrupt(self.position, &error));
        }
        Ok(())
    }

    /// Verifies the CRCs and the offset order of the complete batches in the buffer, and returns their total
    /// length.
    fn check(&mut self) -> Result<usize, CleanerError> {
        let mut len = 0;
        for batch in Batches::new(&self.buffer) {
            let position = self.position + len as u32;
            let batch = match batch {
                Ok(batch) => batch,
                Err(BatchError::Partial { .. }) => break,
                Err(error) => return Err(self.corrupt(position, &error)),
            };
            batch.check_crc().map_err(|error| self.corrupt(position, &error))?;
            if batch.header.base_offset < self.next_offset {
                let reason = format!("out-of-order batch at offset {}", batch.header.base_offset);
                return Err(self.corrupt(position, &reason));
            }
            self.next_offset = batch.header.next_offset();
            len += batch.bytes().len();
            self.digest += Digest::of(&batch.header);
        }
        Ok(len)
    }
}
