//! The errors of share state requests, with Kafka's error codes and messages.

use model::ErrorCode;

/// The reason why a share state request is rejected for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareStateError {
    /// The partition index is negative.
    #[error("The partition id cannot be a negative number.")]
    NegativePartition,
    /// The leader epoch is negative.
    #[error("The leader epoch cannot be a negative number.")]
    NegativeLeaderEpoch,
    /// The state epoch is negative.
    #[error("The state epoch cannot be a negative number.")]
    NegativeStateEpoch,
    /// The state to read is not initialized.
    #[error("Read operation on uninitialized share partition not allowed.")]
    ReadUninitialized,
    /// The state to write is not initialized.
    #[error("Write operation on uninitialized share partition not allowed.")]
    WriteUninitialized,
    /// A later leader of the partition has read the state.
    #[error("The leader epoch in the request is older than the epoch on the broker.")]
    LeaderFenced,
    /// The state has a higher state epoch than the request.
    #[error("The coordinator rejected the request because the state epoch did not match.")]
    StateFenced,
    /// The partition does not exist.
    #[error("This server does not host this topic-partition.")]
    UnknownPartition,
    /// A batch has a negative offset, or ends before it starts.
    #[error("A state batch must have a first offset of 0 or more, and a last offset that is not before it.")]
    InvalidBatch,
    /// The group ID does not fit into a record.
    #[error("The group ID is too long to be stored.")]
    GroupIdTooLong,
}

impl ShareStateError {
    /// Returns the Kafka error code.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::NegativePartition
            | Self::NegativeLeaderEpoch
            | Self::NegativeStateEpoch
            | Self::ReadUninitialized
            | Self::WriteUninitialized
            | Self::InvalidBatch
            | Self::GroupIdTooLong => ErrorCode::InvalidRequest,
            Self::LeaderFenced => ErrorCode::FencedLeaderEpoch,
            Self::StateFenced => ErrorCode::FencedStateEpoch,
            Self::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        }
    }
}
