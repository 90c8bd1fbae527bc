//! The deleted topics and the purges that brokers still have to know of.
//!
//! Replay never fails here: a snapshot by Kafka or by an earlier release omits this state, so nodes may lack parts of it.

use std::sync::Arc;

use imbl::OrdMap;
use model::{LeaderEpoch, TopicId};
use record_schemas::metadata::{
    DeletedConfig, DeletedPartition, DeletedTopic, MetadataRecord, NoOpRecord, TopicDeletion, TrashPurge,
    deleted_state,
};

use crate::configs::Configs;
use crate::delta::MetadataDelta;
use crate::partition::PartitionRegistration;
use crate::topics::Topic;

/// The feature that enables eligible leader replicas (KIP-966).
pub(crate) const ELR_FEATURE: &str = "eligible.leader.replicas.version";

/// The trash state of the cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TrashImage {
    pub(crate) topics: OrdMap<TopicId, Arc<DeletedTopic>>,
    /// By time.
    pub(crate) purges: OrdMap<i64, TrashPurge>,
}

impl TrashImage {
    /// Retains what a restore needs of a topic that is being deleted.
    pub(crate) fn add(
        &mut self,
        topic: &Topic,
        configs: Option<&Configs>,
        has_elr: bool,
        deletion: &TopicDeletion,
        changes: &mut MetadataDelta,
    ) {
        let partitions = topic.partitions().map(|(_, it)| DeletedPartition {
            replicas: it
                .replicas
                .iter()
                .filter(|node| !it.adding.contains(node))
                .map(|it| it.get())
                .collect(),
            complete: complete_replicas(topic, it),
            leader_epoch: it.leader_epoch.get(),
            // A restore marks its first epoch as unclean, even with a complete copy.
            unclean_epoch: Some(possibly_unclean_epoch(it, has_elr).get())
                .filter(|epoch| it.restore().is_none_or(|restore| *epoch > restore.first_leader_epoch))
                .unwrap_or(0),
            unflushed: Vec::new(),
        });
        // Objects may remain after tiering was disabled.
        let was_tiered = configs.is_some_and(|it| it.keys().any(|key| key.starts_with("remote.")))
            || topic.origin.as_ref().is_some_and(|it| !it.remote_folder.is_empty());
        let configs = configs.into_iter().flatten();
        let deleted = DeletedTopic {
            topic_id: topic.id,
            name: topic.name.to_string(),
            state: deleted_state::RESTORABLE,
            time: deletion.time,
            principal: deletion.principal.clone(),
            remote_folder: if was_tiered { topic.remote_folder() } else { String::new() },
            configs: configs
                .map(|(name, value)| DeletedConfig { name: name.clone(), value: value.clone() })
                .collect(),
            partitions: partitions.collect(),
            restored_as: TopicId::ZERO,
        };
        self.topics.insert(topic.id, Arc::new(deleted));
        changes.trash = true;
    }

    pub(crate) fn apply(&mut self, record: &NoOpRecord, changes: &mut MetadataDelta) {
        if let Some(topic) = &record.deleted_topic {
            match topic.state {
                deleted_state::FORGOTTEN => self.topics.remove(&topic.topic_id),
                _ => self.topics.insert(topic.topic_id, Arc::new(topic.clone())),
            };
            changes.trash = true;
        }
        if let Some(purge) = &record.purge {
            match purge.is_done {
                true => self.purges.remove(&purge.time),
                false => self.purges.insert(purge.time, purge.clone()),
            };
            changes.trash = true;
        }
    }

    pub(crate) fn records(&self, emit: &mut dyn FnMut(MetadataRecord)) {
        self.topics.values().for_each(|topic| emit(DeletedTopic::clone(topic).into()));
        self.purges.values().for_each(|purge| emit(purge.clone().into()));
    }
}

/// Returns the replicas with all committed records. The records of a copy that has had no leader may be in no replica yet.
fn complete_replicas(topic: &Topic, partition: &PartitionRegistration) -> Vec<i32> {
    let is_copy = topic.origin.as_ref().is_some_and(|it| !it.is_deleted_topic);
    if is_copy && partition.leaderless_restore().is_some() {
        return Vec::new();
    }
    partition.isr.iter().chain(&*partition.elr).map(|node| node.get()).collect()
}

/// Returns the last epoch whose leader may lack committed records. Without ELR, the last ISR member is elected cleanly
/// even after a power loss, so each of its restarts counts.
fn possibly_unclean_epoch(partition: &PartitionRegistration, has_elr: bool) -> LeaderEpoch {
    if has_elr {
        return partition.unclean_epoch();
    }
    // The restarts of a sole replica are not tracked, but each starts a leader epoch.
    let restart = if partition.replicas.len() > 1 { partition.restart_epoch } else { partition.leader_epoch };
    restart.max(partition.unclean_epoch())
}

#[cfg(test)]
mod tests {
    use model::{Offset, TopicId};
    use record_schemas::metadata::{
        FeatureLevelRecord, MetadataRecord, PartitionChangeRecord, PartitionRecord, RemoveTopicRecord,
        TopicDeletion, TopicRecord,
    };

    use super::ELR_FEATURE;
    use crate::{Image, MetadataDelta};

    #[test]
    fn without_elr_the_return_of_the_last_isr_member_counts_as_unclean() {
        let topic_id = TopicId::from_u128(777);
        for (feature_level, replicas, leaders, expected) in [
            (0, vec![1, 2], [-1, 1], 2),
            (0, vec![1], [-1, 1], 2),
            (0, vec![1, 2], [2, 1], 0),
            (1, vec![1, 2], [-1, 1], 0),
        ] {
            let (partition_id, isr) = (0, replicas.clone());
            let [first, second] = leaders.map(|leader| PartitionChangeRecord {
                partition_id,
                topic_id,
                leader,
                ..PartitionChangeRecord::default()
            });
            let records: [MetadataRecord; 6] = [
                FeatureLevelRecord { name: ELR_FEATURE.to_owned(), feature_level }.into(),
                TopicRecord { name: "t".to_owned(), topic_id, ..TopicRecord::default() }.into(),
                PartitionRecord {
                    partition_id,
                    topic_id,
                    replicas,
                    isr,
                    leader: 1,
                    leader_epoch: 0,
                    partition_epoch: 0,
                    ..PartitionRecord::default()
                }
                .into(),
                first.into(),
                second.into(),
                RemoveTopicRecord { topic_id, deletion: Some(TopicDeletion::default()) }.into(),
            ];
            let mut image = Image::default();
            for record in &records {
                image.replay(Offset::ZERO, record, &mut MetadataDelta::default()).expect("valid");
            }
            let deleted = image.deleted_topic(topic_id).expect("it is deleted");
            assert_eq!(deleted.partitions[0].unclean_epoch, expected, "{feature_level} {leaders:?}");
        }
    }
}
