//! Writes to the log of a mirrored partition, on its leader.
//!
//! Mirrored batches keep their offsets and all checksummed bytes, but get the local leader epoch like any other batch. So
//! replication, recovery and tiering cannot tell them from produced ones.

use std::io::IoSlice;

use model::{LeaderEpoch, Offset, Timestamp};
use records::batch::{BatchHeader, patch, producer_reset};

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

    /// Aborts the open transactions, and makes every replica forget the producers, whose IDs belong to another cluster.
    ///
    /// With `new_end`, the log ends exactly there afterwards. Transactions whose markers do not fit are only forgotten.
    pub fn reset_producers(
        &mut self,
        new_end: Option<Offset>,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        self.prepare_write()?;
        assert!(new_end.is_none_or(|it| it > self.end_offset), "a producer reset needs an offset");
        let open: Vec<_> = self.producers.states().filter(|it| it.transaction_start.is_some()).collect();
        for it in open {
            if new_end == Some(self.end_offset.next()) {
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
        let batch = producer_reset(now, new_end.map_or(self.end_offset, |it| it.plus(-1)), epoch);
        self.write(&mut [IoSlice::new(&batch)], &[BatchHeader::parse(&batch)?], now)?;
        self.check_invariants();
        Ok(())
    }

    /// Returns the header of the last batch.
    pub fn last_batch(&mut self) -> Result<Option<BatchHeader>, LogError> {
        if self.start_offset == self.end_offset { Ok(None) } else { self.batch_at(self.end_offset.plus(-1)) }
    }

    /// Returns the offset to which a log must be truncated so that the records from `offset` on can be replaced. In the
    /// closed segments of a compacted log, those records may have superseded earlier values, which must be copied again.
    pub fn safe_truncation(&self, offset: Offset, is_compacted: bool) -> Offset {
        if is_compacted && offset < self.active_segment().base_offset { Offset::ZERO } else { offset }
    }
}
