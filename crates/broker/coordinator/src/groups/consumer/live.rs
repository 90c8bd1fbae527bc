//! A consumer group together with its soft state: member timers and caches.
//!
//! Soft state is lost with the leadership. The next coordinator starts a new session for every member.

use std::sync::Arc;

use imbl::OrdMap;
use model::{Millis, Timestamp};

use crate::groups::consumer::assignor::Baseline;
use crate::groups::consumer::{ConsumerGroup, MemberId};
use crate::groups::rebalance_cause::RebalanceCauses;
use crate::groups::timer::Timer;

/// The timers of one member, and whether it has confirmed its assignment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberTimers {
    /// The session timeout.
    pub session: Timer,
    /// The revocation timeout, and the member epoch in which it was set.
    pub revocation: Timer,
    pub revoking_in: i32,
    /// The deadlines for a classic member to send JoinGroup and SyncGroup.
    pub join: Timer,
    pub sync: Timer,
    /// Whether the member was sent an assignment that it has not reported as owned yet.
    pub is_unconfirmed: bool,
}

/// A consumer group and its soft state.
#[derive(Clone, Debug, Default)]
pub struct LiveConsumerGroup {
    /// The hard state.
    pub(crate) group: Arc<ConsumerGroup>,
    pub(crate) timers: OrdMap<MemberId, MemberTimers>,
    /// The metadata version at which the subscribed topics were last checked.
    pub(crate) metadata_version: Option<u64>,
    /// The metadata version and time of the last regex resolution.
    pub(crate) regexes_resolved: Option<(u64, Millis)>,
    /// The causes of recent epoch bumps.
    pub(crate) causes: RebalanceCauses,
    /// The group after its last assignment, if the next one can be incremental.
    pub(crate) baseline: Option<Arc<Baseline>>,
}

impl LiveConsumerGroup {
    /// Wraps a group that was just loaded.
    pub(crate) fn loaded(group: Arc<ConsumerGroup>) -> Self {
        Self { group, ..Self::default() }
    }

    /// Creates a group that replaces another and inherits its rebalance causes.
    pub(crate) fn with_causes(causes: RebalanceCauses) -> Self {
        Self { causes, ..Self::default() }
    }

    /// Updates the hard state, and drops the timers of `replaced` if that member no longer exists.
    pub(crate) fn replace_member(&mut self, group: Arc<ConsumerGroup>, replaced: Option<&MemberId>) {
        self.group = group;
        if let Some(replaced) = replaced.filter(|replaced| self.group.member(replaced).is_none()) {
            self.timers.remove(replaced);
        }
    }

    /// Returns the time of the last epoch bump on this coordinator.
    pub(crate) fn bumped_at(&self) -> Option<Timestamp> {
        self.causes.iter().last().map(|cause| cause.at)
    }

    /// Updates and returns whether the member has yet to confirm its assignment.
    ///
    /// `is_new` is set if the assignment differs from what the member last reported. If the heartbeat reports
    /// no partitions (`has_reported` is false), an unconfirmed assignment stays unconfirmed.
    pub(crate) fn update_unconfirmed(&mut self, member: &MemberId, has_reported: bool, is_new: bool) -> bool {
        let mut timers = self.timers.get(member).copied().unwrap_or_default();
        let is_unconfirmed = is_new || (timers.is_unconfirmed && !has_reported);
        if is_unconfirmed != timers.is_unconfirmed {
            timers.is_unconfirmed = is_unconfirmed;
            self.timers.insert(member.clone(), timers);
        }
        is_unconfirmed
    }

    /// Returns the hard state.
    pub fn group(&self) -> &Arc<ConsumerGroup> {
        &self.group
    }
}
