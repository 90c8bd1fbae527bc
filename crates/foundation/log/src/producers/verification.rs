//! Tracks pending verifications of transactions with their coordinator (KIP-890).
//!
//! The first batch of a transaction in a partition is appended only after the coordinator confirms that the
//! partition is part of it. A guard is issued before the request to the coordinator and must still be valid
//! when the response arrives. A marker appended in between invalidates the guard, because the late batch
//! would otherwise open a hanging transaction.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{ProducerEpoch, ProducerId, Timestamp};
use records::batch::BatchHeader;

/// The maximum number of pending verifications. A producer whose entry is evicted gets an error and retries.
const PENDING_MAX: usize = 100_000;

/// A token that proves that no marker was appended since the verification started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerificationGuard(u64);

/// Describes a batch that would open a transaction in this partition.
#[derive(Clone, Copy, Debug)]
pub struct VerificationParams {
    /// The producer id.
    pub producer: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
    /// The base sequence.
    pub sequence: i32,
    /// Whether this is transaction version 2, where each transaction has its own epoch and starts at sequence
    /// 0.
    pub bumps_epoch: bool,
}

/// The pending verification of one producer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VerificationStateEntry {
    pub(crate) guard: VerificationGuard,
    pub(crate) lowest_sequence: i32,
    pub(crate) epoch: ProducerEpoch,
    pub(crate) bumps_epoch: bool,
    started_at: Timestamp,
}

/// The pending verifications of one log.
#[derive(Clone, Debug, Default)]
pub struct PendingVerifications {
    pending: BTreeMap<ProducerId, VerificationStateEntry>,
    last_guard: u64,
}

impl PendingVerifications {
    /// Returns the guard of the producer's pending verification, starting one if necessary.
    pub fn begin(&mut self, params: &VerificationParams, now: Timestamp) -> VerificationGuard {
        if let Some(existing) = self.pending.get_mut(&params.producer) {
            if params.epoch > existing.epoch {
                (existing.epoch, existing.lowest_sequence) = (params.epoch, params.sequence);
            } else if params.epoch == existing.epoch {
                existing.lowest_sequence = existing.lowest_sequence.min(params.sequence);
            }
            return existing.guard;
        }
        if self.pending.len() >= PENDING_MAX {
            self.pending.pop_first();
        }
        self.last_guard += 1;
        let VerificationParams { producer, epoch, sequence, bumps_epoch } = *params;
        let guard = VerificationGuard(self.last_guard);
        let pending =
            VerificationStateEntry { guard, lowest_sequence: sequence, epoch, bumps_epoch, started_at: now };
        self.pending.insert(producer, pending);
        guard
    }

    pub(crate) fn get(&self, producer: ProducerId) -> Option<&VerificationStateEntry> {
        self.pending.get(&producer)
    }

    /// Clears the producer's verification after a transactional batch or a marker is appended. A version 2
    /// marker carries the epoch of the next transaction, whose pending verification is kept.
    pub fn on_append(&mut self, header: &BatchHeader) {
        let Some(batch) = header.producer().filter(|_| header.is_transactional()) else { return };
        let is_next_transaction = |pending: &VerificationStateEntry| {
            pending.bumps_epoch && header.is_control() && pending.epoch == batch.epoch
        };
        if self.pending.get(&batch.id).is_some_and(|pending| !is_next_transaction(pending)) {
            self.pending.remove(&batch.id);
        }
    }

    /// Removes verifications that were started more than `expiration` ago.
    pub fn expire(&mut self, now: Timestamp, expiration: Duration) {
        let expiration = i64::try_from(expiration.as_millis()).unwrap_or(i64::MAX);
        let oldest = now.get().saturating_sub(expiration);
        self.pending.retain(|_, pending| pending.started_at.get() > oldest);
    }
}
