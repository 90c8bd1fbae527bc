//! A broker tells with AssignReplicasToDirs which of its replicas have nothing, in a tagged field that Kafka skips.
//!
//! That a replica lies in a new directory does not say so: an operator may have copied it there.

use bytes::Bytes;

use crate::messages::assign_replicas_to_dirs_request::PartitionData;

/// Kafka's own tags are counted from 0.
const TAG: i32 = 0x4b45;

/// `replica`, whose log never had a record.
pub fn mark(mut replica: PartitionData) -> PartitionData {
    replica.unknown_tagged_fields.insert(TAG, Bytes::new());
    replica
}

/// Whether its broker says so.
pub fn is_marked(replica: &PartitionData) -> bool {
    replica.unknown_tagged_fields.contains_key(&TAG)
}
