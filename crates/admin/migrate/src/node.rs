//! A node of the Kafka cluster, as described by its `server.properties`.
//!
//! The file is parsed leniently, so that one preflight check can report all settings with which Kastle would refuse
//! to start. Only the settings that the migration itself uses must be valid.

use std::path::{Path, PathBuf};

use config::{Problem, Properties, SyntaxError};
use disk::{Disk, read_file};
use log::LocalHost;
use model::NodeId;

use crate::rewrite::{PropertyChange, rewrite};

/// The key that lists the keys whose findings the operator accepts. Only the migration reads it.
pub(crate) const ACCEPTED_CONFIGS: &str = "migration.accepted.configs";
/// Kafka's default log directory.
const LOG_DIR_DEFAULT: &str = "/tmp/kafka-logs";
/// The size limit of `server.properties`.
const BYTES_MAX: u64 = 64 << 20;
/// The keys that the migration itself reads, besides those that start with `zookeeper.` or
/// `password.encoder.`.
const NEEDED: [&str; 11] = [
    "node.id",
    "broker.id",
    "process.roles",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "listeners",
    "advertised.listeners",
    "listener.security.protocol.map",
    "inter.broker.listener.name",
    "controller.quorum.voters",
];

/// The configuration of one Kafka node.
#[derive(Clone, Debug)]
pub struct KafkaNode {
    /// The path of its `server.properties`.
    pub file: PathBuf,
    /// The content of that file.
    pub bytes: Vec<u8>,
    /// The parsed content.
    pub properties: Properties,
    /// The node ID. `None` if ZooKeeper generated it, in which case it is in the directories.
    pub id: Option<NodeId>,
    /// Whether it hosts partitions.
    pub is_broker: bool,
    /// Whether it is a KRaft controller.
    pub is_controller: bool,
    /// The log directories.
    pub log_dirs: Vec<PathBuf>,
    /// The metadata log directory.
    pub metadata_dir: PathBuf,
}

/// A node with its resolved ID.
pub type NodeWithId<'a> = (NodeId, &'a KafkaNode);

/// An error while reading a node's configuration file.
#[derive(Debug, thiserror::Error)]
pub enum KafkaNodeError {
    /// The file cannot be read.
    #[error("{}: {source}; pass a server.properties file that this user can read", .file.display())]
    Io {
        /// The file.
        file: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The file is not a valid properties file.
    #[error(transparent)]
    Syntax(#[from] SyntaxError),
    /// A value that the migration needs cannot be resolved.
    #[error("{0}")]
    Unresolved(Box<Problem>),
    /// A value is invalid.
    #[error("{}: {key} is '{found}', expected {expected}", .file.display())]
    Value {
        /// The file.
        file: PathBuf,
        /// The key.
        key: &'static str,
        /// Its value.
        found: String,
        /// A description of the valid values.
        expected: &'static str,
    },
}

impl KafkaNode {
    /// Reads a node's `server.properties`.
    pub fn read(disk: &dyn Disk, file: &Path) -> Result<Self, KafkaNodeError> {
        let bytes = read_file(disk, file, BYTES_MAX)
            .map_err(|source| KafkaNodeError::Io { file: file.to_owned(), source })?;
        Self::from_bytes(file, bytes)
    }

    /// Parses the content of a configuration file.
    pub fn from_bytes(file: &Path, bytes: Vec<u8>) -> Result<Self, KafkaNodeError> {
        let mut properties = Properties::parse(&file.display().to_string(), &bytes)?;
        config::settle_directories(&mut properties, Path::exists)
            .map_err(|problem| KafkaNodeError::Unresolved(Box::new(problem)))?;
        let problems = config::resolve(&mut properties, &LocalHost);
        if let Some(problem) = problems.into_iter().find(|problem| is_needed(&problem.key)) {
            return Err(KafkaNodeError::Unresolved(Box::new(problem)));
        }
        let value =
            |key: &str| properties.get(key).map(|entry| entry.value.trim()).filter(|it| !it.is_empty());
        let roles = list(value("process.roles").unwrap_or("broker"));
        let has_role = |role: &str| roles.iter().any(|it| it == role);
        let dirs = value("log.dirs").or(value("log.dir")).unwrap_or(LOG_DIR_DEFAULT);
        let log_dirs: Vec<PathBuf> = list(dirs).into_iter().map(PathBuf::from).collect();
        let metadata_dir = value("metadata.log.dir").map(PathBuf::from).or(log_dirs.first().cloned());
        let (id, is_broker, is_controller) =
            (read_id(file, &properties)?, has_role("broker"), has_role("controller"));
        Ok(Self {
            file: file.to_owned(),
            id,
            is_broker,
            is_controller,
            metadata_dir: metadata_dir.unwrap_or_else(|| LOG_DIR_DEFAULT.into()),
            log_dirs,
            bytes,
            properties,
        })
    }

    /// Returns the node as it is configured after `changes`, which must not move its directories.
    pub fn with_changes(&self, changes: &[PropertyChange]) -> Self {
        let bytes = rewrite(&self.bytes, "", changes);
        // A changed value that cannot be resolved is reported by the startup checks.
        Self::from_bytes(&self.file, bytes.clone()).unwrap_or_else(|_| Self { bytes, ..self.clone() })
    }

    /// Returns the value of `key`, unless it is missing or empty.
    pub fn value(&self, key: &str) -> Option<&str> {
        self.properties.get(key).map(|entry| entry.value.trim()).filter(|value| !value.is_empty())
    }

    /// Returns a value with its config provider placeholders, for copying into the new file.
    pub fn raw_value(&self, key: &str) -> Option<&str> {
        self.properties.get(key).map(|entry| entry.written().trim()).filter(|value| !value.is_empty())
    }

    /// Returns the comma-separated items of `key`.
    pub fn list(&self, key: &str) -> Vec<String> {
        list(self.value(key).unwrap_or_default())
    }

    /// Whether the operator accepts that Kastle treats `key` differently than Kafka did.
    pub fn accepts(&self, key: &str) -> bool {
        self.list(ACCEPTED_CONFIGS).iter().any(|accepted| accepted == key)
    }

    /// Whether the node is the copy of a trial, whose file still names the real ZooKeeper.
    pub fn is_trial(&self) -> bool {
        let is_copy = |dir: &PathBuf| dir.extension().is_some_and(|extension| extension == "trial");
        self.log_dirs.iter().all(is_copy) && self.file.to_string_lossy().contains(".trial.")
    }

    /// Whether the node runs in ZooKeeper mode.
    pub fn is_zookeeper_mode(&self) -> bool {
        self.value("process.roles").is_none()
    }

    /// Returns all log and metadata directories, without duplicates.
    pub fn all_dirs(&self) -> Vec<PathBuf> {
        let mut dirs = self.log_dirs.clone();
        if !dirs.contains(&self.metadata_dir) {
            dirs.push(self.metadata_dir.clone());
        }
        dirs
    }

    /// Returns the path of the new configuration file: `NAME.kastle.properties`, next to the old one.
    pub fn new_file(&self) -> PathBuf {
        let name = self.file.file_name().unwrap_or_default().to_string_lossy();
        let stem = name.strip_suffix(".properties").unwrap_or(&name);
        self.file.with_file_name(format!("{stem}.kastle.properties"))
    }
}

fn is_needed(key: &str) -> bool {
    NEEDED.contains(&key) || key.starts_with("zookeeper.") || key.starts_with("password.encoder.")
}

fn list(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|part| !part.is_empty()).map(str::to_owned).collect()
}

fn read_id(file: &Path, properties: &Properties) -> Result<Option<NodeId>, KafkaNodeError> {
    for key in ["node.id", "broker.id"] {
        let Some(entry) = properties.get(key) else { continue };
        match entry.value.trim().parse::<i32>() {
            // Kafka's value for an ID that ZooKeeper generates.
            Ok(-1) => {}
            Ok(id) if id >= 0 => return Ok(Some(NodeId::new(id))),
            _ => {
                let (file, found) = (file.to_owned(), entry.written().trim().to_owned());
                return Err(KafkaNodeError::Value { file, key, found, expected: "a non-negative integer" });
            }
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::KafkaNode;

    fn check(text: &str, outcome: &str) {
        let node = KafkaNode::from_bytes(Path::new("/etc/kafka/server.properties"), text.as_bytes().to_vec());
        let output = node.map_or_else(
            |error| error.to_string(),
            |node| {
                let id = node.id.map_or("-".to_owned(), |id| id.to_string());
                let roles = (node.is_broker, node.is_controller);
                format!("{id} {roles:?} {:?} {}", node.log_dirs, node.metadata_dir.display())
            },
        );
        assert_eq!(output, outcome, "{text}");
    }

    #[test]
    fn a_file_is_read_as_kafka_reads_it() {
        check("broker.id=3\nlog.dirs=/a, /b\nzookeeper.connect=z", r#"3 (true, false) ["/a", "/b"] /a"#);
        check("zookeeper.connect=z", r#"- (true, false) ["/tmp/kafka-logs"] /tmp/kafka-logs"#);
        check("broker.id=-1\nlog.dir=/x", r#"- (true, false) ["/x"] /x"#);
        check(
            "node.id=1\nprocess.roles=broker,controller\nlog.dirs=/a\nmetadata.log.dir=/m",
            r#"1 (true, true) ["/a"] /m"#,
        );
        check("node.id=x", "/etc/kafka/server.properties: node.id is 'x', expected a non-negative integer");
    }

    #[test]
    fn new_file_is_next_to_the_old_one() {
        for (old, new) in
            [("a.properties", "a.kastle.properties"), ("server.conf", "server.conf.kastle.properties")]
        {
            let node = KafkaNode::from_bytes(&Path::new("/e").join(old), Vec::new()).expect("an empty file");
            assert_eq!(node.new_file(), Path::new("/e").join(new));
        }
    }
}
