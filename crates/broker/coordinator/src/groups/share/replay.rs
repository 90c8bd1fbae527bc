//! Applies a share group's records. After compaction they may arrive in any order.

use std::sync::Arc;

use model::Timestamp;

use crate::groups::consumer::replay::{count, put};
use crate::groups::consumer::{MemberId, TargetMetadata, member};
use crate::groups::record::ShareGroupRecord;
use crate::groups::share::state_partitions::StatePartitionMetadata;
use crate::groups::share::{ShareAssignment, ShareGroup, ShareMember};

impl ShareGroup {
    /// Applies one record.
    pub(crate) fn replay(&mut self, entry: ShareGroupRecord) {
        match entry {
            ShareGroupRecord::Group(value) => {
                self.metadata_hash = value.as_ref().map_or(0, |value| value.metadata_hash);
                self.epoch = value.map(|value| value.epoch);
            }
            ShareGroupRecord::Member(id, value) => self.put_member(id.into(), value),
            ShareGroupRecord::Target(value) => {
                self.target = value.map(|value| TargetMetadata {
                    epoch: value.assignment_epoch,
                    at: Timestamp::new(value.assignment_timestamp),
                });
            }
            ShareGroupRecord::TargetMember(id, value) => {
                let parts = value.map(|value| member::from_record(&value.topic_partitions));
                put(&mut self.targets, id.into(), parts);
            }
            ShareGroupRecord::Current(id, value) => {
                put(&mut self.current, id.into(), value.as_ref().map(ShareAssignment::from_value));
            }
            ShareGroupRecord::States(value) => {
                self.states = value.map(|value| Arc::new(StatePartitionMetadata::from_value(value)))
            }
        }
    }

    fn put_member(&mut self, id: MemberId, value: Option<ShareMember>) {
        if let Some(before) = self.members.get(&id).cloned() {
            before.subscribed_topic_names.iter().for_each(|name| count(&mut self.topic_counts, name, false));
        }
        let value = value.map(|mut value| {
            value.subscribed_topic_names.sort_unstable();
            value.subscribed_topic_names.dedup();
            value
        });
        if let Some(value) = &value {
            value.subscribed_topic_names.iter().for_each(|name| count(&mut self.topic_counts, name, true));
        }
        put(&mut self.members, id, value);
    }
}
