//! The imported metadata of a cluster, which is distributed to every migrated node.
//!
//! If all nodes are on one machine, it stays in memory. Otherwise it is transferred as a file: a JSON header
//! line, one line per record in Kafka's encoding and base64, and a last line with the record count.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use disk::{Disk, read_file, write_atomically};
use metadata::{Image, MetadataDelta};
use model::{ClusterId, DirectoryId, LeaderEpoch, NodeId, Offset, Timestamp};
use quorum::{Endpoint, Voter, Voters};
use record_schemas::metadata::MetadataRecord;
use serde_json::{Value, json};

use crate::journal::SourceMode;
use crate::rewrite::PropertyChange;

const VERSION: i64 = 1;
/// The file size limit. A million partitions take about 200 MB.
const BYTES_MAX: u64 = 2 << 30;

/// A cluster's metadata, and the configuration changes for its nodes.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterImport {
    /// The cluster ID.
    pub cluster: ClusterId,
    /// The mode in which Kafka ran.
    pub origin: SourceMode,
    /// The metadata.
    pub image: Image,
    /// The feature levels under Kafka. The image may have lower ones.
    pub levels: BTreeMap<String, i16>,
    /// The epoch of its last record.
    pub epoch: LeaderEpoch,
    /// The log end offset.
    pub end: Offset,
    /// The timestamp of the last record.
    pub timestamp: Timestamp,
    /// The voters of the new quorum.
    pub voters: Voters,
    /// The controllers whose logs were read; empty for ZooKeeper.
    pub read: BTreeSet<NodeId>,
    /// The changes to each node's configuration file.
    pub changes: BTreeMap<NodeId, Vec<PropertyChange>>,
}

/// An error while reading, writing or combining imports.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// An IO error.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The file is not a complete import.
    #[error("{path} was not written by `kastle migrate import`, or is incomplete: {cause}")]
    Malformed {
        /// The file.
        path: String,
        /// The cause.
        cause: String,
    },
    /// The imports belong to different clusters.
    #[error("the imports belong to different clusters, {0} and {1}; pass the imports of one cluster")]
    ClusterMismatch(ClusterId, ClusterId),
    /// Some controllers were not read, and may have more committed records.
    #[error(
        "the metadata logs of the controllers {0} were not read; pass their configuration files with \
         --config, or their imports with --from; a minority that is gone for good can be named with --dead-brokers"
    )]
    MissingControllers(String),
    /// No port is available for a new controller listener.
    #[error(
        "no port above {1} is free for the controller listener of node {0}; give its inter-broker listener a lower port"
    )]
    NoFreePort(NodeId, u16),
    /// The records are inconsistent.
    #[error("the cluster's metadata is inconsistent: {0}")]
    Replay(String),
}

impl ClusterImport {
    /// Selects the most recent import. All controllers must have been read, which guarantees that it has
    /// every committed record.
    pub fn latest(imports: Vec<Self>) -> Result<Self, ImportError> {
        let read: BTreeSet<NodeId> = imports.iter().flat_map(|import| import.read.iter().copied()).collect();
        let clusters: Vec<&ClusterId> = imports.iter().map(|import| &import.cluster).collect();
        if let Some(other) = clusters.iter().find(|cluster| **cluster != clusters[0]) {
            return Err(ImportError::ClusterMismatch(clusters[0].clone(), (*other).clone()));
        }
        let latest = imports.into_iter().max_by_key(|import| (import.epoch, import.end));
        let latest = latest.expect("the caller passes at least one import");
        let missing =
            latest.voters.0.keys().filter(|id| latest.origin == SourceMode::Kraft && !read.contains(id));
        let missing: Vec<String> = missing.map(NodeId::to_string).collect();
        if !missing.is_empty() {
            return Err(ImportError::MissingControllers(missing.join(", ")));
        }
        Ok(Self { read, ..latest })
    }

    /// Writes the import to a file.
    pub fn write(&self, disk: &dyn Disk, path: &Path) -> Result<(), ImportError> {
        let mut text = format!("{}\n", self.header());
        let level = self.image.metadata_version().level();
        let records = self.image.to_records();
        for record in &records {
            let mut value = Vec::new();
            record.to_value(level, &mut value).map_err(|error| ImportError::Replay(error.to_string()))?;
            BASE64.encode_string(&value, &mut text);
            text.push('\n');
        }
        writeln!(text, "{}", json!({"records": records.len()})).expect("writing to a String cannot fail");
        write_atomically(disk, path, text.as_bytes()).map_err(io(path))
    }

    /// Reads a file that [`ClusterImport::write`] wrote.
    pub fn read(disk: &dyn Disk, path: &Path) -> Result<Self, ImportError> {
        let bytes = read_file(disk, path, BYTES_MAX).map_err(io(path))?;
        let text = String::from_utf8_lossy(&bytes);
        let malformed = |cause: &str| {
            let (path, cause) = (path.display().to_string(), cause.to_owned());
            ImportError::Malformed { path, cause }
        };
        let mut lines = text.lines();
        let header: Value = serde_json::from_str(lines.next().unwrap_or_default())
            .map_err(|_| malformed("its first line is not JSON"))?;
        let end: Value = serde_json::from_str(lines.next_back().unwrap_or_default()).unwrap_or_default();
        let (mut image, mut changes, mut count) = (Image::default(), MetadataDelta::default(), 0);
        for line in lines {
            let value = BASE64.decode(line).map_err(|_| malformed("a record is not base64"))?;
            let record = MetadataRecord::from_value(&value).map_err(|error| malformed(&error.to_string()))?;
            let replayed = image.replay(Offset::ZERO, &record, &mut changes);
            replayed.map_err(|error| ImportError::Replay(error.to_string()))?;
            count += 1;
        }
        if end["records"].as_i64() != Some(count) {
            return Err(malformed("its last line does not match the number of records"));
        }
        Self::from_header(&header, image)
            .map_err(|field| malformed(&format!("'{field}' is missing or invalid")))
    }

    fn header(&self) -> Value {
        let zookeeper = match &self.origin {
            SourceMode::Kraft => None,
            SourceMode::ZooKeeper(connect) => Some(connect),
        };
        let endpoint = |it: &Endpoint| json!({"listener": it.listener, "host": it.host, "port": it.port});
        let voter = |(id, voter): (&NodeId, &Voter)| {
            let endpoints: Vec<Value> = voter.endpoints.iter().map(endpoint).collect();
            json!({"id": id.get(), "directory": voter.directory.to_string(), "endpoints": endpoints})
        };
        let change = |it: &PropertyChange| json!({"key": it.key, "value": it.value, "why": it.reason});
        let node = |(id, changes): (&NodeId, &Vec<PropertyChange>)| json!({"id": id.get(), "changes": changes.iter().map(change).collect::<Vec<_>>()});
        json!({
            "version": VERSION,
            "cluster": self.cluster.as_str(),
            "zookeeper": zookeeper,
            "epoch": self.epoch.get(),
            "end": self.end.get(),
            "timestamp": self.timestamp.get(),
            "levels": self.levels,
            "voters": self.voters.0.iter().map(voter).collect::<Vec<_>>(),
            "read": self.read.iter().map(|id| id.get()).collect::<Vec<_>>(),
            "nodes": self.changes.iter().map(node).collect::<Vec<_>>(),
        })
    }

    /// Parses the header. The error is the name of the invalid field.
    fn from_header(header: &Value, image: Image) -> Result<Self, &'static str> {
        if header["version"].as_i64() != Some(VERSION) {
            return Err("version");
        }
        let list = |field: &'static str| header[field].as_array().ok_or(field);
        let node = |value: &Value| NodeId::from_wire(value.as_i64()?.try_into().ok()?);
        let origin = match &header["zookeeper"] {
            Value::Null => SourceMode::Kraft,
            connect => SourceMode::ZooKeeper(connect.as_str().ok_or("zookeeper")?.to_owned()),
        };
        let endpoint = |it: &Value| {
            let (listener, host) = (it["listener"].as_str()?.to_owned(), it["host"].as_str()?.to_owned());
            Some(Endpoint { listener, host, port: it["port"].as_u64()?.try_into().ok()? })
        };
        let voter = |it: &Value| {
            let directory: DirectoryId = it["directory"].as_str()?.parse().ok()?;
            let endpoints = it["endpoints"].as_array()?.iter().map(endpoint).collect::<Option<_>>()?;
            Some((node(&it["id"])?, Voter { directory, endpoints }))
        };
        let change = |it: &Value| {
            let value = it["value"].as_str().map(str::to_owned);
            Some(PropertyChange {
                key: it["key"].as_str()?.to_owned(),
                value,
                reason: it["why"].as_str()?.to_owned(),
            })
        };
        let changed = |it: &Value| {
            Some((node(&it["id"])?, it["changes"].as_array()?.iter().map(change).collect::<Option<_>>()?))
        };
        let levels = header["levels"].as_object().ok_or("levels")?.iter();
        let levels = levels.map(|(name, level)| Some((name.clone(), level.as_i64()?.try_into().ok()?)));
        let epoch = header["epoch"].as_i64().and_then(|epoch| LeaderEpoch::from_wire(epoch.try_into().ok()?));
        Ok(Self {
            cluster: header["cluster"].as_str().and_then(|id| id.parse().ok()).ok_or("cluster")?,
            origin,
            image,
            levels: levels.collect::<Option<_>>().ok_or("levels")?,
            epoch: epoch.ok_or("epoch")?,
            end: header["end"].as_i64().and_then(Offset::from_wire).ok_or("end")?,
            timestamp: Timestamp::new(header["timestamp"].as_i64().ok_or("timestamp")?),
            voters: Voters(list("voters")?.iter().map(voter).collect::<Option<_>>().ok_or("voters")?),
            read: list("read")?.iter().map(node).collect::<Option<_>>().ok_or("read")?,
            changes: list("nodes")?.iter().map(changed).collect::<Option<_>>().ok_or("nodes")?,
        })
    }
}

fn io(path: &Path) -> impl FnOnce(std::io::Error) -> ImportError {
    let path = path.display().to_string();
    move |source| ImportError::Io { path, source }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::path::Path;

    use disk::Disk;
    use disk::{Corruption, MemDisk};
    use metadata::{Image, MetadataDelta};
    use model::{LeaderEpoch, NodeId, Offset, Timestamp, Uuid};
    use quorum::Voters;

    use super::ClusterImport;
    use crate::journal::SourceMode;
    use crate::rewrite::PropertyChange;

    const PATH: &str = "/cluster.import";

    fn import(origin: SourceMode, end: i64, read: &[i32]) -> ClusterImport {
        let mut image = Image::default();
        for record in controller::bootstrap::default_records() {
            image.replay(Offset::ZERO, &record, &mut MetadataDelta::default()).expect("the record is valid");
        }
        let changes =
            vec![PropertyChange::set("node.id", "1", "why"), PropertyChange::remove("broker.id", "gone")];
        ClusterImport {
            cluster: Uuid::from_u128(77).into(),
            origin,
            image,
            levels: BTreeMap::from([("metadata.version".to_owned(), 33)]),
            epoch: LeaderEpoch::new(4),
            end: Offset::new(end),
            timestamp: Timestamp::new(9),
            voters: Voters::parse_initial("1@a:1:JEXY6aqzQY-32P5TStzaFg,2@b:1:JEXY6aqzQY-32P5TStzaFh", "C")
                .expect("two"),
            read: read.iter().copied().map(NodeId::new).collect(),
            changes: BTreeMap::from([(NodeId::new(1), changes)]),
        }
    }

    #[test]
    fn import_round_trips_and_any_truncation_is_rejected() {
        let (disk, path) = (MemDisk::new(), Path::new(PATH));
        for origin in [SourceMode::Kraft, SourceMode::ZooKeeper("z:2181/k".to_owned())] {
            let written = import(origin, 12, &[1]);
            written.write(&disk, path).expect("the disk has space");
            assert_eq!(ClusterImport::read(&disk, path).expect("just written"), written);
        }
        // Truncating only the final newline is harmless.
        for at in 0..disk.file_len(path).expect("just written") - 1 {
            let corrupted = disk.deep_copy();
            Corruption::Truncate(at).apply(&corrupted, path);
            let error = ClusterImport::read(&corrupted, path).expect_err("the file is truncated").to_string();
            assert!(error.contains(PATH), "truncated at {at}: {error}");
        }
    }

    #[test]
    fn only_a_minority_of_the_controllers_may_be_dead() {
        let can_migrate = |read: &[i32], dead: &[i32]| {
            let mut import = import(SourceMode::Kraft, 5, read);
            import.voters.0.insert(NodeId::new(3), quorum::Voter::default());
            let ids = dead.iter().copied().map(NodeId::new).collect();
            crate::DeadBrokers { ids, accepts_data_loss: true }.excuse_controllers(&mut import);
            ClusterImport::latest(vec![import]).is_ok()
        };
        assert!(can_migrate(&[1, 2], &[3]));
        assert!(!can_migrate(&[1], &[3]) && !can_migrate(&[1], &[2, 3]));
    }

    #[test]
    fn latest_import_is_selected_once_all_controllers_were_read() {
        let latest = |imports: &[(i64, &[i32])]| {
            let imports = imports.iter().map(|(end, read)| import(SourceMode::Kraft, *end, read)).collect();
            ClusterImport::latest(imports)
                .map_or_else(|error| error.to_string(), |import| import.end.to_string())
        };
        assert_eq!(latest(&[(5, &[1]), (7, &[2])]), "7");
        assert!(latest(&[(5, &[1])]).contains("controllers 2 were not read"));
        let from_zookeeper = import(SourceMode::ZooKeeper("z".to_owned()), 3, &[]);
        assert_eq!(
            ClusterImport::latest(vec![from_zookeeper]).map(|it| it.read).expect("no log to read"),
            BTreeSet::new()
        );
    }

    #[test]
    fn a_tiered_topic_blocks_the_import_in_any_spelling_of_true() {
        use record_schemas::metadata::ConfigRecord;

        for (value, is_blocked) in [("true", true), ("True", true), (" TRUE ", true), ("false", false)] {
            let mut import = import(SourceMode::Kraft, 1, &[]);
            let record = ConfigRecord {
                resource_type: metadata::ResourceKind::TOPIC.0,
                resource_name: "t".to_owned(),
                name: model::TIERED_KEY.to_owned(),
                value: Some(value.to_owned()),
            };
            import.image.replay(import.end, &record.into(), &mut Default::default()).expect("a valid record");
            let findings = crate::kraft::check_import(&import);
            assert_eq!(findings.iter().any(|it| it.subject == "topic t"), is_blocked, "{value}");
        }
    }
}
