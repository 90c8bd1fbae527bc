//! Copy-on-write for files that have several hard links.
//!
//! A trial migration shares closed segments with Kafka through hard links, and so does a backup made with
//! `cp -al`. Logs open segments for writing even to read them, so the copy is made at the first change and not
//! when the file is opened. The copy replaces the file at its path and under its open descriptor.

use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::PoisonError;

use locks::Mutex;

use super::{retry_on_emfile, sync_error};
use crate::copy::COPY_SUFFIX;
use crate::os;

/// The path of an open file that had other hard links when it was opened; `None` once it has none.
pub(super) struct SharedFile(Mutex<Option<PathBuf>>);

impl SharedFile {
    /// Returns `Some` if `file`, which was opened at `path`, has other hard links.
    pub(super) fn detect(file: &File, path: &Path) -> io::Result<Option<Self>> {
        Ok((file.metadata()?.nlink() > 1).then(|| Self(Mutex::new(Some(path.to_owned())))))
    }

    /// Makes `file` a private copy of its first `kept_bytes`, unless it is private already.
    pub(super) fn unshare(&self, file: &File, kept_bytes: u64) -> io::Result<()> {
        let mut guard = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(path) = guard.as_ref() else { return Ok(()) };
        let path = fs::canonicalize(path)?;
        let (held, current) = (file.metadata()?, fs::metadata(&path)?);
        // The link count of a replaced file no longer includes this path, but the other links still exist.
        if (held.dev(), held.ino()) != (current.dev(), current.ino()) {
            return Err(io::Error::other(
                "the file has other hard links, and was replaced while it was open",
            ));
        }
        if held.nlink() > 1 {
            replace_with_copy(file, &path, kept_bytes)?;
        }
        *guard = None;
        Ok(())
    }
}

fn replace_with_copy(file: &File, path: &Path, kept_bytes: u64) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(COPY_SUFFIX);
    // Open the directory first, so that a lack of descriptors cannot interrupt the steps after the rename.
    let dir = retry_on_emfile(|| File::open(path.parent().unwrap_or(path)))?;
    let copied = write_copy(file, Path::new(&temporary), kept_bytes);
    let copy = copied.inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    fs::rename(&temporary, path)?;
    // SAFETY: `file` keeps the descriptor open, and `ManuallyDrop` prevents a second close. The call replaces
    // the open file atomically, so concurrent readers see the same bytes through either.
    #[expect(unsafe_code, reason = "rustix replaces only an owned descriptor")]
    let mut descriptor = ManuallyDrop::new(unsafe { OwnedFd::from_raw_fd(file.as_raw_fd()) });
    os::replace_descriptor(&mut descriptor, &copy)?;
    os::sync_all(&dir).map_err(sync_error)
}

/// Writes and syncs a copy with the same permissions and modification time.
fn write_copy(mut file: &File, to: &Path, kept_bytes: u64) -> io::Result<File> {
    let metadata = file.metadata()?;
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(true).mode(0o600);
    let mut copy = retry_on_emfile(|| options.open(to))?;
    // All other reads and writes have their own position.
    file.rewind()?;
    io::copy(&mut file.take(kept_bytes), &mut copy)?;
    copy.set_permissions(metadata.permissions())?;
    copy.set_modified(metadata.modified()?)?;
    os::sync_all(&copy).map_err(sync_error)?;
    Ok(copy)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt;

    use model::Timestamp;

    use crate::{Disk, DiskFile, OpenMode, RealDisk};

    /// Changes a file with the contents `abcdef` and a second hard link, which must not be affected.
    fn check(change: impl Fn(&dyn DiskFile), expected: &str, links: u64) {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (original, link) = (dir.path().join("original"), dir.path().join("link"));
        fs::write(&original, "abcdef").expect("enough disk space");
        fs::hard_link(&original, &link).expect("the same file system");
        let before = fs::metadata(&original).expect("it exists");
        let file = RealDisk.open(&link, OpenMode::WriteExisting).expect("it exists");
        change(file.as_ref());
        let mut buffer = [0; 20];
        let len = file.read_at(&mut buffer, 0).expect("readable");
        assert_eq!(&buffer[..len], expected.as_bytes());
        assert_eq!(fs::read_to_string(&link).expect("it exists"), expected);
        assert_eq!(fs::read_to_string(&original).expect("it exists"), "abcdef");
        let after = fs::metadata(&original).expect("it exists");
        assert_eq!((after.modified().ok(), after.blocks()), (before.modified().ok(), before.blocks()));
        assert_eq!((after.nlink(), RealDisk.list(dir.path()).expect("readable").len()), (links, 2));
    }

    #[test]
    fn change_never_reaches_another_hard_link() {
        check(|file| file.sync().expect("no fault"), "abcdef", 2);
        check(|file| file.write_at(b"XY", 5).expect("no fault"), "abcdeXY", 1);
        let parts = || [b"X", b"Y"].map(|part| std::io::IoSlice::new(part));
        check(|file| file.write_parts_at(&mut parts(), 0).expect("no fault"), "XYcdef", 1);
        check(|file| file.truncate(2).and_then(|()| file.write_at(b"Z", 2)).expect("no fault"), "abZ", 1);
        check(|file| file.set_modified(Timestamp::new(1)).expect("no fault"), "abcdef", 1);
        check(|file| file.reserve(1 << 20), "abcdef", 1);
    }

    #[test]
    fn handle_of_a_replaced_file_cannot_change_the_other_link() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (original, link) = (dir.path().join("original"), dir.path().join("link"));
        fs::write(&original, "abc").expect("enough disk space");
        fs::hard_link(&original, &link).expect("the same file system");
        let [first, second] = [(); 2].map(|()| RealDisk.open(&link, OpenMode::ReadWrite).expect("it exists"));
        first.truncate(1).expect("no fault");
        second.truncate(0).expect_err("it still refers to the original");
        assert_eq!(fs::read_to_string(&original).expect("it exists"), "abc");
    }
}
