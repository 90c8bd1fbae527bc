//! The log's part of a restore from the [trash](crate::trash).

use std::collections::BTreeSet;
use std::path::Path;

use disk::{read_replaceable, write_atomically};
use model::{LeaderEpoch, Offset, ProducerId, TopicId};

use crate::dirs::log_dir::RESTORED_FILE;
use crate::error::LogError;
use crate::partition::Log;
use crate::trash::{Entry, LogTrash, Removed};

/// The file holds one decimal number.
const RESTORED_BYTES_MAX: u64 = 64;

impl Log {
    /// Sets the trash of a new log.
    pub fn set_trash(&mut self, trash: LogTrash) {
        self.trash = trash;
    }

    /// Lowers the log start offset towards `start`, as far as its first segment and the trash have the records. The caller
    /// must checkpoint it, and then call [`Log::mark_restored`].
    pub fn restore_start(&mut self, start: Offset) -> Result<(), LogError> {
        self.prepare_write()?;
        self.abandon_swap()?;
        // The restore also puts remote segments before the log, so those are no longer of another history.
        if self.config.is_tiered && self.has_untiered_start() {
            self.note_tiering();
            self.store_manifest()?;
        }
        if start >= self.start_offset {
            // An earlier attempt may have ended after it linked the segments.
            return self.restore_unknown_transactions();
        }
        let bases = self.trash.link_start(
            (&self.dir, self.topic_id),
            start..self.start_offset,
            self.segments[0].base_offset,
        );
        let bases = bases.map_err(LogError::io("restore segments in", &self.dir))?;
        let segments =
            bases.into_iter().map(|base| self.load_segment(base)).collect::<Result<Vec<_>, _>>()?;
        self.segments.splice(..0, segments);
        self.lower_start_within_segments(start);
        self.manifest.is_dirty |= self.manifest.contents.start.take().is_some();
        self.rebuild_epochs(None)?;
        self.check_segments();
        self.write_epochs()?;
        self.restore_unknown_transactions()
    }

    /// Lowers the log start offset towards `start`, as far as the segments have the records.
    pub(super) fn lower_start_within_segments(&mut self, start: Offset) {
        self.start_offset = start.max(self.segments[0].base_offset);
        self.manifest.is_dirty |= self.manifest.contents.deleted_end.take().is_some();
        // A cleaner pass in progress does not know these records, and the next one must read them.
        self.truncations += 1;
        self.first_dirty_max = self.first_dirty_max.min(self.start_offset);
    }

    /// Reads the whole log only if a segment lacks its producer snapshot or its transaction index. Otherwise the log has
    /// always known the transactions that start in the trash.
    fn restore_unknown_transactions(&mut self) -> Result<(), LogError> {
        let snapshots = BTreeSet::from_iter(self.snapshots()?);
        if self.base_offsets().skip(1).all(|base| snapshots.contains(&base))
            && !self.trash.lacks_txn_index(self.topic_id)
        {
            return Ok(());
        }
        self.restore_transactions()
    }

    /// Forgets the sequence numbers of the records before `first_epoch`, which were written to another topic. A producer
    /// that starts again at 0 would otherwise have new records acknowledged as duplicates. Their open transactions are
    /// [unresolved](Log::unresolved_transactions).
    pub fn forget_inherited_sequences(&mut self, first_epoch: LeaderEpoch) {
        let own = self.epochs.iter().find(|(epoch, _)| *epoch >= first_epoch);
        self.producers.inherit_below(own.map_or(self.end_offset, |(_, start)| start));
    }

    /// Updates the transaction outcomes in the trash, and in the caller's copy of an entry.
    pub fn update_outcomes(&mut self, entry: &mut Entry) {
        self.record_outcomes();
        self.add_outcomes(entry);
    }

    /// Persists the outcomes of the transactions across the log start offset in the entry that ends there, because their
    /// markers may expire or move to the remote storage. A failure must not prevent a deletion.
    pub(super) fn record_outcomes(&mut self) {
        let (trash, topic_id) = (self.trash.clone(), self.topic_id);
        if let Err(error) = trash.record_outcomes(topic_id, |entry| self.add_outcomes(entry)) {
            tracing::warn!(dir = %self.dir.display(), %error, "cannot store transaction outcomes in a trash entry; a restore may leave them in doubt");
        }
    }

    /// Adds the known outcomes to an entry that directly precedes the log. An abort is final.
    fn add_outcomes(&mut self, entry: &mut Entry) {
        let end = entry.end;
        let is_consistent = !self.poisoned && self.pending_truncation.is_none();
        if !entry.precedes_log() || end != self.start_offset || !is_consistent {
            return;
        }
        let Some(listed) = entry.uncommitted.as_ref().filter(|it| !it.is_empty()) else { return };
        let Ok(aborted) = self.aborted_between(end, end) else { return };
        entry.outcomes.extend(aborted.iter().map(|it| (it.producer, false)));
        let Some(current) = self.uncommitted_across(end) else { return };
        let base = self.segments[0].base_offset;
        for id in listed.iter().filter(|id| !current.contains(id)) {
            // Without its first snapshot, the log may not know the transactions that start before it.
            if base == Offset::ZERO || self.snapshots().is_ok_and(|it| it.contains(&base)) {
                entry.outcomes.entry(*id).or_insert(true);
            }
        }
    }

    /// Returns the leader epoch of the last restore in place that this log has applied.
    pub fn restored_epoch(&self) -> Result<Option<LeaderEpoch>, LogError> {
        let path = self.dir.join(RESTORED_FILE);
        let read = read_replaceable(self.disk.as_ref(), &path, RESTORED_BYTES_MAX);
        let bytes = read.map_err(LogError::io("read", &path))?.unwrap_or_default();
        Ok(String::from_utf8_lossy(&bytes).trim().parse().ok().map(LeaderEpoch::new))
    }

    /// Durably records that the restore of `epoch` is applied, so that it does not undo a later deletion.
    pub fn mark_restored(&self, epoch: LeaderEpoch) -> Result<(), LogError> {
        let path = self.dir.join(RESTORED_FILE);
        write_atomically(self.disk.as_ref(), &path, format!("{epoch}\n").as_bytes())
            .map_err(LogError::io("write", &path))
    }

    /// Makes a restored log that of a new topic, and renames it to `path`.
    pub(super) fn become_replica(
        &mut self,
        path: &Path,
        topic_id: TopicId,
        trash: LogTrash,
    ) -> Result<(), LogError> {
        self.change_topic_id(topic_id)?;
        self.disk.rename(&self.dir, path).map_err(LogError::io("rename", &self.dir))?;
        (self.dir, self.trash) = (path.to_owned(), trash);
        self.repairs.clear();
        self.release();
        Ok(())
    }

    /// Describes the records from `start` up to `end` for the trash.
    pub(super) fn removed(
        &self,
        start: Offset,
        end: Offset,
        uncommitted: Option<Vec<ProducerId>>,
    ) -> Removed<'_> {
        Removed {
            dir: &self.dir,
            topic_id: self.topic_id,
            offsets: start..end,
            epochs: &self.epochs,
            uncommitted,
        }
    }

    /// Returns the producers with an aborted or open transaction across `end`. A corrupt log must not prevent the
    /// deletion, and gives `None`.
    pub(super) fn uncommitted_across(&mut self, end: Offset) -> Option<Vec<ProducerId>> {
        let aborted = self.aborted_between(end, end).ok()?.into_iter().map(|it| it.producer);
        let open = self.producers.states().filter(|it| it.transaction_start.is_some_and(|start| start < end));
        Some(aborted.chain(open.map(|it| it.id)).collect())
    }
}
