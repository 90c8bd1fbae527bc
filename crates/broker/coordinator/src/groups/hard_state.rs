//! The hard state of a group shard: exactly the content of its log.
//!
//! It changes only by replaying records, both while loading and while handling requests. Replay applies no
//! policy.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::ProducerId;
use record_schemas::offsets::GroupMetadataValue;

use crate::groups::offsets::{CommittedOffset, CommittedOffsets, OffsetKey};
use crate::groups::pending_offsets::PendingOffsets;
use crate::groups::record::GroupRecord;
use crate::groups::trash::{TrashKey, TrashedOffsets};
use crate::groups::{consumer, share, streams};

/// The hard state of one group. A group that only has offsets has none.
#[derive(Clone, Debug, PartialEq)]
pub enum StoredGroup {
    /// A classic group.
    Classic(Arc<GroupMetadataValue>),
    /// A consumer group (KIP-848).
    Consumer(Arc<consumer::ConsumerGroup>),
    /// A share group (KIP-932).
    Share(Arc<share::ShareGroup>),
    /// A streams group (KIP-1071).
    Streams(Arc<streams::StreamsGroup>),
}

/// The groups and offsets in a shard's log. Cloning is O(1).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HardState {
    groups: OrdMap<Arc<str>, StoredGroup>,
    /// The IDs of the share groups, which must be visited when a topic is deleted.
    shares: OrdSet<Arc<str>>,
    offsets: CommittedOffsets,
    pending: PendingOffsets,
    trashed: TrashedOffsets,
}

impl HardState {
    /// Returns the stored state of a group.
    pub fn group(&self, id: &str) -> Option<&StoredGroup> {
        self.groups.get(id)
    }

    /// Iterates over all groups, ordered by ID.
    pub fn groups(&self) -> impl Iterator<Item = (&Arc<str>, &StoredGroup)> {
        self.groups.iter()
    }

    /// Iterates over the IDs of the share groups.
    pub fn share_groups(&self) -> impl Iterator<Item = &Arc<str>> {
        self.shares.iter()
    }

    /// Returns all committed offsets.
    pub fn offsets(&self) -> &CommittedOffsets {
        &self.offsets
    }

    /// Returns the offsets of open transactions.
    pub fn pending_offsets(&self) -> &PendingOffsets {
        &self.pending
    }

    /// Returns the offsets of deleted topics that can be restored.
    pub fn trashed(&self) -> &TrashedOffsets {
        &self.trashed
    }

    /// Iterates over the keys of a group's offsets in the trash.
    pub(crate) fn trashed_of<'a>(&'a self, group: &'a Arc<str>) -> impl Iterator<Item = &'a TrashKey> {
        let keys = self.trashed.range(TrashKey::first_of(group)..).map(|(key, _)| key);
        keys.take_while(move |key| key.group == *group)
    }

    /// Whether a key has a committed or a pending offset.
    pub fn has_offset(&self, key: &OffsetKey) -> bool {
        self.offsets.get(key).is_some() || self.pending.contains(key)
    }

    /// Returns the distinct keys of a group's committed and pending offsets.
    pub(crate) fn offset_keys(&self, group: &Arc<str>) -> Vec<OffsetKey> {
        let pending_only = self.pending.keys_of(group).filter(|key| self.offsets.get(key).is_none()).cloned();
        self.offsets.of_group(group).map(|(key, _)| key).chain(pending_only).collect()
    }

    /// Applies an offset that is pending in a producer's transaction.
    pub(crate) fn replay_pending(
        &mut self,
        producer: ProducerId,
        key: OffsetKey,
        committed: CommittedOffset,
    ) {
        self.pending.add(producer, key, committed);
    }

    /// Applies a transaction marker.
    pub(crate) fn end_transaction(&mut self, producer: ProducerId, commit: bool) {
        for (key, committed) in self.pending.end(producer, commit) {
            self.offsets.put(key, Some(committed));
        }
    }

    fn put(&mut self, id: Arc<str>, stored: StoredGroup) {
        match stored {
            StoredGroup::Share(_) => self.shares.insert(id.clone()),
            StoredGroup::Classic(_) | StoredGroup::Consumer(_) | StoredGroup::Streams(_) => {
                self.shares.remove(&id)
            }
        };
        self.groups.insert(id, stored);
    }

    /// Applies one record.
    pub(crate) fn replay(&mut self, entry: GroupRecord) {
        match entry {
            GroupRecord::Offset(key, value) => {
                match value {
                    Some(_) => self.pending.supersede(&key),
                    None => self.pending.delete(&key),
                }
                self.offsets.put(key, value);
            }
            GroupRecord::Trashed(key, Some(committed)) => _ = self.trashed.insert(key, committed),
            GroupRecord::Trashed(key, None) => _ = self.trashed.remove(&key),
            GroupRecord::Classic(id, Some(value)) => {
                self.put(id, StoredGroup::Classic(Arc::new(value)));
            }
            // After an upgrade, the classic tombstone may follow the new records. It must only delete a
            // classic group.
            GroupRecord::Classic(id, None) => {
                if let Some(StoredGroup::Classic(_)) = self.groups.get(&id) {
                    self.groups.remove(&id);
                }
            }
            GroupRecord::Consumer(id, entry) => {
                let mut group = match self.groups.get(&id) {
                    Some(StoredGroup::Consumer(group)) => group.clone(),
                    _ => Arc::default(),
                };
                Arc::make_mut(&mut group).replay(entry);
                if !group.is_deleted() {
                    self.put(id, StoredGroup::Consumer(group));
                } else if let Some(StoredGroup::Consumer(_)) = self.groups.get(&id) {
                    self.groups.remove(&id);
                }
            }
            GroupRecord::Share(id, entry) => {
                let mut group = match self.groups.get(&id) {
                    Some(StoredGroup::Share(group)) => group.clone(),
                    _ => Arc::default(),
                };
                Arc::make_mut(&mut group).replay(entry);
                if !group.is_deleted() {
                    self.put(id, StoredGroup::Share(group));
                } else if let Some(StoredGroup::Share(_)) = self.groups.get(&id) {
                    self.shares.remove(&id);
                    self.groups.remove(&id);
                }
            }
            GroupRecord::Streams(id, entry) => {
                let mut group = match self.groups.get(&id) {
                    Some(StoredGroup::Streams(group)) => group.clone(),
                    _ => Arc::default(),
                };
                Arc::make_mut(&mut group).replay(entry);
                if !group.is_deleted() {
                    self.put(id, StoredGroup::Streams(group));
                } else if let Some(StoredGroup::Streams(_)) = self.groups.get(&id) {
                    self.groups.remove(&id);
                }
            }
        }
    }
}
