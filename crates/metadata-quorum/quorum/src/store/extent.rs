//! Reads consecutive batches of one segment, and compares them with the map.
//!
//! No checksum covers a batch's offset and epoch, so only that comparison keeps a flipped bit in them from being
//! replicated.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use disk::descriptors::is_exhausted;
use disk::{Disk, DiskFile, is_full};

use super::batch;
use super::map::BatchEntry;

/// Bytes of the log in one file, to be read without holding a lock.
pub(crate) struct Extent {
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) path: Arc<Path>,
    pub(super) position: u64,
    pub(super) len: usize,
    pub(super) batches: Vec<BatchEntry>,
}

impl Extent {
    /// Reads and validates the batches.
    pub(crate) fn read(&self) -> io::Result<Bytes> {
        self.read_from(self.file.as_ref())
            .map_err(|error| io::Error::new(error.kind(), self.describe(&error)))
    }

    /// Reads the file by its name, because the open handle outlives a removal.
    pub(crate) fn find_damage(&self, disk: &dyn Disk) -> Option<String> {
        let read = disk.open_uncached(&self.path).and_then(|file| self.read_from(file.as_ref()));
        read.err().filter(is_damage).map(|error| self.describe(&error))
    }

    fn read_from(&self, file: &dyn DiskFile) -> io::Result<Bytes> {
        let mut buffer = vec![0; self.len];
        if file.read_at(&mut buffer, self.position)? < self.len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut rest = buffer.as_slice();
        for expected in &self.batches {
            let header = batch::total_length(rest).and_then(|len| batch::check(&rest[..len.min(rest.len())]));
            match header {
                Ok(it) if (it.base_offset, it.epoch) == (expected.base_offset, expected.epoch) => {
                    rest = &rest[it.length..];
                }
                _ => {
                    let cause = format!("the batch at offset {} is damaged", expected.base_offset);
                    return Err(io::Error::new(io::ErrorKind::InvalidData, cause));
                }
            }
        }
        Ok(buffer.into())
    }

    fn describe(&self, error: &io::Error) -> String {
        format!("cannot read {}: {error}", self.path.display())
    }
}

/// Whether a failed read shows a fault of the file, rather than a limit or a missing permission of the process.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{Interrupted, OutOfMemory, PermissionDenied, TimedOut};
    !is_exhausted(error)
        && !is_full(error)
        && !matches!(error.kind(), Interrupted | OutOfMemory | PermissionDenied | TimedOut)
}
