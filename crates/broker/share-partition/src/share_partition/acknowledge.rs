//! Validates acknowledgements and applies them in memory. They take effect once `persist` has stored them.
//!
//! The acknowledgements of one request for one partition are applied atomically. Acknowledging a record below
//! the start offset succeeds: it is already completed, and the consumer may have missed the first response.

use std::ops::Range;

use model::{Millis, Offset};

use super::{SharePartition, SharePartitionLimits, ShareWriteId};
use crate::in_flight::{AcquisitionLock, DeliveryState, DlqCause, InFlightState, RecordState};

/// The type of an acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record.
    Gap,
    /// The record was processed.
    Accept,
    /// The record should be delivered again.
    Release,
    /// The record cannot be processed and must not be delivered again.
    Reject,
    /// The consumer needs more time: extend the lock (KIP-1222).
    Renew,
}

impl AcknowledgeType {
    /// Converts from the value in the Kafka protocol.
    pub fn from_wire(number: i8) -> Option<Self> {
        let types = [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew];
        usize::try_from(number).ok().and_then(|number| types.get(number).copied())
    }
}

/// An acknowledgement of adjacent records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The offsets of the records.
    pub range: Range<Offset>,
    /// The acknowledgement type for all of them.
    pub ack_type: AcknowledgeType,
}

/// The reason why a request's acknowledgements for a partition are rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AcknowledgeError {
    /// The record has not been delivered yet.
    #[error("record {0} has not been delivered yet")]
    NotDelivered(Offset),
    /// The member does not hold the lock on the record, or has already acknowledged it.
    #[error("record {0} is not acquired by this member")]
    NotAcquired(Offset),
}

impl SharePartition {
    /// Applies a member's acknowledgements. Renewed locks last until `renewed_until`.
    ///
    /// Returns the ID of the state update that must be persisted before the response is sent, or `None` if
    /// there is nothing to persist.
    pub fn acknowledge(
        &mut self,
        now: Millis,
        member_id: &str,
        acks: &[Acknowledgement],
        renewed_until: Millis,
        limits: &SharePartitionLimits,
    ) -> Result<Option<ShareWriteId>, AcknowledgeError> {
        self.expire(now, limits);
        self.validate_acknowledgements(member_id, acks)?;
        let mut is_changed = false;
        for Acknowledgement { range, ack_type } in acks {
            is_changed |=
                self.runs.overlapping(range.clone()).next().is_some() && *ack_type != AcknowledgeType::Renew;
            if *ack_type == AcknowledgeType::Release {
                let released = self.runs.overlapping(range.clone());
                self.counts.limit_reached += released
                    .map(|(part, in_flight)| limits.count_at_limit(&part, in_flight.delivery_count))
                    .sum::<i64>();
            }
            self.runs.update(range.clone(), |in_flight| {
                let RecordState::Acquired(lock) = &in_flight.state else { return None };
                let state = match ack_type {
                    AcknowledgeType::Renew => {
                        RecordState::Acquired(AcquisitionLock { expires_at: renewed_until, ..lock.clone() })
                    }
                    AcknowledgeType::Accept => {
                        RecordState::AckPending(DeliveryState::Acknowledged, lock.clone())
                    }
                    AcknowledgeType::Release if in_flight.delivery_count < limits.delivery_count_limit => {
                        RecordState::AckPending(DeliveryState::Available, lock.clone())
                    }
                    AcknowledgeType::Release => RecordState::AckPending(
                        limits.archive_state(DlqCause::DeliveryLimitReached),
                        lock.clone(),
                    ),
                    AcknowledgeType::Reject => {
                        RecordState::AckPending(limits.archive_state(DlqCause::Rejected), lock.clone())
                    }
                    AcknowledgeType::Gap => RecordState::AckPending(DeliveryState::Archived, lock.clone()),
                };
                Some(InFlightState { state, ..*in_flight })
            });
        }
        if acks.iter().any(|acks| acks.ack_type == AcknowledgeType::Renew) {
            // If the first lock now expires later, the timer fires early, which is harmless.
            self.first_expiry = self.first_expiry.map(|first| first.min(renewed_until));
        }
        self.needs_persist |= is_changed;
        self.check_invariants();
        Ok(is_changed.then_some(self.write_id))
    }

    /// Checks that the member holds the lock on all acknowledged records and that no ranges overlap.
    fn validate_acknowledgements(
        &self,
        member_id: &str,
        acks: &[Acknowledgement],
    ) -> Result<(), AcknowledgeError> {
        let is_own = |in_flight: &InFlightState| matches!(&in_flight.state, RecordState::Acquired(lock) if *lock.member_id == *member_id);
        let mut ranges: Vec<Range<Offset>> = Vec::with_capacity(acks.len());
        for Acknowledgement { range, .. } in acks.iter().filter(|acks| acks.range.end > self.start()) {
            if range.end > self.end() {
                return Err(AcknowledgeError::NotDelivered(range.start.max(self.end())));
            }
            if let Some((foreign, _)) =
                self.runs.overlapping(range.clone()).find(|(_, in_flight)| !is_own(in_flight))
            {
                return Err(AcknowledgeError::NotAcquired(foreign.start));
            }
            ranges.push(range.start.max(self.start())..range.end);
        }
        ranges.sort_by_key(|range| range.start);
        let overlap = ranges.windows(2).find(|pair| pair[1].start < pair[0].end);
        overlap.map_or(Ok(()), |pair| Err(AcknowledgeError::NotAcquired(pair[1].start)))
    }
}
