//! Adds topic IDs to the znodes that have none, for a rollback that does not write the metadata back.

use std::collections::BTreeMap;
use std::path::PathBuf;

use disk::Disk;
use model::{TopicId, TopicName};
use serde_json::{Value, json};
use zookeeper::{ZnodeTree, ZnodeWrite};

use crate::baseline;
use crate::directories::journal_dir;
use crate::inventory::INVENTORY_FILE;
use crate::migration::{OfflineMigrationError, io};
use crate::node::KafkaNode;

/// Returns the writes that add the IDs in the logs of the migrated nodes to the topic znodes without one. After a
/// rollback, Kafka's controller would otherwise assign new IDs, and its brokers would reject their own logs.
pub fn topic_id_writes(
    disk: &dyn Disk,
    files: &[PathBuf],
    tree: &ZnodeTree,
) -> Result<Vec<ZnodeWrite>, OfflineMigrationError> {
    let mut ids = BTreeMap::new();
    for file in files {
        let node = KafkaNode::read(disk, file)?;
        let dir = journal_dir(&node);
        if disk.exists(&dir.join(INVENTORY_FILE)).map_err(io(dir))? {
            let entries = baseline::read(disk, dir).map_err(io(dir))?.into_iter();
            ids.extend(entries.filter_map(|(partition, entry)| Some((partition.topic, entry.topic_id?))));
        }
    }
    let write = |(name, id): (TopicName, TopicId)| {
        let path = format!("/brokers/topics/{name}");
        let mut data: Value = serde_json::from_slice(&tree.get(&path)?.data).ok()?;
        let fields =
            data.as_object_mut().filter(|fields| fields.get("topic_id").is_none_or(Value::is_null))?;
        fields.insert("topic_id".to_owned(), json!(id.to_string()));
        Some(ZnodeWrite::Put { path, data: data.to_string().into_bytes() })
    };
    Ok(ids.into_iter().filter_map(write).collect())
}
