//! Tests for the in-memory disk.

use std::path::Path;

use super::{Crash, MemDisk};
use crate::{Disk, OpenMode, read_file, write_atomically};

const DIR: &str = "/d";
const FILE: &str = "/d/f";

fn disk_with(bytes: &[u8]) -> MemDisk {
    let disk = MemDisk::new();
    disk.create_dir_all(Path::new(DIR)).expect("no fault");
    disk.open(Path::new(FILE), OpenMode::ReadWrite)
        .and_then(|file| file.write_at(bytes, 0))
        .expect("no fault");
    disk
}

fn content(disk: &MemDisk) -> Option<Vec<u8>> {
    read_file(disk, Path::new(FILE), 100).ok()
}

#[test]
fn process_crash_loses_nothing() {
    let disk = disk_with(b"abc");
    disk.crash(Crash::Process);
    assert_eq!(content(&disk), Some(b"abc".to_vec()));
}

#[test]
fn power_loss_drops_unsynced_entries_and_bytes() {
    let disk = disk_with(b"abc");
    disk.crash(Crash::Power);
    assert_eq!(content(&disk), None);

    let disk = disk_with(b"abc");
    disk.sync_dir(Path::new(DIR)).expect("no fault");
    disk.crash(Crash::Power);
    assert_eq!(content(&disk), Some(Vec::new()), "the directory entry was synced, the contents were not");
}

#[test]
fn torn_write_leaves_a_prefix() {
    let disk = disk_with(b"abc");
    disk.sync_dir(Path::new(DIR)).expect("no fault");
    disk.crash(Crash::TornPower { keep: 2 });
    assert_eq!(content(&disk), Some(b"ab".to_vec()));
}

#[test]
fn atomic_write_leaves_the_old_or_the_new_file_at_every_step() {
    for step in 0..20 {
        let disk = disk_with(b"");
        write_atomically(&disk, Path::new(FILE), b"old").expect("no fault");
        disk.stop_after(step);
        let done = write_atomically(&disk, Path::new(FILE), b"new").is_ok();
        disk.crash(Crash::Power);
        let found = content(&disk).expect("never lost");
        assert!(found == b"new" || (!done && found == b"old"), "step {step}: {found:?}");
    }
}

#[test]
fn failed_sync_drops_dirty_data_and_full_disk_rejects_writes() {
    let disk = disk_with(b"abc");
    let file = disk.open(Path::new(FILE), OpenMode::ReadWrite).expect("no fault");
    disk.fail_next_sync();
    assert!(file.sync().is_err());
    assert_eq!(content(&disk), Some(Vec::new()));
    disk.set_capacity(Some(2));
    let error = file.write_at(b"abc", 0).expect_err("three bytes exceed a capacity of two");
    assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
    disk.set_capacity(None);
    disk.set_read_only(true);
    assert!(file.write_at(b"a", 0).is_err());
}

#[test]
fn lock_is_exclusive_until_dropped() {
    let disk = MemDisk::new();
    let lock = Disk::lock(&disk, Path::new("/d/.lock")).expect("free");
    assert!(Disk::lock(&disk, Path::new("/d/.lock")).is_err());
    drop(lock);
    assert!(Disk::lock(&disk, Path::new("/d/.lock")).is_ok());
}

#[test]
fn renamed_directory_keeps_its_synced_files() {
    let (old, new) = (Path::new(DIR), Path::new("/e"));
    let disk = disk_with(b"abc");
    disk.open(Path::new(FILE), OpenMode::ReadWrite).and_then(|file| file.sync()).expect("no fault");
    disk.sync_dir(old).expect("no fault");
    disk.rename(old, new).expect("no fault");
    assert!(!disk.exists(old).expect("no fault"));
    assert_eq!(read_file(&disk, Path::new("/e/f"), 100).expect("moved with its directory"), b"abc");
    disk.crash(Crash::Power);
    assert_eq!(content(&disk), Some(b"abc".to_vec()), "the rename was not synced");
    disk.rename(old, new).and_then(|()| disk.sync_dir(Path::new("/"))).expect("no fault");
    disk.crash(Crash::Power);
    assert_eq!(disk.files(), [("/e/f".into(), 3)]);
}

#[test]
fn rename_between_directories_is_atomic() {
    for (synced, expected) in [("/", FILE), (DIR, "/e/f"), ("/e", "/e/f")] {
        let disk = disk_with(b"abc").deep_copy();
        disk.create_dir_all(Path::new("/e")).and_then(|()| disk.sync_dir(Path::new("/e"))).expect("no fault");
        disk.rename(Path::new(FILE), Path::new("/e/f"))
            .and_then(|()| disk.sync_dir(Path::new(synced)))
            .expect("no fault");
        disk.crash(Crash::Power);
        assert_eq!(disk.files(), [(expected.into(), 3)]);
    }
}

#[test]
fn removed_file_stays_usable_while_open_and_uses_no_space() {
    let disk = disk_with(b"abc");
    let file = disk.open(Path::new(FILE), OpenMode::ReadWrite).expect("no fault");
    assert_eq!(disk.used_bytes(), 3);
    disk.remove_dir_all(Path::new(DIR)).expect("no fault");
    assert_eq!(disk.used_bytes(), 0);
    file.write_at(b"defg", 3).expect("no fault");
    assert_eq!((file.len().expect("open"), disk.used_bytes()), (7, 0));
}

#[test]
fn lock_of_a_crashed_process_does_not_release_a_new_lock() {
    let (disk, path) = (MemDisk::new(), Path::new("/d/.lock"));
    let old = Disk::lock(&disk, path).expect("free");
    disk.crash(Crash::Process);
    let _new = Disk::lock(&disk, path).expect("freed by the crash");
    drop(old);
    assert!(Disk::lock(&disk, path).is_err());
}

#[test]
fn scales_to_ten_thousand_directories() {
    let disk = MemDisk::new();
    for number in 0..10_000 {
        let dir = format!("/d/{number}");
        disk.create_dir_all(Path::new(&dir)).expect("no fault");
        let file = disk.open(&Path::new(&dir).join("f"), OpenMode::ReadWrite).expect("no fault");
        file.write_at(b"abc", 0).and_then(|()| file.sync()).expect("no fault");
        disk.sync_dir(Path::new(&dir)).and_then(|()| disk.sync_dir(Path::new("/d"))).expect("no fault");
        assert_eq!(disk.list(Path::new(&dir)).expect("no fault").len(), 1);
    }
    disk.crash(Crash::Power);
    assert_eq!((disk.files().len(), disk.used_bytes()), (10_000, 30_000));
}
