//! Computes the metadata that a rollback writes back to ZooKeeper.
//!
//! ZooKeeper mode has no eligible leader replicas (ELR), and its controller elects whichever ISR member starts first.
//! So the ISR gets only those members of Kastle's ISR and ELR that have the latest log. The others rejoin it once they
//! have caught up.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{ConfigResource, Image, ResourceKind};
use model::TIERED_KEY;
use record_schemas::metadata::{ConfigRecord, MetadataRecord, PartitionRecord};
use zookeeper::{Finding, ZnodeTree};

use super::report::NodeReport;

/// The config that the migration sets as a cluster-wide default.
const MIN_ISR: &str = "min.insync.replicas";
/// The znode with the cluster-wide broker configs.
const ALL_BROKERS: &str = "/config/brokers/<default>";

/// Returns the records to write back to ZooKeeper, whose content is `tree`.
pub(super) fn records_for_zookeeper(
    image: &Image,
    nodes: &BTreeMap<i32, NodeReport>,
    tree: &ZnodeTree,
    findings: &mut Vec<Finding>,
) -> Vec<MetadataRecord> {
    let has_min_isr = tree.config_value(ALL_BROKERS, MIN_ISR).is_some();
    let is_left_out = |record: &MetadataRecord| match record {
        // A value that only repeats the brokers' files was added by the migration, and would override later edits to
        // them.
        MetadataRecord::Config(config) if !has_min_isr && is_default_min_isr(config) => {
            nodes.values().any(|node| Some(&node.min_isr) == config.value.as_ref())
        }
        // A tiered topic has its own finding, and without tiering the config is the default.
        MetadataRecord::Config(config) if config.name == TIERED_KEY => {
            tree.config_value(&format!("/config/topics/{}", config.resource_name), TIERED_KEY) != config.value
        }
        _ => false,
    };
    let mut records = image.to_records();
    records.retain(|record| !is_left_out(record));
    let mut offline = BTreeSet::new();
    for record in &mut records {
        let MetadataRecord::Partition(partition) = record else { continue };
        let Some(topic) = image.topic_by_id(partition.topic_id) else { continue };
        partition.isr = choose_isr(topic.name.as_str(), partition, nodes);
        if !partition.isr.iter().any(|id| nodes.contains_key(id)) {
            offline.insert(topic.name.as_str());
        }
    }
    findings.extend(offline.into_iter().map(|topic| {
        Finding::warning(
            format!("topic {topic}"),
            "some partitions have all their committed records only on brokers that were not inspected",
            "they stay offline until one of those brokers starts",
        )
    }));
    records
}

fn is_default_min_isr(config: &ConfigRecord) -> bool {
    let everywhere = ConfigResource::all_brokers();
    config.name == MIN_ISR
        && config.resource_type == ResourceKind::BROKER.0
        && config.resource_name == everywhere.name
}

fn choose_isr(topic: &str, partition: &PartitionRecord, nodes: &BTreeMap<i32, NodeReport>) -> Vec<i32> {
    let (name, topic_id) = (format!("{topic}-{}", partition.partition_id), partition.topic_id.to_string());
    let log_end = |id: &i32| {
        let log = nodes.get(id)?.logs.get(&name)?;
        log.topic_id.as_ref().is_none_or(|stored| *stored == topic_id).then_some((log.epoch, log.end))
    };
    let with_latest_log = |ids: &[i32]| {
        let latest = ids.iter().filter_map(log_end).max()?;
        Some(ids.iter().copied().filter(|id| log_end(id) == Some(latest)).collect::<Vec<_>>())
    };
    let mut candidates = partition.isr.clone();
    candidates
        .extend(partition.eligible_leader_replicas.iter().flatten().filter(|id| !partition.isr.contains(id)));
    if candidates.is_empty() {
        candidates.extend(partition.last_known_elr.iter().flatten());
    }
    let uninspected: Vec<i32> = candidates.iter().copied().filter(|id| !nodes.contains_key(id)).collect();
    with_latest_log(&candidates)
        .or(Some(uninspected).filter(|ids| !ids.is_empty()))
        // A candidate without a log would make the other replicas truncate theirs.
        .or_else(|| with_latest_log(&partition.replicas))
        .unwrap_or(if candidates.is_empty() { partition.replicas.clone() } else { candidates })
}

#[cfg(test)]
mod tests {
    use super::super::report::LogEnd;
    use super::*;

    /// Checks the ISR of a partition on the brokers 1 to 4. `logs` has the last epoch and the end of the log on the
    /// brokers 1 to 3; broker 4 was not inspected.
    fn check(isr: &[i32], elr: &[i32], logs: [Option<(i32, i64)>; 3], expected: &[i32]) {
        let node = |(id, log): (i32, Option<(i32, i64)>)| {
            let log = log
                .map(|(epoch, end)| ("t-0".to_owned(), LogEnd { topic_id: None, epoch: Some(epoch), end }));
            (id, NodeReport { id, logs: log.into_iter().collect(), ..NodeReport::default() })
        };
        let partition = PartitionRecord {
            partition_id: 0,
            replicas: vec![1, 2, 3, 4],
            isr: isr.to_vec(),
            eligible_leader_replicas: Some(elr.to_vec()),
            ..PartitionRecord::default()
        };
        assert_eq!(choose_isr("t", &partition, &(1..).zip(logs).map(node).collect()), expected);
    }

    #[test]
    fn only_replicas_with_the_latest_log_can_become_the_leader() {
        let (short, long) = (Some((3, 10)), Some((3, 12)));
        check(&[2, 1], &[], [long, long, long], &[2, 1]);
        check(&[], &[1, 2], [short, long, short], &[2]);
        check(&[1, 2], &[3], [short, long, long], &[2, 3]);
        check(&[1], &[2], [Some((4, 11)), long, None], &[1]);
        check(&[1, 4], &[], [short, long, None], &[1]);
    }

    #[test]
    fn a_replica_without_a_log_does_not_replace_one_with_records() {
        check(&[1, 2], &[], [None, Some((3, 10)), None], &[2]);
        check(&[1, 4], &[], [None, Some((3, 10)), None], &[4]);
        check(&[1], &[], [None, Some((3, 10)), Some((3, 9))], &[2]);
        check(&[1, 2], &[], [None, None, None], &[1, 2]);
    }
}
