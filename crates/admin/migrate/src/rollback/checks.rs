//! Finds the metadata of a cluster that its old Kafka release cannot use.

use std::collections::BTreeMap;

use metadata::{Image, ResourceKind};
use model::{NodeId, TIERED_KEY};
use record_schemas::metadata::MetadataVersion;
use zookeeper::{Finding, KafkaRelease, UnsupportedConfig};

use super::metadata_log::PeakLevels;
use super::report::NodeFinding;

/// The first release with group configs, and with the ACL operation of two-phase commit.
const KAFKA_4: KafkaRelease = KafkaRelease::new(4, 0);
const TWO_PHASE_COMMIT: i8 = 15;
/// The features that let coordinators write newer records. A cluster from ZooKeeper starts without them.
const COORDINATOR_FEATURES: [&str; 4] =
    ["group.version", "share.version", "streams.version", "transaction.version"];

/// Checks that `release` can use the metadata in KRaft mode. `levels` are the feature levels before the migration.
pub fn check_kraft_metadata(
    image: &Image,
    levels: &BTreeMap<String, i16>,
    release: KafkaRelease,
) -> Vec<Finding> {
    let mut findings = check_tiered_topics(image);
    findings.extend(check_mirrors(image));
    for (name, level) in image.features() {
        let before = levels.get(name).copied().unwrap_or(0);
        if let Some(since) = first_release(name, level).filter(|since| level > before && *since > release) {
            findings.push(Finding::blocker(
                format!("feature {name}"),
                format!("its level {level} needs Kafka {since}, so Kafka {release} would not start"),
                format!(
                    "start Kastle and run `kastle features downgrade --feature {name}={before}`, or return to Kafka \
                     {since} or later and pass its version with --kafka-version"
                ),
            ));
        }
    }
    findings.extend(check_configs(image, release));
    for acl in image.acls().filter(|acl| acl.operation == TWO_PHASE_COMMIT && release <= KAFKA_4) {
        findings.push(Finding::warning(
            format!("ACL of {} on {}", acl.principal, acl.resource_name),
            format!("Kafka {release} does not know the operation TwoPhaseCommit"),
            "start Kastle and delete the ACL, because Kafka may fail to list or delete it",
        ));
    }
    findings
}

/// Checks what a rollback to ZooKeeper does not write.
pub(super) fn check_zookeeper_metadata(image: &Image) -> Vec<Finding> {
    let mut findings = check_tiered_topics(image);
    findings.extend(check_mirrors(image));
    for (name, level) in image.features().filter(|(name, _)| COORDINATOR_FEATURES.contains(name)) {
        let description = format!("ZooKeeper mode does not have it, so its level {level} is dropped");
        findings.push(Finding::warning(
            format!("feature {name}"),
            description,
            "clients must use the older protocol",
        ));
    }
    for topic in image.topics() {
        let count = topic.partitions().filter(|(_, partition)| partition.is_reassigning()).count();
        if count > 0 {
            let description = format!("{count} partitions are being reassigned, which Kafka will continue");
            findings.push(Finding::warning(
                format!("topic {}", topic.name),
                description,
                "start all their brokers",
            ));
        }
    }
    findings
}

/// Finds the features that were raised and lowered again since a node's last snapshot. Kafka replays both records, and
/// stops at a level that it does not support.
pub(super) fn check_replayed_levels(node: NodeId, image: &Image, peaks: &PeakLevels) -> Vec<NodeFinding> {
    let lowered = peaks.iter().filter(|(name, peak)| **peak > image.feature(name).unwrap_or(0));
    let finding = |(name, peak): (&String, &i16)| {
        let since = first_release(name, *peak)?;
        let finding = Finding::blocker(
            format!("node {node}"),
            format!(
                "its metadata log still has the earlier level {peak} of {name}, which needs Kafka {since}"
            ),
            "run Kastle for a minute with metadata.log.max.snapshot.interval.ms=1000, so that a snapshot replaces it",
        );
        Some(NodeFinding::before(since, finding))
    };
    lowered.filter_map(finding).collect()
}

/// Returns the first release that supports a feature level without enabling unstable features.
pub(super) fn first_release(name: &str, level: i16) -> Option<KafkaRelease> {
    let (major, minor) = match (name, level) {
        (_, ..=0) => return None,
        (MetadataVersion::FEATURE, _) => return MetadataVersion::from_level(level)?.name().parse().ok(),
        ("kraft.version", 1) => (3, 9),
        ("group.version" | "eligible.leader.replicas.version", 1) | ("transaction.version", 1 | 2) => (4, 0),
        ("share.version", 1) => (4, 1),
        ("streams.version", 1) => (4, 2),
        _ => (4, 4),
    };
    Some(KafkaRelease::new(major, minor))
}

fn check_tiered_topics(image: &Image) -> Vec<Finding> {
    let finding = |name: &str| {
        Finding::blocker(
            format!("topic {name}"),
            "it uses tiered storage; Kafka cannot read Kastle's remote records, and does not start with this config",
            "start Kastle, copy the records below the LOCAL offset of `kastle topics offsets` to another topic if you need \
             them, and set remote.log.delete.on.disable=true and remote.storage.enable=false",
        )
    };
    image.tiered_topics().map(finding).collect()
}

fn check_mirrors(image: &Image) -> impl Iterator<Item = Finding> {
    image.mirrors().iter().map(|mirror| {
        Finding::blocker(
            format!("mirror {}", mirror.name),
            "Kafka would stop copying, and accept writes to its read-only topics",
            "start Kastle, promote the topics or fail over, and delete the mirror",
        )
    })
}

/// Reports the dynamic configs that stay in the metadata log, although `release` does not know them.
fn check_configs(image: &Image, release: KafkaRelease) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (resource, configs) in image.all_configs() {
        let name = &resource.name;
        for (key, value) in configs {
            let (subject, checked, remedy) = match resource.kind {
                ResourceKind::TOPIC if key != TIERED_KEY => (
                    format!("topic {name}"),
                    release.check_topic_config(key, value),
                    "remove it, or Kafka may reject other changes to the topic's configs",
                ),
                ResourceKind::BROKER => (
                    if name.is_empty() { "all brokers".to_owned() } else { format!("broker {name}") },
                    release.check_broker_config(key, value),
                    "it will have no effect",
                ),
                ResourceKind::GROUP if release < KAFKA_4 => (
                    format!("group {name}"),
                    Err(UnsupportedConfig::Key { release, key: key.clone() }),
                    "set it again after an upgrade",
                ),
                _ => continue,
            };
            match checked {
                Ok(()) => {}
                Err(error @ UnsupportedConfig::Key { .. }) => {
                    findings.push(Finding::warning(subject, error.to_string(), remedy))
                }
                // Kafka 4 has the same rules as Kastle.
                Err(_) if release >= KAFKA_4 => {}
                Err(error) => {
                    findings.push(Finding::blocker(subject, error.to_string(), "start Kastle, and change it"))
                }
            }
        }
    }
    findings
}
