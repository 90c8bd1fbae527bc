//! The files of a node after the switch.

use std::path::Path;

use disk::Disk;
use zk_mode::SWITCHED_FILE;

use super::plan::is_zookeeper_key;
use crate::migration::{OfflineMigrationError, io};
use crate::node::KafkaNode;
use crate::rewrite::{self, PropertyChange};

/// Whether the node has recorded that the switch succeeded. It then no longer contacts ZooKeeper.
pub fn has_switched(disk: &dyn Disk, node: &KafkaNode) -> Result<bool, OfflineMigrationError> {
    let path = node.metadata_dir.join(SWITCHED_FILE);
    disk.exists(&path).map_err(io(&path))
}

/// Removes the keys for ZooKeeper from a node's Kastle file.
///
/// The record of the switch stays, so the node also starts if configuration management restores the keys.
pub fn remove_zookeeper_keys(disk: &dyn Disk, file: &Path) -> Result<(), OfflineMigrationError> {
    let node = KafkaNode::read(disk, file)?;
    let keys = node.properties.iter().map(|entry| entry.key.as_str()).filter(|key| is_zookeeper_key(key));
    let changes: Vec<PropertyChange> =
        keys.map(|key| PropertyChange::remove(key, "ZooKeeper is no longer used")).collect();
    if changes.is_empty() {
        return Ok(());
    }
    rewrite::write(disk, file, file, &rewrite::rewrite(&node.bytes, "", &changes)).map_err(io(file))
}
