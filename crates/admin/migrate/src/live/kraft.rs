//! The steps of a live migration from KRaft that change a stopped node's files.
//!
//! `join` and `switch` are an [`OfflineMigration`] of single nodes, with the same checks and the same journal. They
//! differ from it only in what becomes of the metadata log.

use std::path::{Path, PathBuf};

use disk::Disk;
use node_setup::format::random_id;
use quorum::migration::read_for_switch;

use super::kraft_cluster::KraftCluster;
use crate::import::ClusterImport;
use crate::journal::LiveStage;
use crate::kraft::{self, KraftError};
use crate::migrating_node::MigratingNode;
use crate::migration::{
    KASTLE_MARKERS, METADATA_LOG, OfflineMigration, OfflineMigrationError, has_run, read_nodes,
};
use crate::node::KafkaNode;
use crate::rewrite::PropertyChange;
use crate::split::{controller_file, is_split, is_split_controller};
use crate::status::read_journal;
use crate::upgrade::{SourceRelease, upgrade_changes};

/// Returns Kafka's configuration of each process that the nodes of `files` run. A split node has two: its broker, and
/// then its controller.
pub fn processes(disk: &dyn Disk, files: &[PathBuf]) -> Result<Vec<KafkaNode>, OfflineMigrationError> {
    let mut found: Vec<KafkaNode> = Vec::new();
    for file in files {
        // The operator may have passed the node's file for Kastle.
        let journal =
            read_journal(disk, file)?.filter(|journal| journal.new_file.file_name() == file.file_name());
        let node = KafkaNode::read(disk, journal.as_ref().map_or(file, |journal| &journal.old_file))?;
        let controller = controller_file(&node.file);
        let has_controller = is_split(disk, &node.metadata_dir) && disk.exists(&controller).unwrap_or(false);
        let controller = has_controller.then(|| KafkaNode::read(disk, &controller)).transpose()?;
        for process in [node].into_iter().chain(controller) {
            if found.iter().all(|other| other.log_dirs != process.log_dirs) {
                found.push(process);
            }
        }
    }
    Ok(found)
}

/// Prepares the join of the stopped brokers `nodes` to `cluster`, whose metadata is `import`.
pub fn prepare_join(
    import: ClusterImport,
    nodes: Vec<MigratingNode>,
    cluster: &KraftCluster,
) -> Result<OfflineMigration, OfflineMigrationError> {
    let ids: Vec<_> = nodes.iter().map(|node| node.directories.node).collect();
    OfflineMigration::prepare_for(import, nodes, cluster.check_join(&ids), Some(LiveStage::Joined))
}

/// Locks the stopped controller with the configuration `file`, and prepares its switch from its own log.
pub fn prepare_switch(disk: &dyn Disk, file: &Path) -> Result<OfflineMigration, OfflineMigrationError> {
    let nodes = read_nodes(disk, &[file.to_owned()], &mut random_id)?;
    let (id, node) = (nodes[0].directories.node, &nodes[0].old);
    let log = read_for_switch(disk, &node.metadata_dir)?.ok_or(KraftError::NoController)?;
    let mut import =
        kraft::import_log(&nodes[0].directories.cluster, &[(id, node)], &node.metadata_dir, log)?;
    let findings = super::kraft_cluster::check_all_joined(&import.image);
    import.changes.insert(id, switch_changes(node, &import));
    OfflineMigration::prepare_for(import, nodes, findings, Some(LiveStage::Switched))
}

/// Returns the changes that the switch makes to the file of `controller`.
pub fn switch_changes(controller: &KafkaNode, import: &ClusterImport) -> Vec<PropertyChange> {
    let mut changes = upgrade_changes(controller, SourceRelease::of_kraft(&import.image));
    if is_split_controller(controller) {
        changes.push(PropertyChange::set("http.listener", "", "the node's broker process uses this address"));
    }
    changes
}

/// Whether `file` configures a broker whose directories Kafka has used, and Kastle has never used.
pub fn is_unchecked_broker(disk: &dyn Disk, file: &Path) -> bool {
    KafkaNode::read(disk, file).is_ok_and(|node| {
        // Among brokers, only Kafka's write this file.
        let has_vote =
            disk.exists(&node.metadata_dir.join(METADATA_LOG).join("quorum-state")).unwrap_or(false);
        !node.is_controller && has_vote && !has_run(disk, &node).unwrap_or(true)
    })
}

/// Whether a Kastle controller has opened the log in the metadata log directory `dir`.
pub fn has_run_as_controller(disk: &dyn Disk, dir: &Path) -> bool {
    let [_, marker] = KASTLE_MARKERS;
    disk.exists(&dir.join(marker)).unwrap_or(false)
}
