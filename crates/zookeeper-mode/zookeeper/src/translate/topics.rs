//! Translates topics and their partitions.

use std::collections::BTreeMap;

use model::{TopicId, Uuid};
use record_schemas::metadata::{PartitionRecord, TopicRecord};

use super::Translator;
use super::configs::{TOPIC, topic_config};
use crate::finding::Finding;
use crate::ids::derived_topic_id;
use crate::znode::partition::PartitionStateZnode;
use crate::znode::topic::TopicZnode;

const TOPICS: &str = "/brokers/topics";
const NO_LEADER: i32 = -1;

impl Translator<'_> {
    pub(super) fn topics(&mut self) {
        for (name, _) in self.tree.children(TOPICS) {
            if self.tree.get(&format!("/admin/delete_topics/{name}")).is_some() {
                self.findings.push(Finding::warning(
                    format!("topic {name}"),
                    "it is marked for deletion and is not migrated",
                    "let Kafka finish the deletion before you stop its brokers; otherwise the topic's \
                     directories remain on disk",
                ));
                continue;
            }
            self.topic(name);
        }
    }

    fn topic(&mut self, name: &str) {
        let path = format!("{TOPICS}/{name}");
        let Some(topic) = self.read_required::<TopicZnode>(&path) else { return };
        let Some(topic_id) = self.topic_id(name, &path, topic.topic_id.as_deref()) else { return };
        self.records.push(TopicRecord { name: name.to_owned(), topic_id, origin: None }.into());
        self.configs(&topic_config(name), TOPIC, name);
        let (adding, removing) = (&topic.adding_replicas, &topic.removing_replicas);
        for (&partition_id, replicas) in &topic.partitions {
            let record = PartitionRecord {
                partition_id,
                topic_id,
                replicas: replicas.clone(),
                adding_replicas: replicas_of(adding, partition_id),
                removing_replicas: replicas_of(removing, partition_id),
                ..PartitionRecord::default()
            };
            let record = self.with_state(&format!("{path}/partitions/{partition_id}/state"), record);
            self.track_partition(&format!("{name}-{partition_id}"), &record);
            self.records.push(record.into());
        }
    }

    /// Adds the leader, ISR and epochs from the partition's state znode.
    fn with_state(&mut self, path: &str, record: PartitionRecord) -> PartitionRecord {
        let partition_epoch = self.tree.get(path).map_or(0, |znode| znode.version);
        match self.read::<PartitionStateZnode>(path) {
            Some(state) => PartitionRecord {
                isr: state.isr,
                // The leader is -2 during a topic deletion. This topic is not marked for deletion, so the
                // deletion was canceled.
                leader: state.leader.max(NO_LEADER),
                leader_epoch: state.leader_epoch,
                partition_epoch,
                leader_recovery_state: state.leader_recovery_state,
                ..record
            },
            // The controller stopped after it created the topic and before the first leader election.
            None => PartitionRecord {
                isr: record.replicas.clone(),
                leader: record.replicas.first().copied().unwrap_or(NO_LEADER),
                leader_epoch: 0,
                partition_epoch: 0,
                ..record
            },
        }
    }

    /// Registers the partition's brokers, and records the partition for the preflight checks.
    fn track_partition(&mut self, name: &str, record: &PartitionRecord) {
        for &id in record.replicas.iter().chain(&record.adding_replicas) {
            self.broker(id);
        }
        let is_reassigned = !record.adding_replicas.is_empty() || !record.removing_replicas.is_empty();
        for (applies, names) in [
            (is_reassigned, &mut self.preflight_names.reassigned),
            (record.leader == NO_LEADER, &mut self.preflight_names.leaderless),
            (record.isr.len() < record.replicas.len(), &mut self.preflight_names.under_replicated),
        ] {
            if applies {
                names.push(name.to_owned());
            }
        }
    }

    /// Parses the topic ID, or derives one if the znode is from before Kafka 2.8 or a tool has rewritten it.
    fn topic_id(&mut self, name: &str, path: &str, text: Option<&str>) -> Option<TopicId> {
        match text.map(str::parse::<Uuid>) {
            None => {
                self.preflight_names.without_id.push(name.to_owned());
                Some(derived_topic_id(&self.cluster, name))
            }
            Some(Ok(id)) => Some(id),
            Some(Err(error)) => {
                self.report_invalid(path, error);
                None
            }
        }
    }
}

fn replicas_of(replicas: &Option<BTreeMap<i32, Vec<i32>>>, partition: i32) -> Vec<i32> {
    replicas.as_ref().and_then(|all| all.get(&partition)).cloned().unwrap_or_default()
}
