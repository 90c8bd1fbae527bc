//! The metadata delta: the resources that a sequence of records changed, so that listeners process only
//! those.
//!
//! A delta holds keys, not values; the values are in the resulting image. It may list a resource whose final
//! state is unchanged, but it always lists one that differs.

use std::collections::{BTreeMap, BTreeSet};

use model::{NodeId, PartitionIndex, TopicId, TopicName, Uuid};

use crate::resources::{ConfigResource, QuotaEntity};

/// The keys of the resources that changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetadataDelta {
    /// Topics that were created and still exist.
    pub topics_created: BTreeMap<TopicId, TopicName>,
    /// Topics that were deleted. A topic that was created and deleted within the delta appears only here.
    pub topics_deleted: BTreeMap<TopicId, TopicName>,
    /// Partitions that were created or changed, excluding those of deleted topics.
    pub partitions: BTreeSet<(TopicId, PartitionIndex)>,
    /// Brokers that registered, changed or unregistered.
    pub brokers: BTreeSet<NodeId>,
    /// Controllers that registered or unregistered.
    pub controllers: BTreeSet<NodeId>,
    /// Resources with a config that was set or removed.
    pub configs: BTreeSet<ConfigResource>,
    /// Features whose level was set or removed.
    pub features: BTreeSet<String>,
    /// Client quotas that were set or removed.
    pub quotas: BTreeSet<QuotaEntity>,
    /// ACLs that were added or removed.
    pub acls: BTreeSet<Uuid>,
    /// The mechanisms and users of SCRAM credentials that were set or removed.
    pub scram: BTreeSet<(i8, String)>,
    /// Delegation tokens that were set or removed, by token id.
    pub delegation_tokens: BTreeSet<String>,
    /// Whether a block of producer ids was allocated.
    pub producer_ids: bool,
    /// Whether a deleted topic or a purge changed.
    pub trash: bool,
    /// Whether a mirror, or the state of one of its topics or partitions, changed.
    pub mirrors: bool,
}

impl MetadataDelta {
    /// Whether nothing changed.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Merges the following delta into this one.
    pub fn merge(&mut self, later: Self) {
        for (id, name) in later.topics_deleted {
            self.mark_deleted(id, name);
        }
        self.topics_created.extend(later.topics_created);
        self.partitions.extend(later.partitions);
        self.brokers.extend(later.brokers);
        self.controllers.extend(later.controllers);
        self.configs.extend(later.configs);
        self.features.extend(later.features);
        self.quotas.extend(later.quotas);
        self.acls.extend(later.acls);
        self.scram.extend(later.scram);
        self.delegation_tokens.extend(later.delegation_tokens);
        self.producer_ids |= later.producer_ids;
        self.trash |= later.trash;
        self.mirrors |= later.mirrors;
    }

    /// Returns the changed partitions of one topic.
    pub fn partitions_of(&self, topic: TopicId) -> impl Iterator<Item = PartitionIndex> {
        let all = (topic, PartitionIndex::new(i32::MIN))..=(topic, PartitionIndex::new(i32::MAX));
        self.partitions.range(all).map(|(_, partition)| *partition)
    }

    pub(crate) fn mark_deleted(&mut self, id: TopicId, name: TopicName) {
        self.topics_created.remove(&id);
        let partitions: Vec<PartitionIndex> = self.partitions_of(id).collect();
        for partition in partitions {
            self.partitions.remove(&(id, partition));
        }
        self.topics_deleted.insert(id, name);
    }
}

/// Returns the keys that are in only one of the maps or have different values.
pub(crate) fn changed_keys<K: Ord + Clone, V: PartialEq + Clone>(
    old: &imbl::OrdMap<K, V>,
    new: &imbl::OrdMap<K, V>,
) -> BTreeSet<K> {
    use imbl::ordmap::DiffItem;
    let key = |item| match item {
        DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. } => key,
    };
    old.diff(new).map(|item| K::clone(key(item))).collect()
}
