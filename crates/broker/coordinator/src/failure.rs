//! The reasons why a shard's records could not be appended, and their error codes.

use model::ErrorCode;

/// The reason why records were not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendFailure {
    /// Too few replicas are in sync, or the write timed out. A retry may succeed.
    #[error("the records could not be replicated: too few replicas of the partition are in sync")]
    Unavailable,
    /// Another broker leads the partition.
    #[error("another broker leads the partition")]
    NotLeader,
    /// The batch exceeds the topic's `max.message.bytes`.
    #[error("the records are larger than max.message.bytes of __consumer_offsets")]
    TooLarge,
    /// A record cannot be serialized, because a string exceeds 32,767 bytes.
    #[error("a record cannot be serialized")]
    Unserializable,
    /// The log rejected a transactional batch: the producer epoch is wrong, or the partition is not in the
    /// transaction.
    #[error("the log rejected a transactional batch: {0}")]
    Rejected(ErrorCode),
}

impl AppendFailure {
    /// Returns the error code for the client.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::Unavailable => ErrorCode::CoordinatorNotAvailable,
            Self::NotLeader => ErrorCode::NotCoordinator,
            Self::TooLarge | Self::Unserializable => ErrorCode::UnknownServerError,
            Self::Rejected(code) => code,
        }
    }
}
