//! Imports a stopped KRaft cluster from its controllers' metadata logs.
//!
//! The high watermark is not persisted. But every committed record is in the most recent log of any majority,
//! and continuing from that log is what an election among them would do.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use controller::settings::supported_features;
use disk::Disk;
use metadata::{Image, MetadataDelta};
use model::{ClusterId, NodeId};
use quorum::migration::{QuorumMigrationError, StoppedLog, read_stopped};
use quorum::{Voter, Voters};
use record_schemas::metadata::{AbortTransactionRecord, FeatureLevelRecord, MetadataRecord, MetadataVersion};
use zookeeper::Finding;

use crate::import::ClusterImport;
use crate::journal::SourceMode;
use crate::node::NodeWithId;

/// The `ZkMigrationState` values without a migration in progress: none, and completed.
const NO_MIGRATION_STATES: [i8; 2] = [0, 3];

/// An error while importing a KRaft cluster.
#[derive(Debug, thiserror::Error)]
pub enum KraftError {
    /// A log cannot be read.
    #[error(transparent)]
    Log(#[from] QuorumMigrationError),
    /// None of the configuration files belongs to a controller.
    #[error(
        "none of these nodes is a controller with a metadata log; pass the controllers' configuration \
         files with --config"
    )]
    NoController,
    /// The log is inconsistent.
    #[error("the metadata log in {} is inconsistent: {cause}", .dir.display())]
    Replay {
        /// The metadata log directory.
        dir: PathBuf,
        /// The cause.
        cause: String,
    },
}

/// Reads the logs of all controllers among `nodes`, which belong to `cluster`.
pub fn import(
    disk: &dyn Disk,
    cluster: &ClusterId,
    nodes: &[NodeWithId<'_>],
) -> Result<ClusterImport, KraftError> {
    let mut latest: Option<(PathBuf, StoppedLog)> = None;
    let mut read = BTreeSet::new();
    for (id, node) in nodes.iter().filter(|(_, node)| node.is_controller) {
        let Some(log) = read_stopped(disk, &node.metadata_dir)? else { continue };
        read.insert(*id);
        if latest.as_ref().is_none_or(|(_, current)| current.position() < log.position()) {
            latest = Some((node.metadata_dir.clone(), log));
        }
    }
    let (dir, log) = latest.ok_or(KraftError::NoController)?;
    Ok(ClusterImport { read, ..import_log(cluster, nodes, &dir, log)? })
}

/// Replays `log`, which was read from the metadata log directory `dir` of one of `nodes`.
pub(crate) fn import_log(
    cluster: &ClusterId,
    nodes: &[NodeWithId<'_>],
    dir: &Path,
    log: StoppedLog,
) -> Result<ClusterImport, KraftError> {
    let voters = voters(nodes, &log).ok_or(KraftError::NoController)?;
    let (mut image, mut changes, mut levels) = (Image::default(), MetadataDelta::default(), BTreeMap::new());
    let inconsistent = |cause: String| KraftError::Replay { dir: dir.to_owned(), cause };
    for (offset, mut record) in log.records {
        if let MetadataRecord::FeatureLevel(feature) = &mut record {
            levels.insert(feature.name.clone(), feature.feature_level);
            cap_feature_level(feature);
        }
        image.replay(offset, &record, &mut changes).map_err(|error| inconsistent(error.to_string()))?;
    }
    if image.is_in_transaction() {
        // The controller died during a metadata transaction. Abort it, as its successor would.
        let abort = AbortTransactionRecord { reason: None }.into();
        image.replay(log.end, &abort, &mut changes).map_err(|error| inconsistent(error.to_string()))?;
    }
    Ok(ClusterImport {
        cluster: cluster.clone(),
        origin: SourceMode::Kraft,
        image,
        levels,
        epoch: log.epoch,
        end: log.end,
        timestamp: log.timestamp,
        voters,
        read: BTreeSet::new(),
        changes: BTreeMap::new(),
    })
}

/// Caps a newer Kafka's feature at the highest level that Kastle supports. State that needs the higher level
/// would be in records unknown to Kastle, which are rejected.
fn cap_feature_level(feature: &mut FeatureLevelRecord) {
    if let Some(range) = supported_features().get(&feature.name) {
        feature.feature_level = feature.feature_level.min(range.max);
    }
}

/// Returns the voters: from the log for a dynamic quorum, otherwise from the configuration files.
fn voters(nodes: &[NodeWithId<'_>], log: &StoppedLog) -> Option<Voters> {
    let is_dynamic = |voters: &Voters| voters.0.values().all(|voter| !voter.directory.is_zero());
    if let Some(voters) = log.voters.clone().filter(is_dynamic) {
        return Some(voters);
    }
    let controllers = nodes.iter().filter(|(_, node)| node.is_controller);
    let lists = controllers.map(|(_, node)| node.list("controller.quorum.voters"));
    let ids =
        lists.flatten().filter_map(|voter| NodeId::from_wire(voter.split_once('@')?.0.trim().parse().ok()?));
    // The log has only the IDs of static voters; their addresses come from the configuration.
    let voters: Voters = Voters(ids.map(|id| (id, Voter::default())).collect());
    (!voters.0.is_empty()).then_some(voters)
}

/// Reports the problems and warnings about migrating this cluster.
pub fn check_import(import: &ClusterImport) -> Vec<Finding> {
    let mut findings: Vec<Finding> =
        import.levels.iter().filter_map(|(name, level)| check_feature(name, *level)).collect();
    if !NO_MIGRATION_STATES.contains(&import.image.zk_migration_state()) {
        findings.push(Finding::blocker(
            "the cluster",
            "it is in the middle of Kafka's own migration from ZooKeeper",
            "finish that migration or roll it back, then try again",
        ));
    }
    for name in import.image.tiered_topics() {
        findings.push(Finding::blocker(
            format!("topic {name}"),
            "it has records in the remote storage of a Kafka plugin, which Kastle cannot read",
            "copy its records to a topic without tiering; only then set remote.storage.enable=false and \
             remote.log.delete.on.disable=true on it, which erases the remote ones",
        ));
    }
    findings
}

/// Checks whether Kastle supports a feature at its level under Kafka.
fn check_feature(name: &str, level: i16) -> Option<Finding> {
    let display = |level: i16| match MetadataVersion::from_level(level) {
        Some(version) if name == MetadataVersion::FEATURE => format!("{level} ({})", version.name()),
        _ => level.to_string(),
    };
    let Some(range) = supported_features().get(name).copied() else {
        let remedy = format!("start Kafka again and run: kastle features downgrade --feature {name}=0");
        return (level > 0).then(|| Finding::blocker(name, "Kastle does not support this feature", remedy));
    };
    if level < range.min {
        return Some(Finding::blocker(
            name,
            format!("it is at level {}, and Kastle needs {}", display(level), display(range.min)),
            format!(
                "start Kafka 3.9 or later and run: kastle features upgrade --feature {name}={}",
                range.min
            ),
        ));
    }
    (level > range.max).then(|| {
        Finding::warning(
            name,
            format!("it is at level {}, and will be lowered to {}", display(level), display(range.max)),
            "after a rollback, Kafka can raise it again",
        )
    })
}
