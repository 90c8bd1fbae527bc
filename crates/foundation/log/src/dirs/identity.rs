//! Reads and validates `meta.properties`, which ties a log directory to a cluster and a node.
//!
//! `kastle storage format` writes the file in every log directory. The files must agree with each other and
//! with the configuration, or the node would serve another node's data as its own. This check runs before any
//! other file is accessed.

use std::fmt::Write;
use std::io;
use std::path::{Path, PathBuf};

use config_types::Properties;
use disk::{DirLock, Disk};
use model::{ClusterId, DirectoryId, NodeId};

/// The name of the file in each log directory.
pub const META_PROPERTIES: &str = "meta.properties";
/// The file has only a few short lines. Anything larger is not a `meta.properties` file.
const BYTES_MAX: u64 = 64 << 10;
/// The lock file, held while a process uses the directory.
pub const LOCK: &str = ".lock";
/// The version written by KRaft clusters.
const VERSION: &str = "1";
/// The version written by ZooKeeper-mode brokers. Migration preserves it so that a rollback is possible.
const ZOOKEEPER_VERSION: &str = "0";

/// The contents of `meta.properties`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// The `cluster.id`.
    pub cluster: ClusterId,
    /// The `node.id`.
    pub node: NodeId,
    /// The `directory.id`.
    pub directory: DirectoryId,
}

/// The validated identity of a node and its log directories.
pub struct NodeIdentity {
    /// The cluster id.
    pub cluster: ClusterId,
    /// The usable directories, in configuration order.
    pub directories: Vec<(PathBuf, DirectoryId)>,
    /// The directory locks, held until dropped.
    pub locks: Vec<(PathBuf, Box<dyn DirLock>)>,
    /// The offline directories, each with its error.
    pub offline: Vec<(PathBuf, IdentityError)>,
}

/// The reason a node cannot use a log directory.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The directory has no `meta.properties`.
    #[error("{} is missing: the directory is not formatted, or its disk is not mounted; mount it or correct the path, or if it is new, run `kastle storage format -t CLUSTER-ID -c FILE --ignore-formatted` with the cluster.id of the other directories (for a new cluster, `kastle storage random-uuid` prints one)", .0.display())]
    Unformatted(PathBuf),
    /// The file cannot be read or parsed.
    #[error("cannot read {}: {reason}; it is written by `kastle storage format` and must contain version, \
         cluster.id, node.id and directory.id", .path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// The directory belongs to another node.
    #[error("{} belongs to node {found}, but node.id is {expected}; point log.dirs at this node's own directories, or correct node.id", .path.display())]
    NodeIdMismatch {
        /// The file.
        path: PathBuf,
        /// The node id in the file.
        found: NodeId,
        /// The configured node id.
        expected: NodeId,
    },
    /// Two directories belong to different clusters.
    #[error("{} belongs to cluster {found}, but {} belongs to cluster {expected}; all directories of a node \
         must belong to the same cluster", .path.display(), .first.display())]
    ClusterIdMismatch {
        /// The file.
        path: PathBuf,
        /// The cluster id in the file.
        found: ClusterId,
        /// The file that it was compared with.
        first: PathBuf,
        /// The cluster id in that file.
        expected: ClusterId,
    },
    /// Two directories have the same id, so one is a copy of the other.
    #[error("{} and {} both have directory.id {id}; one is a copy of the other, so list only the one that the node \
         last used in log.dirs", .path.display(), .first.display())]
    DuplicateDirectoryId {
        /// The file.
        path: PathBuf,
        /// The other file with the same id.
        first: PathBuf,
        /// The duplicate id.
        id: DirectoryId,
    },
    /// Another process holds the lock.
    #[error("cannot lock {}: another process uses the directory; stop it, or point log.dirs elsewhere", .0.display())]
    Locked(PathBuf),
    /// The lock file cannot be created.
    #[error("cannot lock {}: {source}; check that the disk is healthy and writable", .path.display())]
    Unusable {
        /// The lock file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// No directory is configured.
    #[error("log.dirs is empty; configure at least one directory")]
    NoDirectory,
}

impl IdentityError {
    /// Whether a disk failure could be the cause, as opposed to a configuration error.
    fn is_disk_failure(&self) -> bool {
        matches!(self, Self::Unformatted(_) | Self::Unreadable { .. } | Self::Unusable { .. })
    }
}

impl MetaProperties {
    /// Serializes the properties.
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        let (node, directory) = (self.node, self.directory);
        let cluster = config_types::escape_value(self.cluster.as_str());
        // Same key order as Kafka.
        write!(
            text,
            "#\nnode.id={node}\ndirectory.id={directory}\nversion={VERSION}\ncluster.id={cluster}\n"
        )
        .expect("writing to a String cannot fail");
        text
    }

    /// Parses the contents of the file.
    pub fn from_text(text: &str) -> Result<Self, String> {
        let fields =
            Properties::parse(META_PROPERTIES, text.as_bytes()).map_err(|error| error.to_string())?;
        let field = |key: &str| {
            let entry = fields.get(key).ok_or_else(|| format!("{key} is missing"))?;
            Ok::<&str, String>(&entry.value)
        };
        let node = match field("version")? {
            VERSION => field("node.id")?,
            ZOOKEEPER_VERSION if fields.get("directory.id").is_none() => {
                return Err(
                    "it was written by a ZooKeeper-mode broker; use `kastle migrate` to migrate the cluster"
                        .to_owned(),
                );
            }
            ZOOKEEPER_VERSION => field("broker.id")?,
            other => return Err(format!("version is {other}, expected {VERSION}")),
        };
        let number = node.parse().ok().and_then(NodeId::from_wire);
        Ok(Self {
            cluster: field("cluster.id")?.parse().map_err(|error| format!("cluster.id: {error}"))?,
            node: number
                .ok_or_else(|| format!("node.id is {node}, expected a number that is 0 or greater"))?,
            directory: field("directory.id")?.parse().map_err(|error| format!("directory.id: {error}"))?,
        })
    }

    /// Reads the file in `dir`. Returns `None` if it does not exist.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, IdentityError> {
        let path = dir.join(META_PROPERTIES);
        let unreadable = |reason: String| IdentityError::Unreadable { path: path.clone(), reason };
        let bytes = match disk::read_file(disk, &path, BYTES_MAX) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(unreadable(error.to_string())),
        };
        let text = String::from_utf8(bytes).map_err(|_| unreadable("it is not valid UTF-8".to_owned()))?;
        Self::from_text(&text).map(Some).map_err(unreadable)
    }
}

/// Checks that all `dirs` belong to `node` and to one cluster, and locks them.
///
/// A failed directory is reported as offline, unless it is `metadata_dir`. A directory that belongs to
/// another node or is in use is a configuration error.
pub fn check(
    disk: &dyn Disk,
    dirs: &[PathBuf],
    metadata_dir: &Path,
    node: NodeId,
) -> Result<NodeIdentity, IdentityError> {
    let (mut seen, mut offline): (Vec<(PathBuf, MetaProperties)>, Vec<_>) = Default::default();
    let (mut directories, mut locks) = (Vec::new(), Vec::new());
    for dir in dirs {
        let path = dir.join(META_PROPERTIES);
        let properties = MetaProperties::read(disk, dir)
            .and_then(|properties| properties.ok_or(IdentityError::Unformatted(path.clone())));
        let usable = properties.and_then(|properties| {
            check_consistent(&path, &properties, node, &seen)?;
            Ok((lock_one(disk, dir)?, properties))
        });
        match usable {
            Ok((lock, properties)) => {
                locks.push((dir.clone(), lock));
                directories.push((dir.clone(), properties.directory));
                seen.push((dir.clone(), properties));
            }
            Err(error) if error.is_disk_failure() && dir != metadata_dir => {
                offline.push((dir.clone(), error))
            }
            Err(error) => return Err(error),
        }
    }
    let cluster = seen.first().ok_or(IdentityError::NoDirectory)?.1.cluster.clone();
    Ok(NodeIdentity { cluster, directories, locks, offline })
}

/// Checks that the given properties all belong to `node` and to one cluster, and returns the cluster id.
pub fn check_properties(
    properties: &[(PathBuf, MetaProperties)],
    node: NodeId,
) -> Result<ClusterId, IdentityError> {
    for (index, (dir, meta)) in properties.iter().enumerate() {
        check_consistent(&dir.join(META_PROPERTIES), meta, node, &properties[..index])?;
    }
    Ok(properties.first().ok_or(IdentityError::NoDirectory)?.1.cluster.clone())
}

/// Locks `dirs` against other processes until the locks are dropped.
pub fn lock(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<Vec<Box<dyn DirLock>>, IdentityError> {
    dirs.iter().map(|dir| lock_one(disk, dir)).collect()
}

fn lock_one(disk: &dyn Disk, dir: &Path) -> Result<Box<dyn DirLock>, IdentityError> {
    let path = dir.join(LOCK);
    disk.lock(&path).map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => IdentityError::Locked(path),
        _ => IdentityError::Unusable { path, source },
    })
}

fn check_consistent(
    path: &Path,
    found: &MetaProperties,
    node: NodeId,
    seen: &[(PathBuf, MetaProperties)],
) -> Result<(), IdentityError> {
    let path = path.to_owned();
    if found.node != node {
        return Err(IdentityError::NodeIdMismatch { path, found: found.node, expected: node });
    }
    for (first, earlier) in seen {
        let first = first.join(META_PROPERTIES);
        if earlier.cluster != found.cluster {
            let (found, expected) = (found.cluster.clone(), earlier.cluster.clone());
            return Err(IdentityError::ClusterIdMismatch { path, found, first, expected });
        }
        if earlier.directory == found.directory {
            return Err(IdentityError::DuplicateDirectoryId { path, first, id: found.directory });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use model::{ClusterId, NodeId, Uuid};

    use super::{META_PROPERTIES, MetaProperties, check};
    use disk::Disk;
    use disk::{Corruption, MemDisk, write_atomically};

    const CLUSTER: Uuid = Uuid::from_u128(1_000);

    fn meta(cluster: Uuid, node: i32, directory: u128) -> String {
        let directory = Uuid::from_u128(directory);
        MetaProperties { cluster: cluster.into(), node: NodeId::new(node), directory }.to_text()
    }

    /// Runs the check as node 1 on directories `/d0`, `/d1`, ... with these `meta.properties` contents.
    fn run_check(files: &[&str]) -> String {
        let disk = MemDisk::new();
        let dirs: Vec<PathBuf> =
            (0..files.len()).map(|number| PathBuf::from(format!("/d{number}"))).collect();
        for (dir, text) in dirs.iter().zip(files) {
            disk.create_dir_all(dir).expect("a new directory");
            if !text.is_empty() {
                write_atomically(&disk, &dir.join(META_PROPERTIES), text.as_bytes())
                    .expect("enough disk space");
            }
        }
        match check(&disk, &dirs, &dirs[0], NodeId::new(1)) {
            Ok(identity) => {
                let offline = identity.offline.iter().map(|(_, error)| format!(", {error}"));
                let offline: String = offline.collect();
                format!("cluster {}, {} directories{offline}", identity.cluster, identity.directories.len())
            }
            Err(error) => error.to_string(),
        }
    }

    fn assert_output_contains(files: &[&str], expected: &[&str]) {
        let actual = run_check(files);
        for part in expected {
            assert!(actual.contains(part), "'{actual}' does not contain '{part}'");
        }
    }

    #[test]
    fn directories_of_one_node_and_cluster_are_accepted() {
        let (one, two) = (meta(CLUSTER, 1, 500), meta(CLUSTER, 1, 501));
        assert_output_contains(&[&one, &two], &[&CLUSTER.to_string(), "2 directories"]);
    }

    #[test]
    fn failed_directory_goes_offline_unless_it_holds_the_metadata_log() {
        let (one, three) = (meta(CLUSTER, 1, 500), meta(CLUSTER, 1, 502));
        assert_output_contains(
            &[&one, "", &three],
            &["2 directories, /d1/meta.properties is missing", "not mounted"],
        );
        assert_output_contains(
            &[&one, "version=1\n", &three],
            &["2 directories, cannot read /d1/meta.properties"],
        );
        let actual = run_check(&["", &one, &three]);
        assert!(actual.starts_with("/d0/meta.properties is missing"), "{actual}");
    }

    #[test]
    fn cluster_id_round_trips_with_java_properties_escaping() {
        let cases = [
            ("a b", "cluster.id=a b\n"),
            ("  lead", "cluster.id=\\  lead\n"),
            ("trail ", "cluster.id=trail \n"),
            (r"b\c=d:e#f!é", "cluster.id=b\\\\c\\=d\\:e\\#f\\!é\n"),
        ];
        for (id, line) in cases {
            let cluster: ClusterId = id.parse().expect("any line of text");
            let meta = MetaProperties { cluster, node: NodeId::new(1), directory: Uuid::from_u128(500) };
            let text = meta.to_text();
            assert!(text.ends_with(line), "{text}");
            assert_eq!(MetaProperties::from_text(&text), Ok(meta));
        }
    }

    #[test]
    fn directory_migrated_from_zookeeper_keeps_its_version() {
        let id = Uuid::from_u128(500);
        let text = format!("version=0\nbroker.id=1\ncluster.id={CLUSTER}\ndirectory.id={id}\n");
        assert_output_contains(&[&text], &[&CLUSTER.to_string(), "1 directories"]);
    }

    #[test]
    fn unformatted_directory_error_names_the_format_command() {
        assert_output_contains(&[""], &["/d0/meta.properties", "kastle storage format"]);
    }

    #[test]
    fn mismatched_ids_are_reported_with_both_values() {
        assert_output_contains(&[&meta(CLUSTER, 2, 500)], &["/d0/meta.properties", "node 2", "node.id is 1"]);
        let other = Uuid::from_u128(2_000);
        let files = [meta(CLUSTER, 1, 500), meta(other, 1, 501)];
        let expected = [&other.to_string(), &CLUSTER.to_string()];
        assert_output_contains(&[&files[0], &files[1]], &["/d1/meta.properties", expected[0], expected[1]]);
        let duplicate = meta(CLUSTER, 1, 500);
        assert_output_contains(
            &[&duplicate, &duplicate],
            &["/d0/meta.properties", "/d1/meta.properties", "copy"],
        );
    }

    #[test]
    fn errors_for_a_corrupt_file_contain_its_path() {
        let (disk, dirs) = (MemDisk::new(), [PathBuf::from("/d0")]);
        disk.create_dir_all(&dirs[0]).expect("a new directory");
        let path = dirs[0].join(META_PROPERTIES);
        write_atomically(&disk, &path, meta(CLUSTER, 1, 500).as_bytes()).expect("enough disk space");
        for corruption in Corruption::all(disk.file_len(&path).expect("just written")) {
            let corrupted = disk.deep_copy();
            corruption.apply(&corrupted, &path);
            if let Err(error) = check(&corrupted, &dirs, &dirs[0], NodeId::new(1)) {
                assert!(error.to_string().contains("/d0/meta.properties"), "{corruption:?}: {error}");
            }
        }
    }

    #[test]
    fn invalid_file_is_reported_with_the_reason() {
        assert_output_contains(
            &["version=1\nnode.id=1\n"],
            &["/d0/meta.properties", "cluster.id is missing"],
        );
        assert_output_contains(&["version=0\nbroker.id=1\n"], &["ZooKeeper", "kastle migrate"]);
        let text = meta(CLUSTER, 1, 500).replace("node.id=1", "node.id=x");
        assert_output_contains(&[&text], &["node.id is x, expected a number"]);
    }
}
