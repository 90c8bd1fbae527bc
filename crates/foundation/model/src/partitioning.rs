//! Maps a group id or transactional id to a partition of its coordinator's internal topic.
//!
//! The mapping must be identical to Kafka's, because all clients and brokers have to agree on it.

/// Computes Java's `String.hashCode`.
pub fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0, |hash: i32, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// Returns the partition for `key` in a topic with `partitions` partitions.
pub fn partition_for(key: &str, partitions: i32) -> i32 {
    // Like Kafka's `Utils.abs`, maps `i32::MIN` to 0.
    java_hash(key).checked_abs().unwrap_or(0) % partitions.max(1)
}

#[cfg(test)]
mod tests {
    use super::{java_hash, partition_for};

    #[test]
    fn hash_matches_java() {
        assert_eq!((java_hash("orders"), java_hash("t")), (-1_008_770_331, 116));
        assert_eq!(java_hash("polygenelubricants"), i32::MIN);
    }

    fn check(group: &str, partition: i32) {
        assert_eq!(partition_for(group, 50), partition, "{group}");
    }

    #[test]
    fn group_partitions_match_kafka() {
        check("", 0);
        check("a", 97 % 50);
        check("console-consumer-12345", 6);
        check("test-group", 12);
        // This string hashes to `i32::MIN`.
        check("polygenelubricants", 0);
        check("größe-\u{1f980}", 24);
    }
}
