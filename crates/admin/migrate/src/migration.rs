//! The offline migration: validates everything first, then makes the changes.
//!
//! Preparing reads, locks and validates, but writes nothing. [`OfflineMigration::execute`] then writes, node by node:
//!
//! ```text
//! journal "taking" -> meta.properties -> baseline -> partition.metadata -> deletion hold
//!                  -> initial state of the quorum -> NAME.kastle.properties -> journal "taken"
//! ```
//!
//! Every step is idempotent, so an interrupted migration is resumed by running it again. The new
//! configuration file is written next to last, so Kastle cannot be started on a partially migrated node.

mod live_log;

use std::path::{Path, PathBuf};

use disk::{Disk, write_atomically};
use model::{ClusterId, DirectoryId, NodeId};
use quorum::migration::{InitialQuorumState, QuorumMigrationError, write_initial_state};
use record_schemas::metadata::MetadataRecord;
use zookeeper::{Finding, Severity};

use crate::directories::{DirectoriesError, journal_dir, lock_and_inspect};
use crate::import::{ClusterImport, ImportError};
use crate::journal::{LiveStage, MigrationJournal, MigrationStage, SourceMode};
use crate::kraft::{self, KraftError};
use crate::migrating_node::MigratingNode;
use crate::node::{KafkaNode, KafkaNodeError, NodeWithId};
use crate::replicas;
use crate::rewrite::{self, rewrite};
use crate::split;
use crate::upgrade::{SourceRelease, console_changes, upgrade_changes};

/// Files that only Kastle creates: a broker when it first registers, and a controller when it first opens its
/// log.
pub(crate) const KASTLE_MARKERS: [&str; 2] = [".kastle_running", "__cluster_metadata-0/recovery-point"];
/// The metadata log's directory.
pub(crate) const METADATA_LOG: &str = "__cluster_metadata-0";

/// A prepared migration of a cluster, or of its nodes on this machine.
pub struct OfflineMigration {
    /// The cluster's metadata.
    pub import: ClusterImport,
    /// The local nodes, in the order given.
    pub nodes: Vec<MigratingNode>,
    /// The findings, most severe first.
    pub findings: Vec<Finding>,
    /// The stage to which the nodes of a running cluster move; `None` if the cluster is stopped.
    pub live: Option<LiveStage>,
}

/// An error during a migration.
#[derive(Debug, thiserror::Error)]
pub enum OfflineMigrationError {
    /// A configuration file is invalid.
    #[error(transparent)]
    Node(#[from] KafkaNodeError),
    /// Two configuration files belong to the same node.
    #[error("{} and {} both belong to node {id}; pass each node once", .first.display(), .second.display())]
    DuplicateNode {
        /// The first file.
        first: PathBuf,
        /// The second file.
        second: PathBuf,
        /// The node ID.
        id: NodeId,
    },
    /// A configuration file has no broker ID, and its directories are not available.
    #[error(
        "{}: it has no broker.id, and neither a running broker nor a directory on this machine identifies it; add \
         broker.id=ID, from meta.properties on the broker's machine, and broker.id.generation.enable=false, without \
         which Kafka rejects IDs above 1000",
        .0.display()
    )]
    NoId(PathBuf),
    /// A node's directories cannot be used.
    #[error(transparent)]
    Directories(#[from] DirectoriesError),
    /// The nodes belong to different clusters.
    #[error(
        "node {one} belongs to cluster {cluster_of_one}, but node {other} to cluster {cluster_of_other}; pass the nodes of \
         one cluster"
    )]
    ClusterMismatch {
        /// The first node.
        one: NodeId,
        /// Its cluster.
        cluster_of_one: ClusterId,
        /// The second node.
        other: NodeId,
        /// Its cluster.
        cluster_of_other: ClusterId,
    },
    /// The import belongs to another cluster.
    #[error(
        "the import belongs to cluster {imported}, but node {other} to cluster {cluster_of_other}; pass the nodes \
         of the imported cluster"
    )]
    OtherCluster {
        /// The cluster of the import.
        imported: ClusterId,
        /// The node.
        other: NodeId,
        /// Its cluster.
        cluster_of_other: ClusterId,
    },
    /// The import was created without this node's configuration file.
    #[error(
        "the import does not include node {0}; create it again with the configuration files of all nodes"
    )]
    UnknownNode(NodeId),
    /// The controllers' logs cannot be imported.
    #[error(transparent)]
    Kraft(#[from] KraftError),
    /// The import is invalid.
    #[error(transparent)]
    Import(#[from] ImportError),
    /// There are blocking findings.
    #[error("{0} of the findings must be resolved first; nothing was changed")]
    Blocked(usize),
    /// A rollback of this node is in progress.
    #[error("node {0} is being rolled back to Kafka; finish that with `kastle migrate rollback`")]
    RollingBack(NodeId),
    /// A live migration has split this node into two processes.
    #[error(
        "node {0} is in a live migration; continue it with `kastle migrate switch`, or run `kastle migrate leave`"
    )]
    Split(NodeId),
    /// The migration cannot be finalized, because Kastle has not run on this node.
    #[error("Kastle has not run on node {0} yet; start it, check that it works, and try again")]
    NotReady(NodeId),
    /// The quorum's initial state cannot be written.
    #[error(transparent)]
    State(#[from] QuorumMigrationError),
    /// Another file cannot be read or written.
    #[error("{}: {source}", .path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
}

pub(crate) fn io(path: &Path) -> impl FnOnce(std::io::Error) -> OfflineMigrationError {
    let path = path.to_owned();
    move |source| OfflineMigrationError::Io { path, source }
}

impl OfflineMigration {
    /// Prepares the migration of a stopped KRaft cluster. `files` must include all controllers. `generate_id`
    /// supplies directory IDs.
    pub fn prepare_kraft(
        disk: &dyn Disk,
        files: &[PathBuf],
        generate_id: &mut dyn FnMut() -> DirectoryId,
    ) -> Result<Self, OfflineMigrationError> {
        let nodes = read_nodes(disk, files, generate_id)?;
        let import = kraft::import(disk, &nodes[0].directories.cluster, &with_ids(&nodes))?;
        Self::prepare(ClusterImport::latest(vec![import])?, nodes, Vec::new())
    }

    /// Prepares the migration of the nodes of `files` from existing imports.
    pub fn prepare_from_imports(
        disk: &dyn Disk,
        imports: Vec<ClusterImport>,
        files: &[PathBuf],
        generate_id: &mut dyn FnMut() -> DirectoryId,
    ) -> Result<Self, OfflineMigrationError> {
        Self::prepare(ClusterImport::latest(imports)?, read_nodes(disk, files, generate_id)?, Vec::new())
    }

    /// Validates the nodes against the import. `findings` are those of the import.
    pub(crate) fn prepare(
        import: ClusterImport,
        nodes: Vec<MigratingNode>,
        findings: Vec<Finding>,
    ) -> Result<Self, OfflineMigrationError> {
        Self::prepare_for(import, nodes, findings, None)
    }

    /// Like `prepare`. With `live`, the nodes belong to a running cluster and move to that stage.
    pub(crate) fn prepare_for(
        import: ClusterImport,
        mut nodes: Vec<MigratingNode>,
        mut findings: Vec<Finding>,
        live: Option<LiveStage>,
    ) -> Result<Self, OfflineMigrationError> {
        let first = &nodes[0].directories;
        if first.cluster != import.cluster {
            let (other, cluster_of_other) = (first.node, first.cluster.clone());
            return Err(OfflineMigrationError::OtherCluster {
                imported: import.cluster,
                other,
                cluster_of_other,
            });
        }
        for node in &mut nodes {
            let changes = import.changes.get(&node.directories.node).cloned();
            if changes.is_none() && import.origin != SourceMode::Kraft {
                return Err(OfflineMigrationError::UnknownNode(node.directories.node));
            }
            node.changes =
                changes.unwrap_or_else(|| upgrade_changes(&node.old, SourceRelease::of_kraft(&import.image)));
        }
        if import.origin == SourceMode::Kraft {
            findings.extend(kraft::check_import(&import));
        }
        match live {
            None => findings.extend(replicas::check_replicas(&nodes, &import.image)),
            Some(_) => {
                findings.extend(nodes.iter().flat_map(|node| replicas::check_joining(node, &import.image)))
            }
        }
        findings.sort_by_key(|finding| finding.severity);
        Ok(Self { import, nodes, findings, live })
    }

    /// Returns the cluster ID.
    pub fn cluster(&self) -> &ClusterId {
        &self.import.cluster
    }

    /// Whether `node` is a voter of the new quorum.
    pub fn is_controller(&self, node: &MigratingNode) -> bool {
        self.import.voters.0.contains_key(&node.directories.node)
    }

    /// Migrates each node and reports it to `progress`.
    pub fn execute(
        &self,
        disk: &dyn Disk,
        progress: &mut dyn FnMut(String),
    ) -> Result<(), OfflineMigrationError> {
        let blocking = self.findings.iter().filter(|finding| finding.severity == Severity::Blocker).count();
        if blocking > 0 {
            return Err(OfflineMigrationError::Blocked(blocking));
        }
        let is_split =
            |node: &&MigratingNode| self.live.is_none() && split::is_split(disk, &node.old.metadata_dir);
        if let Some(node) = self.nodes.iter().find(is_split) {
            return Err(OfflineMigrationError::Split(node.directories.node));
        }
        let records = self.import.image.to_records();
        for node in &self.nodes {
            let id = node.directories.node;
            if self.migrate_node(disk, node, &records)? {
                progress(format!("node {id}: migrated; start it with {}", node.old.new_file().display()));
            } else {
                progress(format!("node {id}: skipped, because Kastle has already run on it"));
            }
        }
        Ok(())
    }

    /// Migrates one node. Returns `false` if Kastle has already run on it.
    fn migrate_node(
        &self,
        disk: &dyn Disk,
        node: &MigratingNode,
        records: &[MetadataRecord],
    ) -> Result<bool, OfflineMigrationError> {
        let journal_home = journal_dir(&node.old);
        let existing = MigrationJournal::read(disk, journal_home).map_err(io(journal_home))?;
        let replaces_log = self.live.is_none() && self.import.origin != SourceMode::Kraft;
        match existing.as_ref().map(|existing| existing.stage) {
            Some(MigrationStage::RollingBack) => {
                return Err(OfflineMigrationError::RollingBack(node.directories.node));
            }
            Some(MigrationStage::Migrated) if has_run(disk, &node.old)? => return Ok(false),
            // The migration was finalized, or its journal is lost.
            None if replaces_log && has_run(disk, &node.old)? => return Ok(false),
            _ => {}
        }
        let new_file = node.old.new_file();
        remove(disk, &new_file)?;
        let mut journal = self.journal(node, existing.as_ref());
        journal.write(disk, journal_home).map_err(io(journal_home))?;
        for dir in node.directories.all.iter().filter(|dir| dir.new_meta != dir.old_meta) {
            let path = dir.path.join(log::dirs::identity::META_PROPERTIES);
            write_atomically(disk, &path, dir.new_meta.as_bytes()).map_err(io(&path))?;
        }
        replicas::prepare_logs(disk, node, &self.import.image)?;
        crate::deletions::write_hold(disk, node, &self.import.image)?;
        self.write_quorum_state(disk, node, records)?;
        let heading = format!(
            "Written by `kastle migrate` from {}.\nKastle and Kafka 4 both start with it.",
            node.old.file.display()
        );
        let changes: Vec<_> = node.changes.iter().cloned().chain(console_changes(&node.old)).collect();
        let text = rewrite(&node.old.bytes, &heading, &changes);
        rewrite::write(disk, &node.old.file, &new_file, &text).map_err(io(&new_file))?;
        journal.stage = MigrationStage::Migrated;
        journal.write(disk, journal_home).map_err(io(journal_home))?;
        Ok(true)
    }

    /// Creates the initial journal. A repeated attempt keeps the original `meta.properties` from the first
    /// one.
    fn journal(&self, node: &MigratingNode, existing: Option<&MigrationJournal>) -> MigrationJournal {
        // The journal may be read from another working directory.
        let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let found = node.directories.all.iter().map(|dir| (dir.path.clone(), dir.old_meta.clone()));
        MigrationJournal {
            stage: MigrationStage::Migrating,
            origin: self.import.origin.clone(),
            live: self.live,
            cluster: node.directories.cluster.clone(),
            node: node.directories.node,
            old_file: absolute(&node.old.file),
            new_file: absolute(&node.old.new_file()),
            start_offset: self.import.end,
            levels: self.import.levels.clone(),
            identities: existing.map_or_else(|| found.collect(), |existing| existing.identities.clone()),
        }
    }

    /// Writes the quorum's initial state on a controller.
    fn write_quorum_state(
        &self,
        disk: &dyn Disk,
        node: &MigratingNode,
        records: &[MetadataRecord],
    ) -> Result<(), OfflineMigrationError> {
        if let Some(stage) = self.live.filter(|_| self.import.origin == SourceMode::Kraft) {
            return live_log::convert(disk, &node.old, stage, &self.import, records);
        }
        let dir = &node.old.metadata_dir;
        let stale = dir.join(METADATA_LOG);
        if self.import.origin != SourceMode::Kraft && disk.exists(&stale).map_err(io(&stale))? {
            // A ZooKeeper-mode broker fetched this copy for Kafka's own migration, and would itself delete it
            // at each start.
            disk.remove_dir_all(&stale).and_then(|()| disk.sync_dir(dir)).map_err(io(&stale))?;
        }
        if self.is_controller(node) && self.live.is_none() {
            let ClusterImport { epoch, end, timestamp, ref voters, .. } = self.import;
            write_initial_state(disk, dir, &InitialQuorumState { epoch, end, timestamp, voters, records })?;
        }
        Ok(())
    }
}

/// Imports the logs of the controllers among `files`, which belong to a stopped KRaft cluster. Controllers on
/// other machines may have more recent ones; see [`ClusterImport::latest`].
pub fn import_kraft(
    disk: &dyn Disk,
    files: &[PathBuf],
    generate_id: &mut dyn FnMut() -> DirectoryId,
) -> Result<ClusterImport, OfflineMigrationError> {
    let nodes = read_nodes(disk, files, generate_id)?;
    Ok(kraft::import(disk, &nodes[0].directories.cluster, &with_ids(&nodes))?)
}

/// Pairs each node with its resolved ID.
pub(crate) fn with_ids(nodes: &[MigratingNode]) -> Vec<NodeWithId<'_>> {
    nodes.iter().map(|node| (node.directories.node, &node.old)).collect()
}

/// Whether Kastle has run on a node since its migration.
pub(crate) fn has_run(disk: &dyn Disk, node: &KafkaNode) -> Result<bool, OfflineMigrationError> {
    for path in node.all_dirs().iter().flat_map(|dir| KASTLE_MARKERS.map(|marker| dir.join(marker))) {
        if disk.exists(&path).map_err(io(&path))? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Durably removes a file if it exists.
pub(crate) fn remove(disk: &dyn Disk, path: &Path) -> Result<(), OfflineMigrationError> {
    if disk.exists(path).map_err(io(path))? {
        let dir = path.parent().unwrap_or(Path::new("."));
        disk.remove_file(path).and_then(|()| disk.sync_dir(dir)).map_err(io(path))?;
    }
    Ok(())
}

/// Reads the configuration files, and locks and inspects their directories.
pub fn read_nodes(
    disk: &dyn Disk,
    files: &[PathBuf],
    generate_id: &mut dyn FnMut() -> DirectoryId,
) -> Result<Vec<MigratingNode>, OfflineMigrationError> {
    let mut nodes: Vec<MigratingNode> = Vec::new();
    for file in files {
        let old = KafkaNode::read(disk, file)?;
        let is_same_node = |existing: &&MigratingNode, id: Option<NodeId>| {
            id == Some(existing.directories.node) || existing.old.log_dirs == old.log_dirs
        };
        let duplicate_error = |existing: &MigratingNode| {
            let (first, second) = (existing.old.file.clone(), file.clone());
            OfflineMigrationError::DuplicateNode { first, second, id: existing.directories.node }
        };
        if let Some(existing) = nodes.iter().find(|existing| is_same_node(existing, old.id)) {
            return Err(duplicate_error(existing));
        }
        let directories = lock_and_inspect(disk, &old, generate_id)?;
        if let Some(existing) = nodes.iter().find(|existing| is_same_node(existing, Some(directories.node))) {
            return Err(duplicate_error(existing));
        }
        if let Some(first) = nodes.first().filter(|first| first.directories.cluster != directories.cluster) {
            let (one, cluster_of_one) = (first.directories.node, first.directories.cluster.clone());
            let (other, cluster_of_other) = (directories.node, directories.cluster);
            return Err(OfflineMigrationError::ClusterMismatch {
                one,
                cluster_of_one,
                other,
                cluster_of_other,
            });
        }
        nodes.push(MigratingNode { old, directories, changes: Vec::new() });
    }
    Ok(nodes)
}

#[cfg(test)]
mod histories;
#[cfg(test)]
mod tests;
