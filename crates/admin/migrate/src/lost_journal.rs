//! Recreates the journal of a broker whose disk was replaced during a live migration from ZooKeeper mode.
//!
//! Without a journal, the broker would count as finalized, and could neither leave nor be rolled back. Its Kastle file
//! shows that it has joined, and has everything that the way back needs.

use std::collections::BTreeMap;
use std::path::Path;

use disk::{Disk, write_atomically};
use log::deletion_hold::DeletionHold;
use log::dirs::identity::MetaProperties;
use model::{ClusterId, NodeId, Offset};

use crate::directories::journal_dir;
use crate::inventory::INVENTORY_FILE;
use crate::journal::{JOURNAL, LiveStage, MigrationJournal, MigrationStage, SourceMode};
use crate::migration::{OfflineMigrationError, has_run, io};
use crate::node::KafkaNode;

/// Writes the journal of the broker with the Kastle file `file`, if the broker has lost it. An existing one gets the
/// directories that were added, so that their removal is noticed.
pub fn restore_lost_journal(disk: &dyn Disk, file: &Path) -> Result<(), OfflineMigrationError> {
    let node = KafkaNode::read(disk, file)?;
    let home = journal_dir(&node);
    if let Some(mut journal) = MigrationJournal::read(disk, home).map_err(io(home))? {
        let (known, identity) =
            (journal.identities.len(), zookeeper_identity(journal.node, &journal.cluster));
        for dir in &node.log_dirs {
            journal.identities.entry(dir.clone()).or_insert_with(|| identity.clone());
        }
        return if journal.identities.len() > known {
            journal.write(disk, home).map_err(io(home))
        } else {
            Ok(())
        };
    }
    let Some(journal) = lost_journal(disk, &node) else { return Ok(()) };
    // The broker may not have been confirmed yet. If one of its disks has survived, that shows whether it was.
    if !has_run(disk, &node)? && !node.log_dirs.iter().any(|dir| DeletionHold::exists(disk, dir)) {
        node.log_dirs.iter().try_for_each(|dir| DeletionHold::default().write(disk, dir).map_err(io(dir)))?;
    }
    // `verify` has nothing to compare the new logs with.
    write_atomically(disk, &home.join(INVENTORY_FILE), b"")
        .and_then(|()| journal.write(disk, home))
        .map_err(io(home))
}

/// Returns the journal that a broker has lost. `node` is its file under Kafka or under Kastle.
pub(crate) fn lost_journal(disk: &dyn Disk, node: &KafkaNode) -> Option<MigrationJournal> {
    let (kastle, old_file) = if node.is_zookeeper_mode() {
        (KafkaNode::read(disk, &node.new_file()).ok()?, node.file.clone())
    } else {
        let name = node.file.file_name()?.to_string_lossy().replace(".kastle.properties", ".properties");
        (node.clone(), node.file.with_file_name(name))
    };
    kastle.value(config::LIVE_MIGRATION).filter(|value| value.eq_ignore_ascii_case("true"))?;
    let dirs = kastle.all_dirs();
    let has = |name: &str| dirs.iter().any(|dir| disk.exists(&dir.join(name)).unwrap_or(true));
    // A finalized broker has recorded the switch.
    if has(JOURNAL) || has(zk_mode::SWITCHED_FILE) {
        return None;
    }
    let MetaProperties { cluster, node: id, .. } =
        MetaProperties::read(disk, journal_dir(&kastle)).ok()??;
    Some(MigrationJournal {
        stage: MigrationStage::Migrated,
        origin: SourceMode::ZooKeeper(kastle.value("zookeeper.connect")?.to_owned()),
        live: Some(LiveStage::Joined),
        identities: dirs.into_iter().map(|dir| (dir, zookeeper_identity(id, &cluster))).collect(),
        cluster,
        node: id,
        old_file: std::path::absolute(old_file).ok()?,
        new_file: std::path::absolute(&kastle.file).ok()?,
        start_offset: Offset::ZERO,
        levels: BTreeMap::from([("metadata.version".to_owned(), zk_mode::METADATA_VERSION)]),
    })
}

/// Returns the `meta.properties` of a broker in ZooKeeper mode.
pub(crate) fn zookeeper_identity(id: NodeId, cluster: &ClusterId) -> String {
    format!("version=0\nbroker.id={id}\ncluster.id={}\n", config::escape_value(cluster.as_str()))
}
