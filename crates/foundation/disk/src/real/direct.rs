//! Reads a file with `O_DIRECT`, so that the bytes come from the device and the page cache stays as it is.

use std::fs::File;
use std::io;
use std::os::fd::RawFd;
use std::os::unix::fs::FileExt;

use rustix::fs::{OFlags, fcntl_setfl};

use super::in_flight::Call;
use crate::DiskFile;

/// The alignment of addresses, positions and lengths that common devices require.
const ALIGNMENT: usize = 4 << 10;

/// A read-only file. It uses the page cache if the file system rejects direct reads.
pub(super) struct DirectFile(File);

impl DirectFile {
    pub(super) fn new(file: File) -> Self {
        let _ = fcntl_setfl(&file, OFlags::DIRECT);
        Self(file)
    }

    fn read_aligned(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let (mut filled, len) = (0, self.0.metadata()?.len());
        while filled < buffer.len() && position + (filled as u64) < len {
            match self.0.read_at(&mut buffer[filled..], position + filled as u64) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }
}

impl DiskFile for DirectFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let _call = Call::begin();
        let skipped = (position % ALIGNMENT as u64) as usize;
        let (start, len) = (position - skipped as u64, (skipped + buffer.len()).next_multiple_of(ALIGNMENT));
        let mut memory = vec![0_u8; len + ALIGNMENT];
        let padding = memory.as_ptr().addr().wrapping_neg() % ALIGNMENT;
        let aligned = &mut memory[padding..padding + len];
        let filled = match self.read_aligned(aligned, start) {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                fcntl_setfl(&self.0, OFlags::empty())?;
                self.read_aligned(aligned, start)?
            }
            read => read?,
        };
        let count = filled.saturating_sub(skipped).min(buffer.len());
        buffer[..count].copy_from_slice(&aligned[skipped..skipped + count]);
        Ok(count)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn truncate(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn len(&self) -> io::Result<u64> {
        let _call = Call::begin();
        Ok(self.0.metadata()?.len())
    }

    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}
