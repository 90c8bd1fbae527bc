//! Applies a consumer group's records, and maintains the derived counts and indexes.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use model::Timestamp;
use record_schemas::offsets::ConsumerGroupRegularExpressionValue;

use crate::groups::consumer::member::{self, CurrentAssignment};
use crate::groups::consumer::{ConsumerGroup, ConsumerMember, MemberId, ResolvedRegex, TargetMetadata};
use crate::groups::record::ConsumerGroupRecord;

impl ConsumerGroup {
    /// Applies one record.
    pub(crate) fn replay(&mut self, entry: ConsumerGroupRecord) {
        match entry {
            ConsumerGroupRecord::Group(value) => {
                self.metadata_hash = value.as_ref().map_or(0, |value| value.metadata_hash);
                self.epoch = value.map(|value| value.epoch);
            }
            // Kafka 4.1 replaced this record with a hash in the group record.
            ConsumerGroupRecord::Partitions(value) => self.has_partition_metadata = value.is_some(),
            ConsumerGroupRecord::Member(id, value) => self.put_member(id.into(), value),
            ConsumerGroupRecord::Target(value) => {
                self.target = value.map(|value| TargetMetadata {
                    epoch: value.assignment_epoch,
                    at: Timestamp::new(value.assignment_timestamp),
                });
            }
            ConsumerGroupRecord::TargetMember(id, value) => {
                put(&mut self.targets, id.into(), value.as_ref().map(member::partition_set));
            }
            ConsumerGroupRecord::Current(id, value) => {
                self.put_current(id.into(), value.as_ref().map(CurrentAssignment::from_value));
            }
            ConsumerGroupRecord::Regex(text, value) => {
                put(&mut self.resolved_regexes, text, value.map(ResolvedRegex::from_value));
            }
        }
    }

    fn put_member(&mut self, id: MemberId, value: Option<ConsumerMember>) {
        if let Some(before) = self.members.get(&id).cloned() {
            self.count(&before, false);
            if let Some(instance) = &before.instance_id
                && self.instances.get(instance) == Some(&id)
            {
                self.instances.remove(instance);
            }
        }
        let Some(mut value) = value else {
            self.members.remove(&id);
            return;
        };
        let names: BTreeSet<String> = std::mem::take(&mut value.subscribed_topic_names).into_iter().collect();
        value.subscribed_topic_names = names.into_iter().collect();
        self.count(&value, true);
        if let Some(instance) = &value.instance_id {
            self.instances.insert(instance.clone(), id.clone());
        }
        self.members.insert(id, Arc::new(value));
    }

    fn count(&mut self, member: &ConsumerMember, increment: bool) {
        for name in &member.subscribed_topic_names {
            count(&mut self.topic_counts, name, increment);
        }
        let pattern = member.subscribed_topic_regex.as_deref().unwrap_or_default();
        if !pattern.is_empty() {
            count(&mut self.patterns, pattern, increment);
        }
        if let Some(assignor) = &member.server_assignor {
            count(&mut self.assignors, assignor, increment);
        }
        if let Some(classic) = &member.classic_member_metadata {
            if increment {
                self.classic_count += 1
            } else {
                self.classic_count -= 1
            }
            let names: BTreeSet<&str> =
                classic.supported_protocols.iter().map(|protocol| protocol.name.as_str()).collect();
            for name in names {
                count(&mut self.protocols, name, increment);
            }
        }
    }

    fn put_current(&mut self, id: MemberId, value: Option<CurrentAssignment>) {
        let before = self.current.get(&id).cloned();
        let old_partitions = || before.iter().flat_map(|before| before.owned_partitions());
        let new_partitions = || value.iter().flat_map(CurrentAssignment::owned_partitions);
        // Usually a member only changes its epoch and keeps its partitions.
        if !old_partitions().eq(new_partitions()) {
            for topic_partition in old_partitions() {
                if self.owners.get(&topic_partition) == Some(&id) {
                    self.owners.remove(&topic_partition);
                }
            }
            for topic_partition in new_partitions() {
                self.owners.insert(topic_partition, id.clone());
            }
        }
        put(&mut self.current, id, value);
    }
}

/// Stores a record's value under its key, or removes the key for a tombstone.
pub(crate) fn put<K: Ord + Clone, V>(map: &mut OrdMap<K, Arc<V>>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, Arc::new(value)),
        None => map.remove(&key),
    };
}

/// Increments or decrements the count of `name`, and removes it at zero.
pub(crate) fn count(counts: &mut OrdMap<String, usize>, name: &str, increment: bool) {
    let count = counts.get(name).copied().unwrap_or(0);
    match if increment { count + 1 } else { count.saturating_sub(1) } {
        0 => counts.remove(name),
        count => counts.insert(name.to_owned(), count),
    };
}

impl ResolvedRegex {
    fn from_value(value: ConsumerGroupRegularExpressionValue) -> Self {
        let at = Timestamp::new(value.timestamp);
        Self { topics: value.topics.into_iter().collect(), version: value.version, at }
    }

    /// Returns the record value.
    pub(crate) fn to_value(&self) -> ConsumerGroupRegularExpressionValue {
        let topics = self.topics.iter().cloned().collect();
        ConsumerGroupRegularExpressionValue { topics, version: self.version, timestamp: self.at.get() }
    }
}
