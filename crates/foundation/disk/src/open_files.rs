//! A process-wide cache of open segment files.
//!
//! A node may have more segments than the process has file descriptors. Each segment keeps its file open
//! until the cache is full. Eviction uses the clock algorithm, which approximates LRU and costs one atomic
//! store per use. A caller that is using a file holds its own reference, so eviction cannot close the file
//! under it.
//!
//! A file with unsynced writes stays open, or is synced before it is closed. The kernel reliably reports a
//! writeback error only to descriptors that were open when it occurred.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, Weak};

use locks::{Mutex, MutexGuard};

use crate::DiskFile;

/// The number of eviction candidates searched for one that needs no sync.
const EVICTION_CANDIDATES: usize = 64;

/// The cache entry for one segment's file.
#[derive(Default)]
pub struct FileSlot {
    file: Mutex<Option<Arc<dyn DiskFile>>>,
    was_used: AtomicBool,
    is_listed: AtomicBool,
}

/// A bounded cache of open files.
pub struct OpenFileCache {
    max: usize,
    /// The slots in eviction order. A slot that its owner closed stays in the ring until the clock hand
    /// reaches it.
    ring: Mutex<VecDeque<Weak<FileSlot>>>,
}

impl FileSlot {
    /// Returns the file. If it is closed, opens it and adds it to `files`.
    pub fn get(
        self: &Arc<Self>,
        files: Option<&OpenFileCache>,
        open: impl FnOnce() -> io::Result<Arc<dyn DiskFile>>,
    ) -> io::Result<Arc<dyn DiskFile>> {
        self.was_used.store(true, Ordering::Relaxed);
        let file = {
            let mut guard = self.lock();
            if let Some(file) = guard.as_ref() {
                return Ok(file.clone());
            }
            guard.insert(open()?).clone()
        };
        if let Some(files) = files {
            files.admit(self);
        }
        Ok(file)
    }

    /// Closes the file even if it is dirty. Used when the file is about to be removed or was just synced.
    pub fn close(&self) {
        let file = self.lock().take();
        drop(file);
    }

    /// Closes the file if it is neither in use nor dirty. Returns whether it is closed.
    pub fn close_if_idle(&self) -> bool {
        // The lock is held while another thread opens the file.
        let Ok(mut guard) = self.file.try_lock() else { return false };
        let is_needed = guard.as_ref().is_some_and(|file| Arc::strong_count(file) > 1 || file.is_dirty());
        let file = if is_needed { None } else { guard.take() };
        drop((guard, file));
        !is_needed
    }

    /// Syncs and closes the file. After a sync error the file stays open and fails every later sync, so that
    /// its log sees the error.
    fn sync_and_close(&self) -> bool {
        let Some(file) = self.file.try_lock().ok().and_then(|guard| guard.clone()) else { return false };
        let is_used = Arc::strong_count(&file) > 2;
        let is_synced = !is_used && file.sync().is_ok();
        drop(file);
        is_synced && self.close_if_idle()
    }

    fn is_open(&self) -> bool {
        self.file.try_lock().map_or(true, |guard| guard.is_some())
    }

    fn lock(&self) -> MutexGuard<'_, Option<Arc<dyn DiskFile>>> {
        self.file.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OpenFileCache {
    /// Creates a cache for at most `max` open files.
    pub const fn new(max: usize) -> Self {
        Self { max, ring: Mutex::new(VecDeque::new()) }
    }

    fn admit(&self, slot: &Arc<FileSlot>) {
        let excess = {
            let mut ring = self.lock();
            if slot.is_listed.swap(true, Ordering::Relaxed) {
                return;
            }
            ring.push_back(Arc::downgrade(slot));
            ring.len().saturating_sub(self.max)
        };
        // If all files are in use, the cache temporarily exceeds its limit.
        (0..excess).all(|_| self.evict());
    }

    /// Closes a file that was not used recently. Returns false if no file can be closed.
    pub fn evict(&self) -> bool {
        let mut candidates = Vec::new();
        {
            let mut ring = self.lock();
            // Two rounds are enough, because each slot gets only one second chance.
            for _ in 0..2 * ring.len() {
                let Some(oldest) = ring.pop_front() else { break };
                let Some(slot) = oldest.upgrade() else { return true };
                if slot.was_used.swap(false, Ordering::Relaxed) && slot.is_open() {
                    ring.push_back(oldest);
                    continue;
                }
                slot.is_listed.store(false, Ordering::Relaxed);
                if slot.close_if_idle() {
                    return true;
                }
                slot.is_listed.store(true, Ordering::Relaxed);
                ring.push_back(oldest);
                candidates.push(slot);
                if candidates.len() == EVICTION_CANDIDATES {
                    break;
                }
            }
        }
        // The closed slot leaves the ring when the clock hand next reaches it.
        candidates.iter().any(|slot| slot.sync_and_close())
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Weak<FileSlot>>> {
        self.ring.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use super::{FileSlot, OpenFileCache};
    use crate::{Disk, MemDisk, OpenMode};

    /// Uses the slots in order, where `!N` closes slot N, and checks which slots end up open.
    fn check(max: usize, uses: &str, expected: &str) {
        let (disk, files) = (MemDisk::new(), OpenFileCache::new(max));
        disk.create_dir_all(Path::new("/d")).expect("a new directory");
        let slots: Vec<Arc<FileSlot>> = (0..10).map(|_| Arc::default()).collect();
        for step in uses.split(' ') {
            match step.strip_prefix('!') {
                Some(closed) => slots[closed.parse::<usize>().expect("a digit")].close(),
                None => {
                    let open = || disk.open(Path::new("/d/f"), OpenMode::ReadWrite);
                    let slot = &slots[step.parse::<usize>().expect("a digit")];
                    slot.get(Some(&files), open).expect("no fault");
                }
            }
        }
        let open = slots.iter().enumerate().filter(|(_, slot)| slot.lock().is_some());
        let open: Vec<String> = open.map(|(index, _)| index.to_string()).collect();
        assert_eq!(open.join(" "), expected, "after {uses}");
    }

    #[test]
    fn cache_is_bounded_and_keeps_recently_used_files() {
        check(3, "0 1 2", "0 1 2");
        check(3, "0 1 2 3", "1 2 3");
        check(3, "0 1 2 3 1 4", "1 3 4");
        check(1, "0 1 2 3", "3");
        // The most recently requested file stays open even with a limit of 0.
        check(0, "0 1", "1");
    }

    #[test]
    fn closed_slot_frees_capacity_and_can_be_reopened() {
        check(2, "0 1 !0 2", "1 2");
        check(2, "0 !0 0 1 !1 1", "0 1");
    }

    #[test]
    fn dirty_file_is_evicted_last_and_synced_first() {
        let (disk, files) = (MemDisk::new(), OpenFileCache::new(2));
        disk.create_dir_all(Path::new("/d")).expect("a new directory");
        let slots: Vec<Arc<FileSlot>> = (0..5).map(|_| Arc::default()).collect();
        let open = |index: usize| {
            let open = || disk.open(Path::new(&format!("/d/{index}")), OpenMode::ReadWrite);
            slots[index].get(Some(&files), open).expect("no fault")
        };
        let is_open = || slots.iter().map(|slot| slot.is_open()).collect::<Vec<_>>();
        open(0).write_at(b"a", 0).expect("no fault");
        drop(open(1));
        drop(open(2));
        assert_eq!(is_open(), [true, false, true, false, false]);
        open(2).write_at(b"a", 0).expect("no fault");
        drop(open(3));
        assert_eq!(is_open(), [false, false, true, true, false]);
        assert!(!slots[2].close_if_idle(), "closing a dirty file would hide a writeback error");
        disk.fail_next_sync();
        assert!(!slots[2].sync_and_close());
        assert!(open(2).sync().is_err(), "a sync after a failed one must fail too");
    }
}
