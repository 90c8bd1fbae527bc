//! Tests a restore while the log moves a segment to the trash.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use disk::{DirEntry, DirLock, Disk, DiskFile, MemDisk, OpenMode};
use model::{Offset, Timestamp, Uuid};

use super::gaps::delete_below;
use super::{LOG_DIR, last_entry, open_at, path, restore_as_new, write_log};
use crate::segment::file_name;
use crate::trash::{Trash, TrashContext};

/// A disk that runs `action` after a number of `listings`.
struct InterleavedDisk<F> {
    disk: MemDisk,
    listings: AtomicI64,
    action: F,
}

impl<F: Fn() + Send + Sync + 'static> Disk for InterleavedDisk<F> {
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        if self.listings.fetch_sub(1, Ordering::Relaxed) == 0 {
            (self.action)();
        }
        self.disk.list(dir)
    }
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(path, mode)
    }
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir_all(dir)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)
    }
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(dir)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }
    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.disk.exists(path)
    }
    fn file_len(&self, path: &Path) -> io::Result<u64> {
        self.disk.file_len(path)
    }
    fn modified(&self, path: &Path) -> io::Result<Timestamp> {
        self.disk.modified(path)
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirLock>> {
        Disk::lock(&self.disk, path)
    }
    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.disk.free_bytes(path)
    }
    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        self.disk.total_bytes(path)
    }
}

#[test]
fn a_copy_finds_a_segment_that_moves_to_the_trash_between_two_listings() {
    for listings in 0..6 {
        let disk = write_log(|_| ());
        let (mut log, trash) = open_at(&disk, 0).expect("no fault");
        delete_below(&mut log, &[3]);
        let (entry, shared) = (last_entry(&trash), disk.clone());
        let target = entry.path.join(file_name(Offset::new(2), ".log"));
        let action = move || shared.rename(&path(2, ".log"), &target).expect("it exists");
        let disk = Arc::new(InterleavedDisk { disk, listings: AtomicI64::new(-1), action });
        let context = TrashContext::new(disk.clone(), vec![LOG_DIR.into()], || Timestamp::new(1_000), 1);
        let trash = Trash::open(context, Path::new(LOG_DIR), Uuid::from_u128(5));
        disk.listings.store(listings, Ordering::Relaxed);
        // The broker repeats a restore that has failed.
        let copy = restore_as_new(&trash, &entry, 0).or_else(|_| restore_as_new(&trash, &entry, 0));
        assert_eq!(copy.expect("no fault").end_offset().get(), 3, "after {listings} listings");
    }
}
