//! Reconciles a member with its target assignment, one step at a time: first revoke, then assign released
//! partitions.
//!
//! ```text
//!             must revoke                     has revoked
//!   Stable -------------------> Unrevoked ------------------> Stable, or
//!      |                                                      Unreleased: others have not revoked yet
//!      +------------------------------------------------------^   (each heartbeat assigns what was released)
//! ```
//!
//! A step is a pure function of the stored state and the partitions that the member reports as owned.

use std::collections::BTreeSet;

use model::TopicId;
use wire::messages::consumer_group_heartbeat_request::TopicPartitions;
use wire::messages::from_wire_uuid;

use crate::groups::consumer::member::{CurrentAssignment, MemberState, OwnedPartitions, PartitionSet};
use crate::groups::error::GroupError;

/// The partitions that a member reports as owned, or `None` if the heartbeat omits them.
pub(crate) type ReportedPartitions<'a> = Option<&'a [TopicPartitions]>;

/// The input of one reconciliation step.
pub(crate) struct Reconciliation<'a> {
    /// The member's current assignment.
    pub current: &'a CurrentAssignment,
    /// The epoch of the target assignment, and the member's part of it.
    pub target_epoch: i32,
    pub target: &'a PartitionSet,
    /// The member's subscribed topics that exist.
    pub topics: &'a BTreeSet<TopicId>,
    /// Whether the subscription changed. Unsubscribed topics are then revoked regardless of the target.
    pub subscription_changed: bool,
    /// The partitions that the member reports as owned.
    pub reported: ReportedPartitions<'a>,
}

impl Reconciliation<'_> {
    /// Returns the member's next assignment. `is_owned` reports whether any member owns a partition.
    pub fn next_assignment(
        &self,
        is_owned: impl Fn(TopicId, i32) -> bool,
    ) -> Result<CurrentAssignment, GroupError> {
        let current = self.current;
        match current.state {
            MemberState::Stable if current.epoch != self.target_epoch => {
                Ok(self.move_to_target(current.epoch, is_owned))
            }
            MemberState::Stable if self.subscription_changed => Ok(self.revoke_unsubscribed()),
            MemberState::Stable => Ok(current.clone()),
            MemberState::UnrevokedPartitions if !self.may_own_any(&current.revoking) => {
                Ok(self.move_to_target(current.epoch, is_owned))
            }
            MemberState::UnrevokedPartitions if self.subscription_changed => Ok(self.revoke_unsubscribed()),
            MemberState::UnrevokedPartitions => Ok(current.clone()),
            MemberState::UnreleasedPartitions => Ok(self.move_to_target(current.epoch, is_owned)),
            MemberState::Unknown(_) if self.reported.is_some_and(<[_]>::is_empty) => {
                Ok(self.move_to_target(self.target_epoch, is_owned))
            }
            MemberState::Unknown(_) => Err(GroupError::UnknownState),
        }
    }

    /// Whether the member may still own any of these partitions. A member that reports nothing may.
    fn may_own_any(&self, owned: &OwnedPartitions) -> bool {
        let Some(reported) = self.reported else { return true };
        reported.iter().any(|topic| {
            let of_topic = owned.get(&from_wire_uuid(topic.topic_id));
            of_topic.is_some_and(|of_topic| {
                topic.partitions.iter().any(|partition| of_topic.contains_key(partition))
            })
        })
    }

    fn move_to_target(&self, epoch: i32, is_owned: impl Fn(TopicId, i32) -> bool) -> CurrentAssignment {
        let (mut assigned, mut revoking) = (OwnedPartitions::new(), OwnedPartitions::new());
        for (&topic, partitions) in &self.current.assigned {
            for (&partition, &assigned_in) in partitions {
                let is_retained = self.is_in_target(topic, partition);
                let destination = if is_retained { &mut assigned } else { &mut revoking };
                destination.entry(topic).or_default().insert(partition, assigned_in);
            }
        }
        if !revoking.is_empty() && self.may_own_any(&revoking) {
            let state = MemberState::UnrevokedPartitions;
            return CurrentAssignment { state, assigned, revoking, ..self.current.advanced_to(epoch) };
        }
        let mut has_unreleased = false;
        for (&topic, partitions) in self.target.iter().filter(|(topic, _)| self.topics.contains(*topic)) {
            for &partition in partitions {
                let has = |owned: &OwnedPartitions| {
                    owned.get(&topic).is_some_and(|of_topic| of_topic.contains_key(&partition))
                };
                if has(&self.current.assigned) {
                    continue;
                }
                // A partition that this member has just revoked is free for it.
                if is_owned(topic, partition) && !has(&self.current.revoking) {
                    has_unreleased = true;
                } else {
                    assigned.entry(topic).or_default().insert(partition, self.target_epoch);
                }
            }
        }
        let state = if has_unreleased { MemberState::UnreleasedPartitions } else { MemberState::Stable };
        CurrentAssignment {
            state,
            assigned,
            revoking: OwnedPartitions::new(),
            ..self.current.advanced_to(self.target_epoch)
        }
    }

    fn is_in_target(&self, topic: TopicId, partition: i32) -> bool {
        self.topics.contains(&topic)
            && self.target.get(&topic).is_some_and(|of_topic| of_topic.contains(&partition))
    }

    /// Revokes the topics that the member no longer subscribes to, and changes nothing else.
    fn revoke_unsubscribed(&self) -> CurrentAssignment {
        let mut assigned = self.current.assigned.clone();
        let mut revoking = self.current.revoking.clone();
        let unsubscribed: Vec<TopicId> =
            assigned.keys().copied().filter(|topic| !self.topics.contains(topic)).collect();
        if unsubscribed.is_empty() {
            return self.current.clone();
        }
        for topic in unsubscribed {
            let partitions = assigned.remove(&topic).expect("the topic is assigned");
            revoking.entry(topic).or_default().extend(partitions);
        }
        if self.may_own_any(&revoking) {
            let state = MemberState::UnrevokedPartitions;
            return CurrentAssignment {
                state,
                assigned,
                revoking,
                ..self.current.advanced_to(self.current.epoch)
            };
        }
        CurrentAssignment { assigned, ..self.current.advanced_to(self.current.epoch) }
    }
}
