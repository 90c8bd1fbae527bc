//! A share group together with its soft state, which is lost with the leadership.

use std::sync::Arc;

use imbl::OrdMap;
use model::{Millis, TopicId};

use crate::groups::consumer::{MemberId, PartitionSet};
use crate::groups::rebalance_cause::RebalanceCauses;
use crate::groups::share::ShareGroup;
use crate::groups::timer::Timer;

/// A share group and its soft state.
#[derive(Clone, Debug, Default)]
pub struct LiveShareGroup {
    /// The hard state.
    pub(crate) group: Arc<ShareGroup>,
    /// The session timer of each member.
    pub(crate) sessions: OrdMap<MemberId, Timer>,
    /// The metadata version at which the subscribed topics were last checked.
    pub(crate) metadata_version: Option<u64>,
    /// The causes of recent epoch bumps.
    pub(crate) causes: RebalanceCauses,
    /// The partitions with a share state operation in flight.
    pub(crate) in_flight: PartitionSet,
    /// The earliest time to retry a failed initialization.
    pub(crate) retry_at: Millis,
    /// Whether each subscribed partition has a state or is in `in_flight`, so that a heartbeat need not look
    /// for missing ones.
    pub(crate) has_requested_all: bool,
    /// Whether no state was initialized since the last assignment.
    pub(crate) is_fully_assigned: bool,
}

impl LiveShareGroup {
    /// Returns the hard state.
    pub fn group(&self) -> &Arc<ShareGroup> {
        &self.group
    }

    /// Marks partitions as having an operation in flight.
    pub(crate) fn mark_in_flight(&mut self, topic_partitions: &[(TopicId, i32)]) {
        for (topic, partition) in topic_partitions {
            self.in_flight.entry(*topic).or_default().insert(*partition);
        }
    }

    /// Marks the operation on these partitions as complete.
    pub(crate) fn clear_in_flight(&mut self, topic_partitions: &[(TopicId, i32)]) {
        for (topic, partition) in topic_partitions {
            if let Some(partitions) = self.in_flight.get_mut(topic) {
                partitions.remove(partition);
            }
        }
        self.in_flight.retain(|_, partitions| !partitions.is_empty());
    }

    /// Whether a partition has an operation in flight.
    pub(crate) fn is_in_flight(&self, topic: TopicId, partition: i32) -> bool {
        self.in_flight.get(&topic).is_some_and(|partitions| partitions.contains(&partition))
    }
}
