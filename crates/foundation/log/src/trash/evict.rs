//! Selects and erases entries to free disk space.
//!
//! Invariant: no segment is evicted while its log is deleting it.
//! Invariant: the last records of an entry are evicted before a later entry that has them.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::PoisonError;

use disk::Disk;
use model::{Offset, Timestamp, TopicId, TopicPartition};
use removal::{Permit, Proposal, TrashedRecords};

use super::remove::{self, Clearance};
use super::segments::segment_file_suffixes;
use super::{Entry, Trash, parts};
use crate::segment::{DELETED_SUFFIX, LOG_SUFFIX, TRANSACTION_INDEX_SUFFIX, parse_name};

/// The time in which a log deletes the segments of a new entry. A file that stays for longer must not stop the eviction.
const DELETION_WAIT_MS: u64 = 30_000;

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
        let (mut selected, mut selected_bytes, mut in_logs) = (BTreeMap::new(), 0, BTreeMap::new());
        for part in candidates {
            let shortage_bytes = shortage(part.rank).saturating_sub(selected_bytes);
            let proposal = Proposal::Eviction { is_held: part.entry.is_held, shortage_bytes };
            let Some(permit) = proposal.permit() else { continue };
            let in_log =
                in_logs.entry(&part.entry.path).or_insert_with(|| dirs[part.dir].first_in_log(part.entry));
            if in_log.is_some_and(|it| it < part.end) {
                // The next round can erase it, and no later part may give way meanwhile.
                break;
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
        // The earlier entries keep their rank.
        for (dir, deletion) in dirs.iter().flat_map(|dir| evicted.iter().map(move |it| (dir, it))) {
            if deletion.reason.is_deletion() {
                dir.note_deletion(&deletion.partition, deletion.topic_id, deletion.end);
            }
        }
        evicted
    }

    /// Notes that a command would have deleted the records below `end`, in the entries that a clock or a config has caused.
    pub(super) fn note_deletion(&self, partition: &TopicPartition, topic_id: Option<TopicId>, end: Offset) {
        let mut entries = self.lock();
        let from_partition = entries.range_mut((partition.clone(), String::new())..).map(|(_, it)| it);
        for entry in from_partition.take_while(|it| it.partition == *partition) {
            let end = end.min(entry.end);
            if entry.topic_id != topic_id
                || !entry.reason.is_shared_by_logs()
                || end <= entry.deleted_end.max(entry.start)
            {
                continue;
            }
            entry.deleted_end = end;
            if let Err(error) = entry.write(self.disk(), &entry.path) {
                tracing::warn!(path = %entry.path.display(), %error, "cannot update a trash entry");
            }
        }
    }

    /// Returns the base offset of the first segment of `entry` that its log is about to delete. Until then, the entry may not
    /// know its size, and erasing it frees no space.
    fn first_in_log(&self, entry: &Entry) -> Option<Offset> {
        let is_recent = self.context.now().get().abs_diff(entry.time.get()) < DELETION_WAIT_MS;
        let dir =
            (is_recent && entry.precedes_log()).then(|| self.log_dir.join(entry.partition.to_string()))?;
        let files = self.disk().list(&dir).ok()?;
        let mut live: Vec<Offset> = files.iter().filter_map(|it| parse_name(&it.name, LOG_SUFFIX)).collect();
        live.sort();
        let whole = live.windows(2).filter(|it| entry.start < it[1] && it[1] <= entry.end).map(|it| it[0]);
        let retired =
            files.iter().filter_map(|it| parse_name(it.name.strip_suffix(DELETED_SUFFIX)?, LOG_SUFFIX));
        whole.chain(retired.filter(|it| *it < entry.end)).min()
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
