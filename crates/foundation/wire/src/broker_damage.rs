//! A broker's damaged and verified replicas, in tagged fields of BrokerHeartbeat. Kafka and earlier releases ignore them.
//!
//! Every heartbeat has the whole report, so a lost request or a controller failover needs no special handling.

use std::collections::{BTreeMap, BTreeSet};

use model::{PartitionEpoch, PartitionIndex, TopicId, Uuid};

use crate::messages::BrokerHeartbeatRequest;

model::private_tags! {
    /// The topic ID and the partition index of each damaged replica, in ascending order.
    DAMAGED_REPLICAS: i32 = 19340 in ["BrokerHeartbeatRequest"];
    /// The topic ID, the partition index and the partition epoch of each replica that is verified for a reassignment.
    VERIFIED_REPLICAS: i32 = 19352 in ["BrokerHeartbeatRequest"];
}

/// Limits a heartbeat to 200 kB. Further replicas are reported as the first ones are repaired.
const REPLICAS_MAX: usize = 10_000;
const ENTRY_BYTES: usize = 20;

/// The damaged replicas of one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DamageReport {
    /// Their partitions.
    pub partitions: BTreeSet<(TopicId, PartitionIndex)>,
}

impl DamageReport {
    /// Adds the report to `request`. A broker without damage adds nothing.
    pub fn add_to(&self, mut request: BrokerHeartbeatRequest) -> BrokerHeartbeatRequest {
        let mut field: Vec<u8> = Vec::new();
        for (topic, index) in self.partitions.iter().take(REPLICAS_MAX) {
            field.extend_from_slice(topic.as_bytes());
            field.extend(index.get().to_be_bytes());
        }
        if !field.is_empty() {
            request.unknown_tagged_fields.insert(DAMAGED_REPLICAS, field.into());
        }
        request
    }

    /// Reads the report in `request`.
    pub fn of(request: &BrokerHeartbeatRequest) -> Self {
        let Some(field) = request.unknown_tagged_fields.get(&DAMAGED_REPLICAS) else {
            return Self::default();
        };
        Self {
            partitions: field.chunks(ENTRY_BYTES).take(REPLICAS_MAX).filter_map(decode_partition).collect(),
        }
    }

    /// Whether the replica has no known damage. A full report does not cover the partitions after its last one.
    pub fn is_intact(&self, partition: (TopicId, PartitionIndex)) -> bool {
        let is_covered = self.partitions.len() < REPLICAS_MAX || self.partitions.last() > Some(&partition);
        is_covered && !self.partitions.contains(&partition)
    }
}

/// The replicas that one broker has verified and synced for reassignments, until the metadata shows that.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerificationReport {
    /// Their partitions, each with an epoch that identifies the reassignment.
    pub partitions: BTreeMap<(TopicId, PartitionIndex), PartitionEpoch>,
}

impl VerificationReport {
    /// Adds the report to `request`, unless it is empty.
    pub fn add_to(&self, mut request: BrokerHeartbeatRequest) -> BrokerHeartbeatRequest {
        let mut field: Vec<u8> = Vec::new();
        for ((topic, index), epoch) in self.partitions.iter().take(REPLICAS_MAX) {
            field.extend_from_slice(topic.as_bytes());
            field.extend(index.get().to_be_bytes());
            field.extend(epoch.get().to_be_bytes());
        }
        if !field.is_empty() {
            request.unknown_tagged_fields.insert(VERIFIED_REPLICAS, field.into());
        }
        request
    }

    /// Reads the report in `request`.
    pub fn of(request: &BrokerHeartbeatRequest) -> Self {
        let Some(field) = request.unknown_tagged_fields.get(&VERIFIED_REPLICAS) else {
            return Self::default();
        };
        let decode = |entry: &[u8]| {
            let (key, epoch) = entry.split_last_chunk::<4>()?;
            Some((decode_partition(key)?, PartitionEpoch::new(i32::from_be_bytes(*epoch))))
        };
        Self { partitions: field.chunks(ENTRY_BYTES + 4).take(REPLICAS_MAX).filter_map(decode).collect() }
    }
}

fn decode_partition(entry: &[u8]) -> Option<(TopicId, PartitionIndex)> {
    let (topic, index) = entry.split_first_chunk::<16>()?;
    Some((Uuid::from_bytes(*topic), PartitionIndex::new(i32::from_be_bytes(index.try_into().ok()?))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_bounded_and_calls_no_omitted_replica_intact() {
        let key = |index| (Uuid::from_u128(7), PartitionIndex::new(index));
        for (last, expected) in
            [(0, [true, true, true]), (5, [true, false, true]), (20_000, [true, false, false])]
        {
            let sent = DamageReport { partitions: (1..=last).map(key).collect() };
            let received = DamageReport::of(&sent.add_to(BrokerHeartbeatRequest::default()));
            assert_eq!(received.partitions.len(), sent.partitions.len().min(REPLICAS_MAX));
            assert_eq!([0, 5, 20_000].map(|index| received.is_intact(key(index))), expected);
        }
    }
}
