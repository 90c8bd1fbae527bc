//! Makes the subdirectories of a node's log directories acceptable to Kafka, without deleting a record.
//!
//! Kafka refuses to start on a subdirectory that is not named like a partition, and on two directories of one partition.
//! Kafka before 3.6.2 does not know the suffix `-stray`. Such directories are moved into `__kastle_set_aside-N`, which
//! Kafka loads as an empty log of a topic that does not exist. It does not look into the subdirectories of a log. Kastle
//! lists the logs in it as trash entries.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use disk::Disk;
use log::dirs::log_dir::{DirName, SET_ASIDE_TOPIC};
use log::partition_metadata;
use model::{METADATA_TOPIC, TopicId, Uuid};

/// The topic ID of the directories that hold what was set aside. Kafka's own migration to KRaft fails on a log without one.
const SET_ASIDE_ID: TopicId = Uuid::from_bytes(*b"kastle-set-aside");
/// The marker in a log whose copy in another log directory is about to replace it.
pub(super) const MOVED_AWAY: &str = "moved-away";
/// The directory of Kafka's tiered storage, which Kafka skips.
const REMOTE_INDEX_CACHE: &str = "remote-log-index-cache";
/// The length to which a name is truncated before a number is appended, so that it stays within 255 bytes.
const STEM_CHARS_MAX: usize = 240;

/// The subdirectories of all log directories of a node.
#[derive(Default)]
pub(super) struct Subdirectories {
    /// The log of each partition, by topic and index.
    pub logs: BTreeMap<(String, i32), PathBuf>,
    /// Earlier logs of partitions that have a later one in another log directory.
    pub replaced: Vec<PathBuf>,
    /// Pairs of logs of one partition, of which neither is known to be the later one.
    pub duplicates: Vec<[PathBuf; 2]>,
    pub strays: Vec<PathBuf>,
    /// Unfinished copies for a move between log directories.
    pub futures: Vec<PathBuf>,
    /// Directories with a name that Kafka cannot parse, or would mistake for that of a deleted log.
    pub foreign: Vec<PathBuf>,
}

impl Subdirectories {
    /// Lists `dirs`. `was_used` tells whether Kastle had a log directory in its configuration.
    pub fn list(disk: &dyn Disk, dirs: &[PathBuf], was_used: impl Fn(&Path) -> bool) -> io::Result<Self> {
        let mut found = Self::default();
        let is_current = |log: &Path| {
            io::Result::Ok(log.parent().is_some_and(&was_used) && !disk.exists(&log.join(MOVED_AWAY))?)
        };
        for dir in dirs {
            for entry in disk.list(dir)?.into_iter().filter(|entry| entry.is_dir) {
                let path = dir.join(&entry.name);
                match (parse(&entry.name), split_suffix(&entry.name).map(|(_, suffix)| suffix)) {
                    _ if matches!(DirName::parse(&entry.name), DirName::Trash | DirName::Delete) => {}
                    (Some((METADATA_TOPIC, _)), _) => {}
                    (_, Some("stray")) => found.strays.push(path),
                    (_, Some("future")) => found.futures.push(path),
                    (Some((topic, partition)), _) => {
                        let key = (topic.to_owned(), partition);
                        let Some(other) = found.logs.insert(key.clone(), path.clone()) else { continue };
                        match (is_current(&other)?, is_current(&path)?) {
                            (false, true) => found.replaced.push(other),
                            (true, false) => found.replaced.extend(found.logs.insert(key, other)),
                            _ => found.duplicates.push([other, path]),
                        }
                    }
                    _ if entry.name == REMOTE_INDEX_CACHE || entry.name == crate::split::CONTROLLER_DIR => {}
                    _ => found.foreign.push(path),
                }
            }
        }
        Ok(found)
    }

    /// Whether a stray has the name of a partition in the same log directory. Kafka would apply that partition's log
    /// start offset to it, and so delete its records.
    pub fn shares_checkpoints(&self, stray: &Path) -> bool {
        let partition =
            stray.file_name().and_then(|name| split_suffix(name.to_str()?)).map(|(partition, _)| partition);
        let log = partition.and_then(|(topic, partition)| self.logs.get(&(topic.to_owned(), partition)));
        log.is_some_and(|log| log.parent() == stray.parent())
    }
}

/// Parses `TOPIC-PARTITION`, as leniently as Kafka does.
fn parse(name: &str) -> Option<(&str, i32)> {
    let (topic, partition) = name.rsplit_once('-').filter(|(topic, _)| !topic.is_empty())?;
    Some((topic, partition.parse().ok()?))
}

/// Parses `TOPIC-PARTITION.ID-SUFFIX`.
fn split_suffix(name: &str) -> Option<((&str, i32), &str)> {
    let (rest, suffix) = name.rsplit_once('-')?;
    Some((parse(rest.rsplit_once('.')?.0)?, suffix))
}

/// Moves `path` into the set-aside directory of its log directory, and returns its new path. `dirs` are all log
/// directories of the node.
pub(super) fn set_aside(disk: &dyn Disk, dirs: &[PathBuf], path: &Path) -> io::Result<PathBuf> {
    let dir = path.parent().unwrap_or(Path::new("."));
    let home = set_aside_dir(disk, dirs, dir)?;
    disk.create_dir_all(&home)?;
    disk.sync_dir(dir)?;
    partition_metadata::write(disk, &home, SET_ASIDE_ID)?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let (mut to, mut number) = (home.join(name.as_ref()), 0);
    while disk.exists(&to)? {
        number += 1;
        to = home.join(format!("{}.{number}", name.chars().take(STEM_CHARS_MAX).collect::<String>()));
    }
    match std::fs::read_link(path) {
        // A relative link would point elsewhere from its new place.
        Ok(target) if target.is_relative() => {
            std::os::unix::fs::symlink(Path::new("..").join(target), &to)?;
            disk.sync_dir(&home)?;
            disk.remove_file(path)?;
        }
        _ => {
            disk.rename(path, &to)?;
            disk.sync_dir(&home)?;
        }
    }
    disk.sync_dir(dir)?;
    Ok(to)
}

/// Returns the set-aside directory in `dir`, with a number that no other log directory uses.
fn set_aside_dir(disk: &dyn Disk, dirs: &[PathBuf], dir: &Path) -> io::Result<PathBuf> {
    let mut number = 0;
    loop {
        let name = format!("{SET_ASIDE_TOPIC}-{number}");
        let mut is_taken = false;
        for other in dirs.iter().filter(|other| *other != dir) {
            is_taken |= disk.exists(&other.join(&name))?;
        }
        if !is_taken {
            return Ok(dir.join(name));
        }
        number += 1;
    }
}
