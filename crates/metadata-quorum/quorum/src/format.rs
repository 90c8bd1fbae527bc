//! The quorum files that `storage format` writes.
//!
//! | File | Content |
//! |---|---|
//! | `bootstrap.checkpoint` | the records that the first leader of a new cluster appends |
//! | `__cluster_metadata-0/00000000000000000000-0000000000.checkpoint` | the initial voters, if dynamic |
//!
//! Both use Kafka's names and format.

use std::io;
use std::path::{Path, PathBuf};

use disk::Disk;
use model::{LeaderEpoch, METADATA_TOPIC, Offset, Timestamp};
use record_schemas::metadata::MetadataRecord;

use crate::eligibility::MetadataLogMarker;
use crate::metadata_version::MetadataVersionTracker;
use crate::snapshot::{SnapshotHead, read_snapshot, write_snapshot};
use crate::snapshot_id::SnapshotId;
use crate::store::{has_vote, segment_offset};
use crate::voters::Voters;

const BOOTSTRAP_FILE: &str = "bootstrap.checkpoint";
/// The ID of the snapshot that precedes the first record.
const BOOTSTRAP_SNAPSHOT_ID: SnapshotId = SnapshotId { end_offset: Offset::ZERO, epoch: LeaderEpoch::new(0) };

/// An error while formatting a directory or reading its formatted files.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// An IO error.
    #[error("cannot write {path}: {source}")]
    Io {
        /// The affected path.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A file is corrupt.
    #[error("{0}; restore the file from a backup, or from another controller of this cluster")]
    Damaged(String),
    /// A record cannot be encoded at the `metadata.version` that the bootstrap records set.
    #[error("a bootstrap record cannot be encoded: {0}")]
    Encode(String),
}

/// Writes `bootstrap.checkpoint` into the metadata log directory `dir`.
pub fn write_bootstrap(
    disk: &dyn Disk,
    dir: &Path,
    records: &[MetadataRecord],
    now: Timestamp,
) -> Result<(), FormatError> {
    let level = MetadataVersionTracker::default().for_snapshot(records);
    let mut values = Vec::with_capacity(records.len());
    for record in records {
        let mut value = Vec::new();
        record.to_value(level, &mut value).map_err(|error| FormatError::Encode(error.to_string()))?;
        values.push(value);
    }
    let head = SnapshotHead { id: BOOTSTRAP_SNAPSHOT_ID, timestamp: now, position: None, voters: None };
    write_checkpoint(disk, &dir.join(BOOTSTRAP_FILE), &head, values)
}

/// Removes other users' access to `bootstrap.checkpoint`, the metadata log and its snapshots in `dir`. They hold SCRAM
/// keys and passwords, and Kafka and earlier releases created them world-readable.
pub fn make_private(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    disk.make_private(&dir.join(BOOTSTRAP_FILE)).and(disk.make_private(&log_dir(dir)))
}

/// Reads the records of `bootstrap.checkpoint`. Returns `None` if the file does not exist.
pub fn read_bootstrap(disk: &dyn Disk, dir: &Path) -> Result<Option<Vec<MetadataRecord>>, FormatError> {
    Ok(read_checkpoint(disk, &dir.join(BOOTSTRAP_FILE))?.map(|(_, records)| records))
}

/// Writes the initial voters (`--standalone`, `--initial-controllers`) into `__cluster_metadata-0` under the
/// metadata log directory `dir`.
pub fn write_voters(disk: &dyn Disk, dir: &Path, voters: &Voters, now: Timestamp) -> Result<(), FormatError> {
    let log_dir = log_dir(dir);
    disk.create_dir_all(&log_dir).map_err(|source| FormatError::Io { path: log_dir.clone(), source })?;
    let head = SnapshotHead {
        id: BOOTSTRAP_SNAPSHOT_ID,
        timestamp: now,
        position: None,
        voters: Some(voters.clone()),
    };
    write_checkpoint(disk, &log_dir.join(BOOTSTRAP_SNAPSHOT_ID.file_name()), &head, Vec::new())?;
    disk.sync_dir(dir).map_err(|source| FormatError::Io { path: dir.to_owned(), source })
}

/// Writes the `new-cluster` marker under the metadata log directory `dir`. It asserts that no voter of this
/// cluster ever had a log, so a majority may elect the first leader. Without it every voter must be up once,
/// because empty disks cannot distinguish a new cluster from one that lost its disks.
pub fn write_new_cluster(disk: &dyn Disk, dir: &Path) -> Result<(), FormatError> {
    let log_dir = log_dir(dir);
    let written =
        disk.create_dir_all(&log_dir).and_then(|()| MetadataLogMarker::NewCluster.set(disk, &log_dir));
    written.and_then(|()| disk.sync_dir(dir)).map_err(|source| FormatError::Io { path: log_dir, source })
}

/// Reads the initial voters from the metadata log directory `dir`, if it was formatted with any.
pub fn read_voters(disk: &dyn Disk, dir: &Path) -> Result<Option<Voters>, FormatError> {
    formatted_voters(disk, &log_dir(dir))
}

/// Whether no quorum has run in the metadata log directory `dir`: it has no vote, records or snapshot of
/// records.
pub fn is_unused(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    let dir = log_dir(dir);
    if !disk.exists(&dir)? {
        return Ok(true);
    }
    for entry in disk.list(&dir)? {
        let is_snapshot =
            SnapshotId::from_file_name(&entry.name).is_some_and(|id| id != BOOTSTRAP_SNAPSHOT_ID);
        let has_records = segment_offset(&entry.name).is_some() && disk.file_len(&dir.join(&entry.name))? > 0;
        if is_snapshot || has_records {
            return Ok(false);
        }
    }
    Ok(!has_vote(disk, &dir)? && !MetadataLogMarker::Repairing.is_set(disk, &dir)?)
}

/// Returns the end offset of the metadata log in the directory `dir`, including its snapshots.
pub fn log_end(disk: &dyn Disk, dir: &Path) -> io::Result<Offset> {
    let dir = log_dir(dir);
    let entries = disk.list(&dir)?;
    let snapshots = entries.iter().filter_map(|entry| SnapshotId::from_file_name(&entry.name));
    let segments = log::LogEnd::read(disk, &dir, Offset::new(i64::MAX))?.offset;
    Ok(snapshots.map(|id| id.end_offset).fold(segments, Offset::max))
}

/// Reads the initial voters from `log_dir`, the `__cluster_metadata-0` directory.
pub(crate) fn formatted_voters(disk: &dyn Disk, log_dir: &Path) -> Result<Option<Voters>, FormatError> {
    Ok(read_checkpoint(disk, &log_dir.join(BOOTSTRAP_SNAPSHOT_ID.file_name()))?
        .and_then(|(head, _)| head.voters))
}

fn write_checkpoint(
    disk: &dyn Disk,
    path: &Path,
    head: &SnapshotHead,
    values: Vec<Vec<u8>>,
) -> Result<(), FormatError> {
    let io = |source| FormatError::Io { path: path.to_owned(), source };
    let part = path.with_extension("checkpoint.part");
    write_snapshot(disk, &part, head, values.into_iter())
        .map_err(|error| FormatError::Damaged(error.to_string()))?;
    disk.rename(&part, path).map_err(io)?;
    disk.sync_dir(path.parent().unwrap_or(Path::new("."))).map_err(io)
}

fn read_checkpoint(
    disk: &dyn Disk,
    path: &Path,
) -> Result<Option<(SnapshotHead, Vec<MetadataRecord>)>, FormatError> {
    let exists = disk.exists(path).map_err(|source| FormatError::Io { path: path.to_owned(), source })?;
    if !exists {
        return Ok(None);
    }
    let content = read_snapshot(disk, path, BOOTSTRAP_SNAPSHOT_ID, true);
    let content = content.map_err(|error| FormatError::Damaged(error.to_string()))?;
    Ok(Some((content.head, content.records)))
}

/// Returns the metadata log's directory under `metadata.log.dir`.
pub fn log_dir(log_dir: &Path) -> PathBuf {
    log_dir.join(format!("{METADATA_TOPIC}-0"))
}
