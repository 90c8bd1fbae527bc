//! A share group, and what a shard keeps beside its records. It is lost with the leadership.

use std::sync::Arc;

use imbl::OrdMap;
use model::{Millis, TopicId};

use crate::groups::alarm::Alarm;
use crate::groups::cause::Causes;
use crate::groups::consumer::{Id, Parts};
use crate::groups::share::Group;

/// A group, and who watches its members.
#[derive(Clone, Debug, Default)]
pub struct Watched {
    /// As the records say.
    pub(crate) group: Arc<Group>,
    /// Who was silent for too long when.
    pub(crate) sessions: OrdMap<Id, Alarm>,
    /// The view of the cluster in which its topics were looked at last.
    pub(crate) seen: Option<u64>,
    /// Why its epoch was raised lately.
    pub(crate) causes: Causes,
    /// What the share coordinator is asked about just now.
    pub(crate) asked: Parts,
    /// Not before: it did not begin a state.
    pub(crate) asks_at: Millis,
    /// Each subscribed partition has a state or is in `asked`, so a heartbeat need not look for missing ones.
    pub(crate) has_asked_for_all: bool,
    /// Nothing has begun since the group was divided last.
    pub(crate) is_divided: bool,
}

impl Watched {
    /// The group.
    pub fn group(&self) -> &Arc<Group> {
        &self.group
    }

    /// Notes that the share coordinator is asked about partitions.
    pub(crate) fn ask(&mut self, places: &[(TopicId, i32)]) {
        for (topic, partition) in places {
            self.asked.entry(*topic).or_default().insert(*partition);
        }
    }

    /// Notes that it has answered.
    pub(crate) fn note_answered(&mut self, places: &[(TopicId, i32)]) {
        for (topic, partition) in places {
            if let Some(partitions) = self.asked.get_mut(topic) {
                partitions.remove(partition);
            }
        }
        self.asked.retain(|_, partitions| !partitions.is_empty());
    }

    /// Whether it is being asked about a partition.
    pub(crate) fn is_asked(&self, topic: TopicId, partition: i32) -> bool {
        self.asked.get(&topic).is_some_and(|partitions| partitions.contains(&partition))
    }
}
