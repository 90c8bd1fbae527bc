//! Reads a segment batch by batch and checks each: size, checksum, offsets, epochs.

use std::io;

use disk::DiskFile;
use model::{LeaderEpoch, Offset};

use super::batch::{self, BATCH_BYTES_MAX, MetadataBatchHeader};

/// The read size. The buffer grows for a larger batch.
const CHUNK_BYTES: usize = 1 << 20;

/// The reason that a scan ended.
pub(crate) enum ScanEnd {
    /// The file ends with a whole batch.
    Clean,
    /// The remaining bytes are not a valid batch, or not the expected one.
    Bad(String),
}

/// A sequential scan of one file.
pub(crate) struct SegmentScan<'a> {
    file: &'a dyn DiskFile,
    buffer: Vec<u8>,
    /// The file position of `buffer`.
    buffer_at: u64,
    position: u64,
    expected: Offset,
    epoch: Option<LeaderEpoch>,
    end: ScanEnd,
}

impl<'a> SegmentScan<'a> {
    /// Starts at the beginning of `file`, whose first batch must have base offset `expected`.
    pub(crate) fn new(file: &'a dyn DiskFile, expected: Offset, epoch: Option<LeaderEpoch>) -> Self {
        Self { file, buffer: Vec::new(), buffer_at: 0, position: 0, expected, epoch, end: ScanEnd::Clean }
    }

    /// Returns the next batch's header and position, or `None` at the end of the valid data.
    pub(crate) fn next_header(&mut self) -> io::Result<Option<(MetadataBatchHeader, u64)>> {
        let position = self.position;
        let bytes = self.fill(batch::HEADER_BYTES)?;
        if bytes.is_empty() {
            return Ok(None);
        }
        let checked = match batch::total_length(bytes) {
            Ok(length) if length <= BATCH_BYTES_MAX => {
                let bytes = self.fill(length)?;
                if bytes.len() < length {
                    Err(format!("the file ends {} bytes into a batch of {length}", bytes.len()))
                } else {
                    batch::check(&bytes[..length]).map_err(|error| error.to_string())
                }
            }
            Ok(length) => Err(format!("a batch of {length} bytes exceeds the maximum of {BATCH_BYTES_MAX}")),
            Err(error) => Err(error.to_string()),
        };
        match checked.and_then(|header| self.check_order(header)) {
            Ok(header) => {
                self.position += header.length as u64;
                self.expected = self.expected.plus(i64::from(header.records));
                self.epoch = Some(header.epoch);
                Ok(Some((header, position)))
            }
            Err(cause) => {
                self.end = ScanEnd::Bad(cause);
                Ok(None)
            }
        }
    }

    /// Returns the bytes of the batch that `next_header` just returned.
    pub(crate) fn bytes_of(&self, header: &MetadataBatchHeader, position: u64) -> &[u8] {
        let at = usize::try_from(position - self.buffer_at).expect("still in the buffer");
        &self.buffer[at..at + header.length]
    }

    fn check_order(&self, header: MetadataBatchHeader) -> Result<MetadataBatchHeader, String> {
        if header.base_offset != self.expected {
            return Err(format!("a batch of offset {}, expected {}", header.base_offset, self.expected));
        }
        match self.epoch {
            Some(before) if header.epoch < before => {
                Err(format!("a batch of epoch {} after one of epoch {before}", header.epoch))
            }
            _ => Ok(header),
        }
    }

    /// Returns at least `min_len` bytes at the current position, unless the file ends first.
    fn fill(&mut self, min_len: usize) -> io::Result<&[u8]> {
        let skip = usize::try_from(self.position - self.buffer_at).expect("within the buffer");
        if self.buffer.len() - skip < min_len {
            self.buffer.drain(..skip);
            self.buffer_at = self.position;
            let buffered = self.buffer.len();
            // Most files are small, and zeroing a chunk takes longer than reading them.
            let left = usize::try_from(self.file.len()?.saturating_sub(self.buffer_at)).unwrap_or(usize::MAX);
            self.buffer.resize(min_len.max(CHUNK_BYTES).min(left.max(buffered)), 0);
            let count = self.file.read_at(&mut self.buffer[buffered..], self.buffer_at + buffered as u64)?;
            self.buffer.truncate(buffered + count);
            return Ok(&self.buffer);
        }
        Ok(&self.buffer[skip..])
    }

    /// Returns the size of the valid batches scanned so far.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Returns why the scan ended. Call it after `next_header` returned `None`.
    pub(crate) fn end(self) -> ScanEnd {
        self.end
    }
}
