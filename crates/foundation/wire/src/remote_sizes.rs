//! The size of a partition in remote storage, in a tagged field of DescribeLogDirs.
//!
//! Kafka has no API for it. Only the leader of a tiered partition reports it, and only in the response to a request
//! for [stalled uploads](crate::upload_stalls), so Kafka's clients never see it.

use crate::messages::describe_log_dirs_response::DescribeLogDirsPartition;

model::private_tags! {
    /// The size of a partition in remote storage.
    REMOTE_SIZE: i32 = 9998 in ["DescribeLogDirsResponse.DescribeLogDirsPartition"];
}

/// Adds the size to `partition`, if there is one.
pub fn with(mut partition: DescribeLogDirsPartition, bytes: Option<u64>) -> DescribeLogDirsPartition {
    if let Some(bytes) = bytes {
        partition.unknown_tagged_fields.insert(REMOTE_SIZE, bytes.to_be_bytes().to_vec().into());
    }
    partition
}

/// The size that `partition` reports.
pub fn of(partition: &DescribeLogDirsPartition) -> Option<u64> {
    let field: &[u8] = partition.unknown_tagged_fields.get(&REMOTE_SIZE)?;
    field.try_into().ok().map(u64::from_be_bytes)
}
