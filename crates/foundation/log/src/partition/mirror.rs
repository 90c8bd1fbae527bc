//! Writes to the log of a mirrored partition, on its leader.
//!
//! Mirrored batches keep their offsets and all checksummed bytes, but get the local leader epoch like any other batch. So
//! replication, recovery and tiering cannot tell them from produced ones.

use std::io::IoSlice;

use model::{LeaderEpoch, Offset, Timestamp, TopicId, is_planted};
use records::batch::{BatchHeader, BatchRef, patch, producer_reset};

use crate::error::LogError;
use crate::partition::{AppendError, Log};
use crate::producers::TransactionEnd;

impl Log {
    /// Appends another cluster's complete batches, after verifying their checksums and the order of their offsets.
    pub fn append_mirrored(
        &mut self,
        batches: &mut [u8],
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        self.prepare_write()?;
        let (headers, length) = self.validate_fetched(batches)?;
        let (mut stamped, mut position) = (Vec::with_capacity(headers.len()), 0);
        for header in headers {
            if !header.is_legacy() {
                patch::set_offset_and_epoch(&mut batches[position..], header.base_offset, epoch);
            }
            position += header.size_bytes;
            stamped.push(if header.is_legacy() {
                header
            } else {
                BatchHeader { leader_epoch: epoch, ..header }
            });
        }
        if !stamped.is_empty() {
            self.write(&mut [IoSlice::new(&batches[..length])], &stamped, now)?;
            self.check_invariants();
        }
        Ok(())
    }

    /// Moves the log end offset over offsets that the source has deleted, and aborts the open transactions. If their markers
    /// fill the gap, no producer is forgotten, because the records of a forgotten transaction would count as committed.
    pub fn skip_mirrored(
        &mut self,
        new_end: Offset,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        assert!(new_end > self.end_offset, "a gap needs an offset");
        self.abort_transactions(new_end, epoch, now)?;
        if self.end_offset == new_end {
            return Ok(());
        }
        // Older records may follow, and a search by time must find them. The timestamp also identifies the gap.
        self.append_reset(&producer_reset(Timestamp::new(0), new_end.plus(-1), epoch, &[]), now)
    }

    /// Aborts the open transactions, and makes every replica forget the producers, whose IDs belong to another cluster.
    ///
    /// Returns the offset after the mirrored records. The reset stores it with the local topic's ID, for a repeated call.
    pub fn end_mirroring(
        &mut self,
        topic: TopicId,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<Offset, AppendError> {
        let end = self.end_offset;
        let stored = self
            .last_reset_value()
            .and_then(|it| it.get(2..)?.strip_prefix(topic.as_bytes())?.try_into().ok());
        if let Some(stored) = stored {
            return Ok(Offset::new(i64::from_be_bytes(stored)));
        }
        if !is_planted!(PromotionForgetsTransactions) {
            self.abort_transactions(Offset::new(i64::MAX), epoch, now)?;
        }
        if end > Offset::ZERO && !is_planted!(PromotionKeepsProducers) {
            let cause = [&topic.as_bytes()[..], &end.get().to_be_bytes()].concat();
            self.append_reset(&producer_reset(now, self.end_offset, epoch, &cause), now)?;
        }
        Ok(end)
    }

    /// Appends markers as far as they fit below `limit`.
    fn abort_transactions(
        &mut self,
        limit: Offset,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        self.prepare_write()?;
        let open: Vec<_> = self.producers.states().filter(|it| it.transaction_start.is_some()).collect();
        for it in open {
            if self.end_offset == limit {
                break;
            }
            let (producer, coordinator_epoch) = (it.id, it.coordinator_epoch.max(0) + 1);
            let abort = TransactionEnd {
                producer,
                epoch: it.epoch,
                commit: false,
                coordinator_epoch,
                version: 0,
                attempt: None,
            };
            self.append_marker(&abort, epoch, now)?;
        }
        Ok(())
    }

    fn append_reset(&mut self, batch: &[u8], now: Timestamp) -> Result<(), AppendError> {
        self.write(&mut [IoSlice::new(batch)], &[BatchHeader::parse(batch)?], now)?;
        self.check_invariants();
        Ok(())
    }

    /// Returns the value of the last record, if that is a producer reset. After a failed read, another reset is harmless.
    fn last_reset_value(&mut self) -> Option<Vec<u8>> {
        let last = self.end_offset.plus(-1);
        let bytes = self.read(last, 1, self.end_offset, true).ok()??.read().ok()?;
        let batch = BatchRef::parse(&bytes).ok().filter(|it| it.header.is_producer_reset())?;
        batch.records(bytes.len()).ok()?.iter().next()?.ok()?.value.map(<[u8]>::to_vec)
    }

    /// Returns the offset to which a log must be truncated so that the records from `offset` on can be replaced. In the
    /// closed segments of a compacted log, those records may have superseded earlier values, which must be copied again.
    /// An aborted transaction is removed whole, because the source may lack its marker.
    pub fn safe_truncation(&mut self, mut offset: Offset, is_compacted: bool) -> Result<Offset, LogError> {
        while offset > self.start_offset
            && let Some(first) = self.aborted_between(offset, offset)?.iter().map(|it| it.first_offset).min()
        {
            offset = first;
        }
        Ok(if is_compacted && offset < self.active_segment().base_offset { Offset::ZERO } else { offset })
    }
}
