//! The hard state of a streams group (KIP-1071).
//!
//! Its members are instances of one application, which is described by a *topology*: subtopologies that
//! consume and produce topics, some with local state. The unit of assignment is a *task* ([`TaskId`]), one
//! for each input partition of a subtopology.
//!
//! The first member sends the topology. The tasks are derived from it and the cluster's topics (`topics`),
//! and missing internal topics are created. Epochs, target assignments and reconciliation work as in consumer
//! groups ([`crate::groups::consumer`]), except that a member holds a task in one of three roles, and no
//! process holds a task twice (`reconcile`).

pub(crate) mod assignor;
pub(crate) mod live;
pub(crate) mod member;
pub(crate) mod reconcile;
mod replay;
pub(crate) mod task;
pub(crate) mod topics;

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::Timestamp;
use record_schemas::offsets::{StreamsGroupMetadataValue, StreamsGroupTopologyValue, StreamsSubtopology};

use crate::groups::consumer::{MemberId, TargetMetadata};
use crate::groups::error::GroupError;
use crate::groups::record::StreamsGroupRecord;
pub use live::LiveStreamsGroup;
pub use member::{StreamsAssignment, StreamsMember, StreamsMemberState};
pub use task::{TaskId, TaskRole, TasksByRole};

/// The protocol type of streams groups.
pub const PROTOCOL_TYPE: &str = "streams";

/// An application's topology, in its record form.
pub type StreamsTopology = StreamsGroupTopologyValue;

/// The epoch of a new group.
const FIRST_EPOCH: i32 = 1;
/// The first OffsetCommit version that supports member epochs.
const COMMIT_WITH_EPOCH: i16 = 9;

/// The hard state of one streams group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsGroup {
    metadata: Option<Arc<StreamsGroupMetadataValue>>,
    topology: Option<Arc<StreamsTopology>>,
    members: OrdMap<MemberId, Arc<StreamsMember>>,
    target: Option<TargetMetadata>,
    targets: OrdMap<MemberId, Arc<TasksByRole>>,
    current: OrdMap<MemberId, Arc<StreamsAssignment>>,
    /// The member ID of each static member, by instance ID.
    instances: OrdMap<String, MemberId>,
    /// The members that have an endpoint for interactive queries.
    with_endpoint: OrdSet<MemberId>,
    /// The members that hold each task, including tasks pending revocation.
    holders: OrdSet<(TaskId, TaskRole, MemberId)>,
}

impl StreamsGroup {
    /// Returns the group epoch. As in Kafka, a new group has epoch 1.
    pub fn epoch(&self) -> i32 {
        self.metadata.as_ref().map_or(FIRST_EPOCH, |metadata| metadata.epoch)
    }

    /// Returns the group metadata record, or that of a new group if there is none.
    pub(crate) fn metadata(&self) -> StreamsGroupMetadataValue {
        let initial = || StreamsGroupMetadataValue { epoch: FIRST_EPOCH, ..Default::default() };
        self.metadata.as_deref().cloned().unwrap_or_else(initial)
    }

    /// Returns the configs that the last assignment used.
    pub(crate) fn configs(&self) -> BTreeMap<&str, &str> {
        let configs =
            self.metadata.iter().flat_map(|metadata| metadata.last_assignment_configs.iter().flatten());
        configs.map(|config| (config.key.as_str(), config.value.as_str())).collect()
    }

    /// Returns the topology, or `None` before the first member joins.
    pub fn topology(&self) -> Option<&Arc<StreamsTopology>> {
        self.topology.as_ref()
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
    pub fn members(&self) -> impl ExactSizeIterator<Item = (&MemberId, &Arc<StreamsMember>)> {
        self.members.iter()
    }

    /// Iterates over the members that have an endpoint for interactive queries, ordered by ID.
    pub(crate) fn members_with_endpoint(&self) -> impl Iterator<Item = (&MemberId, &Arc<StreamsMember>)> {
        self.with_endpoint.iter().filter_map(|id| self.members.get_key_value(id))
    }

    /// Returns the member with this ID.
    pub fn member(&self, id: &str) -> Option<&Arc<StreamsMember>> {
        self.members.get(id)
    }

    /// Returns the member ID of a static member.
    pub fn member_of_instance(&self, instance: &str) -> Option<&MemberId> {
        self.instances.get(instance)
    }

    /// Whether the group has no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns a member's current assignment, or an empty one at epoch 0 if it has none.
    pub fn current(&self, id: &str) -> Arc<StreamsAssignment> {
        self.current.get(id).cloned().unwrap_or_default()
    }

    /// Returns a member's target assignment.
    pub fn target_of(&self, id: &str) -> Option<&Arc<TasksByRole>> {
        self.targets.get(id)
    }

    /// Iterates over the members that hold a task or have yet to revoke it, with their roles.
    pub(crate) fn holders(&self, task: &TaskId) -> impl Iterator<Item = (TaskRole, &MemberId)> {
        let from = (task.clone(), TaskRole::Active, MemberId::from(""));
        let held = self.holders.range(from..).take_while(move |(held, ..)| held == task);
        held.map(|(_, role, id)| (*role, id))
    }

    /// Returns the subtopology that consumes `topic`.
    fn subtopology_of(&self, topic: &str) -> Option<&StreamsSubtopology> {
        let mut all = self.topology.iter().flat_map(|topology| &topology.subtopologies);
        all.find(|subtopology| topics::sources(subtopology).any(|source| source == topic))
    }

    /// Whether a member consumes `topic`.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.is_empty() && self.subtopology_of(topic).is_some()
    }

    /// Returns Kafka's name for the group's state.
    pub fn state(&self) -> &'static str {
        let target = self.target_epoch();
        if self.members.is_empty() {
            "Empty"
        } else if self.topology.as_ref().is_none_or(|it| it.epoch != self.metadata().validated_topology_epoch)
        {
            "NotReady"
        } else if self.epoch() > target {
            "Assigning"
        } else if self.members.keys().all(|id| self.current(id).is_reconciled_to(target)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Whether the group's records have all been deleted.
    pub fn is_deleted(&self) -> bool {
        self.metadata.is_none()
            && self.topology.is_none()
            && self.target.is_none()
            && self.members.is_empty()
            && self.targets.is_empty()
            && self.current.is_empty()
    }

    /// Validates an offset commit by member `id` in `epoch`.
    ///
    /// Returns `Some` for an older epoch, in which case the member may only commit for tasks that it has run
    /// since then.
    pub(crate) fn validate_commit(
        &self,
        id: &str,
        epoch: i32,
        version: i16,
    ) -> Result<Option<StaleEpochTaskCommit>, GroupError> {
        if epoch < 0 && self.members.is_empty() {
            return Ok(None);
        }
        if self.member(id).is_none() {
            return Err(GroupError::unknown_member(id));
        }
        if version < COMMIT_WITH_EPOCH {
            return Err(GroupError::UnsupportedCommitVersion);
        }
        let current = self.current(id);
        match epoch.cmp(&current.epoch) {
            std::cmp::Ordering::Equal => Ok(None),
            std::cmp::Ordering::Greater => {
                Err(GroupError::StaleMemberEpoch { had: current.epoch, got: epoch })
            }
            std::cmp::Ordering::Less => {
                Ok(Some(StaleEpochTaskCommit { group: self.clone(), current, epoch }))
            }
        }
    }

    /// Validates an offset fetch by member `id` in `epoch`. Admin clients send no member ID.
    pub(crate) fn validate_fetch(&self, id: Option<&str>, epoch: i32) -> Result<(), GroupError> {
        if id.is_none() && epoch < 0 {
            return Ok(());
        }
        let id = id.unwrap_or_default();
        self.member(id).ok_or_else(|| GroupError::unknown_member(id))?;
        let had = self.current(id).epoch;
        if had == epoch { Ok(()) } else { Err(GroupError::StaleMemberEpoch { had, got: epoch }) }
    }

    /// Returns the records that delete the group, in the order that Kafka's replay requires.
    pub(crate) fn tombstones(&self) -> Vec<StreamsGroupRecord> {
        let mut entries: Vec<StreamsGroupRecord> = Vec::new();
        entries.extend(self.current.keys().map(|id| StreamsGroupRecord::Current(id.to_string(), None)));
        entries.extend(self.targets.keys().map(|id| StreamsGroupRecord::TargetMember(id.to_string(), None)));
        entries.push(StreamsGroupRecord::Target(None));
        entries.extend(self.members.keys().map(|id| StreamsGroupRecord::Member(id.to_string(), None)));
        entries.push(StreamsGroupRecord::Group(None));
        entries.push(StreamsGroupRecord::Topology(None));
        entries
    }
}

/// Validates a commit that was sent in an older member epoch.
#[derive(Clone, Debug)]
pub(crate) struct StaleEpochTaskCommit {
    group: StreamsGroup,
    current: Arc<StreamsAssignment>,
    epoch: i32,
}

impl StaleEpochTaskCommit {
    /// Checks that the member has run the tasks of all these partitions since the epoch of the commit.
    pub fn validate<'a>(
        &self,
        topic_partitions: impl IntoIterator<Item = (&'a str, i32)>,
    ) -> Result<(), GroupError> {
        let assigned_in = |(topic, partition)| {
            let subtopology = self.group.subtopology_of(topic)?;
            let task = TaskId { subtopology: subtopology.subtopology_id.as_str().into(), partition };
            self.current.active_since.get(&task).filter(|since| **since <= self.epoch)
        };
        match topic_partitions.into_iter().all(|topic_partition| assigned_in(topic_partition).is_some()) {
            true => Ok(()),
            false => Err(GroupError::StaleMemberEpoch { had: self.current.epoch, got: self.epoch }),
        }
    }
}
