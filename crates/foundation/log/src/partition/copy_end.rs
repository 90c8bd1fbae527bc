//! Gives the copy of a trash entry a valid end: a complete batch, and the markers of its transactions.

use std::io;

use model::{LeaderEpoch, Offset, Timestamp, is_planted};
use records::batch::{BatchHeader, BatchRef, patch};

use crate::error::LogError;
use crate::partition::{AppendError, Log};
use crate::producers::ActiveProducer;
use crate::repair::empty_batch;

impl Log {
    /// Truncates the copy of an entry after the batch that has the record before `end`.
    pub(super) fn truncate_copy_after(&mut self, end: Offset) -> Result<(), LogError> {
        // The header of a compressed message of format 0 or 1 has only its last offset.
        let last = self.batch_at(end.plus(-1))?.filter(|it| it.base_offset < end || it.is_legacy_wrapper());
        self.truncate_to(last.map_or(end, |it| it.next_offset()))
    }

    /// Closes a gap that compaction has left before the log end, which no fetch could otherwise reach. The last batch with
    /// records takes its offsets if it can, because kafka-go reads a log that ends with an empty batch endlessly.
    /// `reserve` gets the size of the segment that changes, which is copied if it is linked.
    pub(super) fn close_last_gap<T>(
        &mut self,
        now: Timestamp,
        reserve: impl FnOnce(u64) -> io::Result<T>,
    ) -> Result<(), LogError> {
        let last = self.end_offset.plus(-1);
        if last < self.start_offset {
            return Ok(());
        }
        let header = self.batch_at(last)?;
        if header.is_some_and(|it| has_records(&it)) {
            return Ok(());
        }
        let (from, batch) = match self.last_batch_ending_at(last)? {
            Some(replacement) => replacement,
            None if header.is_some() => return Ok(()),
            None => (last, empty_batch(last, self.epoch_at(last).unwrap_or_default(), Timestamp::new(-1))),
        };
        let bytes = self.segments[self.segment_index(from)].size.into();
        let _reserved = reserve(bytes).map_err(LogError::io("restore", &self.dir))?;
        self.truncate_to(from)?;
        self.append_as_follower(&batch, now).map_err(|error| self.copy_error(error))?;
        self.flush()
    }

    /// Returns the offset of the last batch with records, and a version of it that ends at `last`, if its format has one.
    fn last_batch_ending_at(&mut self, last: Offset) -> Result<Option<(Offset, Vec<u8>)>, LogError> {
        let header = self.last_batch_with_records()?;
        let Some(header) = header.filter(|it| !it.is_legacy() && it.base_offset >= self.start_offset) else {
            return Ok(None);
        };
        let slice = self.read(header.base_offset, 1, header.next_offset(), true)?;
        let Some((slice, delta)) = slice.zip(i32::try_from(last.since(header.base_offset)).ok()) else {
            return Ok(None);
        };
        let mut batch = slice.read().map_err(LogError::io("read", &self.dir))?;
        // A new CRC must not cover corrupt records.
        BatchRef::parse(&batch)
            .and_then(|it| it.check_crc())
            .map_err(|error| self.copy_error(error.into()))?;
        if header.is_control() {
            patch::set_offset_and_epoch(&mut batch, last, header.leader_epoch);
        } else {
            patch::set_last_offset_delta(&mut batch, delta);
        }
        Ok(Some((header.base_offset, batch)))
    }

    fn last_batch_with_records(&mut self) -> Result<Option<BatchHeader>, LogError> {
        for index in (0..self.segments.len()).rev() {
            let (mut cursor, mut found) = (self.cursor_from(index, |_| None)?, None);
            while let Some(batch) =
                cursor.next().map_err(|error| self.scan_error(&self.segments[index], error))?
            {
                found = Some(batch.header).filter(has_records).or(found);
            }
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// Converts the error of an append to the copy of an entry.
    fn copy_error(&self, error: AppendError) -> LogError {
        match error {
            AppendError::Log(error) => error,
            error => LogError::Corrupt { path: self.dir.clone(), reason: error.to_string() },
        }
    }

    /// Ends the open transactions of the copy of an entry, if their outcome is known. The others stay unresolved.
    pub(super) fn end_transactions(
        &mut self,
        is_committed: impl Fn(&ActiveProducer) -> Option<bool>,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<(), LogError> {
        let open: Vec<_> = self.producers.states().filter(|it| it.transaction_start.is_some()).collect();
        for producer in &open {
            let Some(commit) = is_committed(producer) else { continue };
            let commit = commit || is_planted!(RestoreCommitsTransactions);
            self.end_inherited(producer, commit, epoch, now).map_err(|error| self.copy_error(error))?;
        }
        if open.is_empty() { Ok(()) } else { self.flush() }
    }
}

fn has_records(header: &BatchHeader) -> bool {
    header.is_legacy() || header.count > 0
}
