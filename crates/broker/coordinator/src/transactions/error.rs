//! The errors of transaction requests, with Kafka's error codes.

use model::{ErrorCode, ProducerEpoch, ProducerId};

/// The reason why a transaction request is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The transactional ID is empty, or only one of producer ID and epoch is set.
    #[error("The transactional id or the producer of the request is invalid.")]
    InvalidRequest,
    /// The timeout is outside the broker's limits.
    #[error("The transaction timeout of {got} ms is not between 1 and {max} ms.")]
    InvalidTimeout {
        /// `transaction.max.timeout.ms`.
        max: i32,
        /// The requested timeout.
        got: i32,
    },
    /// The transactional ID has a transition in progress. A retry may succeed.
    #[error("Another operation on the transaction is in progress.")]
    Concurrent,
    /// A newer producer has fenced this one.
    #[error("The producer is in epoch {had}, not {got}.")]
    Fenced {
        /// The current epoch.
        had: ProducerEpoch,
        /// The request's epoch.
        got: ProducerEpoch,
    },
    /// The producer ID is not the one assigned to the transactional ID.
    #[error("The transactional id does not belong to the producer {got}.")]
    InvalidMapping {
        /// The request's producer ID.
        got: ProducerId,
    },
    /// The transaction's state does not allow this outcome.
    #[error("The transaction cannot be committed or aborted in its current state.")]
    InvalidState,
    /// No producer ID is available. A retry may succeed.
    #[error("The controller has not allocated producer IDs yet.")]
    NoProducerIds,
}

impl TransactionError {
    /// Returns the Kafka error code. Request versions before `producer_fenced_from` do not support
    /// PRODUCER_FENCED.
    pub fn code(&self, version: i16, producer_fenced_from: i16) -> ErrorCode {
        match self {
            Self::InvalidRequest => ErrorCode::InvalidRequest,
            Self::InvalidTimeout { .. } => ErrorCode::InvalidTransactionTimeout,
            Self::Concurrent => ErrorCode::ConcurrentTransactions,
            Self::Fenced { .. } if version < producer_fenced_from => ErrorCode::InvalidProducerEpoch,
            Self::Fenced { .. } => ErrorCode::ProducerFenced,
            Self::InvalidMapping { .. } => ErrorCode::InvalidProducerIdMapping,
            Self::InvalidState => ErrorCode::InvalidTxnState,
            Self::NoProducerIds => ErrorCode::CoordinatorLoadInProgress,
        }
    }
}
