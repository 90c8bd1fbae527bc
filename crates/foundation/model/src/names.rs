//! Topic names and partitions.

use std::fmt;
use std::sync::Arc;

use crate::numbers::PartitionIndex;
use crate::uuid::{TopicId, Uuid};

/// The internal topic that stores the cluster metadata. Clients cannot write to it.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
/// The id of [`METADATA_TOPIC`] in every cluster.
pub const METADATA_TOPIC_ID: TopicId = Uuid::from_u128(1);

/// The internal topic that stores group metadata and committed offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The internal topic that stores transaction state.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
/// The internal topic that stores share group state.
pub const SHARE_GROUPS_TOPIC: &str = "__share_group_state";
/// The topic of the schema registry. It is not internal, because other registries write it as clients.
pub const SCHEMAS_TOPIC: &str = "_schemas";

/// Whether `name` is a topic that only coordinators may write to.
pub fn is_internal_topic(name: &str) -> bool {
    matches!(name, OFFSETS_TOPIC | TRANSACTIONS_TOPIC | SHARE_GROUPS_TOPIC)
}

/// The maximum length of a topic name. It leaves space in a file name for the partition number and a suffix.
const LENGTH_MAX: usize = 249;

/// The reason a topic name is invalid. The messages are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TopicNameError {
    /// The name is empty.
    #[error("the empty string is not allowed")]
    Empty,
    /// The name is `.` or `..`, which have a special meaning in paths.
    #[error("'{0}' is not allowed")]
    Dots(String),
    /// The name is too long for a directory name.
    #[error("the length of '{0}' is longer than the max allowed length {LENGTH_MAX}")]
    TooLong(String),
    /// The name contains an illegal character.
    #[error("'{0}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'")]
    Characters(String),
}

/// A valid topic name. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicName(Arc<str>);

impl TopicName {
    /// Validates `text` with Kafka's rules: 1 to 249 characters from `[a-zA-Z0-9._-]`, and neither `.` nor
    /// `..`.
    pub fn new(text: &str) -> Result<Self, TopicNameError> {
        let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
        if text.is_empty() {
            return Err(TopicNameError::Empty);
        }
        if text == "." || text == ".." {
            return Err(TopicNameError::Dots(text.to_owned()));
        }
        if text.len() > LENGTH_MAX {
            return Err(TopicNameError::TooLong(text.to_owned()));
        }
        if !text.bytes().all(legal) {
            return Err(TopicNameError::Characters(text.to_owned()));
        }
        Ok(Self(text.into()))
    }

    /// Returns the name as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the name with `.` replaced by `_`, as in metric names. Two topics must not have the same key.
    pub fn collision_key(&self) -> String {
        self.0.replace('.', "_")
    }
}

impl fmt::Display for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::borrow::Borrow<str> for TopicName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

/// A topic name and partition index. Displays as the partition's directory name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The topic name.
    pub topic: TopicName,
    /// The partition index.
    pub partition: PartitionIndex,
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

#[cfg(test)]
mod tests {
    use super::{TopicName, TopicNameError};

    fn check(text: &str, expected: Result<(), TopicNameError>) {
        assert_eq!(TopicName::new(text).map(|_| ()), expected);
    }

    #[test]
    fn names_follow_kafkas_rules() {
        check("orders.eu_1-a", Ok(()));
        check("", Err(TopicNameError::Empty));
        check("..", Err(TopicNameError::Dots("..".to_owned())));
        check("a b", Err(TopicNameError::Characters("a b".to_owned())));
        check("ä", Err(TopicNameError::Characters("ä".to_owned())));
        check(&"a".repeat(249), Ok(()));
        check(&"a".repeat(250), Err(TopicNameError::TooLong("a".repeat(250))));
    }
}
