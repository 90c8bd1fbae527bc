//! The hard state of a consumer group (KIP-848).
//!
//! ```text
//!   group epoch    bumped when members, subscriptions or topics change       (group metadata record)
//!   target epoch   the group epoch that the target assignment is for         (target assignment records)
//!   member epoch   the target epoch that a member has reached                (current assignment records)
//! ```
//!
//! A heartbeat that changes the group bumps the group epoch, and the coordinator computes a new target
//! assignment ([`assignor`]). Each member then converges on its target, one heartbeat at a time
//! (`reconcile`). Session and revocation timers are soft state ([`LiveConsumerGroup`]). During an online upgrade or
//! downgrade, the group also has members that use the classic protocol.
//!
//! After compaction, a group's records may be replayed in any order. The derived counts and indexes are
//! therefore updated with each record.

pub mod assignor;
pub(crate) mod consumer_protocol;
pub(crate) mod hash;
pub(crate) mod live;
pub(crate) mod member;
pub(crate) mod reconcile;
pub(crate) mod replay;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use model::{Timestamp, TopicId};
use record_schemas::offsets::ConsumerGroupMemberMetadataValue;
use wire::messages::text;

use crate::call::ClientInfo;
use crate::groups::error::GroupError;
use crate::groups::rebalance_cause::RebalanceTrigger;
use crate::groups::record::ConsumerGroupRecord;
pub use live::LiveConsumerGroup;
pub use member::{CurrentAssignment, MemberState, OwnedPartitions, PartitionSet};

/// The metadata of a member, including its subscription.
pub type ConsumerMember = ConsumerGroupMemberMetadataValue;

/// A member ID.
pub type MemberId = Arc<str>;

/// The first OffsetCommit version that supports member epochs.
const COMMIT_WITH_EPOCH: i16 = 9;

/// Returns a rebalance trigger for a member, with the client details of `member` if given.
pub(crate) fn trigger_for(
    id: &str,
    member: Option<&ConsumerMember>,
    message: impl Into<Cow<'static, str>>,
) -> RebalanceTrigger {
    let client = member.map(|existing| (existing.client_id.as_str(), existing.client_host.as_str()));
    trigger_for_client(id, client.unwrap_or_default(), message)
}

/// Returns a rebalance trigger for a member with this client ID and host.
pub(crate) fn trigger_for_client(
    id: &str,
    (client, host): (&str, &str),
    message: impl Into<Cow<'static, str>>,
) -> RebalanceTrigger {
    RebalanceTrigger::for_member(text(id), ClientInfo { id: text(client), host: text(host) }, message)
}

/// The epoch and time of the target assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TargetMetadata {
    /// The group epoch that it was computed for.
    pub epoch: i32,
    /// The time at which it was computed. 0 in records from before Kafka 4.3.
    pub at: Timestamp,
}

/// The topics that a regular expression matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedRegex {
    /// The topic names.
    pub topics: BTreeSet<String>,
    /// The metadata version that it was resolved against.
    pub version: i64,
    /// The time at which it was resolved.
    pub at: Timestamp,
}

/// The hard state of one consumer group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConsumerGroup {
    pub(crate) epoch: Option<i32>,
    pub(crate) metadata_hash: i64,
    /// Whether the group has the partition metadata record that Kafka wrote before 4.1.
    pub(crate) has_partition_metadata: bool,
    pub(crate) members: OrdMap<MemberId, Arc<ConsumerMember>>,
    pub(crate) target: Option<TargetMetadata>,
    pub(crate) targets: OrdMap<MemberId, Arc<PartitionSet>>,
    pub(crate) current: OrdMap<MemberId, Arc<CurrentAssignment>>,
    pub(crate) resolved_regexes: OrdMap<String, Arc<ResolvedRegex>>,
    /// The member ID of each static member, by instance ID.
    pub(crate) instances: OrdMap<String, MemberId>,
    /// The number of members for each subscribed topic name, regular expression and preferred assignor.
    pub(crate) topic_counts: OrdMap<String, usize>,
    pub(crate) patterns: OrdMap<String, usize>,
    pub(crate) assignors: OrdMap<String, usize>,
    /// The member that owns each partition, including partitions pending revocation.
    pub(crate) owners: OrdMap<(TopicId, i32), MemberId>,
    /// The number of classic members, and how many of them support each protocol.
    pub(crate) classic_count: usize,
    pub(crate) protocols: OrdMap<String, usize>,
}

impl ConsumerGroup {
    /// Returns the group epoch, or 0 for a new group.
    pub fn epoch(&self) -> i32 {
        self.epoch.unwrap_or(0)
    }

    /// Returns the hash of the subscribed topics' metadata at the last epoch bump.
    pub fn metadata_hash(&self) -> i64 {
        self.metadata_hash
    }

    /// Returns the epoch of the target assignment, or 0 if there is none.
    pub fn target_epoch(&self) -> i32 {
        self.target.map_or(0, |target| target.epoch)
    }

    /// Returns the time at which the target assignment was computed.
    pub fn target_timestamp(&self) -> Timestamp {
        self.target.map_or(Timestamp::default(), |target| target.at)
    }

    /// Iterates over the members, ordered by ID.
    pub fn members(&self) -> impl ExactSizeIterator<Item = (&MemberId, &Arc<ConsumerMember>)> {
        self.members.iter()
    }

    /// Returns the member with this ID.
    pub fn member(&self, id: &str) -> Option<&Arc<ConsumerMember>> {
        self.members.get(id)
    }

    /// Returns the member ID of a static member.
    pub fn member_of_instance(&self, instance: &str) -> Option<&MemberId> {
        self.instances.get(instance)
    }

    /// Returns a member's current assignment, or an empty one at epoch 0 if it has none.
    pub fn current(&self, id: &str) -> Arc<CurrentAssignment> {
        self.current.get(id).cloned().unwrap_or_default()
    }

    /// Returns the number of members in the target assignment.
    pub fn targets(&self) -> usize {
        self.targets.len()
    }

    /// Returns a member's target assignment.
    pub fn target_of(&self, id: &str) -> Option<&Arc<PartitionSet>> {
        self.targets.get(id)
    }

    /// Iterates over the resolved regular expressions.
    pub fn resolved_regexes(&self) -> impl ExactSizeIterator<Item = (&String, &Arc<ResolvedRegex>)> {
        self.resolved_regexes.iter()
    }

    /// Returns the resolution of a regular expression.
    pub fn resolved_regex(&self, text: &str) -> Option<&Arc<ResolvedRegex>> {
        self.resolved_regexes.get(text)
    }

    /// Iterates over the regular expressions that members subscribe with.
    pub fn patterns(&self) -> impl ExactSizeIterator<Item = &String> {
        self.patterns.keys()
    }

    /// Whether a member subscribes with this regular expression.
    pub fn uses_pattern(&self, pattern: &str) -> bool {
        self.patterns.contains_key(pattern)
    }

    /// Returns the member that owns a partition or has yet to revoke it.
    pub fn owner(&self, topic: TopicId, partition: i32) -> Option<&MemberId> {
        self.owners.get(&(topic, partition))
    }

    /// Returns the number of members that use the classic protocol.
    pub fn classic_count(&self) -> usize {
        self.classic_count
    }

    /// Whether all classic members support `protocol`.
    pub fn is_supported_by_classic_members(&self, protocol: &str) -> bool {
        self.protocols.get(protocol).copied().unwrap_or(0) == self.classic_count
    }

    /// Returns the assignor that most members prefer. Ties go to the first by name.
    pub fn preferred_assignor(&self) -> Option<&str> {
        let max = self.assignors.values().max()?;
        self.assignors.iter().find(|(_, count)| *count == max).map(|(name, _)| name.as_str())
    }

    /// Returns all topics that members subscribe to, by name or by regular expression.
    pub fn topics(&self) -> BTreeSet<&str> {
        let named = self.topic_counts.keys().map(String::as_str);
        let resolved =
            self.resolved_regexes.values().flat_map(|resolved| resolved.topics.iter().map(String::as_str));
        named.chain(resolved).collect()
    }

    /// Whether the group's records have all been deleted.
    pub fn is_deleted(&self) -> bool {
        self.epoch.is_none()
            && self.target.is_none()
            && self.members.is_empty()
            && self.targets.is_empty()
            && self.current.is_empty()
            && self.resolved_regexes.is_empty()
    }

    /// Whether the group has no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether a member has reached its target assignment.
    pub fn is_reconciled(&self, id: &str) -> bool {
        let current = self.current.get(id);
        current.is_some_and(|current| current.is_reconciled_to(self.target_epoch()))
    }

    /// Returns Kafka's name for the group's state.
    pub fn state(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch() > self.target_epoch() {
            "Assigning"
        } else if self.members.keys().all(|id| self.is_reconciled(id)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Whether a member subscribes to `topic`, by name or by a resolved regular expression.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        self.topic_counts.contains_key(topic)
            || self.resolved_regexes.values().any(|resolved| resolved.topics.contains(topic))
    }

    /// Validates an offset commit by member `id` in `epoch`.
    ///
    /// Returns `Some` for an older epoch, in which case the member may only commit partitions that it has
    /// owned since then (KIP-1251).
    pub(crate) fn validate_commit(
        &self,
        id: &str,
        epoch: i32,
        version: i16,
    ) -> Result<Option<StaleEpochCommit>, GroupError> {
        if epoch < 0 && self.members.is_empty() {
            return Ok(None);
        }
        let member = self.members.get(id).ok_or_else(|| GroupError::unknown_member(id))?;
        let classic = member.classic_member_metadata.is_some();
        if !classic && version < COMMIT_WITH_EPOCH {
            return Err(GroupError::UnsupportedCommitVersion);
        }
        let current = self.current(id);
        if epoch == current.epoch {
            return Ok(None);
        }
        let stale = StaleEpochCommit { current, classic, epoch };
        if epoch > stale.current.epoch { Err(stale.to_error()) } else { Ok(Some(stale)) }
    }

    /// Validates an offset fetch by member `id` in `epoch`. Admin clients send no member ID.
    pub(crate) fn validate_fetch(&self, id: Option<&str>, epoch: i32) -> Result<(), GroupError> {
        let Some(id) = id else {
            return if epoch < 0 { Ok(()) } else { Err(GroupError::unknown_member("")) };
        };
        let member = self.members.get(id).ok_or_else(|| GroupError::unknown_member(id))?;
        let current = self.current(id);
        if current.epoch == epoch {
            return Ok(());
        }
        Err(StaleEpochCommit { current, classic: member.classic_member_metadata.is_some(), epoch }.to_error())
    }

    /// Returns the records that delete the group.
    pub(crate) fn tombstones(&self) -> Vec<ConsumerGroupRecord> {
        let mut entries: Vec<ConsumerGroupRecord> = Vec::new();
        entries.extend(self.current.keys().map(|id| ConsumerGroupRecord::Current(id.to_string(), None)));
        entries.extend(self.targets.keys().map(|id| ConsumerGroupRecord::TargetMember(id.to_string(), None)));
        entries.push(ConsumerGroupRecord::Target(None));
        entries.extend(self.members.keys().map(|id| ConsumerGroupRecord::Member(id.to_string(), None)));
        entries
            .extend(self.resolved_regexes.keys().map(|text| ConsumerGroupRecord::Regex(text.clone(), None)));
        // Like Kafka, write this tombstone even if the record does not exist.
        entries.push(ConsumerGroupRecord::Partitions(None));
        entries.push(ConsumerGroupRecord::Group(None));
        entries
    }
}

/// Validates a commit that was sent in an older member epoch.
#[derive(Clone, Debug)]
pub(crate) struct StaleEpochCommit {
    current: Arc<CurrentAssignment>,
    classic: bool,
    epoch: i32,
}

impl StaleEpochCommit {
    /// Checks that the member has owned all these partitions since the epoch of the commit.
    pub fn validate(
        &self,
        topic_partitions: impl IntoIterator<Item = (TopicId, i32)>,
    ) -> Result<(), GroupError> {
        let was_owned = |(topic, partition)| {
            self.current.assignment_epoch(topic, partition).is_some_and(|since| since <= self.epoch)
        };
        if topic_partitions.into_iter().all(was_owned) { Ok(()) } else { Err(self.to_error()) }
    }

    fn to_error(&self) -> GroupError {
        let (had, got) = (self.current.epoch, self.epoch);
        if self.classic {
            GroupError::IllegalGeneration { had, got }
        } else {
            GroupError::StaleMemberEpoch { had, got }
        }
    }
}
