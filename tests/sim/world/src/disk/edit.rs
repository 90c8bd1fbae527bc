//! Damage to chosen files, which may be open in a running process.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use disk::{Disk, DiskFile, OpenMode};

use super::SimDisk;

/// The bytes from a flip on that tell its file from a replacement with the same name.
const CONTEXT_BYTES: usize = 32;

/// A change that no process made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileEdit {
    /// Inverts bits of one byte.
    Flip {
        /// The position of the byte.
        position: u64,
        /// The mask.
        bits: u8,
        /// Whether the page cache has the correct byte until the next process starts.
        is_cached: bool,
    },
    /// Sets bytes to zero.
    Zero(Range<u64>),
    /// Makes the reads of bytes fail.
    FailReads(Range<u64>),
    /// Truncates the file to this length.
    Truncate(u64),
    /// Removes bytes, and moves the later ones forward.
    Cut(Range<u64>),
    /// Copies the file to this path.
    Copy(PathBuf),
    /// Removes the file.
    Remove,
    /// Removes the directory.
    RemoveDir,
}

/// A flip that only uncached reads see.
pub(super) struct HiddenFlip {
    path: PathBuf,
    position: u64,
    bits: u8,
    context: [u8; CONTEXT_BYTES],
}

impl SimDisk {
    /// Damages `path` durably.
    pub fn edit(&self, path: &Path, edit: &FileEdit) -> io::Result<()> {
        let (mem, parent) = (&self.mem, path.parent().unwrap_or(path));
        self.lock().counts.edits += 1;
        match edit.clone() {
            FileEdit::Flip { position, bits, is_cached } => {
                mem.flip(path, position, bits)?;
                if is_cached {
                    let context = context_at(mem.open(path, OpenMode::Read)?.as_ref(), position)?;
                    self.lock().hidden_flips.push(HiddenFlip {
                        path: path.to_owned(),
                        position,
                        bits,
                        context,
                    });
                }
                Ok(())
            }
            FileEdit::Zero(mut span) => {
                let bytes = self.read(path)?;
                span.try_for_each(|at| mem.flip(path, at, bytes[at as usize]))
            }
            FileEdit::FailReads(span) => mem.fail_reads(path, span),
            FileEdit::Truncate(len) => {
                let file = mem.open(path, OpenMode::WriteExisting)?;
                file.truncate(len).and_then(|()| file.sync())
            }
            FileEdit::Cut(span) => {
                let rest = self.salvage(path)?.split_off(span.end as usize);
                let file = mem.open(path, OpenMode::WriteExisting)?;
                file.write_at(&rest, span.start)?;
                file.truncate(span.start + rest.len() as u64).and_then(|()| file.sync())
            }
            FileEdit::Copy(target) => {
                let copy = mem.open(&target, OpenMode::ReadWrite)?;
                copy.write_at(&self.salvage(path)?, 0)?;
                copy.sync().and_then(|()| mem.sync_dir(parent))
            }
            FileEdit::Remove => mem.remove_file(path).and_then(|()| mem.sync_dir(parent)),
            FileEdit::RemoveDir => mem.remove_dir_all(path).and_then(|()| mem.sync_dir(parent)),
        }
    }

    /// Reads a file from the device, with zeros for its unreadable bytes.
    pub fn salvage(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.mem.open(path, OpenMode::Read)?;
        let mut bytes = vec![0; file.len()? as usize];
        read_around_errors(file.as_ref(), &mut bytes, 0);
        Ok(bytes)
    }
}

impl HiddenFlip {
    /// Corrects the `bytes` that were read from `file` at position `at`.
    pub(super) fn undo(&self, path: &Path, file: &dyn DiskFile, bytes: &mut [u8], at: u64) {
        // A compaction or a repair opens its file under another name.
        if let Some(byte) = self.position.checked_sub(at).and_then(|index| bytes.get_mut(index as usize))
            && path.parent() == self.path.parent()
            && context_at(file, self.position).is_ok_and(|it| it == self.context)
        {
            *byte ^= self.bits;
        }
    }
}

fn context_at(file: &dyn DiskFile, position: u64) -> io::Result<[u8; CONTEXT_BYTES]> {
    let mut context = [0; CONTEXT_BYTES];
    file.read_at(&mut context, position)?;
    Ok(context)
}

fn read_around_errors(file: &dyn DiskFile, bytes: &mut [u8], at: u64) {
    let half = bytes.len() / 2;
    if file.read_at(bytes, at).is_err() && half > 0 {
        read_around_errors(file, &mut bytes[..half], at);
        read_around_errors(file, &mut bytes[half..], at + half as u64);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use disk::{Disk, read_file, write_atomically};
    use remote_storage::{Directory, RemoteStorage};

    use super::{FileEdit, SimDisk};

    #[tokio::test]
    async fn the_page_cache_hides_no_flip_in_a_remote_directory() {
        let (disk, path) = (SimDisk::new(0), Path::new("/f"));
        let process = disk.process();
        write_atomically(&process, path, b"abc").unwrap();
        disk.edit(path, &FileEdit::Flip { position: 1, bits: 1, is_cached: true }).unwrap();
        let store = Directory::new(std::sync::Arc::new(process), net::Blocking::Inline, "/".into());
        assert_eq!(store.read("f", 0..3).await.unwrap(), b"acc"[..]);
    }

    #[test]
    fn the_page_cache_hides_a_flip_until_the_next_process() {
        let (disk, path) = (SimDisk::new(0), Path::new("/f"));
        let process = disk.process();
        write_atomically(&process, path, b"abc").unwrap();
        disk.edit(path, &FileEdit::Flip { position: 1, bits: 1, is_cached: true }).unwrap();
        assert_eq!(read_file(&process, path, 9).unwrap(), b"abc");
        let mut bytes = [0; 3];
        process.open_uncached(path).unwrap().read_at(&mut bytes, 0).unwrap();
        assert_eq!(&bytes, b"acc");
        assert_eq!(read_file(&disk.process(), path, 9).unwrap(), b"acc");
        disk.edit(path, &FileEdit::FailReads(1..2)).unwrap();
        assert_eq!(disk.salvage(path).unwrap(), b"a\0c");
    }
}
