//! Locks and inspects the directories of a node that is being migrated: their identity and their content.

use std::path::{Path, PathBuf};

use config::Properties;
use disk::{DirLock, Disk, read_file};
use log::dirs::identity::{self, IdentityError, META_PROPERTIES, MetaProperties};
use model::{ClusterId, DirectoryId, NodeId, TopicPartition};

use crate::inventory::{self, Inventory, ReplicaInventory};
use crate::node::KafkaNode;

/// The size limit of `meta.properties`, which has only a few short lines.
pub(crate) const META_BYTES_MAX: u64 = 64 << 10;

/// One log or metadata directory.
pub struct NodeDirectory {
    /// The path.
    pub path: PathBuf,
    /// The original content of `meta.properties`.
    pub old_meta: String,
    /// That content with a directory ID, which ZooKeeper mode did not need.
    pub new_meta: String,
    /// The partitions in the directory; empty for a metadata-only directory.
    pub inventory: Inventory,
}

/// All directories of a node.
pub struct NodeDirectories {
    /// The node ID.
    pub node: NodeId,
    /// The cluster ID.
    pub cluster: ClusterId,
    /// The directories, in configuration order.
    pub all: Vec<NodeDirectory>,
    /// Locks that exclude other processes, including Kafka.
    _locks: Vec<Box<dyn DirLock>>,
}

impl NodeDirectories {
    /// Returns the logs in all directories.
    pub fn replicas(&self) -> impl Iterator<Item = (&TopicPartition, &ReplicaInventory)> {
        self.all.iter().flat_map(|dir| &dir.inventory.replicas)
    }
}

/// An error while inspecting or preparing a node's directories.
#[derive(Debug, thiserror::Error)]
pub enum DirectoriesError {
    /// A directory cannot be read.
    #[error("cannot read {}: {source}; check log.dirs in the configuration file, that the disk is mounted, and that this user may read it", .path.display())]
    Io {
        /// The affected path.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// A file cannot be written.
    #[error("cannot write {}: {source}", .path.display())]
    Write {
        /// The affected path.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The directories' identity does not match the configuration.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Neither the configuration nor the directories have a node ID.
    #[error("{}: there is no node.id, and {} has none either; add the node's previous ID", .file.display(), .meta.display())]
    NoId {
        /// The configuration file.
        file: PathBuf,
        /// The `meta.properties` that was also checked.
        meta: PathBuf,
    },
}

/// Locks the directories of `node` and takes their inventory. `generate_id` supplies IDs for directories
/// without one.
pub fn lock_and_inspect(
    disk: &dyn Disk,
    node: &KafkaNode,
    generate_id: &mut dyn FnMut() -> DirectoryId,
) -> Result<NodeDirectories, DirectoriesError> {
    let dirs = node.all_dirs();
    let mut texts = Vec::new();
    for dir in &dirs {
        let path = dir.join(META_PROPERTIES);
        let bytes = read_file(disk, &path, META_BYTES_MAX);
        let bytes = bytes.map_err(|source| DirectoriesError::Io { path: path.clone(), source })?;
        texts.push(String::from_utf8_lossy(&bytes).into_owned());
    }
    // Lock before reading anything else, because a running broker still writes.
    let locks = identity::lock(disk, &dirs)?;
    let mut metas = Vec::new();
    let mut all = Vec::new();
    for (dir, old_meta) in dirs.iter().zip(texts) {
        let new_meta = with_directory_id(&old_meta, generate_id);
        let path = dir.join(META_PROPERTIES);
        let meta = MetaProperties::from_text(&new_meta)
            .map_err(|reason| IdentityError::Unreadable { path, reason })?;
        metas.push((dir.clone(), meta));
        let holds_partitions = node.is_broker && node.log_dirs.contains(dir);
        let inventory =
            if holds_partitions { inventory::scan_log_dir(disk, dir) } else { Ok(Inventory::default()) };
        let inventory = inventory.map_err(|source| DirectoriesError::Io { path: dir.clone(), source })?;
        all.push(NodeDirectory { path: dir.clone(), old_meta, new_meta, inventory });
    }
    let stored_id = metas.first().map(|(_, meta)| meta.node);
    let id = node.id.or(stored_id).ok_or_else(|| DirectoriesError::NoId {
        file: node.file.clone(),
        meta: dirs.first().map(|dir| dir.join(META_PROPERTIES)).unwrap_or_default(),
    })?;
    let cluster = identity::check_properties(&metas, id)?;
    Ok(NodeDirectories { node: id, cluster, all, _locks: locks })
}

/// Takes the inventory of broker `id`, which may be running. Returns `None` if a log directory is unreadable.
pub fn inspect_unlocked(
    disk: &dyn Disk,
    id: NodeId,
    node: &KafkaNode,
    cluster: &ClusterId,
) -> Option<NodeDirectories> {
    let inspect = |dir: &PathBuf| {
        let inventory = inventory::scan_log_dir(disk, dir).ok()?;
        Some(NodeDirectory { path: dir.clone(), old_meta: String::new(), new_meta: String::new(), inventory })
    };
    let all = node.log_dirs.iter().map(inspect).collect::<Option<_>>()?;
    Some(NodeDirectories { node: id, cluster: cluster.clone(), all, _locks: Vec::new() })
}

/// Adds a directory ID to the `meta.properties` of a ZooKeeper-mode broker. The rest is unchanged, so that
/// such a broker can still read it.
fn with_directory_id(text: &str, generate_id: &mut dyn FnMut() -> DirectoryId) -> String {
    let has = |key: &str| {
        Properties::parse(META_PROPERTIES, text.as_bytes()).is_ok_and(|fields| fields.get(key).is_some())
    };
    if has("directory.id") || !has("broker.id") {
        return text.to_owned();
    }
    let end = if text.ends_with('\n') { "" } else { "\n" };
    let version = if has("version") { "" } else { "version=0\n" };
    format!("{text}{end}{version}directory.id={}\n", generate_id())
}

/// Returns the first log directory, which contains the node's journal.
pub fn journal_dir(node: &KafkaNode) -> &Path {
    node.log_dirs.first().unwrap_or(&node.metadata_dir)
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use disk::Disk;
    use disk::{MemDisk, write_atomically};
    use model::Uuid;

    use super::lock_and_inspect;
    use crate::node::KafkaNode;

    /// Inspects a broker with these `meta.properties` in `/d0`, `/d1` and so on, and checks the outcome.
    fn check(file: &str, metas: &[&str], outcome: &str) {
        let disk = MemDisk::new();
        let dirs: Vec<String> = (0..metas.len()).map(|at| format!("/d{at}")).collect();
        for (dir, text) in dirs.iter().zip(metas) {
            disk.create_dir_all(Path::new(dir)).expect("no fault");
            write_atomically(&disk, &PathBuf::from(dir).join("meta.properties"), text.as_bytes())
                .expect("no fault");
        }
        let text = format!("{file}\nlog.dirs={}", dirs.join(","));
        let node =
            KafkaNode::from_bytes(Path::new("/e/s.properties"), text.into_bytes()).expect("a valid file");
        let mut next_id = 500;
        let mut generate_id = || {
            next_id += 1;
            Uuid::from_u128(next_id)
        };
        let output = lock_and_inspect(&disk, &node, &mut generate_id).map_or_else(
            |error| error.to_string(),
            |found| {
                let metas: Vec<&str> = found.all.iter().map(|dir| dir.new_meta.as_str()).collect();
                format!("{} of {}: {}", found.node, found.cluster, metas.join("|"))
            },
        );
        assert!(output.contains(outcome), "{output}");
    }

    #[test]
    fn a_brokers_directory_gets_an_id_and_keeps_the_rest() {
        let id = Uuid::from_u128(501);
        let old = "version=0\nbroker.id=3\ncluster.id=abc\n";
        check("", &[old], &format!("3 of abc: {old}directory.id={id}\n"));
        check(
            "broker.id=3",
            &["broker.id=3\ncluster.id=abc"],
            &format!("abc\nversion=0\ndirectory.id={id}\n"),
        );
        let new = format!("version=1\nnode.id=3\ncluster.id=abc\ndirectory.id={id}\n");
        check("node.id=3", &[&new], &format!("3 of abc: {new}"));
    }

    #[test]
    fn directories_of_another_node_or_cluster_are_rejected() {
        let meta = |id: i32, cluster: &str| format!("version=0\nbroker.id={id}\ncluster.id={cluster}\n");
        check("broker.id=4", &[&meta(3, "abc")], "/d0/meta.properties belongs to node 3, but node.id is 4");
        check("", &[&meta(3, "abc"), &meta(3, "xyz")], "belongs to cluster xyz, but /d0/meta.properties");
    }
}
