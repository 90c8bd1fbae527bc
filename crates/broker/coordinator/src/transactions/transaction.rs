//! The metadata of a transactional ID, and its state transitions.
//!
//! Each transition is a function from the current metadata to the next, with the same values as in Kafka 4.3.
//! The caller validates that it is allowed.

use std::sync::Arc;

use imbl::OrdSet;
use model::{ProducerEpoch, ProducerId, Timestamp};

use crate::transactions::error::TransactionError;
use crate::transactions::state::TxnState;

/// The highest producer epoch. Clients never get it, so the coordinator can always fence once more.
const EPOCH_MAX: i16 = i16::MAX;

/// A partition in a transaction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TxnPartition {
    /// The topic name.
    pub topic: Arc<str>,
    /// The partition index.
    pub partition: i32,
}

impl TxnPartition {
    /// Creates a partition reference.
    pub fn new(topic: &str, partition: i32) -> Self {
        Self { topic: topic.into(), partition }
    }
}

/// The producer and the current transaction of a transactional ID. Cloning is O(1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionMetadata {
    /// The transaction state.
    pub state: TxnState,
    /// The producer ID.
    pub producer_id: ProducerId,
    /// The producer ID before the last transition, which may be the same.
    pub previous_producer_id: Option<ProducerId>,
    /// The producer ID to use after this transaction completes, if the current one's epochs are exhausted.
    pub next_producer_id: Option<ProducerId>,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
    /// The epoch before the last bump that a client requested. It is not stored, so it is unknown after a
    /// load.
    pub last_epoch: Option<ProducerEpoch>,
    /// The transaction timeout.
    pub timeout_ms: i32,
    /// The partitions in the transaction.
    pub partitions: OrdSet<TxnPartition>,
    /// The start time of the transaction.
    pub started_at: Option<Timestamp>,
    /// The time of the last transition.
    pub updated_at: Timestamp,
    /// The client's transaction version: 0, or 2 with KIP-890.
    pub version: i16,
}

/// The first `transaction.version` in which each commit or abort bumps the epoch (KIP-890).
const BUMPS_EPOCHS: i16 = 2;

/// Whether each commit or abort bumps the epoch in this `transaction.version`.
pub(super) fn bumps_epochs(version: i16) -> bool {
    version >= BUMPS_EPOCHS
}

/// Whether a producer with this epoch needs a new ID before the next bump.
pub(super) fn is_exhausted(epoch: ProducerEpoch) -> bool {
    epoch.get() >= EPOCH_MAX - 1
}

fn next(epoch: ProducerEpoch) -> ProducerEpoch {
    ProducerEpoch::new(epoch.get().saturating_add(1))
}

impl TransactionMetadata {
    /// Creates the metadata of a new transactional ID.
    pub fn new(producer_id: ProducerId, timeout_ms: i32, now: Timestamp) -> Self {
        Self {
            state: TxnState::Empty,
            producer_id,
            previous_producer_id: Some(producer_id),
            next_producer_id: None,
            epoch: ProducerEpoch::new(0),
            last_epoch: None,
            timeout_ms,
            partitions: OrdSet::new(),
            started_at: None,
            updated_at: now,
            version: 0,
        }
    }

    /// Whether the producer needs a new ID before the next epoch bump.
    pub fn is_exhausted(&self) -> bool {
        is_exhausted(self.epoch)
    }

    /// Bumps the epoch for a producer that sends the current one or none. The previous epoch means that the
    /// response was lost, so the current one is returned again (KIP-360).
    pub(super) fn bumped(
        &self,
        expected: Option<ProducerEpoch>,
        timeout_ms: i32,
        now: Timestamp,
    ) -> Result<Self, TransactionError> {
        let (epoch, last_epoch) = match expected {
            None => (next(self.epoch), None),
            Some(expected) if expected == self.epoch => (next(self.epoch), Some(self.epoch)),
            Some(expected) if Some(expected) == self.last_epoch => (self.epoch, self.last_epoch),
            Some(expected) => return Err(TransactionError::Fenced { had: self.epoch, got: expected }),
        };
        Ok(Self { epoch, last_epoch, ..self.emptied(timeout_ms, now) })
    }

    /// Switches to a new producer ID at epoch 0.
    pub(super) fn rotated(&self, id: ProducerId, keep_last: bool, timeout_ms: i32, now: Timestamp) -> Self {
        Self {
            producer_id: id,
            epoch: ProducerEpoch::new(0),
            last_epoch: keep_last.then_some(self.epoch),
            ..self.emptied(timeout_ms, now)
        }
    }

    /// Adds partitions. The first ones start the transaction.
    pub(super) fn with_partitions(
        &self,
        added: impl IntoIterator<Item = TxnPartition>,
        version: i16,
        now: Timestamp,
    ) -> Self {
        let is_new = self.state.is_idle();
        let mut partitions = self.partitions.clone();
        partitions.extend(added);
        Self {
            partitions,
            started_at: if is_new { Some(now) } else { self.started_at },
            version,
            ..self.transitioned(TxnState::Ongoing, now)
        }
    }

    /// Prepares an abort by the coordinator, in an epoch that fences the current producer. If each end bumps
    /// the epoch, that bump suffices and the producer can continue. Otherwise it must be initialized again.
    pub(super) fn fenced_abort(
        &self,
        version: i16,
        next_producer_id: Option<ProducerId>,
        now: Timestamp,
    ) -> Self {
        let fenced = match bumps_epochs(version) {
            true => self.clone(),
            false => Self { epoch: next(self.epoch), last_epoch: None, ..self.clone() },
        };
        fenced.prepared(false, version, next_producer_id, now)
    }

    /// Whether ending the transaction in this `transaction.version` requires a new producer ID.
    pub(super) fn needs_new_id_to_end(&self, version: i16) -> bool {
        bumps_epochs(version) && self.is_exhausted()
    }

    /// Prepares the commit or abort.
    pub(super) fn prepared(
        &self,
        commit: bool,
        version: i16,
        next_producer_id: Option<ProducerId>,
        now: Timestamp,
    ) -> Self {
        let (epoch, last_epoch) = match bumps_epochs(version) {
            true => (next(self.epoch), Some(self.epoch)),
            false => (self.epoch, self.last_epoch),
        };
        let state = if commit { TxnState::PrepareCommit } else { TxnState::PrepareAbort };
        // An abort without an open transaction still needs a start time.
        let started_at = if self.state.is_idle() { Some(now) } else { self.started_at };
        Self { epoch, last_epoch, next_producer_id, started_at, version, ..self.transitioned(state, now) }
    }

    /// Completes the transaction after its markers are written.
    pub(super) fn completed(&self, now: Timestamp) -> Self {
        let commit = self.state.prepared().expect("only a prepared transaction can complete");
        let state = if commit { TxnState::CompleteCommit } else { TxnState::CompleteAbort };
        let (producer_id, epoch) = match self.next_producer_id {
            Some(next) if bumps_epochs(self.version) => (next, ProducerEpoch::new(0)),
            _ => (self.producer_id, self.epoch),
        };
        Self {
            producer_id,
            epoch,
            next_producer_id: None,
            partitions: OrdSet::new(),
            ..self.transitioned(state, now)
        }
    }

    fn transitioned(&self, state: TxnState, now: Timestamp) -> Self {
        assert!(self.state.can_transition_to(state), "invalid transition from {:?} to {state:?}", self.state);
        Self { state, previous_producer_id: Some(self.producer_id), updated_at: now, ..self.clone() }
    }

    fn emptied(&self, timeout_ms: i32, now: Timestamp) -> Self {
        Self {
            timeout_ms,
            partitions: OrdSet::new(),
            started_at: None,
            ..self.transitioned(TxnState::Empty, now)
        }
    }

    /// Returns the start time, if the transaction is ongoing.
    pub(super) fn opened_at(&self) -> Option<Timestamp> {
        self.started_at.filter(|_| self.state == TxnState::Ongoing)
    }
}
