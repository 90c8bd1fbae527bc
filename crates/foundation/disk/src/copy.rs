//! Copies files and parts of them.

use std::io;
use std::ops::Range;
use std::path::Path;

use crate::{Disk, OpenMode};

const CHUNK_BYTES: u64 = 1 << 20;
/// The suffix of an unfinished copy. A log removes such files when it is opened.
pub(crate) const COPY_SUFFIX: &str = ".copy.deleted";

/// Writes a range of `from` to the new file `to`, syncs it, and returns its size. Creates no file if the range has only
/// zeros, as at the end of a preallocated segment.
pub fn copy_range<D: Disk + ?Sized>(disk: &D, from: &Path, range: Range<u64>, to: &Path) -> io::Result<u64> {
    let (source, len) = (disk.open(from, OpenMode::Read)?, range.end.saturating_sub(range.start));
    let (mut buffer, mut target) = (vec![0; CHUNK_BYTES.min(len) as usize], None);
    for position in (0..len).step_by(CHUNK_BYTES as usize) {
        let chunk = &mut buffer[..CHUNK_BYTES.min(len - position) as usize];
        let read = source.read_at(chunk, range.start + position)?;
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
    let mut temporary = to.as_os_str().to_owned();
    temporary.push(COPY_SUFFIX);
    let (temporary, len) = (Path::new(&temporary), disk.file_len(from)?);
    let copied = copy_range(disk, from, 0..len, temporary).and_then(|_| {
        let file = disk.open(temporary, OpenMode::ReadWrite)?;
        file.truncate(len)?;
        // Retention uses it for records without timestamps.
        file.set_modified(disk.modified(from)?)?;
        file.sync()
    });
    copied.and_then(|()| disk.rename(temporary, to)).inspect_err(|_| drop(disk.remove_file(temporary)))
}
