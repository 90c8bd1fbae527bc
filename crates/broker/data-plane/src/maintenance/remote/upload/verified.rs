//! A view of a segment's batches in which every read is compared with the checksums of the index.

use std::io;
use std::os::fd::RawFd;
use std::sync::Arc;

use disk::DiskFile;
use tiering::RemoteSegmentIndex;

/// The batches that `content` describes, which begin at `position` of `file`.
pub struct VerifiedFile {
    pub file: Arc<dyn DiskFile>,
    pub position: u64,
    pub content: RemoteSegmentIndex,
}

impl VerifiedFile {
    fn read_chunk(&self, index: usize, buffer: &mut [u8]) -> io::Result<()> {
        let at = self.position + self.content.range(index).start;
        let len = self.file.read_at(buffer, at)?;
        if self.content.is_intact(index, &buffer[..len]) {
            return Ok(());
        }
        let message =
            format!("the local segment changed near position {at} during its upload; check the disk");
        Err(io::Error::new(io::ErrorKind::InvalidData, message))
    }
}

impl DiskFile for VerifiedFile {
    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        let end = u64::from(self.content.bytes()).min(at + buffer.len() as u64);
        let mut next = at;
        while next < end {
            let index = self.content.chunks().partition_point(|chunk| u64::from(chunk.position) <= next) - 1;
            let chunk = self.content.range(index);
            let part = next..chunk.end.min(end);
            let target = &mut buffer[(part.start - at) as usize..(part.end - at) as usize];
            if part == chunk {
                self.read_chunk(index, target)?;
            } else {
                let mut whole = vec![0; (chunk.end - chunk.start) as usize];
                self.read_chunk(index, &mut whole)?;
                target.copy_from_slice(&whole[(part.start - chunk.start) as usize..][..target.len()]);
            }
            next = part.end;
        }
        Ok((next - at) as usize)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn truncate(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.content.bytes().into())
    }

    /// None, since `sendfile` would bypass the comparison.
    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::path::Path;

    use disk::{Disk, DiskFile, MemDisk, OpenMode};
    use model::{LeaderEpoch, Offset};
    use records::batch::{BatchBuilder, NewRecord};
    use tiering::RemoteSegmentIndex;

    use super::VerifiedFile;

    #[test]
    fn any_range_is_read_until_a_chunk_in_it_changes() {
        let (mut content, mut batches) = (RemoteSegmentIndex::new(Offset::ZERO), Vec::new());
        for offset in 0..3 {
            let mut builder = BatchBuilder::new(Offset::new(offset), LeaderEpoch::new(0));
            builder.push(&NewRecord::default());
            let mut batch = Vec::new();
            builder.finish(&mut batch).expect("no codec");
            content.push(&batch).expect("a whole batch");
            batches.extend(batch);
        }
        let (disk, path, size) = (MemDisk::new(), Path::new("/log"), batches.len() / 3);
        let file = disk.open(path, OpenMode::ReadWrite).expect("no fault");
        file.write_at(&[&[9; 5], &batches[..], &[9; 5]].concat(), 0).expect("no fault");
        let verified = VerifiedFile { file, position: 5, content };
        let read = |at: usize, len| {
            let mut buffer = vec![0; len];
            verified.read_at(&mut buffer, at as u64).map(|len| buffer[..len].to_vec())
        };
        for at in 0..=batches.len() {
            for len in [0, 1, size, 2 * size + 1, 4 * size] {
                assert_eq!(read(at, len).expect("unchanged"), batches[at..batches.len().min(at + len)]);
            }
        }
        // The base offset of the second batch, which its own CRC does not cover.
        disk.flip(path, 5 + size as u64, 1).expect("the file exists");
        assert!(read(0, size).is_ok());
        for (at, len) in [(size, size), (size + 20, 1), (0, 3 * size)] {
            assert_eq!(read(at, len).expect_err("changed").kind(), io::ErrorKind::InvalidData);
        }
    }
}
