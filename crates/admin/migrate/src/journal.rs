//! The migration journal: `kastle-migration.json` in each node's first log directory.
//!
//! It exists from before the first change to a node until the migration is rolled back or finalized. It
//! records the node's progress and everything that a rollback needs. Kafka ignores plain files in its log
//! directories.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use disk::{Disk, read_file, write_atomically};
use model::{ClusterId, NodeId, Offset};
use serde_json::{Value, json};

/// The file's name.
pub const JOURNAL: &str = "kastle-migration.json";
const VERSION: i64 = 1;
/// The size limit. The journal has only a few paths and small files.
const BYTES_MAX: u64 = 16 << 20;

/// The mode in which the Kafka cluster ran.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceMode {
    /// KRaft mode.
    Kraft,
    /// ZooKeeper mode, with this `zookeeper.connect`.
    ZooKeeper(String),
}

/// The progress of a node's migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationStage {
    /// The files are being changed. Neither Kafka nor Kastle should be started.
    Migrating,
    /// Kastle can be started, and a rollback is possible.
    Migrated,
    /// A rollback is in progress. Neither should be started.
    RollingBack,
}

/// The location of the metadata for a node that is migrated while its cluster runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LiveStage {
    /// The node is a Kastle broker, and uses Kafka's controllers or ZooKeeper.
    Joined,
    /// The node uses Kastle's quorum.
    Switched,
}

/// The content of a node's journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MigrationJournal {
    /// The node's progress.
    pub stage: MigrationStage,
    /// The mode in which Kafka ran.
    pub origin: SourceMode,
    /// The stage of a live migration; `None` for an offline migration.
    pub live: Option<LiveStage>,
    /// The cluster ID.
    pub cluster: ClusterId,
    /// The node ID.
    pub node: NodeId,
    /// The node's `server.properties` under Kafka.
    pub old_file: PathBuf,
    /// Its configuration file under Kastle.
    pub new_file: PathBuf,
    /// The offset at which the new quorum's metadata log started.
    pub start_offset: Offset,
    /// The feature levels when Kafka stopped.
    pub levels: BTreeMap<String, i16>,
    /// The original `meta.properties` of each directory.
    pub identities: BTreeMap<PathBuf, String>,
}

impl MigrationStage {
    const ALL: [Self; 3] = [Self::Migrating, Self::Migrated, Self::RollingBack];

    /// Returns the name used in the file and in output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Migrating => "taking",
            Self::Migrated => "taken",
            Self::RollingBack => "returning",
        }
    }
}

impl LiveStage {
    const ALL: [Self; 2] = [Self::Joined, Self::Switched];

    /// Returns the name used in the file and in output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Joined => "joined",
            Self::Switched => "switched",
        }
    }
}

impl MigrationJournal {
    /// Reads the journal in the log directory `dir`, if there is one.
    pub fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Self>> {
        let path = dir.join(JOURNAL);
        if !disk.exists(&path)? {
            return Ok(None);
        }
        let invalid = |cause: String| {
            let message = format!("{} is not a valid migration journal: {cause}", path.display());
            io::Error::new(io::ErrorKind::InvalidData, message)
        };
        let value: Value = serde_json::from_slice(&read_file(disk, &path, BYTES_MAX)?)
            .map_err(|error| invalid(error.to_string()))?;
        Self::from_json(&value).map(Some).map_err(|field| invalid(format!("'{field}' is missing or invalid")))
    }

    /// Returns the command that completes an interrupted step.
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match (self.stage, self.live) {
            (MigrationStage::Migrated, _) => return None,
            (MigrationStage::Migrating, None) => "run `kastle migrate` again, or `kastle migrate rollback`",
            (MigrationStage::Migrating, Some(LiveStage::Joined)) => {
                "run `kastle migrate join` again, or `kastle migrate leave`"
            }
            (MigrationStage::Migrating, Some(LiveStage::Switched)) => {
                "run `kastle migrate switch` again, or `kastle migrate leave`"
            }
            (MigrationStage::RollingBack, None) => "run `kastle migrate rollback` again",
            (MigrationStage::RollingBack, Some(_)) => "run `kastle migrate leave` again",
        })
    }

    /// Durably replaces the journal.
    pub fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        write_atomically(disk, &dir.join(JOURNAL), format!("{:#}\n", self.to_json()).as_bytes())
    }

    /// Durably removes the journal.
    pub fn remove(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let path = dir.join(JOURNAL);
        if disk.exists(&path)? {
            disk.remove_file(&path)?;
            disk.sync_dir(dir)?;
        }
        Ok(())
    }

    fn to_json(&self) -> Value {
        let zookeeper = match &self.origin {
            SourceMode::Kraft => None,
            SourceMode::ZooKeeper(connect) => Some(connect),
        };
        let identities: BTreeMap<String, &String> =
            self.identities.iter().map(|(dir, text)| (dir.display().to_string(), text)).collect();
        json!({
            "version": VERSION,
            "stage": self.stage.name(),
            "cluster": self.cluster.as_str(),
            "node": self.node.get(),
            "zookeeper": zookeeper,
            "live": self.live.map(LiveStage::name),
            "old_file": self.old_file.display().to_string(),
            "new_file": self.new_file.display().to_string(),
            "begun_at": self.start_offset.get(),
            "levels": self.levels,
            "identities": identities,
        })
    }

    /// Parses the journal. The error is the name of the invalid field.
    fn from_json(value: &Value) -> Result<Self, &'static str> {
        let text = |field: &'static str| value[field].as_str().ok_or(field);
        if value["version"].as_i64() != Some(VERSION) {
            return Err("version");
        }
        let stage = text("stage")?;
        let origin = match &value["zookeeper"] {
            Value::Null => SourceMode::Kraft,
            connect => SourceMode::ZooKeeper(connect.as_str().ok_or("zookeeper")?.to_owned()),
        };
        let live = match &value["live"] {
            Value::Null => None,
            name => Some(LiveStage::ALL.into_iter().find(|stage| name == stage.name()).ok_or("live")?),
        };
        let levels = value["levels"].as_object().ok_or("levels")?.iter();
        let levels = levels.map(|(name, level)| Some((name.clone(), i16::try_from(level.as_i64()?).ok()?)));
        let identities = value["identities"].as_object().ok_or("identities")?.iter();
        let identities = identities.map(|(dir, text)| Some((PathBuf::from(dir), text.as_str()?.to_owned())));
        let node = value["node"].as_i64().and_then(|node| NodeId::from_wire(node.try_into().ok()?));
        Ok(Self {
            stage: MigrationStage::ALL
                .into_iter()
                .find(|candidate| candidate.name() == stage)
                .ok_or("stage")?,
            origin,
            live,
            cluster: text("cluster")?.parse().map_err(|_| "cluster")?,
            node: node.ok_or("node")?,
            old_file: text("old_file")?.into(),
            new_file: text("new_file")?.into(),
            start_offset: value["begun_at"].as_i64().and_then(Offset::from_wire).ok_or("begun_at")?,
            levels: levels.collect::<Option<_>>().ok_or("levels")?,
            identities: identities.collect::<Option<_>>().ok_or("identities")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::{Path, PathBuf};

    use disk::Disk;
    use disk::{Corruption, MemDisk};
    use model::{NodeId, Offset, Uuid};

    use super::{JOURNAL, LiveStage, MigrationJournal, MigrationStage, SourceMode};

    fn journal(origin: SourceMode) -> MigrationJournal {
        MigrationJournal {
            stage: MigrationStage::Migrating,
            live: (origin == SourceMode::Kraft).then_some(LiveStage::Joined),
            origin,
            cluster: Uuid::from_u128(7_000).into(),
            node: NodeId::new(3),
            old_file: "/e/a.properties".into(),
            new_file: "/e/a.kastle.properties".into(),
            start_offset: Offset::new(17),
            levels: BTreeMap::from([("metadata.version".to_owned(), 30)]),
            identities: BTreeMap::from([(PathBuf::from("/d"), "version=0\nbroker.id=3\n".to_owned())]),
        }
    }

    #[test]
    fn journal_round_trips_and_can_be_removed() {
        let (disk, dir) = (MemDisk::new(), Path::new("/d"));
        disk.create_dir_all(dir).expect("the disk is empty");
        assert_eq!(MigrationJournal::read(&disk, dir).expect("readable"), None);
        for origin in [SourceMode::Kraft, SourceMode::ZooKeeper("a:2181,b:2181/kafka".to_owned())] {
            let written = journal(origin);
            written.write(&disk, dir).expect("the disk has space");
            assert_eq!(MigrationJournal::read(&disk, dir).expect("readable"), Some(written));
        }
        MigrationJournal::remove(&disk, dir).expect("removable");
        MigrationJournal::remove(&disk, dir).expect("removal is idempotent");
        assert_eq!(MigrationJournal::read(&disk, dir).expect("readable"), None);
    }

    #[test]
    fn truncated_journal_is_reported_with_its_path() {
        let (disk, dir) = (MemDisk::new(), Path::new("/d"));
        disk.create_dir_all(dir).expect("the disk is empty");
        journal(SourceMode::Kraft).write(&disk, dir).expect("the disk has space");
        let path = dir.join(JOURNAL);
        // Truncating only the final newline is harmless.
        for at in 0..disk.file_len(&path).expect("just written") - 1 {
            let corrupted = disk.deep_copy();
            Corruption::Truncate(at).apply(&corrupted, &path);
            let error =
                MigrationJournal::read(&corrupted, dir).expect_err("the file is truncated").to_string();
            assert!(error.contains("/d/kastle-migration.json"), "truncated at {at}: {error}");
        }
    }
}
