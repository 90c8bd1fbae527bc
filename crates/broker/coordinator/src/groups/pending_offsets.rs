//! The offsets of open transactions, which are invisible until a marker commits or discards them.
//!
//! A key may be pending in several transactions. As in Kafka, the later record in the log wins: a pending
//! offset is superseded if another offset for its key is committed after it.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::ProducerId;

use crate::groups::offsets::{CommittedOffset, OffsetKey};

/// An offset of an open transaction.
#[derive(Clone, Debug, PartialEq)]
struct PendingOffset {
    /// Its position in log order among all pending offsets ever added.
    sequence: u64,
    /// `None` if a later offset superseded it.
    committed: Option<CommittedOffset>,
}

/// The pending offsets of a shard. Cloning is O(1).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PendingOffsets {
    added: u64,
    by_producer: OrdMap<ProducerId, OrdMap<OffsetKey, PendingOffset>>,
    by_key: OrdMap<OffsetKey, OrdSet<ProducerId>>,
}

impl PendingOffsets {
    /// Whether a key has a pending offset.
    pub fn contains(&self, key: &OffsetKey) -> bool {
        self.by_key.contains_key(key)
    }

    /// Whether a group has a pending offset.
    pub fn has_group(&self, group: &Arc<str>) -> bool {
        self.keys_of(group).next().is_some()
    }

    /// Iterates over the groups that have pending offsets.
    pub fn groups(&self) -> impl Iterator<Item = &Arc<str>> {
        let mut last: Option<&Arc<str>> = None;
        self.by_key.keys().filter_map(move |key| {
            let is_new = last != Some(&key.group);
            last = Some(&key.group);
            is_new.then_some(&key.group)
        })
    }

    /// Iterates over the distinct keys that have pending offsets.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &OffsetKey> {
        self.by_key.keys()
    }

    /// Iterates over the keys of a group's pending offsets.
    pub(crate) fn keys_of<'a>(&'a self, group: &'a Arc<str>) -> impl Iterator<Item = &'a OffsetKey> {
        let first = OffsetKey { group: group.clone(), topic: "".into(), partition: i32::MIN };
        self.by_key.range(first..).map(|(key, _)| key).take_while(move |key| key.group == *group)
    }

    /// Iterates over a key's pending offsets that are not superseded.
    pub(crate) fn get_all<'a>(&'a self, key: &'a OffsetKey) -> impl Iterator<Item = &'a CommittedOffset> {
        let producers = self.by_key.get(key).into_iter().flatten();
        producers.filter_map(|producer| self.by_producer.get(producer)?.get(key)?.committed.as_ref())
    }

    /// Adds an offset to a producer's transaction.
    pub(crate) fn add(&mut self, producer: ProducerId, key: OffsetKey, committed: CommittedOffset) {
        self.added += 1;
        self.by_key.entry(key.clone()).or_default().insert(producer);
        let pending = PendingOffset { sequence: self.added, committed: Some(committed) };
        self.by_producer.entry(producer).or_default().insert(key, pending);
    }

    /// Supersedes all pending offsets of a key, because a later offset was committed.
    pub(crate) fn supersede(&mut self, key: &OffsetKey) {
        self.supersede_before(key, u64::MAX);
    }

    fn supersede_before(&mut self, key: &OffsetKey, sequence: u64) {
        let Some(producers) = self.by_key.get(key).cloned() else { return };
        for producer in producers {
            let pending = self.by_producer.get_mut(&producer).and_then(|keys| keys.get_mut(key));
            if let Some(pending) = pending.filter(|pending| pending.sequence < sequence) {
                pending.committed = None;
            }
        }
    }

    /// Discards the pending offsets of a deleted key.
    pub(crate) fn delete(&mut self, key: &OffsetKey) {
        for producer in self.by_key.remove(key).unwrap_or_default() {
            let Some(keys) = self.by_producer.get_mut(&producer) else { continue };
            keys.remove(key);
            if keys.is_empty() {
                self.by_producer.remove(&producer);
            }
        }
    }

    /// Ends a producer's transaction, and returns the offsets that take effect.
    pub(crate) fn end(&mut self, producer: ProducerId, commit: bool) -> Vec<(OffsetKey, CommittedOffset)> {
        let mut applied = Vec::new();
        for (key, pending) in self.by_producer.remove(&producer).unwrap_or_default() {
            if let Some(producers) = self.by_key.get_mut(&key) {
                producers.remove(&producer);
                if producers.is_empty() {
                    self.by_key.remove(&key);
                }
            }
            if let Some(committed) = pending.committed.filter(|_| commit) {
                self.supersede_before(&key, pending.sequence);
                applied.push((key, committed));
            }
        }
        applied
    }
}
