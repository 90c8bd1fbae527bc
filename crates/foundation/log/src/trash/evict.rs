//! Selects and erases entries to free disk space.
//!
//! Invariant: an entry that has the last records of an earlier one has at least the rank of that one.

use std::collections::BTreeMap;
use std::io;
use std::sync::PoisonError;

use disk::Disk;
use removal::Proposal;

use super::entry::OVERHEAD_BYTES;
use super::{Entry, Trash};

impl Trash {
    /// Erases entries from the `dirs` of one file system, ordered by `rank` and then by age, and returns them. `shortage`
    /// returns the bytes for whose sake entries up to a rank are erased.
    pub fn evict(dirs: &[&Self], shortage: impl Fn(u8) -> u64, rank: impl Fn(&Entry) -> u8) -> Vec<Entry> {
        let mut candidates: Vec<(u8, Entry)> = dirs.iter().flat_map(|dir| dir.ranked(&rank)).collect();
        candidates.sort_by_key(|(rank, it)| (*rank, it.time, it.start));
        let (mut permits, mut selected_bytes) = (BTreeMap::new(), 0);
        for (rank, candidate) in candidates {
            let shortage_bytes = shortage(rank).saturating_sub(selected_bytes);
            let proposal = Proposal::Eviction { is_held: candidate.is_held, shortage_bytes };
            let Some(permit) = proposal.permit() else { continue };
            selected_bytes += candidate.bytes.max(OVERHEAD_BYTES);
            permits.insert(candidate.path, permit);
        }
        dirs.iter().flat_map(|dir| dir.erase(|it| permits.get(&it.path).copied())).collect()
    }

    /// Returns the entries that were evicted since the last call because the disk had no space to write them.
    pub fn take_unwritten(&self) -> Vec<Entry> {
        std::mem::take(&mut *self.unwritten.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Evicts a new or changed `entry` if `error` is a full disk and the removal cannot wait. Otherwise returns `error`.
    pub(super) fn evict_unwritten(&self, entry: &Entry, error: io::Error) -> io::Result<()> {
        let proposal = Proposal::FullDisk { cause: entry.reason.cause, is_held: entry.is_held };
        let Some(permit) = proposal.permit().filter(|_| disk::is_full(&error)) else { return Err(error) };
        self.erase(|it| (it.id == entry.id).then_some(permit));
        if self.has(|it| it.id == entry.id) {
            return Err(error);
        }
        self.unwritten.lock().unwrap_or_else(PoisonError::into_inner).push(entry.clone());
        Ok(())
    }

    /// Returns each entry with the highest rank of the entries whose records it has.
    pub fn ranked(&self, rank: &impl Fn(&Entry) -> u8) -> Vec<(u8, Entry)> {
        let all: Vec<(u8, Entry)> = self.entries(|_| true).into_iter().map(|it| (rank(&it), it)).collect();
        let mut result = Vec::new();
        for of_partition in all.chunk_by(|one, other| one.1.partition == other.1.partition) {
            for (own, entry) in of_partition {
                let (mut highest, mut base) = (*own, None);
                for (other, earlier) in of_partition {
                    if *other > highest
                        && earlier.topic_id == entry.topic_id
                        && earlier.reason.cause.advances_start()
                        && entry.reason.cause.advances_start()
                        && earlier.end <= entry.start
                        && earlier.end.get()
                            > *base.get_or_insert_with(|| entry.first_base_offset(self.disk()))
                    {
                        highest = *other;
                    }
                }
                result.push((highest, entry.clone()));
            }
        }
        result
    }
}

impl Entry {
    /// Returns the base offset of its first segment, or 0 if its directory cannot be read.
    pub fn first_base_offset(&self, disk: &dyn Disk) -> i64 {
        let Ok(files) = disk.list(&self.path) else { return 0 };
        let bases = files.iter().filter_map(|it| it.name.strip_suffix(".log")?.parse::<i64>().ok());
        bases.min().unwrap_or(i64::MAX)
    }
}
