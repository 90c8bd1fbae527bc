//! One process's handle to the disk, which applies the active faults to every operation.
//!
//! After the process has died or been replaced, all operations on the handle and its open files return
//! errors.

use std::io;
use std::os::fd::RawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::{DirEntry, DirLock, Disk, DiskFile, OpenMode};
use model::Timestamp;

use super::{DiskState, SimDisk, is_affected};

/// The errno of an IO error.
const EIO: i32 = 5;

/// The disk handle of one process.
#[derive(Clone)]
pub struct ProcessDisk {
    disk: SimDisk,
    number: u64,
}

struct ProcessFile {
    disk: ProcessDisk,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    uses_cache: bool,
}

/// The kind of access that an operation needs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DiskAccess {
    /// Reads metadata only.
    Stat,
    /// Reads data.
    Read,
    /// Modifies or syncs existing files or directories.
    Modify,
    /// Creates a file or directory.
    Create,
}

impl ProcessDisk {
    pub(super) fn new(disk: SimDisk, number: u64) -> Self {
        Self { disk, number }
    }

    /// Runs an operation on `path` if the process is alive and no fault prevents it.
    fn run<T>(
        &self,
        path: &Path,
        access: DiskAccess,
        operation: impl FnOnce(&mut DiskState) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut state = self.disk.lock();
        if !state.alive || state.process != self.number {
            state.counts.stale += 1;
            return Err(io::Error::other("this process is dead"));
        }
        self.check_faults(&mut state, path, access)?;
        let result = operation(&mut state);
        if let Err(error) = &result
            && error.kind() == io::ErrorKind::StorageFull
        {
            state.counts.rejected_writes += 1;
        }
        result
    }

    /// Returns the bytes in use, if `path` is on a crowded disk.
    fn crowded_bytes(&self, state: &DiskState, path: &Path) -> Option<u64> {
        let is_unlimited = self.disk.mem.total_bytes(path).is_ok_and(|total| total == u64::MAX);
        (is_unlimited && is_affected(path, state.faults.crowded.as_ref())).then(|| self.disk.mem.used_bytes())
    }

    fn check_faults(&self, state: &mut DiskState, path: &Path, access: DiskAccess) -> io::Result<()> {
        let is_write = matches!(access, DiskAccess::Modify | DiskAccess::Create);
        if is_affected(path, state.faults.dead.as_ref()) {
            let failed =
                if is_write { &mut state.counts.failed_writes } else { &mut state.counts.failed_reads };
            *failed += 1;
            return Err(io::Error::from_raw_os_error(EIO));
        }
        if access == DiskAccess::Read && is_affected(path, state.faults.unreadable.as_ref()) {
            state.counts.failed_reads += 1;
            return Err(io::Error::from_raw_os_error(EIO));
        }
        let error_kind = match access {
            DiskAccess::Modify | DiskAccess::Create if state.faults.read_only => {
                io::ErrorKind::ReadOnlyFilesystem
            }
            DiskAccess::Create if state.faults.is_out_of_space(&self.disk.mem) => io::ErrorKind::StorageFull,
            _ => return Ok(()),
        };
        state.counts.rejected_writes += 1;
        Err(error_kind.into())
    }

    fn exists_now(&self, path: &Path) -> bool {
        self.disk.mem.exists(path).unwrap_or(false)
    }
}

impl Disk for ProcessDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let access = match mode {
            OpenMode::Read => DiskAccess::Stat,
            OpenMode::WriteExisting => DiskAccess::Modify,
            OpenMode::ReadWrite if self.exists_now(path) => DiskAccess::Modify,
            OpenMode::ReadWrite => DiskAccess::Create,
        };
        let file = self.run(path, access, |_| self.disk.mem.open(path, mode))?;
        Ok(Arc::new(ProcessFile { disk: self.clone(), path: path.to_owned(), file, uses_cache: true }))
    }

    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.run(path, DiskAccess::Stat, |_| self.disk.mem.open(path, OpenMode::Read))?;
        Ok(Arc::new(ProcessFile { disk: self.clone(), path: path.to_owned(), file, uses_cache: false }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.run(dir, DiskAccess::Read, |_| self.disk.mem.list(dir))
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let access = if self.exists_now(dir) { DiskAccess::Stat } else { DiskAccess::Create };
        self.run(dir, access, |_| self.disk.mem.create_dir_all(dir))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.run(path, DiskAccess::Modify, |_| self.disk.mem.remove_file(path))
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.run(dir, DiskAccess::Modify, |_| self.disk.mem.remove_dir_all(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.run(from, DiskAccess::Modify, |_| self.disk.mem.rename(from, to))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.run(dir, DiskAccess::Modify, |state| {
            state.counts.syncs += 1;
            self.disk.mem.sync_dir(dir)
        })
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.run(path, DiskAccess::Stat, |_| self.disk.mem.exists(path))
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        self.run(path, DiskAccess::Stat, |_| self.disk.mem.file_len(path))
    }

    fn modified(&self, path: &Path) -> io::Result<Timestamp> {
        self.run(path, DiskAccess::Stat, |_| self.disk.mem.modified(path))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirLock>> {
        self.run(path, DiskAccess::Stat, |_| Disk::lock(&self.disk.mem, path))
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.run(path, DiskAccess::Stat, |state| {
            self.crowded_bytes(state, path)
                .map_or_else(|| self.disk.mem.free_bytes(path), |used| Ok(9 * used))
        })
    }

    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        self.run(path, DiskAccess::Stat, |state| {
            self.crowded_bytes(state, path)
                .map_or_else(|| self.disk.mem.total_bytes(path), |used| Ok(10 * used))
        })
    }
}

impl DiskFile for ProcessFile {
    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        self.disk.run(&self.path, DiskAccess::Read, |state| {
            let len = self.file.read_at(buffer, at)?;
            for flip in state.hidden_flips.iter().filter(|_| self.uses_cache) {
                flip.undo(&self.path, self.file.as_ref(), &mut buffer[..len], at);
            }
            Ok(len)
        })
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.disk.run(&self.path, DiskAccess::Modify, |state| {
            if is_affected(&self.path, state.faults.next_write.as_ref()) {
                state.faults.next_write = None;
                state.counts.failed_writes += 1;
                let written = state.partial_writes.usize(0..=bytes.len());
                self.write_part(state, &bytes[..written], at)?;
                return Err(io::Error::from_raw_os_error(EIO));
            }
            match self.file.write_at(bytes, at) {
                Ok(()) => {
                    state.counts.writes += 1;
                    Ok(())
                }
                // Like the system call, write as much as fits and then fail.
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                    let fits = self.space_at(at)?.min(bytes.len());
                    self.write_part(state, &bytes[..fits], at)?;
                    Err(error)
                }
                Err(error) => Err(error),
            }
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.run(&self.path, DiskAccess::Modify, |state| {
            let fails = is_affected(&self.path, state.faults.next_sync.as_ref());
            if fails {
                state.faults.next_sync = None;
                state.counts.failed_syncs += 1;
                self.disk.disk.mem.fail_next_sync();
            } else {
                state.counts.syncs += 1;
            }
            self.file.sync()
        })
    }

    fn is_dirty(&self) -> bool {
        self.file.is_dirty()
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.disk.run(&self.path, DiskAccess::Modify, |_| self.file.truncate(len))
    }

    fn set_modified(&self, at: Timestamp) -> io::Result<()> {
        self.disk.run(&self.path, DiskAccess::Modify, |_| self.file.set_modified(at))
    }

    fn len(&self) -> io::Result<u64> {
        self.disk.run(&self.path, DiskAccess::Stat, |_| self.file.len())
    }

    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}

impl ProcessFile {
    /// Returns how many bytes can be written at offset `at`.
    fn space_at(&self, at: u64) -> io::Result<usize> {
        let free = self.disk.disk.mem.free_bytes(&self.path)?;
        let end = self.file.len()?.saturating_add(free);
        Ok(usize::try_from(end.saturating_sub(at)).unwrap_or(usize::MAX))
    }

    fn write_part(&self, state: &mut DiskState, part: &[u8], at: u64) -> io::Result<()> {
        if part.is_empty() {
            return Ok(());
        }
        state.counts.partial_writes += 1;
        self.file.write_at(part, at)
    }
}
