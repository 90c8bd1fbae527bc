//! The sparse offset index and time index of a segment.
//!
//! ```text
//! .index      { last offset of a batch - base offset: i32 | position of that batch: i32 }*
//! .timeindex  { largest timestamp so far: i64 | its record's offset - base offset: i32 }*
//! ```
//!
//! The indexes of the active segment are held in memory; the others are loaded on demand. An index only saves
//! a scan: a corrupt or missing file is rebuilt from the log, and an entry is verified against the log before
//! it is trusted.

use std::io;
use std::path::Path;
use std::sync::Arc;

use disk::{Disk, OpenMode, read_file};
use model::Timestamp;

/// The size of an `.index` entry.
const OFFSET_ENTRY_BYTES: usize = 8;
/// The size of a `.timeindex` entry.
const TIME_ENTRY_BYTES: usize = 12;
/// Far above any realistic `segment.index.bytes`, which defaults to 10 MiB.
const INDEX_BYTES_MAX: u64 = 256 << 20;

/// An offset index entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetEntry {
    /// The last offset of a batch, relative to the segment's base offset.
    pub offset: u32,
    /// The file position of that batch.
    pub position: u32,
}

/// A time index entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeEntry {
    /// The largest timestamp so far.
    pub timestamp: Timestamp,
    /// The offset of the record with that timestamp, relative to the segment's base offset.
    pub offset: u32,
}

/// An entry of either index.
pub trait IndexEntry: Copy + Sized {
    /// The size on disk.
    const BYTES: usize;
    /// Decodes an entry from exactly `BYTES` bytes.
    fn read(bytes: &[u8]) -> Self;
    /// Appends the encoded entry to `out`.
    fn write(&self, out: &mut Vec<u8>);
    /// Whether this entry may follow `previous`.
    fn follows(&self, previous: &Self) -> bool;
}

impl IndexEntry for OffsetEntry {
    const BYTES: usize = OFFSET_ENTRY_BYTES;

    fn read(bytes: &[u8]) -> Self {
        Self { offset: read_u32(bytes, 0), position: read_u32(bytes, 4) }
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.offset.to_be_bytes());
        out.extend_from_slice(&self.position.to_be_bytes());
    }

    fn follows(&self, previous: &Self) -> bool {
        self.offset > previous.offset && self.position > previous.position
    }
}

impl IndexEntry for TimeEntry {
    const BYTES: usize = TIME_ENTRY_BYTES;

    fn read(bytes: &[u8]) -> Self {
        let timestamp = bytes.first_chunk().map_or(0, |chunk| i64::from_be_bytes(*chunk));
        Self { timestamp: Timestamp::new(timestamp), offset: read_u32(bytes, 8) }
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.timestamp.get().to_be_bytes());
        out.extend_from_slice(&self.offset.to_be_bytes());
    }

    fn follows(&self, previous: &Self) -> bool {
        self.timestamp > previous.timestamp && self.offset >= previous.offset
    }
}

/// An append-only index that tracks how many of its entries are written to the file.
#[derive(Clone, Debug)]
pub struct SparseIndex<E> {
    /// Shared with the log's prefetchers.
    entries: Arc<Vec<E>>,
    persisted: usize,
}

impl<E> Default for SparseIndex<E> {
    fn default() -> Self {
        Self { entries: Arc::default(), persisted: 0 }
    }
}

impl<E: IndexEntry> SparseIndex<E> {
    /// Loads entries up to the first invalid one: Kafka preallocates index files with zeros, and a crash may
    /// leave garbage. A missing file yields an empty index.
    pub fn load(disk: &dyn Disk, path: &Path, valid: impl Fn(&E) -> bool) -> io::Result<Self> {
        if !disk.exists(path)? {
            return Ok(Self::default());
        }
        let bytes = read_file(disk, path, INDEX_BYTES_MAX)?;
        let mut entries: Vec<E> = Vec::new();
        for chunk in bytes.chunks_exact(E::BYTES) {
            let entry = E::read(chunk);
            let padding = !entries.is_empty() && chunk.iter().all(|&byte| byte == 0);
            if padding || !valid(&entry) || entries.last().is_some_and(|last| !entry.follows(last)) {
                break;
            }
            entries.push(entry);
        }
        entries.shrink_to_fit();
        let persisted = if bytes.len() == entries.len() * E::BYTES { entries.len() } else { 0 };
        Ok(Self { entries: Arc::new(entries), persisted })
    }

    /// Appends an entry, unless it does not advance past the last one.
    pub fn push(&mut self, entry: E) {
        if self.entries.last().is_none_or(|last| entry.follows(last)) {
            Arc::make_mut(&mut self.entries).push(entry);
        }
    }

    /// Removes all entries from the first one for which `keep` is false.
    pub fn truncate(&mut self, keep: impl Fn(&E) -> bool) {
        let retained = self.entries.partition_point(|entry| keep(entry));
        if retained < self.entries.len() {
            Arc::make_mut(&mut self.entries).truncate(retained);
            // The file is now longer than the index and must be rewritten.
            self.persisted = 0;
        }
    }

    /// Returns the entries in order.
    pub fn entries(&self) -> &[E] {
        &self.entries
    }

    /// Returns the last entry for which `predicate` is true. It must be true for a prefix of the entries.
    pub fn floor(&self, predicate: impl Fn(&E) -> bool) -> Option<E> {
        let count = self.entries.partition_point(|entry| predicate(entry));
        count.checked_sub(1).map(|last| self.entries[last])
    }

    /// Writes the new entries to the file, without a sync, since an index can be rebuilt. An empty index gets
    /// a file only if `complete` is set, because Kafka's tools expect both index files for a closed segment.
    pub fn persist(&mut self, disk: &dyn Disk, path: &Path, complete: bool) -> io::Result<()> {
        let is_current = self.persisted == self.entries.len();
        if is_current && (self.persisted > 0 || (!complete && !disk.exists(path)?)) {
            return Ok(());
        }
        let file = disk.open(path, OpenMode::ReadWrite)?;
        let mut bytes = Vec::new();
        for entry in &self.entries[self.persisted..] {
            entry.write(&mut bytes);
        }
        if self.persisted == 0 {
            file.truncate(0)?;
        }
        file.write_at(&bytes, (self.persisted * E::BYTES) as u64)?;
        self.persisted = self.entries.len();
        Ok(())
    }
}

fn read_u32(bytes: &[u8], position: usize) -> u32 {
    bytes.get(position..).and_then(<[u8]>::first_chunk).map_or(0, |chunk| u32::from_be_bytes(*chunk))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{OffsetEntry, SparseIndex};
    use disk::{Disk, MemDisk, OpenMode};

    const PATH: &str = "/i";

    fn entry(offset: u32, position: u32) -> OffsetEntry {
        OffsetEntry { offset, position }
    }

    fn stored(entries: &[OffsetEntry]) -> MemDisk {
        let disk = MemDisk::new();
        let mut index = SparseIndex::default();
        entries.iter().for_each(|&entry| index.push(entry));
        index.persist(&disk, Path::new(PATH), false).expect("no fault");
        disk
    }

    fn load(disk: &MemDisk) -> Vec<OffsetEntry> {
        let index = SparseIndex::load(disk, Path::new(PATH), |entry: &OffsetEntry| entry.position < 1_000);
        index.expect("no fault").entries().to_vec()
    }

    #[test]
    fn incrementally_persisted_entries_are_read_back() {
        let disk = MemDisk::new();
        let mut index = SparseIndex::default();
        let entries = [entry(3, 0), entry(9, 100), entry(20, 200)];
        for next in entries {
            index.push(next);
            index.persist(&disk, Path::new(PATH), false).expect("no fault");
        }
        assert_eq!(load(&disk), entries);
        index.truncate(|entry| entry.offset < 10);
        index.persist(&disk, Path::new(PATH), false).expect("no fault");
        assert_eq!(load(&disk), entries[..2]);
    }

    #[test]
    fn loading_stops_at_the_first_invalid_entry() {
        let entries = [entry(3, 0), entry(9, 100), entry(20, 200)];
        let disk = stored(&entries);
        let file = disk.open(Path::new(PATH), OpenMode::ReadWrite).expect("no fault");
        file.truncate(100).expect("no fault");
        assert_eq!(load(&disk), entries, "zero padding, as written by Kafka");
        for position in 0..24 {
            let disk = stored(&entries);
            disk.flip(Path::new(PATH), position, 0x80).expect("no fault");
            let loaded = load(&disk);
            assert!(
                loaded.len() <= 3 && loaded.is_sorted_by_key(|entry| entry.position),
                "flip at {position}"
            );
        }
    }

    #[test]
    fn floor_returns_the_last_entry_at_or_below_the_target() {
        let mut index = SparseIndex::default();
        [entry(3, 0), entry(9, 100)].into_iter().for_each(|entry| index.push(entry));
        let floor = |target| index.floor(|entry| entry.offset <= target).map(|entry| entry.offset);
        assert_eq!([floor(2), floor(3), floor(8), floor(50)], [None, Some(3), Some(3), Some(9)]);
    }
}
