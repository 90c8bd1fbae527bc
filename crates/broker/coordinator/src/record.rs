//! The serialized records that a shard appends.

/// A record to append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The serialized key.
    pub key: Vec<u8>,
    /// The serialized value, or `None` for a tombstone.
    pub value: Option<Vec<u8>>,
}
