//! Applies a streams group's records. After compaction they may arrive in any order.

use std::sync::Arc;

use model::Timestamp;

use crate::groups::consumer::replay::put;
use crate::groups::consumer::{MemberId, TargetMetadata};
use crate::groups::record::StreamsGroupRecord;
use crate::groups::streams::{StreamsAssignment, StreamsGroup, StreamsMember, member};

impl StreamsGroup {
    /// Applies one record.
    pub(crate) fn replay(&mut self, entry: StreamsGroupRecord) {
        match entry {
            StreamsGroupRecord::Group(value) => self.metadata = value.map(Arc::new),
            StreamsGroupRecord::Topology(value) => self.topology = value.map(Arc::new),
            StreamsGroupRecord::Member(id, value) => self.put_member(id.into(), value),
            StreamsGroupRecord::Target(value) => {
                self.target = value.map(|value| TargetMetadata {
                    epoch: value.assignment_epoch,
                    at: Timestamp::new(value.assignment_timestamp),
                });
            }
            StreamsGroupRecord::TargetMember(id, value) => {
                put(&mut self.targets, id.into(), value.as_ref().map(member::target));
            }
            StreamsGroupRecord::Current(id, value) => {
                self.put_current(id.into(), value.as_ref().map(StreamsAssignment::from_value));
            }
        }
    }

    fn put_member(&mut self, id: MemberId, value: Option<StreamsMember>) {
        let instance = self.members.get(&id).and_then(|before| before.instance_id.as_ref());
        if let Some(instance) = instance.filter(|instance| self.instances.get(*instance) == Some(&id)) {
            self.instances.remove(&instance.clone());
        }
        if let Some(instance) = value.as_ref().and_then(|value| value.instance_id.as_ref()) {
            self.instances.insert(instance.clone(), id.clone());
        }
        if value.as_ref().is_some_and(|value| value.user_endpoint.is_some()) {
            self.with_endpoint.insert(id.clone());
        } else {
            self.with_endpoint.remove(&id);
        }
        put(&mut self.members, id, value);
    }

    fn put_current(&mut self, id: MemberId, value: Option<StreamsAssignment>) {
        let before = self.current.get(&id).cloned();
        let old_tasks = || before.iter().flat_map(|before| before.held());
        let new_tasks = || value.iter().flat_map(StreamsAssignment::held);
        // Usually a member only changes its epoch and keeps its tasks.
        if !old_tasks().eq(new_tasks()) {
            for (role, task) in old_tasks() {
                self.holders.remove(&(task.clone(), role, id.clone()));
            }
            for (role, task) in new_tasks() {
                self.holders.insert((task.clone(), role, id.clone()));
            }
        }
        put(&mut self.current, id, value);
    }
}
