//! The headroom file, `.kastle_headroom`, which lets a node start on a disk that has no free space.
//!
//! Retention needs current metadata, and a node gets that only by writing its vote, its registration and the
//! records that it missed. So each directory holds back some space, and a start on a full disk gives up half of
//! it. The other half remains for the next start, in case the disk fills again first.
//!
//! The contents have no meaning, so the file is never synced. Kafka ignores it.

use std::io;
use std::path::Path;

use disk::{Disk, OpenMode};

/// The name of the file in each directory.
pub const FILE_NAME: &str = ".kastle_headroom";
/// Half of it holds the metadata records for the restart of a broker with tens of thousands of partitions.
const BYTES_MAX: u64 = 8 << 20;
/// The file takes at most this fraction of a small disk.
const DISK_DIVISOR: u64 = 32;
/// The file grows only while the free space is at least this many times its full size.
const FREE_FACTOR: u64 = 4;
/// No smaller than the blocks that file systems compress.
const CHUNK_BYTES: u64 = 256 << 10;

/// Halves the file if the disk of `dir` is full. Returns the number of bytes freed.
pub fn release_if_full(disk: &dyn Disk, dir: &Path) -> io::Result<u64> {
    let path = dir.join(FILE_NAME);
    if !disk.exists(&path)? || disk.free_bytes(dir)? >= full_size(disk, dir)? / 2 {
        return Ok(0);
    }
    let file = disk.open(&path, OpenMode::WriteExisting)?;
    let len = file.len()?;
    // Some file systems reuse freed blocks only after a commit.
    file.truncate(len / 2).and_then(|()| file.sync())?;
    Ok(len - len / 2)
}

/// Grows the file to its full size if the disk of `dir` has space to spare. Returns whether it has that size.
pub fn refill(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    let (path, size) = (dir.join(FILE_NAME), full_size(disk, dir)?);
    let len = if size > 0 && disk.exists(&path)? { disk.file_len(&path)? } else { 0 };
    if len >= size || disk.free_bytes(dir)? < size * FREE_FACTOR {
        return Ok(len >= size);
    }
    let file = disk.open(&path, OpenMode::ReadWrite)?;
    // Zeros would take no space on a file system that compresses.
    let mut chunk = vec![0; CHUNK_BYTES as usize];
    fastrand::Rng::with_seed(size).fill(&mut chunk);
    for position in (len..size).step_by(chunk.len()) {
        file.write_at(&chunk[..CHUNK_BYTES.min(size - position) as usize], position)?;
    }
    Ok(true)
}

/// A disk without a capacity cannot fill, and needs no file.
fn full_size(disk: &dyn Disk, dir: &Path) -> io::Result<u64> {
    let total = disk.total_bytes(dir)?;
    Ok(if total == u64::MAX { 0 } else { (total / DISK_DIVISOR).min(BYTES_MAX) })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use disk::{Disk, MemDisk, write_atomically};

    use super::{refill, release_if_full};

    #[test]
    fn each_start_on_a_full_disk_frees_half_until_there_is_space_again() {
        let (disk, dir) = (MemDisk::new(), Path::new("/d"));
        disk.create_dir_all(dir).expect("a new directory");
        disk.set_capacity(Some(32_000));
        assert!(refill(&disk, dir).expect("no fault"));
        assert_eq!((disk.used_bytes(), release_if_full(&disk, dir).expect("no fault")), (1_000, 0));
        for (name, freed) in [("a", 500), ("b", 250)] {
            let free = disk.free_bytes(dir).expect("no fault");
            write_atomically(&disk, &dir.join(name), &vec![0; free as usize]).expect("it just fits");
            assert_eq!(release_if_full(&disk, dir).expect("no fault"), freed);
            assert!(!refill(&disk, dir).expect("no fault"));
            assert_eq!(disk.free_bytes(dir).expect("no fault"), freed);
        }
        disk.remove_file(&dir.join("a")).expect("it exists");
        assert!(refill(&disk, dir).expect("no fault"));
        assert_eq!(disk.used_bytes(), 1_500);
    }
}
