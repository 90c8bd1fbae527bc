//! The key of a share state, and its mapping to a partition of `__share_group_state`.

use std::fmt;
use std::sync::Arc;

use model::{TopicId, partition_for};

/// A share group and a partition that it consumes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareCoordinatorKey {
    /// The group ID.
    pub group: Arc<str>,
    /// The topic ID.
    pub topic: TopicId,
    /// The partition index.
    pub partition: i32,
}

impl ShareCoordinatorKey {
    /// Parses a FindCoordinator key: `group:topic id:partition`. The group ID may contain colons.
    pub fn parse(text: &str) -> Option<Self> {
        let (rest, partition) = text.rsplit_once(':')?;
        let (group, topic) = rest.rsplit_once(':')?;
        let is_named = !group.trim().is_empty();
        is_named.then_some(())?;
        Some(Self { group: group.into(), topic: topic.parse().ok()?, partition: partition.parse().ok()? })
    }

    /// Returns the partition that stores this key, for a `__share_group_state` with `partitions` partitions.
    pub fn shard(&self, partitions: i32) -> i32 {
        partition_for(&self.to_string(), partitions)
    }
}

impl fmt::Display for ShareCoordinatorKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic, self.partition)
    }
}

#[cfg(test)]
mod tests {
    use super::ShareCoordinatorKey;

    #[test]
    fn key_is_parsed_as_in_kafka() {
        let key =
            |text: &str| ShareCoordinatorKey::parse(text).map(|key| (key.group.to_string(), key.partition));
        assert_eq!(key("g:AAAAAAAAAAAAAAAAAAAABw:3"), Some(("g".to_owned(), 3)));
        assert_eq!(key("a:b:AAAAAAAAAAAAAAAAAAAABw:0"), Some(("a:b".to_owned(), 0)));
        for invalid in
            ["", "g", "g:3", "g:topic:3", "g:AAAAAAAAAAAAAAAAAAAABw:x", " :AAAAAAAAAAAAAAAAAAAABw:0"]
        {
            assert_eq!(key(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn keys_map_to_the_same_partitions_as_in_kafka() {
        let shard = |text: &str| ShareCoordinatorKey::parse(text).expect("a key").shard(50);
        let expected = [
            ("g:AAAAAAAAAAAAAAAAAAAABw:3", 11),
            ("orders:C7qwk_xhGFEqi7n2kT6FCg:0", 5),
            ("a:b:UbAe5-GgBFP7k74IJtG2Lg:41", 19),
        ];
        for (text, partition) in expected {
            assert_eq!(shard(text), partition, "{text}");
        }
    }
}
