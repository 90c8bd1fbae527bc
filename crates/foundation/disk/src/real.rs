//! The [`Disk`] implementation for the operating system's file system.

#[cfg(target_os = "linux")]
mod direct;
mod hard_links;
mod in_flight;

use std::fs::{self, File};
use std::io::{self, IoSlice};
use std::ops::RangeInclusive;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use model::Timestamp;
use rustix::io::{Errno, pwritev};

use self::hard_links::SharedFile;
use self::in_flight::Call;
pub use self::in_flight::{has_marked_calls, mark_calls};
use crate::descriptors;
use crate::open_files::OpenFileCache;
use crate::{DirEntry, DirLock, Disk, DiskFile, OpenMode, Preallocation, is_full, os};

/// The number of retries after running out of file descriptors, and the backoff when no cached file can be
/// evicted.
const RETRIES_MAX: u32 = 100;
const RETRY_BACKOFF: Duration = Duration::from_millis(10);

/// One file may preallocate at most 1/32 of the free space. Otherwise thousands of partitions would fill the
/// disk with empty segments.
const PREALLOCATION_DIVISOR: u64 = 32;
/// Early writeback proceeds in steps of this size. No page is larger, so it never includes the one that is appended to.
const WRITEBACK_BYTES: u64 = 2 << 20;
/// A file without preallocation occupies less than this beyond its length, for its last block and its extent tree.
const EXCESS_BYTES_MAX: u64 = 256 << 10;

/// The permission bits of users who are neither the owner nor in the group.
const OTHERS: u32 = 0o007;

/// The operating system's file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

struct RealFile {
    file: File,
    /// The number of changes, incremented before each change.
    changes: AtomicU64,
    /// The number of changes that are synced.
    synced: AtomicU64,
    /// Whether a sync has failed. The kernel reports the failure only once and then marks the dropped pages
    /// clean.
    sync_failed: AtomicBool,
    /// Present if the file was opened for writing while it had other hard links.
    shared: Option<SharedFile>,
    /// The end of the space from [`DiskFile::reserve_ahead`].
    reserved_end: AtomicU64,
    /// The number of checks of the page cache that still expect a miss, because there was one.
    careful_checks: AtomicU8,
}

struct RealLock {
    #[allow(dead_code, reason = "closing it releases the lock")]
    file: File,
    /// Held open so that the inode number cannot be reused by another directory.
    dir: File,
    path: PathBuf,
}

impl DirLock for RealLock {
    fn is_in_place(&self) -> io::Result<bool> {
        let _call = Call::begin();
        let current = match fs::metadata(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            current => current?,
        };
        let held = self.dir.metadata()?;
        Ok((held.dev(), held.ino()) == (current.dev(), current.ino()))
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let _call = Call::begin();
        let (writes, creates) = (mode != OpenMode::Read, mode == OpenMode::ReadWrite);
        let mut options = File::options();
        options.read(true).write(writes).create(creates).truncate(false);
        let file = retry_on_emfile(|| options.open(path))?;
        let shared = if writes { SharedFile::detect(&file, path)? } else { None };
        Ok(Arc::new(RealFile::new(file, shared)))
    }

    #[cfg(target_os = "linux")]
    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let _call = Call::begin();
        Ok(Arc::new(direct::DirectFile::new(retry_on_emfile(|| File::open(path))?)))
    }

    fn open_private(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let _call = Call::begin();
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false).mode(0o666 & !OTHERS);
        let file = retry_on_emfile(|| options.open(path))?;
        let shared = SharedFile::detect(&file, path)?;
        Ok(Arc::new(RealFile::new(file, shared)))
    }

    fn probe(&self, path: &Path) -> io::Result<()> {
        // The length stays the same, so the sync need not wait for the journal of the file system.
        let file = self.open(path, OpenMode::ReadWrite)?;
        file.write_at(b"\n", 0)?;
        file.sync()
    }

    fn make_private(&self, path: &Path) -> io::Result<()> {
        let restrict = |file: &Path| {
            let metadata = fs::metadata(file)?;
            if !metadata.is_file() || metadata.mode() & OTHERS == 0 {
                return Ok(());
            }
            fs::set_permissions(file, fs::Permissions::from_mode(metadata.mode() & !OTHERS))
        };
        if path.is_dir() {
            // One file of another owner does not stop the others from being restricted.
            let files = self.list(path)?.into_iter().map(|entry| restrict(&path.join(entry.name)));
            files.collect::<Vec<_>>().into_iter().collect()
        } else if path.try_exists()? {
            restrict(path)
        } else {
            Ok(())
        }
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let _call = Call::begin();
        let mut entries = Vec::new();
        for entry in retry_on_emfile(|| fs::read_dir(dir))? {
            let entry = entry?;
            if let Ok(name) = entry.file_name().into_string() {
                let kind = entry.file_type()?;
                let is_link = kind.is_symlink();
                let is_dir = if is_link { entry.path().is_dir() } else { kind.is_dir() };
                entries.push(DirEntry { name, is_dir, is_link });
            }
        }
        entries.sort_unstable();
        Ok(entries)
    }

    fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        fs::canonicalize(path)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let _call = Call::begin();
        fs::create_dir_all(dir)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let _call = Call::begin();
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        let _call = Call::begin();
        retry_on_emfile(|| fs::remove_dir_all(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let _call = Call::begin();
        fs::rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        // A link to a relative symbolic link would lead elsewhere.
        let from = fs::canonicalize(from)?;
        match self.open(&from, OpenMode::Read) {
            // A file that cannot be opened can still be preserved.
            Err(error) if !crate::is_temporary(&error) => {}
            opened => opened?.sync()?,
        }
        let identity = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
        match identity(to) {
            Some(existing) if Some(existing) == identity(&from) => return Ok(()),
            Some(_) => fs::remove_file(to)?,
            None => {}
        }
        // The file may be on another file system, or that may have no hard links.
        fs::hard_link(&from, to).or_else(|_| crate::copy_file(self, &from, to))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let _call = Call::begin();
        // The parent of a bare file name is the empty path.
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        os::sync_all(&retry_on_emfile(|| File::open(dir))?).map_err(sync_error)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let _call = Call::begin();
        path.try_exists()
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        let _call = Call::begin();
        Ok(fs::metadata(path)?.len())
    }

    fn modified(&self, path: &Path) -> io::Result<Timestamp> {
        let _call = Call::begin();
        let since = fs::metadata(path)?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(Timestamp::new(i64::try_from(since.as_millis()).unwrap_or(i64::MAX)))
    }

    fn file_id(&self, path: &Path) -> Option<u128> {
        let _call = Call::begin();
        let metadata = fs::metadata(path).ok()?;
        // A copy often gets the inode of the file that it replaces, and some file systems have no creation time.
        let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Some(created.unwrap_or_default().as_nanos() << u64::BITS | u128::from(metadata.ino()))
    }

    fn device_id(&self, path: &Path) -> Option<u64> {
        let _call = Call::begin();
        Some(fs::metadata(path).ok()?.dev())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirLock>> {
        let file = retry_on_emfile(|| File::options().write(true).create(true).truncate(false).open(path))?;
        os::lock(&file)?;
        let path = path.parent().unwrap_or(Path::new(".")).to_owned();
        let dir = retry_on_emfile(|| File::open(&path))?;
        Ok(Box::new(RealLock { file, dir, path }))
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let _call = Call::begin();
        let stat = rustix::fs::statvfs(path)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn reclaimable_bytes(&self, path: &Path) -> u64 {
        let _call = Call::begin();
        let Ok(metadata) = fs::symlink_metadata(path) else { return 0 };
        // The unit of `st_blocks` does not depend on the file system.
        let bytes = metadata.blocks() * 512;
        if !metadata.is_dir() {
            return if metadata.nlink() == 1 { bytes } else { 0 };
        }
        let entries = self.list(path).unwrap_or_default();
        bytes + entries.iter().map(|it| self.reclaimable_bytes(&path.join(&it.name))).sum::<u64>()
    }

    fn cache_budget(&self) -> u64 {
        os::cache_budget()
    }

    fn open_files(&self) -> Option<&OpenFileCache> {
        Some(open_file_cache())
    }

    fn preallocates_speculatively(&self, dir: &Path) -> bool {
        let _call = Call::begin();
        os::is_on_xfs(dir)
    }

    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        let _call = Call::begin();
        let stat = rustix::fs::statvfs(path)?;
        Ok(stat.f_blocks.saturating_mul(stat.f_frsize))
    }
}

/// Returns the cache of open files. It is global because the descriptor limit is per process.
fn open_file_cache() -> &'static OpenFileCache {
    static OPEN_FILES: OnceLock<OpenFileCache> = OnceLock::new();
    OPEN_FILES.get_or_init(|| OpenFileCache::new(descriptors::files_max()))
}

/// Retries `open` while the process is out of file descriptors. Evicts a cached file if possible, and
/// otherwise waits, since most other descriptors are held only briefly.
fn retry_on_emfile<T>(open: impl Fn() -> io::Result<T>) -> io::Result<T> {
    for _ in 0..RETRIES_MAX {
        match open() {
            Err(error) if descriptors::is_exhausted(&error) => {
                if !open_file_cache().evict() {
                    std::thread::sleep(RETRY_BACKOFF);
                }
            }
            result => return result,
        }
    }
    open()
}

impl DiskFile for RealFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let _call = Call::begin();
        let mut filled = 0;
        while filled < buffer.len() {
            match self.file.read_at(&mut buffer[filled..], position + filled as u64) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        let _call = Call::begin();
        self.begin_change(u64::MAX)?;
        self.file.write_all_at(bytes, position)
    }

    fn write_parts_at(&self, mut parts: &mut [IoSlice<'_>], mut position: u64) -> io::Result<()> {
        let _call = Call::begin();
        self.begin_change(u64::MAX)?;
        IoSlice::advance_slices(&mut parts, 0);
        let start = position;
        // A nearly full disk does a short write and returns the error only when the rest is written.
        while !parts.is_empty() {
            match pwritev(&self.file, parts, position) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    IoSlice::advance_slices(&mut parts, written);
                    position += written as u64;
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        // Outside of preallocated space, each writeback would make the next append wait for the allocator.
        let complete = position - position % WRITEBACK_BYTES;
        if start < complete && start < self.reserved_end.load(Ordering::Relaxed) {
            os::start_writeback(&self.file, complete);
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let _call = Call::begin();
        if self.sync_failed.load(Ordering::Relaxed) {
            return Err(io::Error::other("an earlier fsync of this file failed, so written data was lost"));
        }
        let changes = self.changes.load(Ordering::SeqCst);
        os::sync_data(&self.file).map_err(|error| {
            self.sync_failed.store(true, Ordering::Relaxed);
            sync_error(error)
        })?;
        self.synced.fetch_max(changes, Ordering::SeqCst);
        Ok(())
    }

    fn is_dirty(&self) -> bool {
        self.synced.load(Ordering::SeqCst) < self.changes.load(Ordering::SeqCst)
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        let _call = Call::begin();
        self.begin_change(len)?;
        self.reserved_end.store(0, Ordering::Relaxed);
        self.file.set_len(len)
    }

    fn reserve(&self, len: u64) {
        let _call = Call::begin();
        if self.unshare(u64::MAX).is_err() {
            return;
        }
        if self.free_bytes() / PREALLOCATION_DIVISOR >= len {
            os::preallocate(&self.file, 0, len);
        }
    }

    fn reserve_ahead(&self, position: u64, bytes: RangeInclusive<u64>) -> Option<Preallocation> {
        let _call = Call::begin();
        if !os::is_on_ext4(&self.file) || self.unshare(u64::MAX).is_err() {
            return None;
        }
        let granted = Preallocation::grant(*bytes.end(), *bytes.start(), self.free_bytes())?;
        os::preallocate(&self.file, position, granted.bytes());
        self.reserved_end.store(position + granted.bytes(), Ordering::Relaxed);
        Some(granted)
    }

    fn has_reserved_ahead(&self) -> bool {
        let _call = Call::begin();
        // Releasing the space of a shared file would first copy it.
        let has_excess = |it: fs::Metadata| {
            (self.shared.is_none() || it.nlink() == 1) && it.blocks() * 512 > it.len() + EXCESS_BYTES_MAX
        };
        self.file.metadata().is_ok_and(has_excess) && os::is_on_ext4(&self.file)
    }

    fn set_modified(&self, time: Timestamp) -> io::Result<()> {
        let _call = Call::begin();
        self.unshare(u64::MAX)?;
        let since = Duration::from_millis(u64::try_from(time.get()).unwrap_or(0));
        self.file.set_modified(UNIX_EPOCH.checked_add(since).unwrap_or_else(SystemTime::now))
    }

    fn len(&self) -> io::Result<u64> {
        let _call = Call::begin();
        Ok(self.file.metadata()?.len())
    }

    fn is_cached(&self, position: u64, len: usize) -> bool {
        let left = self.careful_checks.load(Ordering::Relaxed);
        let is_cached = os::is_cached(&self.file, position, len, left > 0);
        if !is_cached || left > 0 {
            self.careful_checks.store(if is_cached { left - 1 } else { u8::MAX }, Ordering::Relaxed);
        }
        is_cached
    }

    fn load(&self, position: u64, len: usize) {
        let _call = Call::begin();
        os::load(&self.file, position, len);
    }

    fn raw_fd(&self) -> Option<RawFd> {
        Some(self.file.as_raw_fd())
    }
}

impl RealFile {
    fn new(file: File, shared: Option<SharedFile>) -> Self {
        let (changes, synced, sync_failed, reserved_end, careful_checks) = Default::default();
        Self { file, changes, synced, sync_failed, shared, reserved_end, careful_checks }
    }

    /// Prepares a change after which at most `kept_bytes` of the present contents remain.
    fn begin_change(&self, kept_bytes: u64) -> io::Result<()> {
        self.unshare(kept_bytes)?;
        self.changes.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    fn free_bytes(&self) -> u64 {
        rustix::fs::fstatvfs(&self.file).map_or(0, |stat| stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn unshare(&self, kept_bytes: u64) -> io::Result<()> {
        self.shared.as_ref().map_or(Ok(()), |shared| shared.unshare(&self.file, kept_bytes))
    }
}

/// Converts a sync error so that it is never mistaken for a full disk.
///
/// A write to a full disk has no effect and can be retried. A failed sync has lost data, even if the cause
/// was a lack of space, as on an overcommitted thin-provisioned volume.
fn sync_error(error: io::Error) -> io::Error {
    if is_full(&error) { io::Error::other(format!("written data was lost: {error}")) } else { error }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::os::unix::fs::MetadataExt;

    use crate::{Disk, OpenMode, RealDisk, is_full, read_file};

    #[test]
    fn parts_are_written_consecutively() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("file");
        let file = RealDisk.open(&path, OpenMode::ReadWrite).expect("a new file");
        let written = |parts: &[&[u8]], position| {
            let mut parts: Vec<_> = parts.iter().map(|part| io::IoSlice::new(part)).collect();
            file.write_parts_at(&mut parts, position).expect("enough disk space");
            read_file(&RealDisk, &path, 10_000).expect("it exists")
        };
        assert_eq!(written(&[b"ab", b"cde"], 0), b"abcde");
        assert_eq!(written(&[b"", b"xy"], 1), b"axyde");
        assert_eq!(written(&[b"p", b""], 6), b"axyde\0p");
        assert_eq!(written(&[b""], 9), b"axyde\0p");
        // One system call takes at most 1,024 parts.
        assert_eq!(written(&[&b"abc"[..]; 3_000], 0), b"abc".repeat(3_000));
    }

    #[test]
    fn a_file_with_another_hard_link_is_not_reclaimable() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("file");
        std::fs::write(&path, vec![1_u8; 100_000]).expect("enough disk space");
        let bytes = RealDisk.reclaimable_bytes(&path);
        assert!(bytes > 0 && RealDisk.reclaimable_bytes(dir.path()) >= bytes);
        std::fs::hard_link(&path, dir.path().join("link")).expect("hard links are supported");
        assert_eq!(RealDisk.reclaimable_bytes(&path), 0);
    }

    #[test]
    fn parent_of_a_bare_file_name_can_be_synced() {
        let dir = std::path::Path::new("name").parent().expect("an empty path");
        RealDisk.sync_dir(dir).expect("the empty path is the current directory");
    }

    /// Otherwise metadata followers would treat the error as retriable and continue without the lost data.
    #[test]
    fn sync_failure_is_never_reported_as_a_full_disk() {
        for kind in [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded] {
            let error = super::sync_error(kind.into());
            assert!(!is_full(&error), "{error}");
        }
    }

    #[test]
    fn moved_or_recreated_locked_directory_is_detected() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let (dir, aside) = (parent.path().join("d"), parent.path().join("e"));
        RealDisk.create_dir_all(&dir).expect("enough disk space");
        let lock = RealDisk.lock(&dir.join(".lock")).expect("the directory is not locked");
        let is_in_place = || lock.is_in_place().expect("the directory can be inspected");
        assert!(is_in_place());
        RealDisk.rename(&dir, &aside).expect("the rename succeeds");
        assert!(!is_in_place());
        RealDisk.create_dir_all(&dir).expect("enough disk space");
        assert!(!is_in_place());
    }

    #[test]
    fn preallocation_keeps_the_length_and_is_released_by_truncate() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("file");
        let file = RealDisk.open(&path, OpenMode::ReadWrite).expect("a new file");
        file.write_at(b"abc", 0).expect("enough disk space");
        let blocks = || std::fs::metadata(&path).expect("it exists").blocks();
        let blocks_before = blocks();
        file.reserve(1 << 20);
        assert_eq!(file.len().expect("open"), 3);
        file.truncate(3).expect("no fault");
        assert!(blocks() <= blocks_before.max(8), "{} blocks are still allocated", blocks());
        assert_eq!(read_file(&RealDisk, &path, 100).expect("it exists"), b"abc");
    }
}
