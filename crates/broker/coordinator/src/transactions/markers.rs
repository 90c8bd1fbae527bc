//! Tracks the markers that a prepared transaction must write to its partitions.
//!
//! Each send gets one result per partition, and retriable failures are sent again. The transaction completes
//! when no partition is left.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::{ErrorCode, LeaderEpoch, Millis, ProducerEpoch, ProducerId};

use crate::transactions::transaction::{TransactionMetadata, TxnPartition};

/// The outcome of a transaction, to be written to its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnMarker {
    /// The transactional ID.
    pub transactional_id: Arc<str>,
    /// The producer ID.
    pub producer_id: ProducerId,
    /// The producer epoch of the marker.
    pub epoch: ProducerEpoch,
    /// The leader epoch of the coordinator's partition.
    pub coordinator_epoch: LeaderEpoch,
    /// `true` to commit, `false` to abort.
    pub commit: bool,
    /// The transaction's `transaction.version`.
    pub version: i16,
    /// The partitions to write the marker to.
    pub topic_partitions: Vec<TxnPartition>,
}

/// The result of writing a marker to one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkerOutcome {
    /// The marker is committed in the partition's log.
    Written,
    /// The partition no longer exists, or cannot store markers.
    PartitionGone,
    /// The write failed and should be retried.
    Retry,
    /// A newer producer or coordinator has fenced this one.
    Fenced,
}

impl MarkerOutcome {
    /// Classifies a partition's error code in a WriteTxnMarkers response.
    pub fn from_code(code: ErrorCode) -> Self {
        match code {
            ErrorCode::None => Self::Written,
            ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced => Self::Fenced,
            ErrorCode::UnsupportedForMessageFormat | ErrorCode::UnsupportedVersion => Self::PartitionGone,
            // Kafka treats unexpected codes as fatal. Retrying is always safe.
            _ => Self::Retry,
        }
    }
}

/// The result of a marker for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MarkerResult {
    /// The transactional ID.
    pub transactional_id: Arc<str>,
    /// The producer ID.
    pub producer_id: ProducerId,
    /// The producer epoch of the marker.
    pub epoch: ProducerEpoch,
    /// The partition.
    pub topic_partition: TxnPartition,
    /// The result.
    pub outcome: MarkerOutcome,
}

/// The unwritten markers of a prepared transaction.
#[derive(Clone, Debug)]
pub(super) struct PendingMarkers {
    producer_id: ProducerId,
    epoch: ProducerEpoch,
    /// Partitions with a request in flight.
    in_flight: BTreeSet<TxnPartition>,
    /// Partitions that still have to be sent.
    unsent: BTreeSet<TxnPartition>,
    retry_at: Millis,
    /// Whether a marker was fenced. This coordinator then neither sends more markers nor completes the
    /// transaction.
    fenced: bool,
    /// Whether the completion record is being written.
    completing: bool,
}

impl PendingMarkers {
    /// Starts tracking a prepared transaction, with all its partitions due immediately.
    pub fn new(transaction: &TransactionMetadata) -> Self {
        Self {
            producer_id: transaction.producer_id,
            epoch: transaction.epoch,
            in_flight: BTreeSet::new(),
            unsent: transaction.partitions.iter().cloned().collect(),
            retry_at: Millis::default(),
            fenced: false,
            completing: false,
        }
    }

    /// Iterates over the partitions that still need their marker.
    pub fn remaining(&self) -> impl Iterator<Item = &TxnPartition> {
        self.in_flight.union(&self.unsent)
    }

    /// Whether all markers are written, so that the transaction can be completed.
    pub fn is_ready(&self) -> bool {
        self.in_flight.is_empty() && self.unsent.is_empty() && !self.fenced && !self.completing
    }

    /// Sets whether the completion record is being written.
    pub fn set_completing(&mut self, completing: bool) {
        self.completing = completing;
    }

    /// Returns the time of the next send.
    pub fn due(&self) -> Option<Millis> {
        (!self.unsent.is_empty() && !self.fenced).then_some(self.retry_at)
    }

    /// Returns the partitions that are due, and marks them as in flight.
    pub fn take_due(&mut self, now: Millis) -> Vec<TxnPartition> {
        if self.due().is_none_or(|due| due > now) {
            return Vec::new();
        }
        let due = std::mem::take(&mut self.unsent);
        self.in_flight.extend(due.iter().cloned());
        due.into_iter().collect()
    }

    /// Applies the result for one partition. Ignores results for other markers.
    pub fn on_result(&mut self, now: Millis, retry: Duration, result: &MarkerResult) {
        let is_own = self.producer_id == result.producer_id && self.epoch == result.epoch;
        if !is_own || !self.in_flight.remove(&result.topic_partition) {
            return;
        }
        match result.outcome {
            MarkerOutcome::Written | MarkerOutcome::PartitionGone => {}
            MarkerOutcome::Fenced => {
                self.fenced = true;
                self.unsent.insert(result.topic_partition.clone());
            }
            MarkerOutcome::Retry => {
                self.unsent.insert(result.topic_partition.clone());
                self.retry_at = now.after(retry);
            }
        }
    }
}

/// Appends the markers that are due at `now` to `markers`.
pub(super) fn due(
    pending_markers: &mut BTreeMap<Arc<str>, PendingMarkers>,
    lookup: impl Fn(&str) -> Option<Arc<TransactionMetadata>>,
    coordinator_epoch: LeaderEpoch,
    now: Millis,
    markers: &mut Vec<TxnMarker>,
) {
    for (id, pending) in pending_markers {
        let topic_partitions = pending.take_due(now);
        let Some(transaction) = lookup(id).filter(|_| !topic_partitions.is_empty()) else { continue };
        markers.push(TxnMarker {
            transactional_id: id.clone(),
            producer_id: pending.producer_id,
            epoch: pending.epoch,
            coordinator_epoch,
            commit: transaction.state.prepared().expect("only prepared transactions have markers"),
            version: transaction.version,
            topic_partitions,
        });
    }
}
