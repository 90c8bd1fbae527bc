//! Assigns partitions to a leader's fetchers by Kafka's rule.
//!
//! A topic's partitions go to the fetchers round-robin, starting at one chosen by the hash of its name. A
//! `num.replica.fetchers` value that was tuned for Kafka therefore gives the same distribution here.

use model::{TopicPartition, java_hash};

/// Returns the index of the fetcher for `partition`.
pub(super) fn fetcher_of(partition: &TopicPartition, fetchers: u32) -> u32 {
    let hash = java_hash(partition.topic.as_str());
    let mixed = hash.wrapping_mul(31).wrapping_add(partition.partition.get());
    // `i32::MIN` has no absolute value, and Kafka maps it to zero.
    mixed.checked_abs().map_or(0, i32::unsigned_abs) % fetchers.max(1)
}

#[cfg(test)]
mod tests {
    use model::{PartitionIndex, TopicName, TopicPartition};

    use super::fetcher_of;

    fn check(topic: &str, partition: i32, fetchers: u32, expected: u32) {
        let topic = TopicName::new(topic).expect("legal");
        let partition = TopicPartition { topic, partition: PartitionIndex::new(partition) };
        assert_eq!(fetcher_of(&partition, fetchers), expected, "{partition} of {fetchers}");
    }

    #[test]
    fn partitions_are_assigned_round_robin_from_the_topic_hash() {
        for (partition, expected) in [(0, 0), (1, 1), (2, 2), (3, 3), (4, 0)] {
            check("t", partition, 4, expected);
        }
        for (partition, expected) in [(0, 1), (1, 0), (2, 3), (3, 2)] {
            check("orders", partition, 4, expected);
        }
    }

    #[test]
    fn a_single_fetcher_and_the_minimum_hash_are_handled() {
        check("orders", 7, 1, 0);
        check("orders", 7, 0, 0);
        // This name hashes to `i32::MIN`, and so does 31 times that.
        check("polygenelubricants", 0, 4, 0);
    }
}
