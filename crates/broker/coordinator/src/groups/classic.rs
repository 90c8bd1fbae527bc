//! A group that uses the classic protocol: its members and its rebalance phase.
//!
//! ```text
//!                    first join            all joined, or timeout                the leader's SyncGroup
//!   Empty ----------------------> PreparingRebalance ---------> CompletingRebalance ---------> Stable
//!     ^                            |  ^   ^                           |                          |
//!     +----- no members left ------+  |   +-- a join, a leave, or     |                          |
//!                                     +------ a session timeout ------+--------------------------+
//! ```
//!
//! Kafka's fifth state, Dead, is a group that does not exist. Only the fields that [`ClassicGroup::to_value`] writes
//! are hard state. A loaded group starts from [`ClassicGroup::from_value`], as Stable or Empty and with new session
//! timers.

pub(crate) mod member;
mod subscription;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use imbl::{OrdMap, OrdSet};
use model::{Millis, Timestamp};
use record_schemas::offsets::{GroupMetadataValue, MemberMetadata};
use wire::messages::{Bytes, StrBytes, text};

use crate::groups::error::GroupError;
use crate::groups::rebalance_cause::{RebalanceCauses, RebalanceTrigger};
use crate::groups::timer::Timer;
pub use member::{ClassicMember, MemberProtocol, PendingRequest};

/// The protocol type of consumers.
pub const CONSUMER: &str = "consumer";

/// Maximum number of pending member IDs. Each is stored for a session timeout, up to 30 minutes, so a client
/// that keeps requesting IDs could otherwise exhaust memory.
pub(crate) const PENDING_MEMBERS_MAX: usize = 10_000;
/// The state of a classic group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClassicPhase {
    /// No members.
    Empty,
    /// The coordinator waits for the members to rejoin.
    PreparingRebalance(RebalanceKind),
    /// All members have joined, and the coordinator waits for the leader's assignment.
    CompletingRebalance,
    /// Every member can fetch its assignment.
    Stable,
}

/// The kind of rebalance in preparation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RebalanceKind {
    /// The group was empty. The coordinator waits for more members during the initial rebalance delay.
    Initial {
        /// The latest time to which the delay can be extended.
        until: Millis,
    },
    /// The group already had members.
    Subsequent,
}

impl ClassicPhase {
    /// Returns Kafka's name for the state.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance(_) => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}

/// A classic group.
#[derive(Clone, Debug)]
pub struct ClassicGroup {
    pub(crate) phase: ClassicPhase,
    pub(crate) generation: i32,
    pub(crate) protocol_type: Option<StrBytes>,
    pub(crate) protocol: Option<StrBytes>,
    pub(crate) leader: Option<StrBytes>,
    pub(crate) phase_since: Option<Timestamp>,
    pub(crate) members: OrdMap<StrBytes, Arc<ClassicMember>>,
    /// The member ID of each static member, by instance ID (KIP-345).
    pub(crate) instances: OrdMap<StrBytes, StrBytes>,
    /// Member IDs that were issued but have not joined yet (KIP-394).
    pub(crate) pending: OrdMap<StrBytes, Timer>,
    /// The number of members that support each protocol.
    pub(crate) protocol_counts: OrdMap<StrBytes, usize>,
    /// The number of members with a pending JoinGroup.
    pub(crate) joining: usize,
    /// The members of this generation that have not sent SyncGroup yet.
    pub(crate) unsynced: OrdSet<StrBytes>,
    /// The causes of recent rebalances.
    pub(crate) causes: RebalanceCauses,
    /// The deadline for JoinGroup or SyncGroup requests.
    pub(crate) timer: Timer,
}

impl ClassicGroup {
    /// Returns a rebalance trigger for `member`.
    pub(crate) fn trigger(&self, member: &StrBytes, text: impl Into<Cow<'static, str>>) -> RebalanceTrigger {
        let client = self.member(member).map(|existing| existing.client.clone()).unwrap_or_default();
        RebalanceTrigger::for_member(member.clone(), client, text)
    }

    /// Creates an empty group.
    pub fn new(now: Timestamp) -> Self {
        Self {
            phase: ClassicPhase::Empty,
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            phase_since: Some(now),
            members: OrdMap::new(),
            instances: OrdMap::new(),
            pending: OrdMap::new(),
            protocol_counts: OrdMap::new(),
            joining: 0,
            unsynced: OrdSet::new(),
            causes: RebalanceCauses::default(),
            timer: Timer::default(),
        }
    }

    /// Restores a group from its record.
    pub fn from_value(value: &GroupMetadataValue) -> Self {
        let mut group = Self::new(Timestamp::default());
        group.phase = if value.members.is_empty() { ClassicPhase::Empty } else { ClassicPhase::Stable };
        group.generation = value.generation;
        group.protocol_type = Some(value.protocol_type.as_str()).filter(|text| !text.is_empty()).map(text);
        group.protocol = value.protocol.as_deref().map(text);
        group.leader = value.leader.as_deref().map(text);
        let since = value.current_state_timestamp;
        group.phase_since = (since >= 0).then(|| Timestamp::new(since));
        if !value.members.is_empty() {
            group.protocol.get_or_insert_default();
        }
        for stored in &value.members {
            let member = ClassicMember::from_value(stored, value.protocol.as_deref().unwrap_or_default());
            // A duplicate member replaces the earlier one.
            group.remove(&member.id);
            group.insert(member);
        }
        // An inconsistent record must not fail the load. If the leader is not a member, use the first member.
        if group.leader.as_ref().is_none_or(|leader| !group.members.contains_key(leader)) {
            group.leader = group.members.get_min().map(|(id, _)| id.clone());
        }
        group
    }

    /// Creates a stable group from the members of a consumer group. Returns `None` if they have no protocol
    /// in common.
    pub(crate) fn downgraded(generation: i32, members: Vec<ClassicMember>, now: Timestamp) -> Option<Self> {
        let mut group = Self::new(now);
        group.generation = generation;
        group.protocol_type = Some(StrBytes::from_static_str(CONSUMER));
        for member in members {
            group.insert(member);
        }
        group.protocol = Some(group.select_protocol()?);
        group.phase = ClassicPhase::Stable;
        Some(group)
    }

    /// Returns the group's record, with each member's assignment and its metadata for the selected protocol.
    pub fn to_value(&self) -> GroupMetadataValue {
        let protocol = self.protocol.clone().unwrap_or_default();
        let member = |member: &Arc<ClassicMember>| MemberMetadata {
            member_id: member.id.to_string(),
            group_instance_id: member.instance.as_ref().map(ToString::to_string),
            client_id: member.client.id.to_string(),
            client_host: member.client.host.to_string(),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: member.session_timeout_ms,
            subscription: member.metadata(&protocol).to_vec(),
            assignment: member.assignment.to_vec(),
        };
        GroupMetadataValue {
            protocol_type: self.protocol_type.as_ref().map(ToString::to_string).unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.as_ref().map(ToString::to_string),
            leader: self.leader.as_ref().map(ToString::to_string),
            current_state_timestamp: self.phase_since.map_or(-1, Timestamp::get),
            members: self.members.values().map(member).collect(),
        }
    }

    /// Returns the group's state.
    pub fn phase(&self) -> ClassicPhase {
        self.phase
    }

    /// Returns the session timer of a member or of a pending member ID.
    pub(crate) fn session(&self, member: &StrBytes) -> Option<Timer> {
        let pending = self.pending.get(member).copied();
        pending.or_else(|| self.members.get(member).map(|member| member.timer))
    }

    /// Stores the session timer of a member or of a pending member ID.
    pub(crate) fn set_session(&mut self, member: &StrBytes, timer: Timer) {
        if let Some(pending) = self.pending.get_mut(member) {
            *pending = timer;
        } else if self.members.contains_key(member) {
            self.update_member(member, |member| member.timer = timer);
        }
    }

    /// Returns the generation, which each rebalance increments.
    pub fn generation(&self) -> i32 {
        self.generation
    }

    /// Returns the protocol type, or `None` for a group that only stores offsets.
    pub fn protocol_type(&self) -> Option<&StrBytes> {
        self.protocol_type.as_ref()
    }

    /// Returns the selected protocol, which for consumers is the assignor.
    pub fn protocol(&self) -> Option<&StrBytes> {
        self.protocol.as_ref()
    }

    /// Returns the ID of the member that computes the assignment.
    pub fn leader(&self) -> Option<&StrBytes> {
        self.leader.as_ref()
    }

    /// Returns the time of the last state change. Old records do not have it.
    pub fn phase_since(&self) -> Option<Timestamp> {
        self.phase_since
    }

    /// Iterates over the members, ordered by ID.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &Arc<ClassicMember>> {
        self.members.values()
    }

    /// Returns the member with this ID.
    pub fn member(&self, id: &StrBytes) -> Option<&Arc<ClassicMember>> {
        self.members.get(id)
    }

    /// Returns the member ID of a static member.
    pub fn member_of_instance(&self, instance: &StrBytes) -> Option<&StrBytes> {
        self.instances.get(instance)
    }

    /// Whether `id` is a pending member ID.
    pub fn is_pending(&self, id: &StrBytes) -> bool {
        self.pending.contains_key(id)
    }

    /// Returns the number of pending member IDs.
    pub fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// Whether there are pending member IDs.
    pub fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns the number of members with a pending JoinGroup.
    pub fn joining(&self) -> usize {
        self.joining
    }

    /// Whether the group is in the Empty state.
    pub fn is_empty(&self) -> bool {
        self.phase == ClassicPhase::Empty
    }

    /// Whether the protocol type is `consumer`.
    pub fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_ref().is_some_and(|kind| kind.as_str() == CONSUMER)
    }

    /// Returns the topics that the members subscribe to, or `None` if they cannot be determined.
    pub fn subscribed_topics(&self) -> Option<std::collections::BTreeSet<String>> {
        if self.members.is_empty() {
            return Some(Default::default());
        }
        let protocol = self.protocol.as_ref().filter(|_| self.uses_consumer_protocol())?;
        let mut topics = std::collections::BTreeSet::new();
        for member in self.members.values() {
            topics.extend(subscription::topics(member.metadata(protocol)).ok()?);
        }
        Some(topics)
    }

    /// Whether a member subscribes to `topic`. An unreadable consumer subscription counts as subscribed.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscribed_topics().map_or(self.uses_consumer_protocol(), |topics| topics.contains(topic))
    }

    /// Whether a member with these protocols is compatible with the group.
    pub fn supports_protocols(&self, protocol_type: &str, protocols: &[MemberProtocol]) -> bool {
        if self.members.is_empty() {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_ref().is_some_and(|current| current.as_str() == protocol_type)
            && protocols.iter().any(|protocol| self.is_supported_by_all(&protocol.name))
    }

    fn is_supported_by_all(&self, protocol: &StrBytes) -> bool {
        self.protocol_counts.get(protocol).is_some_and(|count| *count == self.members.len())
    }

    /// Checks that `id` is a member and, if `instance` is given, that it holds that instance ID.
    pub fn validate(&self, id: &StrBytes, instance: Option<&StrBytes>) -> Result<(), GroupError> {
        if let Some(instance) = instance {
            match self.instances.get(instance) {
                None => return Err(GroupError::unknown_member(id)),
                Some(holder) if holder != id => {
                    let (instance, holder, got) = (instance.to_string(), holder.to_string(), id.to_string());
                    return Err(GroupError::FencedInstance { instance, had: holder, got });
                }
                Some(_) => {}
            }
        }
        if self.members.contains_key(id) { Ok(()) } else { Err(GroupError::unknown_member(id)) }
    }

    /// Like [`ClassicGroup::validate`], but also checks the generation.
    pub fn validate_generation(
        &self,
        id: &StrBytes,
        instance: Option<&StrBytes>,
        generation: i32,
    ) -> Result<(), GroupError> {
        self.validate(id, instance)?;
        if generation == self.generation {
            return Ok(());
        }
        Err(GroupError::IllegalGeneration { had: self.generation, got: generation })
    }

    /// Asserts the invariants that hold between operations and are cheap to check.
    pub(crate) fn check_invariants(&self) {
        let is_preparing = matches!(self.phase, ClassicPhase::PreparingRebalance(_));
        assert!(self.joining <= self.members.len(), "more members are joining than the group has");
        assert!(self.joining == 0 || is_preparing, "a JoinGroup is pending outside PreparingRebalance");
        assert!(self.phase != ClassicPhase::Empty || self.members.is_empty(), "an empty group has members");
        assert!(
            self.is_empty() || is_preparing || !self.members.is_empty(),
            "a group without members is neither Empty nor rebalancing"
        );
        assert_eq!(
            self.leader.is_some(),
            !self.members.is_empty(),
            "a group has a leader if and only if it has members"
        );
        assert!(self.instances.len() <= self.members.len(), "there are more instance IDs than members");
    }

    /// Asserts the invariants that require visiting every member.
    #[cfg(test)]
    pub(crate) fn check_members(&self) {
        let joining =
            self.members.values().filter(|member| matches!(member.pending_request, PendingRequest::Join(_)));
        assert_eq!(joining.count(), self.joining, "the count of joining members is wrong");
        let syncs =
            self.members.values().any(|member| matches!(member.pending_request, PendingRequest::Sync(_)));
        assert!(
            !syncs || self.phase == ClassicPhase::CompletingRebalance,
            "a SyncGroup is pending outside CompletingRebalance"
        );
        let is_member = |id: &StrBytes| self.members.contains_key(id);
        assert!(self.leader.as_ref().is_none_or(is_member), "the leader is not a member");
        assert!(self.unsynced.iter().all(is_member), "the group awaits SyncGroup from a removed member");
        assert!(self.instances.values().all(is_member), "an instance ID maps to a removed member");
        assert!(self.pending.keys().all(|id| !is_member(id)), "a member's ID is still pending");
        let mut counted = Self { protocol_counts: OrdMap::new(), ..self.clone() };
        self.members.values().for_each(|member| counted.count_protocols(member, true));
        assert_eq!(counted.protocol_counts, self.protocol_counts, "the protocol counts are wrong");
        let has_generation =
            self.phase == ClassicPhase::Stable || self.phase == ClassicPhase::CompletingRebalance;
        assert_eq!(has_generation, has_generation && self.protocol.is_some(), "a generation has no protocol");
    }

    pub(crate) fn set_phase(&mut self, phase: ClassicPhase, now: Timestamp) {
        self.phase = phase;
        self.phase_since = Some(now);
    }

    /// Adds a member. The first member becomes the leader.
    pub(crate) fn insert(&mut self, member: ClassicMember) {
        if self.leader.is_none() {
            self.leader = Some(member.id.clone());
        }
        if let Some(instance) = &member.instance {
            self.instances.insert(instance.clone(), member.id.clone());
        }
        self.count_protocols(&member, true);
        self.joining += usize::from(matches!(member.pending_request, PendingRequest::Join(_)));
        self.pending.remove(&member.id);
        self.members.insert(member.id.clone(), Arc::new(member));
    }

    /// Removes a member or a pending member ID. If it was the leader, the first remaining member takes over.
    pub(crate) fn remove(&mut self, id: &StrBytes) -> Option<Arc<ClassicMember>> {
        self.pending.remove(id);
        let member = self.members.remove(id)?;
        self.count_protocols(&member, false);
        self.joining -= usize::from(matches!(member.pending_request, PendingRequest::Join(_)));
        self.unsynced.remove(id);
        if let Some(instance) = &member.instance {
            self.instances.remove(instance);
        }
        if self.leader.as_ref() == Some(id) {
            self.leader = self.members.get_min().map(|(id, _)| id.clone());
        }
        Some(member)
    }

    /// Updates a member in place. Returns the request that it had pending before the update.
    pub(crate) fn update_member(
        &mut self,
        id: &StrBytes,
        change: impl FnOnce(&mut ClassicMember),
    ) -> PendingRequest {
        let member = self.members.get(id).expect("the caller checked that the member exists").clone();
        let before = member.pending_request;
        let mut changed = ClassicMember::clone(&member);
        change(&mut changed);
        if !Arc::ptr_eq(&member.protocols, &changed.protocols) {
            self.count_protocols(&member, false);
            self.count_protocols(&changed, true);
        }
        self.joining -= usize::from(matches!(before, PendingRequest::Join(_)));
        self.joining += usize::from(matches!(changed.pending_request, PendingRequest::Join(_)));
        self.members.insert(id.clone(), Arc::new(changed));
        before
    }

    fn count_protocols(&mut self, member: &ClassicMember, increment: bool) {
        let names: std::collections::BTreeSet<&StrBytes> =
            member.protocols.iter().map(|protocol| &protocol.name).collect();
        for name in names {
            let count = self.protocol_counts.get(name).copied().unwrap_or(0);
            let count = if increment { count + 1 } else { count - 1 };
            match count {
                0 => self.protocol_counts.remove(name),
                count => self.protocol_counts.insert(name.clone(), count),
            };
        }
    }

    /// Selects, among the protocols that all members support, the one that most members prefer. Ties go to
    /// the first by name.
    pub(crate) fn select_protocol(&self) -> Option<StrBytes> {
        let mut votes: std::collections::BTreeMap<&StrBytes, usize> = Default::default();
        for member in self.members.values() {
            let choice = member.protocols.iter().find(|protocol| self.is_supported_by_all(&protocol.name));
            *votes.entry(&choice?.name).or_default() += 1;
        }
        let max = votes.values().max().copied()?;
        votes.into_iter().find(|(_, count)| *count == max).map(|(name, _)| name.clone())
    }

    /// Returns the longest rebalance timeout of any member.
    pub(crate) fn rebalance_timeout(&self) -> Duration {
        let longest = self.members.values().map(|member| member.rebalance_timeout_ms).max();
        Duration::from_millis(u64::try_from(longest.unwrap_or(0)).unwrap_or(0))
    }

    /// Sets each member's assignment. Members that are not listed get an empty one.
    pub(crate) fn assign(&mut self, assignments: &std::collections::BTreeMap<&StrBytes, &Bytes>) {
        let ids: Vec<StrBytes> = self.members.keys().cloned().collect();
        for id in ids {
            let assignment =
                assignments.get(&id).map(|assignment| Bytes::copy_from_slice(assignment)).unwrap_or_default();
            self.update_member(&id, |member| member.assignment = assignment);
        }
    }
}

#[cfg(test)]
mod tests;
