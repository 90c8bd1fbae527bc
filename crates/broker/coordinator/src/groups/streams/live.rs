//! A streams group together with its soft state, which is lost with the leadership.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;

use crate::groups::consumer::MemberId;
use crate::groups::rebalance_cause::RebalanceCauses;
use crate::groups::streams::StreamsGroup;
use crate::groups::streams::task::TaskId;
use crate::groups::streams::topics::ConfiguredTopology;
use crate::groups::timer::Timer;

/// The timers of one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StreamsMemberTimers {
    /// The session timeout.
    pub session: Timer,
    /// The revocation timeout, and the member epoch in which it was set.
    pub revocation: Timer,
    pub revoking_in: i32,
}

/// The changelog offsets and end offsets that a member last reported for its tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TaskOffsets {
    pub current: BTreeMap<TaskId, i64>,
    pub ends: BTreeMap<TaskId, i64>,
}

/// A streams group and its soft state.
#[derive(Clone, Debug, Default)]
pub struct LiveStreamsGroup {
    /// The hard state.
    pub(crate) group: Arc<StreamsGroup>,
    pub(crate) timers: OrdMap<MemberId, StreamsMemberTimers>,
    /// The initial rebalance delay.
    pub(crate) delay: Timer,
    /// The metadata version at which the topology was last resolved, and the result.
    pub(crate) metadata_version: Option<u64>,
    pub(crate) configured: Option<Arc<ConfiguredTopology>>,
    pub(crate) offsets: OrdMap<MemberId, Arc<TaskOffsets>>,
    /// The member that requested the shutdown of the application.
    pub(crate) shutdown_requested_by: Option<MemberId>,
    /// Incremented when the endpoint information for interactive queries (KIP-535) changes.
    pub(crate) endpoint_epoch: i32,
    /// The causes of recent epoch bumps.
    pub(crate) causes: RebalanceCauses,
}

impl LiveStreamsGroup {
    /// Returns the hard state.
    pub fn group(&self) -> &Arc<StreamsGroup> {
        &self.group
    }

    /// Removes the soft state of a member.
    pub(crate) fn remove_member(&mut self, member: &str) {
        self.timers.remove(member);
        self.offsets.remove(member);
    }
}
