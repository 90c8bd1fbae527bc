//! The hard state of a share group (KIP-932).
//!
//! Several members can consume the same partition, whose leader gives each of them different records. Nothing
//! has to be revoked, so a member reaches a new target assignment in one step.
//!
//! A partition is only assigned once the share coordinator has initialized its state ([`state_partitions`]).
//!
//! Epochs, target assignments and the metadata hash work as in consumer groups ([`crate::groups::consumer`]).

pub(crate) mod assignor;
pub(crate) mod live;
mod replay;
pub(crate) mod state_op;
pub mod state_partitions;

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use model::Timestamp;
use record_schemas::offsets::{ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue};

use crate::groups::consumer::{MemberId, PartitionSet, TargetMetadata, member};
use crate::groups::record::ShareGroupRecord;
pub use live::LiveShareGroup;
use state_partitions::StatePartitionMetadata;

/// The protocol type of share groups.
pub const PROTOCOL_TYPE: &str = "share";

/// The metadata of a member, including its subscription.
pub type ShareMember = ShareGroupMemberMetadataValue;

/// The epoch of a new group.
const FIRST_EPOCH: i32 = 1;
/// Kafka's value for the stable member state, which is the only one in share groups.
const STABLE: i8 = 0;

/// The current assignment of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareAssignment {
    /// The member epoch, or 0 for a new member.
    pub epoch: i32,
    /// The previous member epoch, which the member still sends if it missed a response.
    pub previous_epoch: i32,
    /// The assigned partitions.
    pub assigned: PartitionSet,
}

impl ShareAssignment {
    pub(crate) fn from_value(value: &ShareGroupCurrentMemberAssignmentValue) -> Self {
        let assigned = member::from_record(&value.assigned_partitions);
        Self { epoch: value.member_epoch, previous_epoch: value.previous_member_epoch, assigned }
    }

    /// Returns the record value.
    pub(crate) fn to_value(&self) -> ShareGroupCurrentMemberAssignmentValue {
        ShareGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: STABLE,
            assigned_partitions: member::to_record(&self.assigned),
        }
    }
}

/// The hard state of one share group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShareGroup {
    epoch: Option<i32>,
    metadata_hash: i64,
    members: OrdMap<MemberId, Arc<ShareMember>>,
    target: Option<TargetMetadata>,
    targets: OrdMap<MemberId, Arc<PartitionSet>>,
    current: OrdMap<MemberId, Arc<ShareAssignment>>,
    /// The number of subscribers of each topic.
    topic_counts: OrdMap<String, usize>,
    states: Option<Arc<StatePartitionMetadata>>,
}

impl ShareGroup {
    /// Returns the group epoch. As in Kafka, a new group has epoch 1.
    pub fn epoch(&self) -> i32 {
        self.epoch.unwrap_or(FIRST_EPOCH)
    }

    /// Returns the hash of the subscribed topics' metadata at the last epoch bump.
    pub fn metadata_hash(&self) -> i64 {
        self.metadata_hash
    }

    /// Returns the epoch of the target assignment.
    pub fn target_epoch(&self) -> i32 {
        self.target.map_or(FIRST_EPOCH, |target| target.epoch)
    }

    /// Returns the time at which the target assignment was computed.
    pub fn target_timestamp(&self) -> Timestamp {
        self.target.map_or(Timestamp::default(), |target| target.at)
    }

    /// Iterates over the members, ordered by ID.
    pub fn members(&self) -> impl ExactSizeIterator<Item = (&MemberId, &Arc<ShareMember>)> {
        self.members.iter()
    }

    /// Returns the member with this ID.
    pub fn member(&self, id: &str) -> Option<&Arc<ShareMember>> {
        self.members.get(id)
    }

    /// Whether the group has no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns a member's current assignment, or an empty one at epoch 0 if it has none.
    pub fn current(&self, id: &str) -> Arc<ShareAssignment> {
        self.current.get(id).cloned().unwrap_or_default()
    }

    /// Returns a member's target assignment.
    pub fn target_of(&self, id: &str) -> Option<&Arc<PartitionSet>> {
        self.targets.get(id)
    }

    /// Iterates over the target assignments of all members.
    pub fn targets(&self) -> impl Iterator<Item = &Arc<PartitionSet>> {
        self.targets.values()
    }

    /// Iterates over the subscribed topics.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.topic_counts.keys().map(String::as_str)
    }

    /// Whether a member subscribes to `topic`.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        self.topic_counts.contains_key(topic)
    }

    /// Returns the partitions that have a state in the share coordinator.
    pub fn states(&self) -> Arc<StatePartitionMetadata> {
        self.states.clone().unwrap_or_default()
    }

    /// Returns Kafka's name for the group's state.
    pub fn state(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    /// Whether the group's records have all been deleted.
    pub fn is_deleted(&self) -> bool {
        self.epoch.is_none()
            && self.target.is_none()
            && self.members.is_empty()
            && self.targets.is_empty()
            && self.current.is_empty()
            && self.states.is_none()
    }

    /// Returns the records that delete the group, in the order that Kafka's replay requires.
    pub(crate) fn tombstones(&self) -> Vec<ShareGroupRecord> {
        let ids: BTreeSet<&MemberId> = self.current.keys().chain(self.targets.keys()).collect();
        let mut entries: Vec<ShareGroupRecord> = Vec::new();
        entries.extend(ids.iter().map(|id| ShareGroupRecord::Current(id.to_string(), None)));
        entries.extend(ids.iter().map(|id| ShareGroupRecord::TargetMember(id.to_string(), None)));
        entries.push(ShareGroupRecord::Target(None));
        entries.extend(self.members.keys().map(|id| ShareGroupRecord::Member(id.to_string(), None)));
        entries.push(ShareGroupRecord::States(None));
        entries.push(ShareGroupRecord::Group(None));
        entries
    }
}
