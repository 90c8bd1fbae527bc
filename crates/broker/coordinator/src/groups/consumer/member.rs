//! The current and target assignments of a consumer group member.

use std::collections::{BTreeMap, BTreeSet};

use model::TopicId;
use record_schemas::offsets::*;

/// Partitions by topic. No topic has an empty set.
pub type PartitionSet = BTreeMap<TopicId, BTreeSet<i32>>;
/// Partitions by topic, each with the epoch in which it was assigned.
pub type OwnedPartitions = BTreeMap<TopicId, BTreeMap<i32, i32>>;

/// The member epoch of a static member that left and will rejoin within its session timeout.
pub const LEAVE_STATIC_EPOCH: i32 = -2;
/// The member epoch of a member that leaves the group.
pub const LEAVE_EPOCH: i32 = -1;

/// A member's progress toward its target assignment. The serialized values are Kafka's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MemberState {
    /// The member has its target assignment.
    #[default]
    Stable,
    /// The member must revoke partitions first.
    UnrevokedPartitions,
    /// Other members must revoke partitions first.
    UnreleasedPartitions,
    /// A state written by a later release.
    Unknown(i8),
}

impl MemberState {
    fn from_number(number: i8) -> Self {
        match number {
            0 => Self::Stable,
            1 => Self::UnrevokedPartitions,
            2 => Self::UnreleasedPartitions,
            number => Self::Unknown(number),
        }
    }

    fn number(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::UnrevokedPartitions => 1,
            Self::UnreleasedPartitions => 2,
            Self::Unknown(number) => number,
        }
    }
}

/// The current assignment of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CurrentAssignment {
    /// The member epoch: 0 for a new member, [`LEAVE_STATIC_EPOCH`] for a static member that left temporarily.
    pub epoch: i32,
    /// The previous member epoch, which the member still sends if it missed a response.
    pub previous_epoch: i32,
    /// The reconciliation state.
    pub state: MemberState,
    /// The assigned partitions.
    pub assigned: OwnedPartitions,
    /// The partitions pending revocation.
    pub revoking: OwnedPartitions,
}

impl CurrentAssignment {
    /// Restores the assignment from its record.
    pub fn from_value(value: &ConsumerGroupCurrentMemberAssignmentValue) -> Self {
        let owned = |topics: &Vec<TopicPartitions>| {
            let mut owned = OwnedPartitions::new();
            for topic in topics {
                // Kafka did not store assignment epochs before 4.2.
                let epochs = topic.assignment_epochs.as_ref();
                let epochs = epochs.filter(|epochs| epochs.len() == topic.partitions.len());
                let of_topic = owned.entry(topic.topic_id).or_default();
                for (index, &partition) in topic.partitions.iter().enumerate() {
                    of_topic.insert(partition, epochs.map_or(value.member_epoch, |epochs| epochs[index]));
                }
            }
            owned.retain(|_, partitions| !partitions.is_empty());
            owned
        };
        Self {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: MemberState::from_number(value.state),
            assigned: owned(&value.assigned_partitions),
            revoking: owned(&value.partitions_pending_revocation),
        }
    }

    /// Returns the record value.
    pub fn to_value(&self) -> ConsumerGroupCurrentMemberAssignmentValue {
        let topics = |owned: &OwnedPartitions| {
            let topics = owned.iter().map(|(&topic_id, partitions)| TopicPartitions {
                topic_id,
                partitions: partitions.keys().copied().collect(),
                assignment_epochs: Some(partitions.values().copied().collect()),
            });
            topics.collect()
        };
        ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state.number(),
            assigned_partitions: topics(&self.assigned),
            partitions_pending_revocation: topics(&self.revoking),
        }
    }

    /// Whether the member has reached the target assignment of `epoch`.
    pub fn is_reconciled_to(&self, epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == epoch
    }

    /// Returns a copy at `epoch`, with the current epoch as the previous one.
    pub(crate) fn advanced_to(&self, epoch: i32) -> Self {
        Self { epoch, previous_epoch: self.epoch, ..self.clone() }
    }

    /// Iterates over all partitions that the member owns, including those pending revocation.
    pub(crate) fn owned_partitions(&self) -> impl Iterator<Item = (TopicId, i32)> + '_ {
        let all = self.assigned.iter().chain(&self.revoking);
        all.flat_map(|(&topic, partitions)| partitions.keys().map(move |&partition| (topic, partition)))
    }

    /// Returns the epoch in which an owned partition was assigned.
    pub(crate) fn assignment_epoch(&self, topic: TopicId, partition: i32) -> Option<i32> {
        let find = |owned: &OwnedPartitions| owned.get(&topic)?.get(&partition).copied();
        find(&self.assigned).or_else(|| find(&self.revoking))
    }
}

/// Restores a target assignment from its record.
pub fn partition_set(value: &ConsumerGroupTargetAssignmentMemberValue) -> PartitionSet {
    from_record(&value.topic_partitions)
}

/// Returns the record value of a target assignment.
pub fn target_value(partition_set: &PartitionSet) -> ConsumerGroupTargetAssignmentMemberValue {
    ConsumerGroupTargetAssignmentMemberValue { topic_partitions: to_record(partition_set) }
}

/// Converts partitions from their record form.
pub(crate) fn from_record(topics: &[TopicPartition]) -> PartitionSet {
    let mut partition_set = PartitionSet::new();
    for topic in topics {
        partition_set.entry(topic.topic_id).or_default().extend(&topic.partitions);
    }
    partition_set.retain(|_, partitions| !partitions.is_empty());
    partition_set
}

/// Converts partitions to their record form.
pub(crate) fn to_record(partition_set: &PartitionSet) -> Vec<TopicPartition> {
    let topics = partition_set.iter().map(|(&topic_id, partitions)| TopicPartition {
        topic_id,
        partitions: partitions.iter().copied().collect(),
    });
    topics.collect()
}
