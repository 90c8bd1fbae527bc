//! Selects and erases entries to free disk space.
//!
//! Invariant: an entry is evicted only after it has received its segments, and by their size.
//! Invariant: the last records of an entry are evicted before a later entry that has them.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::PoisonError;

use disk::Disk;
use model::{Offset, Timestamp};
use removal::{Permit, Proposal, TrashedRecords};

use super::remove::{self, Clearance};
use super::segments::segment_file_suffixes;
use super::{Entry, Trash, parts};
use crate::segment::{LOG_SUFFIX, TRANSACTION_INDEX_SUFFIX, parse_name};

impl Trash {
    /// Erases records from the `dirs` of one file system, by the rank and the time that `order` returns. `shortage` returns
    /// the bytes for whose sake records up to a rank are erased. Returns the entries, limited to the erased records.
    pub fn evict<R: Copy + Ord>(
        dirs: &[&Self],
        shortage: impl Fn(R) -> u64,
        order: impl Fn(&Entry, TrashedRecords) -> (R, Timestamp),
    ) -> Vec<Entry> {
        let entries: Vec<_> = dirs.iter().map(|dir| dir.entries(|_| true)).collect();
        let mut candidates = Vec::new();
        for (dir, entries) in entries.iter().enumerate() {
            for of_partition in entries.chunk_by(|one, other| one.partition == other.partition) {
                candidates.extend(dirs[dir].parts(dir, of_partition, &order));
            }
        }
        parts::sort(&mut candidates);
        let (mut selected, mut selected_bytes) = (BTreeMap::new(), 0);
        for part in candidates {
            let shortage_bytes = shortage(part.rank).saturating_sub(selected_bytes);
            let proposal = Proposal::Eviction { is_held: part.entry.is_held, shortage_bytes };
            let Some(permit) = proposal.permit() else { continue };
            if part.end == part.entry.end && dirs[part.dir].awaits_segments(part.entry) {
                continue;
            }
            selected_bytes += part.bytes;
            selected.insert(&part.entry.path, (part.dir, part.entry, part.end, permit));
        }
        // An entry that has grown meanwhile has records that were not ranked.
        let if_whole = |it: &Entry| {
            let (_, entry, end, permit) = selected.get(&it.path)?;
            ((it.end, it.bytes) == (*end, entry.bytes)).then_some(*permit)
        };
        let mut evicted: Vec<Entry> = dirs.iter().flat_map(|dir| dir.erase(if_whole)).collect();
        for (dir, entry, end, permit) in selected.into_values() {
            evicted.extend(dirs[dir].erase_below(entry, end, permit));
        }
        evicted
    }

    /// Whether the log still has a whole segment of `entry`. Without the entry, it would erase all of them at once.
    fn awaits_segments(&self, entry: &Entry) -> bool {
        let ends = |segments: Vec<(Offset, u64)>| {
            let first = segments.iter().map(|(base, _)| *base).min();
            segments.into_iter().map(|(base, _)| base).filter(move |base| Some(*base) > first)
        };
        entry.precedes_log()
            && ends(self.live_segment_sizes(&entry.partition))
                .any(|end| entry.start < end && end <= entry.end)
    }

    /// Erases the segments of `entry` below `end`, and returns the entry as far as it had those records. After an error, they
    /// stay listed.
    fn erase_below(&self, entry: &Entry, end: Offset, _: Permit) -> Option<Entry> {
        let (disk, mut entries) = (self.disk(), self.lock());
        let entry =
            entries.get_mut(&entry.key()).filter(|it| it.start < end && end < it.end.min(entry.end))?;
        let files = disk.list(&entry.path).ok()?;
        let below = |suffix| {
            let names =
                files.iter().filter(move |it| parse_name(&it.name, suffix).is_some_and(|base| base < end));
            names.map(|it| entry.path.join(&it.name))
        };
        let size = |suffix| below(suffix).filter_map(|it| disk.file_len(&it).ok()).sum::<u64>();
        let erased = Entry { end, bytes: size(LOG_SUFFIX), ..entry.clone() };
        let mut rest = Entry {
            start: end,
            bytes: entry.bytes.saturating_sub(erased.bytes),
            txn_index_bytes: entry.txn_index_bytes.saturating_sub(size(TRANSACTION_INDEX_SUFFIX)),
            ..entry.clone()
        };
        rest.segment_ends.retain(|it, _| *it > end);
        // Written first, so that a crash does not leave an entry that looks damaged. But a full disk must still get space.
        let written = rest.write(disk, &rest.path);
        let removed = segment_file_suffixes().flat_map(below).try_for_each(|it| self.erase_file(&it));
        if let Err(error) = removed {
            tracing::warn!(path = %entry.path.display(), %error, "cannot erase the first segments of a trash entry");
            return None;
        }
        if let Err(error) = written.or_else(|_| rest.write(disk, &rest.path)) {
            tracing::warn!(path = %entry.path.display(), %error, "cannot update a trash entry");
        }
        *entry = rest;
        Some(erased)
    }

    fn erase_file(&self, path: &Path) -> io::Result<()> {
        self.count_erased(path, || remove::leftover(self.disk(), path, &Clearance(())))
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
    pub fn ranked<R: Copy + Ord>(&self, rank: &impl Fn(&Entry) -> R) -> Vec<(R, Entry)> {
        let entries = self.entries(|_| true);
        let all: Vec<(R, &Entry)> = entries.iter().map(|it| (rank(it), it)).collect();
        let mut result = Vec::new();
        for of_partition in all.chunk_by(|one, other| one.1.partition == other.1.partition) {
            result.extend(of_partition.iter().map(|it| (self.highest_rank(*it, of_partition), it.1.clone())));
        }
        result
    }

    /// Returns the highest rank of `entry`, and of those entries of its partition whose last records it has.
    pub(super) fn highest_rank<R: Copy + Ord>(
        &self,
        (own, entry): (R, &Entry),
        of_partition: &[(R, &Entry)],
    ) -> R {
        let base = LazyCell::new(|| entry.first_base_offset(self.disk()));
        let inherited = of_partition.iter().filter(|(rank, earlier)| {
            *rank > own
                && earlier.topic_id == entry.topic_id
                && earlier.reason.cause.advances_start()
                && entry.reason.cause.advances_start()
                && earlier.end <= entry.start
                && earlier.end.get() > *base
        });
        inherited.map(|(rank, _)| *rank).max().unwrap_or(own)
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
