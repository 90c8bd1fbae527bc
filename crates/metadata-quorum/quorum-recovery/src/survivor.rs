//! Reads what a stopped node still has: its copy of the metadata log, and the end of each partition log.

use std::error::Error;
use std::path::{Path, PathBuf};

use disk::Disk;
use log::checkpoint::{self, CLEANER_OFFSET, RECOVERY_POINT};
use log::dirs::identity::{MetaProperties, check_properties};
use log::dirs::log_dir::{DirName, is_foreign};
use log::epochs::LeaderEpochCache;
use log::remote_folder::RemoteFolder;
use log::{LogEnd, partition_metadata};
use model::{ClusterId, DirectoryId, LeaderEpoch, NodeId, Offset, TopicId, TopicPartition};
use quorum::recovery::MetadataLogCopy;

use crate::error::RecoveryError;

/// The directories of a node, or one directory without the node's configuration.
#[derive(Clone, Debug)]
pub struct NodeDirs {
    /// The name by which the operator refers to them.
    pub name: String,
    /// The configured node ID. Without one, the node may have more directories than these.
    pub node: Option<NodeId>,
    /// The directory that may have the metadata log.
    pub metadata_dir: PathBuf,
    /// All directories, including that one.
    pub dirs: Vec<PathBuf>,
}

/// The surviving state of a node.
#[derive(Clone, Debug)]
pub struct Survivor {
    /// The name by which the operator refers to it.
    pub name: String,
    /// The cluster ID.
    pub cluster: ClusterId,
    /// The node ID.
    pub node: NodeId,
    /// The ID of the metadata log directory, if that is formatted.
    pub metadata_directory: Option<DirectoryId>,
    /// Its copy of the metadata log, which may be empty.
    pub copy: MetadataLogCopy,
    /// Its partition logs.
    pub replicas: Vec<ReplicaLog>,
    /// The directories in which every partition log was read.
    pub directories: Vec<DirectoryId>,
    /// Whether the node has no partition logs other than `replicas`.
    pub is_complete: bool,
    /// Descriptions of the directories and partition logs that could not be read.
    pub problems: Vec<String>,
}

/// The log of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaLog {
    /// The broker.
    pub node: NodeId,
    /// Its log directory.
    pub directory: DirectoryId,
    /// The partition.
    pub partition: TopicPartition,
    /// The topic ID, which a log without records may lack.
    pub topic_id: Option<TopicId>,
    /// The end of the log.
    pub end: LogEnd,
    /// The checkpointed leader epochs, each with its start offset.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// Whether it was read without its node's configuration, so that the broker may not start with it.
    pub is_copy: bool,
    /// Its folder in the remote storage, if its topic was restored from the trash.
    pub remote_folder: Option<RemoteFolder>,
}

impl ReplicaLog {
    /// Returns the epoch of the last record and the end offset, as the broker reports them when it registers.
    pub(crate) fn last_record(&self) -> (i32, i64) {
        // A leader's latest epoch may have no records, which does not put it ahead of its followers.
        let is_unused = self.end.epoch.is_some_and(|epoch| self.epochs.contains(&(epoch, self.end.offset)));
        let before = self.epochs.iter().rfind(|(_, start)| is_unused && *start < self.end.offset);
        let epoch =
            before.map(|(epoch, _)| *epoch).or(self.end.epoch).filter(|_| self.end.offset > Offset::ZERO);
        (epoch.map_or(-1, LeaderEpoch::get), self.end.offset.get())
    }

    /// Whether this log is ahead of `other`, and has all of its records.
    pub(crate) fn continues(&self, other: &Self) -> bool {
        if self.end.epoch.is_none() || other.end.epoch.is_none() {
            return self.end.offset > other.end.offset;
        }
        let next = self.epochs.iter().find(|(epoch, _)| Some(*epoch) > other.end.epoch);
        let is_prefix = next.is_some_and(|(_, start)| *start >= other.end.offset);
        self.end > other.end && (self.end.epoch == other.end.epoch || is_prefix)
    }
}

impl Survivor {
    /// Reads the directories, and calls `progress` after each partition log. Changes nothing.
    pub fn read(disk: &dyn Disk, source: &NodeDirs, progress: &dyn Fn()) -> Result<Self, RecoveryError> {
        let (mut formatted, mut problems) = (Vec::new(), Vec::new());
        let mut has_all_dirs = source.node.is_some();
        for dir in &source.dirs {
            match MetaProperties::read(disk, dir) {
                Ok(Some(properties)) => formatted.push((dir.clone(), properties)),
                Ok(None) => {
                    problems.push(format!("{} is not formatted, or its disk is not mounted", dir.display()))
                }
                Err(error) if source.dirs.len() == 1 => return Err(error.into()),
                Err(error) => problems.push(error.to_string()),
            }
        }
        let Some((_, first)) = formatted.first() else {
            return Err(RecoveryError::Unformatted(source.name.clone()));
        };
        has_all_dirs &= problems.is_empty();
        let node = source.node.unwrap_or(first.node);
        let metadata = formatted.iter().find(|(dir, _)| *dir == source.metadata_dir);
        let mut survivor = Self {
            name: source.name.clone(),
            cluster: check_properties(&formatted, node)?,
            node,
            metadata_directory: metadata.map(|(_, properties)| properties.directory),
            copy: metadata.map(|(dir, _)| MetadataLogCopy::read(disk, dir)).transpose()?.unwrap_or_default(),
            replicas: Vec::new(),
            directories: Vec::new(),
            is_complete: false,
            problems,
        };
        for (dir, properties) in &formatted {
            survivor.read_log_dir(disk, dir, properties.directory, progress);
        }
        survivor.replicas.iter_mut().for_each(|log| log.is_copy = source.node.is_none());
        survivor.is_complete = has_all_dirs && survivor.problems.is_empty();
        for (dir, _) in formatted.iter().filter(|(dir, _)| *dir != source.metadata_dir) {
            if quorum::format::is_unused(disk, dir).is_ok_and(|is_unused| !is_unused) {
                survivor.problems.push(format!(
                    "{} has a metadata log that was not read; if it is the current one, set metadata.log.dir",
                    dir.display()
                ));
            }
        }
        Ok(survivor)
    }

    /// Whether its copy of the metadata log has any metadata.
    pub fn has_metadata(&self) -> bool {
        !self.copy.log.records.is_empty()
    }

    fn read_log_dir(&mut self, disk: &dyn Disk, dir: &Path, directory: DirectoryId, progress: &dyn Fn()) {
        let known_problems = self.problems.len();
        let entries = disk.list(dir).unwrap_or_else(|error| {
            self.problems.push(format!("cannot list {}: {error}", dir.display()));
            Vec::new()
        });
        // Without a checkpoint, more of each log is verified.
        let checkpoints = [RECOVERY_POINT, CLEANER_OFFSET]
            .map(|name| checkpoint::read(disk, dir, name).unwrap_or_default());
        for entry in entries.iter().filter(|entry| entry.is_dir || entry.is_link) {
            let DirName::Current(partition) = DirName::parse(&entry.name) else { continue };
            let synced = checkpoints.iter().filter_map(|offsets| offsets.get(&partition).copied()).max();
            let path = dir.join(&entry.name);
            if synced.is_none() && is_foreign(disk, &path) {
                continue;
            }
            match read_log(disk, &path, synced.unwrap_or_default()) {
                Ok((topic_id, end)) => {
                    let epochs = LeaderEpochCache::load(disk, &path).unwrap_or_default().iter().collect();
                    let (node, is_copy) = (self.node, false);
                    self.replicas.push(ReplicaLog {
                        node,
                        directory,
                        partition,
                        topic_id,
                        end,
                        epochs,
                        is_copy,
                        remote_folder: RemoteFolder::read(disk, &path),
                    });
                }
                Err(error) => self.problems.push(format!("cannot read {}: {error}", path.display())),
            }
            progress();
        }
        if self.problems.len() == known_problems {
            self.directories.push(directory);
        }
    }
}

fn read_log(
    disk: &dyn Disk,
    dir: &Path,
    synced: Offset,
) -> Result<(Option<TopicId>, LogEnd), Box<dyn Error>> {
    Ok((partition_metadata::read(disk, dir, &disk.list(dir)?)?, LogEnd::read(disk, dir, synced)?))
}
