//! Checks that the quorum can append a decision, before the decision takes effect.
//!
//! A failed append ends the controller's term, and the request that caused it would end the next one too. An
//! atomic decision must fit one append. A divisible one is split into batches: each prefix is a safe state,
//! which the sender's retry or the next controller completes. Metadata transactions (KIP-868) are not used
//! for this, because a controller of an earlier release would never abort one that a failover left open.

use controller::Atomicity;
use controller::batches::BatchSize;
use model::ErrorCode;
use quorum::{APPEND_BYTES_MAX, APPEND_RECORDS_MAX};
use record_schemas::EncodeError;
use record_schemas::metadata::{MetadataRecord, MetadataVersion};

/// The largest batch that the quorum accepts.
const APPEND_LIMIT: BatchSize = BatchSize { records: APPEND_RECORDS_MAX, bytes: APPEND_BYTES_MAX };

/// The reason why a decision is dropped.
#[derive(Debug, thiserror::Error)]
pub(super) enum Rejection {
    #[error(
        "The request needs {} metadata records with {} bytes in one batch, but the limit is {APPEND_RECORDS_MAX} \
         records and {APPEND_BYTES_MAX} bytes. Split it into smaller requests.",
        .0.records, .0.bytes
    )]
    TooLarge(BatchSize),
    #[error("The request cannot be stored in the metadata log: {0}.")]
    Encode(#[from] EncodeError),
    /// A bug in the controller.
    #[error("The controller cannot replay its own records: {0}")]
    Replay(String),
}

impl Rejection {
    /// The error code of the response.
    pub(super) fn code(&self) -> ErrorCode {
        match self {
            Self::TooLarge(_) => ErrorCode::PolicyViolation,
            Self::Encode(_) => ErrorCode::InvalidRequest,
            Self::Replay(_) => ErrorCode::UnknownServerError,
        }
    }
}

/// Returns the size of each record, if all can be encoded and every part that must be atomic fits one append.
pub(super) fn measure(
    records: &[MetadataRecord],
    atomicity: Atomicity,
    version: MetadataVersion,
) -> Result<Vec<BatchSize>, Rejection> {
    let sizes = BatchSize::measure_each(records, version)?;
    let largest = match atomicity {
        Atomicity::Atomic => BatchSize::total(sizes.iter().copied()),
        Atomicity::Divisible => sizes.iter().copied().max_by_key(|size| size.bytes).unwrap_or_default(),
    };
    if largest.is_within(APPEND_LIMIT) { Ok(sizes) } else { Err(Rejection::TooLarge(largest)) }
}

#[cfg(test)]
mod tests {
    use record_schemas::metadata::{ConfigRecord, NoOpRecord};

    use super::*;

    fn check(record: MetadataRecord, count: usize, atomicity: Atomicity) -> Result<(), ErrorCode> {
        let measured = measure(&vec![record; count], atomicity, MetadataVersion::LATEST);
        measured.map(drop).map_err(|rejection| rejection.code())
    }

    fn config(bytes: usize) -> MetadataRecord {
        ConfigRecord { value: Some("x".repeat(bytes)), ..ConfigRecord::default() }.into()
    }

    #[test]
    fn only_an_atomic_decision_is_limited_by_one_append() {
        let small = || MetadataRecord::from(NoOpRecord::default());
        assert_eq!(check(small(), 100_000, Atomicity::Atomic), Ok(()));
        assert_eq!(check(small(), 100_001, Atomicity::Atomic), Err(ErrorCode::PolicyViolation));
        assert_eq!(check(small(), 100_001, Atomicity::Divisible), Ok(()));
        assert_eq!(check(config(30_000), 300, Atomicity::Atomic), Err(ErrorCode::PolicyViolation));
        assert_eq!(check(config(30_000), 300, Atomicity::Divisible), Ok(()));
    }

    #[test]
    fn a_record_that_cannot_be_encoded_is_rejected() {
        assert_eq!(check(config(40_000), 1, Atomicity::Divisible), Err(ErrorCode::InvalidRequest));
    }
}
