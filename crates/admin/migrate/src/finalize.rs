//! Finalizes a migration by deleting the data that a rollback would need, and the files that the nodes have set
//! aside.

use std::path::PathBuf;

use disk::{Disk, read_file, write_atomically};
use log::dirs::identity::{META_PROPERTIES, MetaProperties};
use log::trash::{self, MigrationFile};
use model::NodeId;
use zookeeper::Severity;

use crate::directories::{META_BYTES_MAX, journal_dir};
use crate::inventory::INVENTORY_FILE;
use crate::journal::{MigrationJournal, MigrationStage};
use crate::migration::{OfflineMigrationError, has_run, io, remove};
use crate::node::KafkaNode;
use crate::verify::{VerifyReport, verify};

/// The nodes whose migration can be finalized. They may be running.
pub struct Finalization {
    /// Each node's journal and its directory.
    nodes: Vec<(PathBuf, MigrationJournal)>,
    /// The nodes that lack records, of which a set-aside file may have the last copy.
    incomplete: Vec<NodeId>,
}

impl Finalization {
    /// Checks the nodes of `files`. Nodes that are already finalized or were never migrated are skipped.
    pub fn prepare(disk: &dyn Disk, files: &[PathBuf]) -> Result<Self, OfflineMigrationError> {
        let mut nodes = Vec::new();
        for file in files {
            let node = KafkaNode::read(disk, file)?;
            let journal_home = journal_dir(&node).to_owned();
            let Some(mut journal) = MigrationJournal::read(disk, &journal_home).map_err(io(&journal_home))?
            else {
                continue;
            };
            if journal.stage != MigrationStage::Migrated || !has_run(disk, &node)? {
                return Err(OfflineMigrationError::NotReady(journal.node));
            }
            // A failed disk may have been removed since.
            journal.identities.retain(|dir, _| disk.exists(&dir.join(META_PROPERTIES)).unwrap_or(true));
            nodes.push((journal_home, journal));
        }
        let mut finalization = Self { nodes, incomplete: Vec::new() };
        if !finalization.set_aside(disk)?.is_empty() {
            let is_complete =
                |report: &&VerifyReport| report.findings.iter().all(|it| it.severity != Severity::Blocker);
            let reports = verify(disk, files).unwrap_or_default();
            finalization.incomplete = finalization.nodes();
            finalization.incomplete.retain(|id| !reports.iter().filter(is_complete).any(|it| it.node == *id));
        }
        Ok(finalization)
    }

    /// Returns the IDs of the affected nodes.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.nodes.iter().map(|(_, journal)| journal.node).collect()
    }

    /// Returns the files that the nodes have set aside, which [`Self::execute`] deletes.
    pub fn set_aside(&self, disk: &dyn Disk) -> Result<Vec<MigrationFile>, OfflineMigrationError> {
        let mut files = Vec::new();
        let complete = self.nodes.iter().filter(|(_, journal)| !self.incomplete.contains(&journal.node));
        for dir in complete.flat_map(|(_, journal)| journal.identities.keys()) {
            files.extend(trash::migration_files(disk, dir).map_err(io(dir))?);
        }
        Ok(files)
    }

    /// Finalizes each node's migration and reports it to `progress`.
    pub fn execute(
        self,
        disk: &dyn Disk,
        progress: &mut dyn FnMut(String),
    ) -> Result<(), OfflineMigrationError> {
        for (journal_home, journal) in self.nodes {
            let is_complete = !self.incomplete.contains(&journal.node);
            if !is_complete {
                progress(format!(
                    "node {}: kept its set-aside files, because it fails verification",
                    journal.node
                ));
            }
            for dir in journal.identities.keys() {
                if is_complete {
                    trash::erase_migration_files(disk, dir).map_err(io(dir))?;
                }
                let path = dir.join(META_PROPERTIES);
                let text = read_file(disk, &path, META_BYTES_MAX).map_err(io(&path))?;
                // Replace a ZooKeeper-mode `meta.properties`, which only a rollback needed.
                if let Ok(meta) = MetaProperties::from_text(&String::from_utf8_lossy(&text)) {
                    write_atomically(disk, &path, meta.to_text().as_bytes()).map_err(io(&path))?;
                }
            }
            remove(disk, &journal_home.join(INVENTORY_FILE))?;
            MigrationJournal::remove(disk, &journal_home).map_err(io(&journal_home))?;
            progress(format!("node {}: finalized", journal.node));
        }
        Ok(())
    }
}
