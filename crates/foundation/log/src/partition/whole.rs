//! Moves whole logs into and out of the [trash](crate::trash).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{Offset, TopicPartition, TrashCause};

use crate::error::LogError;
use crate::partition::{Log, RecoveryParams};
use crate::trash::remove::Retired;
use crate::trash::{Disposal, Entry, EntryReader, LogTrash, NewLog, Trash};

/// A log that is out of service.
pub enum ClosedLog {
    /// A log that was open, and its high watermark.
    Open(Box<Log>, Offset),
    /// The directory of a log that is not open.
    Dir(PathBuf),
}

impl Trash {
    /// Frees the name of a log in this directory. Unless it goes to the trash, the caller removes it later.
    /// A directory that has other data and no log stays in place.
    pub fn dispose_log(
        &self,
        partition: &TopicPartition,
        mut log: ClosedLog,
        disposal: &Disposal,
    ) -> io::Result<Option<Retired>> {
        if matches!(&log, ClosedLog::Dir(dir) if crate::dirs::log_dir::is_foreign(self.context.disk.as_ref(), dir))
        {
            return Ok(None);
        }
        if let ClosedLog::Open(log, _) = &mut log {
            log.record_outcomes();
        }
        // Only a deleted topic's log can return to its entries.
        if let ClosedLog::Open(log, _) = &mut log
            && disposal.reason().is_none_or(|it| it.cause != TrashCause::TopicDeleted)
            && let Err(error) = log.detach_entries()
        {
            tracing::warn!(%error, "cannot complete a trash entry from a log that is removed");
        }
        let mut entry = disposal.reason().and_then(|reason| self.new_entry(partition, None, reason));
        let dir = match (log, &mut entry) {
            (ClosedLog::Open(mut log, high_watermark), Some(entry)) => {
                // After an error, the space is freed with the entry.
                let _ = log.release_preallocated();
                (entry.topic_id, entry.bytes, entry.high_watermark) =
                    (log.topic_id, log.size_bytes(), high_watermark);
                (entry.start, entry.end) = (log.start_offset, log.trusted_end_offset());
                (entry.epoch, entry.recovery_point) = (log.epoch_at(entry.end.plus(-1)), log.recovery_point);
                entry.txn_index_bytes =
                    log.segments.iter().map(|it| it.txn_index_bytes(log.disk.as_ref(), &log.dir)).sum();
                entry.has_open_transactions = log.producers.states().any(|it| it.transaction_start.is_some());
                log.dir
            }
            (ClosedLog::Open(log, _), None) => log.dir,
            (ClosedLog::Dir(dir), entry) => {
                entry.iter_mut().for_each(|entry| self.measure(&dir, entry));
                dir
            }
        };
        match entry {
            Some(entry) => self.add_log(&dir, entry).map(|()| None),
            None => self.retire_log(partition, &dir).map(Some),
        }
    }

    /// Restores `entry` as a log in this directory, and returns it with its high watermark. `live` is the directory of
    /// the log from which the entry was removed, if that still exists. Call [`Trash::sync`] before the log is used.
    pub fn restore(
        self: &Arc<Self>,
        entry: &Entry,
        live: Option<&Path>,
        new: &NewLog<'_>,
    ) -> Result<(Log, Offset), LogError> {
        self.restore_with((entry, live), new, |entry, dir, path| self.complete((entry, live), dir, path, new))
    }

    /// Whether `entry` has offsets from `start` on, and compaction has removed all their batches. A copy that ends before
    /// its entry for any other reason lacks records.
    fn is_compacted_from(
        self: &Arc<Self>,
        start: Offset,
        (entry, live): (&Entry, Option<&Path>),
    ) -> Result<bool, LogError> {
        if start >= entry.end {
            return Ok(false);
        }
        match EntryReader::open(self.clone(), entry.clone(), live, start) {
            Err(error) if disk::is_temporary(&error) => Err(LogError::io("read", &entry.path)(error)),
            rest => Ok(rest.is_ok_and(|it| it.size_bytes == 0)),
        }
    }

    /// Opens the log in `dir`, makes it that of the new partition, and renames it to `path`.
    fn complete(
        self: &Arc<Self>,
        (entry, live): (&Entry, Option<&Path>),
        dir: &Path,
        path: &Path,
        new: &NewLog<'_>,
    ) -> Result<(Log, Offset), LogError> {
        let is_part = entry.is_part();
        let lacks_txn_index = self.lacks_txn_index(entry);
        let params = RecoveryParams {
            // Closed segments have their indexes. Those of truncated ones describe another log.
            recovery_point: if is_part { entry.end.plus(-1) } else { entry.recovery_point },
            start_offset: new.start.min(entry.start),
            first_dirty: if new.continues_topic { Offset::ZERO } else { Offset::new(i64::MAX) },
            ..RecoveryParams::default()
        };
        // The records that recovery removes from a copy are still in the entry.
        let trash = LogTrash::new(self.clone(), new.partition.clone());
        let recovery_trash = if new.continues_topic { trash.clone() } else { LogTrash::default() };
        let (mut log, _) = Log::open_with(
            self.context.disk.clone(),
            dir.to_owned(),
            new.config.clone(),
            params,
            recovery_trash,
        )?;
        if is_part {
            if self.is_compacted_from(log.end_offset, (entry, live))? {
                log.roll(entry.end)?;
            }
            log.truncate_copy_after(entry.end)?;
            log.close_last_gap(self.context.now(), |bytes| self.reserve(bytes, new))?;
        }
        if is_part || lacks_txn_index {
            log.restore_transactions()?;
        }
        // The coordinators know the outcomes for a deleted topic.
        if let Some(epoch) = new.leader_epoch.filter(|_| !new.continues_topic) {
            let end = log.end_offset();
            // An append to a linked segment would first copy it.
            if log.active_segment().size > 0 {
                log.roll(end)?;
            }
            let open =
                log.producers.states().filter(|it| it.transaction_start.is_some()).map(|it| it.id).collect();
            let markers = self
                .outcomes_after((entry, live), end, open)
                .map_err(LogError::io("read the markers after", &entry.path))?;
            log.end_transactions(
                |it| {
                    markers
                        .get(&it.id)
                        .copied()
                        .or_else(|| self.proven_outcome(entry, it.id, it.transaction_start?..end))
                },
                epoch,
                self.context.now(),
            )?;
        }
        log.become_replica(path, new.topic_id, trash)?;
        let high_watermark = entry.high_watermark.clamp(log.start_offset(), log.end_offset());
        Ok((log, high_watermark))
    }
}
