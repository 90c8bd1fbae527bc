//! Migrates a cluster without the nodes that are gone for good.
//!
//! A missing file is never taken as evidence that its broker is dead: the operator names dead brokers. They stay in
//! the replica lists, as they did on Kafka, but are no longer eligible leaders. A partition whose latest records only
//! they have needs a second confirmation.

use std::collections::BTreeSet;

use metadata::{Image, MetadataDelta, PartitionRegistration};
use model::{NodeId, Offset, PartitionIndex, TopicPartition};
use record_schemas::metadata::{MetadataRecord, PartitionRecord};
use zookeeper::{Finding, summarize};

use crate::import::{ClusterImport, ImportError};
use crate::journal::SourceMode;
use crate::migrating_node::MigratingNode;

/// The nodes that the operator has declared dead.
#[derive(Clone, Debug, Default)]
pub struct DeadBrokers {
    /// Their IDs.
    pub ids: BTreeSet<NodeId>,
    /// Whether the records that only they have may be given up.
    pub accepts_data_loss: bool,
}

impl DeadBrokers {
    /// Reports the brokers with replicas that are not among `given`. For a KRaft cluster, their files are optional.
    pub fn check(&self, import: &ClusterImport, given: &BTreeSet<NodeId>) -> Vec<Finding> {
        let mut findings = Vec::new();
        for id in self.ids.intersection(given) {
            let description = "it is named by --dead-brokers, but its configuration file was given";
            findings.push(Finding::blocker(format!("broker {id}"), description, "remove one of the two"));
        }
        let partitions = import.image.topics().flat_map(|topic| topic.partitions());
        let holders: BTreeSet<NodeId> = partitions.flat_map(|(_, it)| it.replicas.iter().copied()).collect();
        for id in holders.difference(given) {
            let (subject, count) = (format!("broker {id}"), import.image.partition_count_on(*id));
            if self.ids.contains(id) {
                let description = format!("it is dead, so its {count} partitions stay under-replicated");
                findings.push(Finding::warning(subject, description, "reassign them after the migration"));
            } else if import.origin != SourceMode::Kraft {
                findings.push(Finding::blocker(
                    subject,
                    format!("its configuration file was not given, and it has replicas of {count} partitions"),
                    format!("pass the files of all brokers with --config, or --dead-brokers {id} if it is gone for good"),
                ));
            }
        }
        findings.extend(self.check_data_loss(import));
        findings
    }

    fn check_data_loss(&self, import: &ClusterImport) -> Vec<Finding> {
        let (mut without_copy, mut behind) = (Vec::new(), Vec::new());
        for topic in import.image.topics() {
            for (index, partition) in topic.partitions().filter(|(_, it)| self.has_latest_records_alone(it)) {
                let is_copied = partition.replicas.iter().any(|id| !self.ids.contains(id));
                if is_copied { &mut behind } else { &mut without_copy }
                    .push(format!("{}-{index}", topic.name));
            }
        }
        let election = match import.origin {
            SourceMode::Kraft => "they stay offline until an unclean leader election",
            SourceMode::ZooKeeper(_) => {
                "another replica will lead them, and the records that it lacks are lost"
            }
        };
        let groups = [
            (without_copy, "the only copy", "they stay offline until their topics are deleted"),
            (behind, "the only in-sync copy", election),
        ];
        let finding = |(names, copy, result): (Vec<String>, &str, &str)| {
            let description = format!("dead brokers have {copy} of {}; {result}", summarize(&names));
            match self.accepts_data_loss {
                true => Finding::warning("partitions", description, ""),
                false => Finding::blocker(
                    "partitions",
                    description,
                    "recover a broker's disk, or pass --accept-data-loss",
                ),
            }
        };
        groups.into_iter().filter(|(names, ..)| !names.is_empty()).map(finding).collect()
    }

    fn has_latest_records_alone(&self, partition: &PartitionRegistration) -> bool {
        let mut holders: Vec<&NodeId> = partition.isr.iter().chain(partition.elr.iter()).collect();
        if holders.is_empty() {
            holders.extend(partition.replicas.iter());
        }
        !holders.is_empty() && holders.iter().all(|id| self.ids.contains(id))
    }

    /// Removes the dead brokers from the eligible leaders of an import from ZooKeeper. `local` are the nodes whose logs
    /// are known. In KRaft mode, the controller has already fenced dead brokers.
    pub fn exclude(&self, import: &mut ClusterImport, local: &[MigratingNode]) -> Result<(), ImportError> {
        if self.ids.is_empty() || import.origin == SourceMode::Kraft {
            return Ok(());
        }
        let (mut image, mut changes) = (Image::default(), MetadataDelta::default());
        for mut record in import.image.to_records() {
            if let MetadataRecord::Partition(partition) = &mut record {
                self.exclude_from(partition, &import.image, local);
            }
            let replayed = image.replay(Offset::ZERO, &record, &mut changes);
            replayed.map_err(|error| ImportError::Replay(error.to_string()))?;
        }
        import.image = image;
        Ok(())
    }

    fn exclude_from(&self, partition: &mut PartitionRecord, image: &Image, local: &[MigratingNode]) {
        let alive = |ids: &[i32]| -> Vec<i32> {
            ids.iter().copied().filter(|id| !self.ids.contains(&NodeId::new(*id))).collect()
        };
        let before = partition.eligible_leader_replicas.clone().unwrap_or_default();
        let mut eligible = alive(&before);
        if eligible.is_empty() && !before.is_empty() && self.accepts_data_loss {
            eligible = alive(&partition.replicas);
            if let Some(topic) = image.topic_by_id(partition.topic_id) {
                let index = PartitionIndex::new(partition.partition_id);
                keep_longest(
                    &mut eligible,
                    &TopicPartition { topic: topic.name.clone(), partition: index },
                    local,
                );
            }
        }
        if !eligible.is_empty() {
            partition.eligible_leader_replicas = Some(eligible);
        }
    }

    /// Lets a KRaft import do without the logs of dead controllers, if the others are a majority: every committed record
    /// is on a majority.
    pub fn excuse_controllers(&self, import: &mut ClusterImport) {
        let voters = &import.voters.0;
        let dead: Vec<NodeId> = voters.keys().copied().filter(|id| self.ids.contains(id)).collect();
        if dead.len() * 2 < voters.len() {
            import.read.extend(dead);
        }
    }
}

/// Keeps the replicas with the latest records, if the logs of all of them are known.
fn keep_longest(replicas: &mut Vec<i32>, partition: &TopicPartition, local: &[MigratingNode]) {
    let position = |id: &i32| {
        let node = local.iter().find(|node| node.directories.node.get() == *id)?;
        let log = node.directories.all.iter().find_map(|dir| dir.inventory.replicas.get(partition));
        Some(log.map(|log| (log.epoch.map(|(epoch, _)| epoch), log.end)))
    };
    if let Some(positions) = replicas.iter().map(position).collect::<Option<Vec<_>>>() {
        let latest = positions.into_iter().max();
        replicas.retain(|id| position(id) == latest);
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use disk::{MemDisk, write_atomically};
    use model::NodeId;
    use zookeeper::{Severity, Znode, ZnodeTree};

    use super::DeadBrokers;
    use crate::from_zookeeper::{ZooKeeperSource, survey_zookeeper};

    /// Migrates brokers 1 and 2 with one partition. Returns its eligible leaders, or the reason for the refusal.
    fn migrate(replicas: &str, isr: &str, dead: &[i32], accepts_data_loss: bool) -> String {
        let znodes = [
            ("/cluster/id", r#"{"version":"1","id":"abc"}"#.to_owned()),
            ("/config/brokers/9", r#"{"version":1,"config":{"a.ssl.key.password":"unreadable"}}"#.to_owned()),
            ("/brokers/ids/9", r#"{"version":1,"host":"h","port":1}"#.to_owned()),
            ("/brokers/topics/t", format!(r#"{{"version":1,"partitions":{{"0":{replicas}}}}}"#)),
            (
                "/brokers/topics/t/partitions/0/state",
                format!(r#"{{"version":1,"leader":-1,"leader_epoch":4,"controller_epoch":2,"isr":{isr}}}"#),
            ),
        ];
        let znode = |(path, data): (&str, String)| {
            (path.to_owned(), Znode { data: data.into_bytes(), ..Znode::default() })
        };
        let (tree, disk): (ZnodeTree, _) = (znodes.into_iter().map(znode).collect(), MemDisk::new());
        for id in [1, 2] {
            let text = format!("broker.id={id}\nlisteners=PLAINTEXT://127.0.0.1:909{id}");
            write_atomically(&disk, Path::new(&format!("/{id}")), text.as_bytes()).expect("memory");
        }
        let source = ZooKeeperSource::for_test(&tree);
        let mut survey =
            survey_zookeeper(&disk, &source, &["/1", "/2"].map(PathBuf::from)).expect("a cluster");
        let dead = DeadBrokers { ids: dead.iter().copied().map(NodeId::new).collect(), accepts_data_loss };
        survey.findings.extend(dead.check(&survey.import, &[1, 2].map(NodeId::new).into()));
        if let Some(blocker) = survey.findings.iter().find(|finding| finding.severity == Severity::Blocker) {
            return blocker.to_string();
        }
        dead.exclude(&mut survey.import, &[]).expect("a valid image");
        let partitions = survey.import.image.topic("t").expect("it is imported").partitions();
        partitions.flat_map(|(_, partition)| partition.elr.iter()).map(ToString::to_string).collect()
    }

    #[test]
    fn leftovers_of_a_broker_without_replicas_do_not_block() {
        assert_eq!(migrate("[1,2]", "[2]", &[], false), "2");
    }

    #[test]
    fn a_missing_broker_with_replicas_must_be_declared_dead() {
        assert!(migrate("[7,1,2]", "[7,1]", &[], true).contains("--dead-brokers 7"));
        assert_eq!(migrate("[7,1,2]", "[7,1]", &[7], false), "1");
        assert!(migrate("[1,2]", "[1,2]", &[2], false).contains("its configuration file was given"));
    }

    #[test]
    fn giving_up_records_needs_a_second_confirmation() {
        assert!(migrate("[7,1,2]", "[7]", &[7], false).contains("the only in-sync copy of t-0"));
        assert!(migrate("[7]", "[7]", &[7], false).contains("the only copy of t-0"));
        assert_eq!(migrate("[7,1,2]", "[7]", &[7], true), "12");
        assert_eq!(migrate("[7]", "[7]", &[7], true), "7");
    }
}
