//! Copies files and parts of them.

use std::io;
use std::ops::Range;
use std::path::Path;

use crate::{Disk, DiskFile, OpenMode};

const CHUNK_BYTES: u64 = 1 << 20;
/// The unit in which reads through the page cache fail.
const PAGE_BYTES: usize = 4 << 10;
/// The suffix of an unfinished copy. A log removes such files when it is opened.
pub(crate) const COPY_SUFFIX: &str = ".copy.deleted";

type ReadAt = fn(&dyn DiskFile, &mut [u8], u64) -> io::Result<usize>;

/// Writes a range of `from` to the new file `to`, syncs it, and returns its size. Creates no file if the range has only
/// zeros, as at the end of a preallocated segment.
pub fn copy_range<D: Disk + ?Sized>(disk: &D, from: &Path, range: Range<u64>, to: &Path) -> io::Result<u64> {
    copy_range_with(disk, from, range, to, |file, buffer, position| file.read_at(buffer, position))
}

fn copy_range_with<D: Disk + ?Sized>(
    disk: &D,
    from: &Path,
    range: Range<u64>,
    to: &Path,
    read_at: ReadAt,
) -> io::Result<u64> {
    let (source, len) = (disk.open(from, OpenMode::Read)?, range.end.saturating_sub(range.start));
    let (mut buffer, mut target) = (vec![0; CHUNK_BYTES.min(len) as usize], None);
    for position in (0..len).step_by(CHUNK_BYTES as usize) {
        let chunk = &mut buffer[..CHUNK_BYTES.min(len - position) as usize];
        let read = read_at(source.as_ref(), chunk, range.start + position)?;
        if chunk[..read].iter().any(|&byte| byte != 0) {
            let file = match target.take() {
                Some(file) => file,
                None => {
                    disk.open(to, OpenMode::ReadWrite).and_then(|file| file.truncate(0).map(|()| file))?
                }
            };
            target.insert(file).write_at(&chunk[..read], position)?;
        }
    }
    target.map_or(Ok(0), |file| file.truncate(len).and_then(|()| file.sync()).map(|()| len))
}

/// Atomically replaces `to` with a synced copy of `from`.
pub(crate) fn copy_file<D: Disk + ?Sized>(disk: &D, from: &Path, to: &Path) -> io::Result<()> {
    copy_file_with(disk, from, to, |file, buffer, position| file.read_at(buffer, position))
}

/// Atomically replaces `to` with a synced copy of `from`, in which unreadable pages are zeros.
pub fn copy_readable(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    copy_file_with(disk, from, to, read_or_zero)
}

/// Like [`copy_range`], but unreadable pages become zeros.
pub fn copy_readable_range(disk: &dyn Disk, from: &Path, range: Range<u64>, to: &Path) -> io::Result<u64> {
    copy_range_with(disk, from, range, to, read_or_zero)
}

/// Repeats a failed read page by page.
fn read_or_zero(file: &dyn DiskFile, buffer: &mut [u8], start: u64) -> io::Result<usize> {
    file.read_at(buffer, start).or_else(|_| {
        buffer.fill(0);
        for (page, position) in buffer.chunks_mut(PAGE_BYTES).zip((start..).step_by(PAGE_BYTES)) {
            if file.read_at(page, position).is_err() {
                page.fill(0);
            }
        }
        Ok(buffer.len())
    })
}

fn copy_file_with<D: Disk + ?Sized>(disk: &D, from: &Path, to: &Path, read_at: ReadAt) -> io::Result<()> {
    let mut temporary = to.as_os_str().to_owned();
    temporary.push(COPY_SUFFIX);
    let (temporary, len) = (Path::new(&temporary), disk.file_len(from)?);
    let copied = copy_range_with(disk, from, 0..len, temporary, read_at).and_then(|_| {
        let file = disk.open(temporary, OpenMode::ReadWrite)?;
        file.truncate(len)?;
        // Retention uses it for records without timestamps.
        file.set_modified(disk.modified(from)?)?;
        file.sync()
    });
    copied.and_then(|()| disk.rename(temporary, to)).inspect_err(|_| drop(disk.remove_file(temporary)))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{PAGE_BYTES, copy_readable};
    use crate::{Disk, MemDisk, read_file, write_atomically};

    #[test]
    fn only_an_unreadable_page_becomes_zeros() {
        let (disk, from, to) = (MemDisk::new(), Path::new("/from"), Path::new("/to"));
        let mut bytes = vec![7; 10_000];
        write_atomically(&disk, from, &bytes).expect("no fault");
        disk.fail_reads(from, 5_120..5_632).expect("it exists");
        disk.link(from, to).expect_err("an ordinary copy is exact");
        copy_readable(&disk, from, to).expect("no other fault");
        bytes[PAGE_BYTES..2 * PAGE_BYTES].fill(0);
        assert_eq!(read_file(&disk, to, 20_000).expect("it exists"), bytes);
    }
}
