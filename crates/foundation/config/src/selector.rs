//! `replica.selector.class`: selection of the replica that a consumer fetches from.
//!
//! Kafka's two built-in selectors are accepted by their class names, and by the short names `leader` and
//! `rack-aware`. A custom class is an error: Kastle cannot run it, and ignoring it could cause the cross-rack
//! traffic that it is meant to avoid.

use crate::reader::Reader;

const KEY: &str = "replica.selector.class";

/// The policy that selects the replica for a consumer's fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaSelector {
    /// Always the leader.
    Leader,
    /// A replica in the consumer's rack that has the requested offset (KIP-392).
    RackAware,
}

pub(crate) fn read(reader: &mut Reader<'_>) -> ReplicaSelector {
    match reader.text(KEY).as_deref() {
        None | Some("org.apache.kafka.common.replica.LeaderSelector" | "leader") => ReplicaSelector::Leader,
        Some("org.apache.kafka.common.replica.RackAwareReplicaSelector" | "rack-aware") => {
            ReplicaSelector::RackAware
        }
        Some(_) => {
            let cause =
                "Kastle runs no Java classes; it supports rack-aware and leader, also by Kafka's class names";
            reader.problem(KEY, cause, "write rack-aware, or remove the key to fetch from leaders only");
            ReplicaSelector::Leader
        }
    }
}
