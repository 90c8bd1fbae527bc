//! IDs for resources that have none in ZooKeeper: ACL entries, and topics created before Kafka 2.8.
//!
//! An ID is a hash of the cluster ID and the resource, not random: a repeated migration must write the same
//! records, and every machine that converts its log directories must derive the same topic IDs.

use model::{ClusterId, Uuid};
use sha2::{Digest, Sha256};

/// Returns the ID that a topic gets if neither its znode nor its logs have one.
pub fn derived_topic_id(cluster: &ClusterId, topic: &str) -> Uuid {
    derive_id(cluster, &["topic", topic])
}

/// Derives the ID of the resource that `parts` identify.
pub(crate) fn derive_id(cluster: &ClusterId, parts: &[&str]) -> Uuid {
    let candidate = |attempt: u32| {
        let mut hash = Sha256::new();
        for part in [cluster.as_str()].iter().chain(parts) {
            // The length prefix keeps different lists of parts from hashing the same bytes.
            hash.update((part.len() as u64).to_be_bytes());
            hash.update(part.as_bytes());
        }
        hash.update(attempt.to_be_bytes());
        let digest: [u8; 32] = hash.finalize().into();
        digest.first_chunk().copied().and_then(Uuid::from_random)
    };
    (0..).find_map(candidate).expect("only one hash in 64 is rejected")
}

#[cfg(test)]
mod tests {
    use model::ClusterId;

    use super::derive_id;

    #[test]
    fn an_id_depends_only_on_the_cluster_and_the_resource() {
        let cluster = |id: &str| id.parse::<ClusterId>().expect("a cluster id");
        let id = derive_id(&cluster("one"), &["topic", "orders"]);
        assert_eq!(id, derive_id(&cluster("one"), &["topic", "orders"]));
        assert_ne!(id, derive_id(&cluster("two"), &["topic", "orders"]));
        assert_ne!(id, derive_id(&cluster("one"), &["topico", "rders"]));
    }
}
