//! The transaction index of a segment: which transactions were aborted by markers in it.
//!
//! ```text
//! .txnindex  { version i16 = 0 | producer id i64 | first offset i64 | offset of the marker i64
//!            | last stable offset i64 }*
//! ```
//!
//! A reader of committed data is told of the aborted transactions in what it reads,
//! and leaves their records out. The last stable offset of an entry is where the next
//! open transaction began: no later entry begins before it. Kafka ends its searches
//! there; here nothing depends on it, as nothing in the log proves it.
//!
//! Unlike the other indexes this one decides what is read as good. So an entry is
//! held against the log before it is believed, and a file that does not hold is made
//! anew. A file exists only where something was aborted, and one that is gone, or cut
//! between two entries, looks whole. So each sync of one writes down what there is:
//!
//! ```text
//! aborted-transactions  { base offset of a segment | entries of its index | their CRC-32C }*  a line each
//! ```
//!
//! Indexes only grow unless a log is cut or cleaned. So an old line speaks of the first
//! entries, or has an index made anew in vain; Kafka leaves the file alone.

use std::io;
use std::path::Path;

use model::{Offset, ProducerId};

use crate::disk::{Disk, OpenMode, read_file, write_atomically};
use crate::producers::Completed;

const VERSION: i16 = 0;
/// Size of an entry.
const ENTRY_BYTES: usize = 34;
/// The file with the seals of the indexes, in the partition's directory.
pub const SEALS: &str = "aborted-transactions";
/// A line has at most 40 bytes; no log has a million segments.
const SEALS_BYTES_MAX: u64 = 40 << 20;
/// A marker takes 78 bytes of the log and an entry 34, so no file is larger than half a segment.
const FILE_BYTES_MAX: u64 = 1 << 30;

/// An aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Aborted {
    /// Whose it was.
    pub producer: ProducerId,
    /// Its first record.
    pub first: Offset,
    /// Its marker.
    pub last: Offset,
    /// Transactions that ended later begin here or behind.
    pub stable: Offset,
}

impl Aborted {
    /// What is noted of a transaction that ended, if it was aborted.
    pub fn of(completed: &Completed) -> Option<Self> {
        let Completed { producer, first, last, is_aborted, stable } = *completed;
        is_aborted.then_some(Self { producer, first, last, stable })
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&VERSION.to_be_bytes());
        for number in [self.producer.get(), self.first.get(), self.last.get(), self.stable.get()] {
            out.extend_from_slice(&number.to_be_bytes());
        }
    }

    /// Reads an entry; `None` where it contradicts itself.
    fn read(bytes: &[u8]) -> Option<Self> {
        let number = |at: usize| bytes.get(at..)?.first_chunk().map(|chunk| i64::from_be_bytes(*chunk));
        if bytes.first_chunk().map(|chunk| i16::from_be_bytes(*chunk)) != Some(VERSION) {
            return None;
        }
        let entry = Self {
            producer: ProducerId::from_wire(number(2)?)?,
            first: Offset::from_wire(number(10)?)?,
            last: Offset::from_wire(number(18)?)?,
            stable: Offset::from_wire(number(26)?)?,
        };
        (entry.first < entry.last && entry.stable.get() <= entry.last.get() + 1).then_some(entry)
    }
}

/// The first entries of an index, as they were once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seal {
    /// How many.
    pub count: usize,
    checksum: u32,
}

/// The index of one segment, and how much of it is on disk.
#[derive(Clone, Debug, Default)]
pub struct AbortedIndex {
    entries: Vec<Aborted>,
    is_loaded: bool,
    /// As many of them are in the file, and nothing else; `None` where it holds anything.
    written: Option<usize>,
    /// The file was written, or removed, and not synced since.
    is_unsynced: bool,
    /// Of the first entries, or of those in the file while they are not in memory.
    seal: Seal,
}

/// What writing an index came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Persisted {
    /// Nothing was to be written.
    Unchanged,
    /// The file grew.
    Grown,
    /// There may be a file where there was none, or the other way round.
    Renewed,
}

impl AbortedIndex {
    /// Of a segment that begins, or is to be read anew: whatever its file holds does not count.
    pub fn empty() -> Self {
        Self { is_loaded: true, ..Self::default() }
    }

    /// Whether the entries are in memory.
    pub fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// What is known of its entries. Each is summed up once.
    pub fn seal(&mut self) -> Seal {
        let new = self.entries.get(self.seal.count..).unwrap_or_default();
        self.seal.count += new.len();
        self.seal.checksum = crc32c::crc32c_append(self.seal.checksum, &encode(new));
        self.seal
    }

    /// Its file begins with these entries, or is not whole. Says nothing of what is in memory.
    pub fn expect(&mut self, seal: Seal) {
        if !self.is_loaded {
            self.seal = seal;
        }
    }

    /// Whether the file had the entries that were expected, and no others.
    pub fn is_as_sealed(&self) -> bool {
        self.seal.count == self.entries.len()
    }

    /// Reads the file of the segment that begins at `base`. False when it is not whole or contradicts
    /// itself; then nothing is taken from it.
    pub fn load(&mut self, disk: &dyn Disk, path: &Path, base: Offset) -> io::Result<bool> {
        *self = Self { is_loaded: true, written: Some(0), seal: self.seal, ..Self::default() };
        let Some(bytes) = contents(disk, path)? else { return Ok(self.seal.count == 0) };
        let chunks = bytes.chunks_exact(ENTRY_BYTES);
        let sealed = bytes.get(..self.seal.count.saturating_mul(ENTRY_BYTES));
        let is_sealed = sealed.is_some_and(|sealed| crc32c::crc32c(sealed) == self.seal.checksum);
        let is_whole = chunks.remainder().is_empty() && is_sealed;
        let entries: Option<Vec<Aborted>> = chunks.map(Aborted::read).collect();
        match entries.filter(|entries| is_whole && is_ordered(entries, base)) {
            Some(entries) => {
                self.written = Some(entries.len());
                self.entries = entries;
                Ok(true)
            }
            None => {
                self.written = None;
                Ok(false)
            }
        }
    }

    /// Forgets the entries in memory, if they are on disk.
    pub fn unload(&mut self) {
        if self.written == Some(self.entries.len()) && !self.is_unsynced {
            *self = Self { seal: self.seal(), ..Self::default() };
        }
    }

    /// Adds an entry behind all others, unless it is there.
    pub fn push(&mut self, entry: Aborted) {
        if self.entries.last().is_none_or(|last| last.last < entry.last) {
            self.entries.push(entry);
        }
    }

    /// Drops the entries of markers at or behind `end`.
    pub fn truncate(&mut self, end: Offset) {
        let kept = self.entries.partition_point(|entry| entry.last < end);
        if kept < self.entries.len() {
            self.written = None;
            self.seal = Seal::default();
        }
        self.entries.truncate(kept);
    }

    /// The entries, by their markers.
    pub fn entries(&self) -> &[Aborted] {
        &self.entries
    }

    /// What was aborted of the records between `from` and `upper`.
    pub fn between(&self, from: Offset, upper: Offset) -> impl Iterator<Item = Aborted> {
        let first = self.entries.partition_point(|entry| entry.last < from);
        self.entries[first..].iter().copied().filter(move |entry| entry.first < upper)
    }

    /// Whether the file has every entry.
    pub fn is_persisted(&self) -> bool {
        !self.is_loaded || self.written == Some(self.entries.len())
    }

    /// Writes what the file lacks; there is none where nothing was aborted. What it has is not written again: that may
    /// be durable, and a power cut in between would take it back.
    pub fn persist(&mut self, disk: &dyn Disk, path: &Path) -> io::Result<Persisted> {
        if self.is_persisted() {
            return Ok(Persisted::Unchanged);
        }
        if self.entries.is_empty() {
            let is_there = disk.exists(path)?;
            if is_there {
                disk.remove_file(path)?;
            }
            self.written = Some(0);
            return Ok(if is_there { Persisted::Renewed } else { Persisted::Unchanged });
        }
        let from = match self.written {
            Some(written) => written,
            None => self.found(disk, path)?,
        };
        let file = disk.open(path, OpenMode::ReadWrite)?;
        file.truncate((from * ENTRY_BYTES) as u64)?;
        file.write_at(&encode(&self.entries[from..]), (from * ENTRY_BYTES) as u64)?;
        self.is_unsynced = true;
        self.written = Some(self.entries.len());
        Ok(if from == 0 { Persisted::Renewed } else { Persisted::Grown })
    }

    /// How many of the first entries a file has.
    fn found(&self, disk: &dyn Disk, path: &Path) -> io::Result<usize> {
        let bytes = contents(disk, path)?.unwrap_or_default();
        let found = bytes.chunks_exact(ENTRY_BYTES).map(Aborted::read);
        Ok(self.entries.iter().zip(found).take_while(|(own, found)| Some(**own) == *found).count())
    }

    /// Puts a new file in the place of a damaged one, durably: where its segment counts as durable, nobody would look
    /// for what a power cut leaves of it.
    pub fn replace(&mut self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        if !self.entries.is_empty() {
            write_atomically(disk, path, &encode(&self.entries))?;
        } else if disk.exists(path)? {
            disk.remove_file(path)?;
            disk.sync_dir(path.parent().unwrap_or_else(|| Path::new(".")))?;
        }
        (self.written, self.is_unsynced) = (Some(self.entries.len()), false);
        Ok(())
    }

    /// Whether the file must be synced before anybody relies on it.
    pub fn is_unsynced(&self) -> bool {
        self.is_unsynced
    }

    /// The same; it counts as synced from now on.
    pub fn take_unsynced(&mut self) -> bool {
        std::mem::take(&mut self.is_unsynced)
    }
}

/// What is in an index file, if there is one. One that is too long to be whole counts as a byte.
fn contents(disk: &dyn Disk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    if !disk.exists(path)? {
        return Ok(None);
    }
    let is_possible = disk.file_len(path)? <= FILE_BYTES_MAX;
    if is_possible { read_file(disk, path, FILE_BYTES_MAX).map(Some) } else { Ok(Some(vec![0])) }
}

fn encode(entries: &[Aborted]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(entries.len() * ENTRY_BYTES);
    entries.iter().for_each(|entry| entry.write(&mut bytes));
    bytes
}

/// Writes down the seals of the indexes in `dir`. Not synced: what is torn seals nothing, and most of the text is
/// what was there before.
pub fn write_seals(disk: &dyn Disk, dir: &Path, seals: &[(Offset, Seal)]) -> io::Result<()> {
    let line = |(base, seal): &(Offset, Seal)| format!("{base} {} {:08x}\n", seal.count, seal.checksum);
    let text: String = seals.iter().map(line).collect();
    let file = disk.open(&dir.join(SEALS), OpenMode::ReadWrite)?;
    file.write_at(text.as_bytes(), 0)?;
    file.truncate(text.len() as u64)
}

/// Reads what was written down; a line that makes no sense seals nothing.
pub fn read_seals(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<(Offset, Seal)>> {
    let bytes = read_file(disk, &dir.join(SEALS), SEALS_BYTES_MAX)?;
    let parse = |line: &str| {
        let (base, seal) = line.split_once(' ')?;
        let (count, checksum) = seal.split_once(' ').filter(|(_, checksum)| checksum.len() == 8)?;
        let checksum = u32::from_str_radix(checksum, 16).ok()?;
        Some((Offset::from_wire(base.parse().ok()?)?, Seal { count: count.parse().ok()?, checksum }))
    };
    Ok(String::from_utf8_lossy(&bytes).lines().filter_map(parse).collect())
}

/// Whether the markers lie in the segment, one behind the other, and each transaction begins where
/// the ones that ended before it leave it.
fn is_ordered(entries: &[Aborted], base: Offset) -> bool {
    let mut stable = Offset::ZERO;
    let mut last: Option<Offset> = None;
    for entry in entries {
        if entry.last < base || last.is_some_and(|last| entry.last <= last) || entry.first < stable {
            return false;
        }
        stable = stable.max(entry.stable);
        last = Some(entry.last);
    }
    true
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use model::{Offset, ProducerId};

    use super::{Aborted, AbortedIndex, Persisted};
    use crate::disk::{Disk, MemDisk, OpenMode, read_file};

    const PATH: &str = "/i";

    /// `producer first last stable`, one transaction after the other.
    fn index(text: &str) -> AbortedIndex {
        let mut index = AbortedIndex::empty();
        for entry in text.split(", ") {
            let numbers: Vec<i64> =
                entry.split(' ').map(|number| number.parse().expect("a number")).collect();
            let [producer, first, last, stable] = numbers[..] else { panic!("{entry}") };
            let (producer, stable) = (ProducerId::new(producer), Offset::new(stable));
            index.push(Aborted { producer, first: Offset::new(first), last: Offset::new(last), stable });
        }
        index
    }

    fn check(entries: &str, from: i64, upper: i64, outcome: &str) {
        let index = index(entries);
        let found = index.between(Offset::new(from), Offset::new(upper));
        let said: Vec<String> = found.map(|it| format!("{}@{}", it.producer.get(), it.first)).collect();
        assert_eq!(said.join(" "), outcome, "{from} to {upper} of {entries}");
    }

    #[test]
    fn what_was_aborted_of_a_range_is_found() {
        let entries = "1 0 10 5, 2 5 20 21, 3 30 40 41";
        check(entries, 0, 5, "1@0");
        check(entries, 0, 6, "1@0 2@5");
        check(entries, 11, 15, "2@5");
        check(entries, 10, 25, "1@0 2@5");
        check(entries, 21, 30, "");
        check(entries, 21, 31, "3@30");
        check(entries, 41, 50, "");
    }

    #[test]
    fn the_file_is_kafkas_and_comes_back() {
        let disk = MemDisk::new();
        let mut written = index("7 1 3 4");
        let persisted = written.persist(&disk, Path::new(PATH)).expect("no fault");
        assert_eq!((persisted, written.take_unsynced()), (Persisted::Renewed, true));
        let bytes = read_file(&disk, Path::new(PATH), 100).expect("written");
        let mut expected = vec![0, 0];
        for number in [7_i64, 1, 3, 4] {
            expected.extend_from_slice(&number.to_be_bytes());
        }
        assert_eq!(bytes, expected);
        let mut read = AbortedIndex::default();
        assert!(read.load(&disk, Path::new(PATH), Offset::ZERO).expect("no fault"));
        assert_eq!(read.entries(), written.entries());
        written.truncate(Offset::new(3));
        written.persist(&disk, Path::new(PATH)).expect("no fault");
        assert!(!disk.exists(Path::new(PATH)).expect("no fault"), "nothing was aborted any more");
    }

    #[test]
    fn a_seal_grows_with_the_entries_and_forgets_what_was_cut() {
        let (mut both, mut other) = (index("1 0 10 5, 2 5 20 21"), index("1 0 10 5, 3 6 30 31"));
        let mut growing = index("1 0 10 5");
        assert_eq!(growing.seal().count, 1);
        growing.push(both.entries()[1]);
        assert_eq!(growing.seal(), both.seal());
        growing.truncate(Offset::new(20));
        growing.push(other.entries()[1]);
        assert_eq!(growing.seal(), other.seal());
        assert_ne!(growing.seal(), both.seal());
    }

    #[test]
    fn a_file_cut_within_an_entry_or_contradicting_itself_is_not_believed() {
        let mut whole = Vec::new();
        index("1 0 10 5, 2 5 20 21").entries().iter().for_each(|entry| entry.write(&mut whole));
        let loads = |bytes: &[u8]| {
            let disk = MemDisk::new();
            let file = disk.open(Path::new(PATH), OpenMode::ReadWrite).expect("no fault");
            file.write_at(bytes, 0).expect("no fault");
            let mut index = AbortedIndex::default();
            let is_whole = index.load(&disk, Path::new(PATH), Offset::ZERO).expect("no fault");
            is_whole.then_some(index)
        };
        for len in 0..=whole.len() {
            assert_eq!(loads(&whole[..len]).is_some(), len % 34 == 0, "cut at {len}");
        }
        for (at, bit) in [(0, 1), (2, 0x80), (10, 0x80), (24, 0xff), (26, 0x40), (35, 1), (51, 0x04)] {
            let mut changed = whole.clone();
            changed[at] ^= bit;
            assert!(loads(&changed).is_none(), "flipped at {at}");
        }
    }
}
