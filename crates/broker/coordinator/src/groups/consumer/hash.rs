//! The metadata hash of a group's topics, partitions and racks (KIP-1101).
//!
//! It equals Kafka's hash, so that a group migrated from Kafka does not rebalance only because its
//! coordinator changed.

use model::TopicId;
use twox_hash::XxHash3_64;

use crate::groups::cluster::{ClusterView, TopicSummary};

/// The format version, which is the first byte hashed for a topic.
const FORMAT_VERSION: u8 = 0;

/// Hashes the topics in `names` that exist. `names` must be sorted. Returns 0 if there are none.
pub fn group_hash<'a>(cluster: &dyn ClusterView, names: impl IntoIterator<Item = &'a str>) -> i64 {
    let mut out = Vec::new();
    for name in names {
        if let Some(topic) = cluster.topic(name) {
            out.extend_from_slice(&topic_hash(cluster, name, topic).to_le_bytes());
        }
    }
    if out.is_empty() { 0 } else { XxHash3_64::oneshot(&out).cast_signed() }
}

fn topic_hash(cluster: &dyn ClusterView, name: &str, topic: TopicSummary) -> u64 {
    let mut out = vec![FORMAT_VERSION];
    put_id(&mut out, topic.id);
    put_text(&mut out, name);
    out.extend_from_slice(&topic.partitions.to_le_bytes());
    for partition in 0..topic.partitions {
        out.extend_from_slice(&partition.to_le_bytes());
        let mut racks = cluster.racks(topic.id, partition);
        racks.sort_unstable();
        for rack in racks {
            let units = i32::try_from(rack.encode_utf16().count()).unwrap_or(i32::MAX);
            out.extend_from_slice(&units.to_le_bytes());
            put_text(&mut out, rack);
        }
    }
    XxHash3_64::oneshot(&out)
}

/// Writes a UUID as two little-endian 64-bit halves.
fn put_id(out: &mut Vec<u8>, id: TopicId) {
    for half in id.as_bytes().chunks(8) {
        out.extend(half.iter().rev());
    }
}

/// Writes a string as UTF-16 code units, followed by their count.
fn put_text(out: &mut Vec<u8>, text: &str) {
    let mut units = 0_i32;
    for unit in text.encode_utf16() {
        out.extend_from_slice(&unit.to_le_bytes());
        units = units.saturating_add(1);
    }
    out.extend_from_slice(&units.to_le_bytes());
}

#[cfg(test)]
mod tests {
    use model::Uuid;

    use super::group_hash;
    use crate::groups::testing::TestCluster;

    /// Checks a hash against the value that Kafka 4.3.1 computed.
    fn check(names: &[&str], hash: i64) {
        let mut topics = TestCluster::default();
        topics.put("t", Uuid::from_u128(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10), &["", "b,a", "größe"]);
        topics.put("orders-of-2026", Uuid::from_u128((7 << 64) | 9), &["rack-1,rack-2"; 200]);
        assert_eq!(group_hash(&topics, names.iter().copied()), hash, "{names:?}");
    }

    #[test]
    fn hash_matches_kafka() {
        check(&["t"], -2_937_567_395_814_283_418);
        check(&["orders-of-2026"], -6_550_606_359_103_928_199);
        check(&["orders-of-2026", "t"], -8_640_120_087_708_374_843);
    }

    #[test]
    fn unknown_topics_are_ignored() {
        check(&[], 0);
        check(&["nowhere"], 0);
        check(&["nowhere", "t"], -2_937_567_395_814_283_418);
    }
}
