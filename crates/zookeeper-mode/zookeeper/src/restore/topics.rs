//! Restores topics and partitions in the format of Kafka 3.9.

use std::collections::{BTreeMap, BTreeSet};

use model::TopicId;
use record_schemas::metadata::{MetadataRecord, PartitionRecord};
use serde_json::{Map, Value, json};

use super::{DesiredZnode, Restorer};
use crate::finding::Finding;
use crate::translate::topic_config;
use crate::znode::partition::PartitionStateZnode;

const TOPICS: &str = "/brokers/topics";
const NO_LEADER: i32 = -1;

impl Restorer<'_> {
    pub(super) fn topics(&mut self, records: &[MetadataRecord]) {
        let mut partitions: BTreeMap<TopicId, Vec<&PartitionRecord>> = BTreeMap::new();
        for record in records {
            if let MetadataRecord::Partition(record) = record {
                partitions.entry(record.topic_id).or_default().push(record);
            }
        }
        let mut names = Vec::new();
        for record in records {
            if let MetadataRecord::Topic(topic) = record {
                names.push(topic.name.as_str());
                let partitions = partitions.remove(&topic.topic_id).unwrap_or_default();
                self.topic(&topic.name, topic.topic_id, &partitions);
            }
        }
        names.sort_unstable();
        self.remove_deleted_topics(&names);
    }

    fn topic(&mut self, name: &str, topic_id: TopicId, partitions: &[&PartitionRecord]) {
        let path = format!("{TOPICS}/{name}");
        let by_partition =
            |replicas: fn(&PartitionRecord) -> &Vec<i32>, includes_empty: bool| -> Map<String, Value> {
                let all = partitions.iter().filter(|record| includes_empty || !replicas(record).is_empty());
                all.map(|record| (record.partition_id.to_string(), json!(replicas(record)))).collect()
            };
        let assignment = json!({
            "version": 3,
            "topic_id": topic_id.to_string(),
            "partitions": by_partition(|record| &record.replicas, true),
            "adding_replicas": by_partition(|record| &record.adding_replicas, false),
            "removing_replicas": by_partition(|record| &record.removing_replicas, false),
        });
        self.set_json(path.as_str(), assignment);
        // A pending deletion refers to an earlier topic with this name, and must not delete the new one.
        self.desired.insert(format!("/admin/delete_topics/{name}"), DesiredZnode::Absent);
        let is_same_topic = self.tree.stored_topic_id(name) == Some(topic_id);
        let mut has_later_epochs = false;
        for record in partitions {
            let partition_path = format!("{path}/partitions/{}", record.partition_id);
            self.ensure_path(&partition_path);
            has_later_epochs |= self.state(format!("{partition_path}/state"), record, is_same_topic);
        }
        if has_later_epochs {
            self.findings.push(Finding::warning(
                format!("topic {name}"),
                "ZooKeeper has later leader epochs than Kastle, so Kafka has run since the migration",
                "check that it is right to replace what Kafka changed with Kastle's metadata",
            ));
        }
        let partition_ids: BTreeSet<i32> = partitions.iter().map(|record| record.partition_id).collect();
        let extra = self.tree.descendants(&format!("{path}/partitions")).filter(|(relative, _)| {
            let id = relative.split('/').next().and_then(|id| id.parse().ok());
            !id.is_some_and(|id| partition_ids.contains(&id))
        });
        let extra: Vec<String> = extra.map(|(relative, _)| format!("{path}/partitions/{relative}")).collect();
        self.desired.extend(extra.into_iter().map(|path| (path, DesiredZnode::Absent)));
    }

    /// Restores a partition's state. Returns whether ZooKeeper has a later leader epoch, which is then exceeded.
    ///
    /// The state names a leader in a new epoch. Without one, Kafka's brokers would report LEADER_NOT_AVAILABLE to
    /// their first clients, until the controller has held an election.
    fn state(&mut self, path: String, record: &PartitionRecord, is_same_topic: bool) -> bool {
        let existing = self
            .tree
            .get(&path)
            .and_then(|znode| serde_json::from_slice::<PartitionStateZnode>(&znode.data).ok());
        let stored_epoch = existing.as_ref().filter(|_| is_same_topic).map_or(0, |state| state.leader_epoch);
        let preferred = record.replicas.iter().copied().find(|id| record.isr.contains(id));
        let leader = preferred.unwrap_or(NO_LEADER);
        let has = |leader: i32, epoch: i32| {
            let state = existing.as_ref();
            state.is_some_and(|it| (it.leader, it.leader_epoch, &it.isr) == (leader, epoch, &record.isr))
        };
        // In the first case, no other broker has led the partition in this epoch, so its leader can continue. The
        // second is the result of an earlier attempt.
        if has(record.leader, record.leader_epoch) || has(leader, record.leader_epoch.saturating_add(1)) {
            return false;
        }
        let mut state = json!({
            "version": 1,
            "leader": leader,
            "leader_epoch": record.leader_epoch.max(stored_epoch).saturating_add(1),
            "controller_epoch": self.controller_epoch,
            "isr": record.isr,
        });
        if record.leader_recovery_state != 0 {
            state["leader_recovery_state"] = json!(record.leader_recovery_state);
        }
        self.set_json(path, state);
        stored_epoch > record.leader_epoch
    }

    /// Removes the znodes of topics that were deleted since the migration. Kafka finishes its own pending
    /// deletions.
    fn remove_deleted_topics(&mut self, names: &[&str]) {
        let exists = |name: &str| names.binary_search(&name).is_ok();
        let is_pending = |name: &str| self.tree.get(&format!("/admin/delete_topics/{name}")).is_some();
        let mut paths = Vec::new();
        for (relative, _) in self.tree.descendants(TOPICS) {
            let name = relative.split('/').next().unwrap_or_default();
            if !exists(name) && !is_pending(name) {
                paths.push(format!("{TOPICS}/{relative}"));
                paths.push(topic_config(name));
            }
        }
        self.desired.extend(paths.into_iter().map(|path| (path, DesiredZnode::Absent)));
    }
}
