//! A streams group (KIP-1071), as its records say: all of it is hard state.
//!
//! Its members are instances of one application, and the application is a *topology*: subtopologies that read topics and
//! write others, some with a state of their own. What is divided among the members are *tasks* ([`task`]), one for each
//! partition of what a subtopology reads.
//!
//! The first member brings the topology. From it and the cluster's topics follows what there is to do ([`topics`]); topics
//! that only the application uses are made when they are missing. Epochs, targets and steps towards them are as in groups
//! of KIP-848 ([`crate::groups::consumer`]), but a member may have a task in one of three roles, and no process has one
//! twice ([`reconcile`]).

pub(crate) mod assignor;
pub(crate) mod member;
pub(crate) mod reconcile;
mod replay;
pub(crate) mod task;
pub(crate) mod topics;
pub(crate) mod watched;

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
pub use member::{Current, Member, State};
use model::Timestamp;
use proto::offsets::{StreamsGroupMetadataValue, StreamsGroupTopologyValue, StreamsSubtopology};
pub use task::{Role, TaskId, Tasks};
pub use watched::Watched;

use crate::groups::consumer::{Id, Target};
use crate::groups::entry::StreamsEntry;
use crate::groups::refusal::Refusal;

/// What its members speak.
pub const PROTOCOL_TYPE: &str = "streams";

/// What the application computes, as it was written.
pub type Topology = StreamsGroupTopologyValue;

/// The epoch of a group that nobody has joined.
const FIRST_EPOCH: i32 = 1;
/// From which version on OffsetCommit knows member epochs.
const COMMIT_WITH_EPOCH: i16 = 9;

/// What the records say of one group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Group {
    head: Option<Arc<StreamsGroupMetadataValue>>,
    topology: Option<Arc<Topology>>,
    members: OrdMap<Id, Arc<Member>>,
    target: Option<Target>,
    targets: OrdMap<Id, Arc<Tasks>>,
    current: OrdMap<Id, Arc<Current>>,
    /// Static members by their instance.
    instances: OrdMap<String, Id>,
    /// The members that have an endpoint for interactive queries.
    with_endpoint: OrdSet<Id>,
    /// Who has each task, or still has to give it up.
    holders: OrdSet<(TaskId, Role, Id)>,
}

impl Group {
    /// Counts its changes; 1 before the first, as in Kafka.
    pub fn epoch(&self) -> i32 {
        self.head.as_ref().map_or(FIRST_EPOCH, |head| head.epoch)
    }

    /// What was written with its epoch; the beginning's when nothing was.
    pub(crate) fn head(&self) -> StreamsGroupMetadataValue {
        let begun = || StreamsGroupMetadataValue { epoch: FIRST_EPOCH, ..Default::default() };
        self.head.as_deref().cloned().unwrap_or_else(begun)
    }

    /// What settings the last division was made with.
    pub(crate) fn configs(&self) -> BTreeMap<&str, &str> {
        let configs = self.head.iter().flat_map(|head| head.last_assignment_configs.iter().flatten());
        configs.map(|config| (config.key.as_str(), config.value.as_str())).collect()
    }

    /// What the application computes; `None` before the first member.
    pub fn topology(&self) -> Option<&Arc<Topology>> {
        self.topology.as_ref()
    }

    /// Which epoch was divided last.
    pub fn target_epoch(&self) -> i32 {
        self.target.map_or(FIRST_EPOCH, |target| target.epoch)
    }

    /// When that was.
    pub fn target_at(&self) -> Timestamp {
        self.target.map_or(Timestamp::default(), |target| target.at)
    }

    /// Its members, by id.
    pub fn members(&self) -> impl ExactSizeIterator<Item = (&Id, &Arc<Member>)> {
        self.members.iter()
    }

    /// The members that have an endpoint for interactive queries, by id.
    pub(crate) fn members_with_endpoint(&self) -> impl Iterator<Item = (&Id, &Arc<Member>)> {
        self.with_endpoint.iter().filter_map(|id| self.members.get_key_value(id))
    }

    /// A member.
    pub fn member(&self, id: &str) -> Option<&Arc<Member>> {
        self.members.get(id)
    }

    /// Who a static member is.
    pub fn member_of_instance(&self, instance: &str) -> Option<&Id> {
        self.instances.get(instance)
    }

    /// Whether it has no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Where a member stands; at the beginning when nothing is written.
    pub fn current(&self, id: &str) -> Arc<Current> {
        self.current.get(id).cloned().unwrap_or_default()
    }

    /// What a member is to have.
    pub fn target_of(&self, id: &str) -> Option<&Arc<Tasks>> {
        self.targets.get(id)
    }

    /// Who has a task, or still has to give it up, and in which role.
    pub(crate) fn holders(&self, task: &TaskId) -> impl Iterator<Item = (Role, &Id)> {
        let from = (task.clone(), Role::Active, Id::from(""));
        let held = self.holders.range(from..).take_while(move |(held, ..)| held == task);
        held.map(|(_, role, id)| (*role, id))
    }

    /// The subtopology that reads a topic.
    fn reader_of(&self, topic: &str) -> Option<&StreamsSubtopology> {
        let mut all = self.topology.iter().flat_map(|topology| &topology.subtopologies);
        all.find(|subtopology| topics::sources(subtopology).any(|source| source == topic))
    }

    /// Whether a member reads `topic`.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.is_empty() && self.reader_of(topic).is_some()
    }

    /// Its state, in Kafka's word.
    pub fn state(&self) -> &'static str {
        let target = self.target_epoch();
        if self.members.is_empty() {
            "Empty"
        } else if self.topology.as_ref().is_none_or(|it| it.epoch != self.head().validated_topology_epoch) {
            "NotReady"
        } else if self.epoch() > target {
            "Assigning"
        } else if self.members.keys().all(|id| self.current(id).is_reconciled_to(target)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Whether nothing is left of it.
    pub fn is_gone(&self) -> bool {
        self.head.is_none()
            && self.topology.is_none()
            && self.target.is_none()
            && self.members.is_empty()
            && self.targets.is_empty()
            && self.current.is_empty()
    }

    /// Whether `id` in `epoch` may commit offsets with OffsetCommit `version`. `Some` when it may for those tasks alone
    /// that it has run since that epoch or before.
    pub(crate) fn may_commit(
        &self,
        id: &str,
        epoch: i32,
        version: i16,
    ) -> Result<Option<LateCommit>, Refusal> {
        if epoch < 0 && self.members.is_empty() {
            return Ok(None);
        }
        if self.member(id).is_none() {
            return Err(Refusal::unknown_member(id));
        }
        if version < COMMIT_WITH_EPOCH {
            return Err(Refusal::TooOldForConsumerGroup);
        }
        let current = self.current(id);
        match epoch.cmp(&current.epoch) {
            std::cmp::Ordering::Equal => Ok(None),
            std::cmp::Ordering::Greater => Err(Refusal::StaleMemberEpoch { had: current.epoch, got: epoch }),
            std::cmp::Ordering::Less => Ok(Some(LateCommit { group: self.clone(), current, epoch })),
        }
    }

    /// Whether `id` in `epoch` may ask for offsets; administrators name nobody.
    pub(crate) fn may_fetch(&self, id: Option<&str>, epoch: i32) -> Result<(), Refusal> {
        if id.is_none() && epoch < 0 {
            return Ok(());
        }
        let id = id.unwrap_or_default();
        self.member(id).ok_or_else(|| Refusal::unknown_member(id))?;
        let had = self.current(id).epoch;
        if had == epoch { Ok(()) } else { Err(Refusal::StaleMemberEpoch { had, got: epoch }) }
    }

    /// The records that delete it, in the order that Kafka's replay asks for.
    pub(crate) fn tombstones(&self) -> Vec<StreamsEntry> {
        let mut entries: Vec<StreamsEntry> = Vec::new();
        entries.extend(self.current.keys().map(|id| StreamsEntry::Current(id.to_string(), None)));
        entries.extend(self.targets.keys().map(|id| StreamsEntry::TargetMember(id.to_string(), None)));
        entries.push(StreamsEntry::Target(None));
        entries.extend(self.members.keys().map(|id| StreamsEntry::Member(id.to_string(), None)));
        entries.push(StreamsEntry::Group(None));
        entries.push(StreamsEntry::Topology(None));
        entries
    }
}

/// A commit of a member that has gone on to a later epoch.
#[derive(Clone, Debug)]
pub(crate) struct LateCommit {
    group: Group,
    current: Arc<Current>,
    epoch: i32,
}

impl LateCommit {
    /// Whether it may commit for these partitions: it must have run the tasks of all of them in the epoch that it names.
    pub fn admit<'a>(&self, places: impl IntoIterator<Item = (&'a str, i32)>) -> Result<(), Refusal> {
        let had = |(topic, partition)| {
            let subtopology = self.group.reader_of(topic)?;
            let task = TaskId { subtopology: subtopology.subtopology_id.as_str().into(), partition };
            self.current.since.get(&task).filter(|since| **since <= self.epoch)
        };
        match places.into_iter().all(|place| had(place).is_some()) {
            true => Ok(()),
            false => Err(Refusal::StaleMemberEpoch { had: self.current.epoch, got: self.epoch }),
        }
    }
}
