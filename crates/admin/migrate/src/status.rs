//! Reports each node's migration status, based on the files in its directories.

use std::path::{Path, PathBuf};

use disk::Disk;
use log::dirs::identity;
use model::NodeId;

use crate::directories::journal_dir;
use crate::journal::{MigrationJournal, MigrationStage};
use crate::lost_journal::lost_journal;
use crate::migration::{OfflineMigrationError, has_run, io};
use crate::node::KafkaNode;
use crate::split::is_split;

/// The migration state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeMigrationState {
    /// The node has not been migrated.
    NotMigrated,
    /// A migration was interrupted.
    MigrationInterrupted,
    /// The node is migrated, and Kastle can be started.
    Migrated,
    /// Kastle has run on the node.
    HasRun,
    /// A rollback was interrupted.
    RollbackInterrupted,
    /// The migration is finalized.
    Finalized,
}

/// The migration status of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeMigrationStatus {
    /// The configuration file, as given.
    pub file: PathBuf,
    /// The node ID, if known.
    pub node: Option<NodeId>,
    /// The migration state.
    pub migration_state: NodeMigrationState,
    /// Whether a process uses its directories.
    pub is_running: bool,
    /// The next step for the operator.
    pub next: String,
}

/// Returns the status of each node, which may be running.
pub fn status(disk: &dyn Disk, files: &[PathBuf]) -> Result<Vec<NodeMigrationStatus>, OfflineMigrationError> {
    files.iter().map(|file| node_status(disk, file)).collect()
}

/// Returns the migration state of the node with the configuration `file`.
pub fn migration_state(disk: &dyn Disk, file: &Path) -> Result<NodeMigrationState, OfflineMigrationError> {
    let node = KafkaNode::read(disk, file)?;
    Ok(read_state(disk, &node)?.0)
}

/// Returns the journal of the node with the configuration `file`, if it is being migrated.
pub fn read_journal(disk: &dyn Disk, file: &Path) -> Result<Option<MigrationJournal>, OfflineMigrationError> {
    let node = KafkaNode::read(disk, file)?;
    journal_of(disk, &node)
}

fn journal_of(disk: &dyn Disk, node: &KafkaNode) -> Result<Option<MigrationJournal>, OfflineMigrationError> {
    let stored = MigrationJournal::read(disk, journal_dir(node)).map_err(io(journal_dir(node)))?;
    Ok(stored.or_else(|| lost_journal(disk, node)))
}

fn read_state(
    disk: &dyn Disk,
    node: &KafkaNode,
) -> Result<(NodeMigrationState, Option<MigrationJournal>), OfflineMigrationError> {
    let journal = journal_of(disk, node)?;
    let migration_state = match journal.as_ref().map(|journal| journal.stage) {
        None if has_run(disk, node)? => NodeMigrationState::Finalized,
        None => NodeMigrationState::NotMigrated,
        Some(MigrationStage::Migrating) => NodeMigrationState::MigrationInterrupted,
        Some(MigrationStage::Migrated) if has_run(disk, node)? => NodeMigrationState::HasRun,
        Some(MigrationStage::Migrated) => NodeMigrationState::Migrated,
        Some(MigrationStage::RollingBack) => NodeMigrationState::RollbackInterrupted,
    };
    Ok((migration_state, journal))
}

fn node_status(disk: &dyn Disk, file: &Path) -> Result<NodeMigrationStatus, OfflineMigrationError> {
    let node = KafkaNode::read(disk, file)?;
    let (mut migration_state, journal) = read_state(disk, &node)?;
    let is_formatted = |dir: &PathBuf| disk.exists(&dir.join(identity::META_PROPERTIES)).unwrap_or(true);
    let (formatted, lost): (Vec<_>, Vec<_>) = node.all_dirs().into_iter().partition(is_formatted);
    // The journal may have been on the lost disk.
    let kastle = KafkaNode::read(disk, &node.new_file()).unwrap_or_else(|_| node.clone());
    let lost = lost
        .iter()
        .find(|dir| kastle.value(config::LIVE_MIGRATION).is_some() && kastle.all_dirs().contains(dir));
    if lost.is_some() && journal.is_none() {
        migration_state = NodeMigrationState::HasRun;
    }
    // The lock is only a probe, and is released immediately.
    let is_running = identity::lock(disk, &formatted).is_err();
    let start = journal.as_ref().map(|journal| format!("kastle start {}", journal.new_file.display()));
    let live = journal.as_ref().and_then(|journal| journal.live);
    let next = match migration_state {
        _ if node.is_trial() => {
            "this is a trial; end it with `kastle migrate end-trial` and Kafka's files".to_owned()
        }
        NodeMigrationState::Finalized if is_split(disk, &node.metadata_dir) => {
            format!("stop both of its processes, and run: kastle start {}", node.new_file().display())
        }
        NodeMigrationState::HasRun | NodeMigrationState::Migrated if is_running && live.is_some() => {
            "follow the next step of the cluster".to_owned()
        }
        NodeMigrationState::NotMigrated if formatted.is_empty() => {
            "its directories are not here or not formatted".to_owned()
        }
        NodeMigrationState::NotMigrated => "nothing: no migration is in progress here".to_owned(),
        NodeMigrationState::Finalized => "nothing: the migration is finalized".to_owned(),
        NodeMigrationState::HasRun | NodeMigrationState::Migrated if is_running => {
            "check it; then `kastle migrate finalize`, or stop it and `kastle migrate rollback`".to_owned()
        }
        NodeMigrationState::HasRun | NodeMigrationState::Migrated => start.unwrap_or_default(),
        NodeMigrationState::MigrationInterrupted | NodeMigrationState::RollbackInterrupted => {
            journal.as_ref().and_then(MigrationJournal::remedy).unwrap_or_default().to_owned()
        }
    };
    let next = lost.map_or(next, |dir| {
        format!("mount {}, or run `kastle migrate format` for a new disk", dir.display())
    });
    Ok(NodeMigrationStatus {
        file: file.to_owned(),
        node: journal.map(|it| it.node).or(node.id),
        migration_state,
        is_running,
        next,
    })
}

impl NodeMigrationState {
    /// Returns the name used in output.
    pub fn name(self) -> &'static str {
        match self {
            Self::NotMigrated => "not-migrated",
            Self::MigrationInterrupted => "migration-interrupted",
            Self::Migrated => "migrated",
            Self::HasRun => "has-run",
            Self::RollbackInterrupted => "rollback-interrupted",
            Self::Finalized => "finalized",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{NodeMigrationState, status};

    #[test]
    fn a_joined_broker_without_its_disk_is_stopped_and_not_finalized() {
        let home = tempfile::tempdir().expect("a directory");
        let (file, lines) =
            (home.path().join("s.properties"), format!("log.dirs={}/lost\n", home.path().display()));
        let joined = format!("{lines}{}=true\n", config::LIVE_MIGRATION);
        std::fs::write(file.with_extension("kastle.properties"), joined).expect("writable");
        std::fs::write(&file, lines).expect("writable");
        let found = status(&disk::RealDisk, &[file]).expect("a status").remove(0);
        assert_eq!((found.migration_state, found.is_running), (NodeMigrationState::HasRun, false));
        assert!(found.next.contains("kastle migrate format"), "{}", found.next);
    }
}
