//! Migration support: reads the metadata log of a stopped controller in place, and writes the initial state
//! of a new quorum.
//!
//! ```text
//! 00000000000000000000.log                      Kafka's log, unchanged
//! 00000000000000000327-0000000002.checkpoint    the resulting state, with its Raft position
//! ```
//!
//! Every voter gets the same snapshot. A voter whose log reaches the snapshot continues after it; any other
//! resets its log there. A cluster that had no metadata log starts from the snapshot alone, so its state is
//! imported atomically regardless of its size.

mod remote;
mod switch;

use std::path::{Path, PathBuf};

use disk::{Disk, OpenMode};
use model::{LeaderEpoch, Offset, Timestamp};
use record_schemas::metadata::MetadataRecord;

use crate::applier::decode_batch;
use crate::format::log_dir;
use crate::metadata_version::MetadataVersionTracker;
use crate::snapshot::{SnapshotContent, SnapshotHead, SnapshotPosition, read_snapshot, write_snapshot};
use crate::snapshot_id::SnapshotId;
use crate::store::{
    ScanEnd, SegmentScan, advance_epoch, decode_control, read_batch, segment_offset, voters_in,
};
use crate::voters::Voters;
pub use remote::{ControllerProbe, KASTLE_BROKER_FEATURE, RemoteControllers, RemoteLog, RemoteProgress};
pub(crate) use switch::first_index;
pub use switch::{discard_kafka_log, read_for_switch, switch, undo_switch};

/// An error while reading or continuing a stopped controller's log.
#[derive(Debug, thiserror::Error)]
pub enum QuorumMigrationError {
    /// An IO error.
    #[error("cannot read or write {path}: {source}")]
    Io {
        /// The affected path.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// Part of the log is corrupt or missing.
    #[error("{path}: {cause}")]
    Damaged {
        /// The affected path.
        path: PathBuf,
        /// The cause.
        cause: String,
    },
}

/// The content of a stopped controller's log.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoppedLog {
    /// The epoch of its last record.
    pub epoch: LeaderEpoch,
    /// The log end offset.
    pub end: Offset,
    /// The timestamp of the last record.
    pub timestamp: Timestamp,
    /// The voters in the log, if any.
    pub voters: Option<Voters>,
    /// The records of the latest snapshot and of the log after it, each with its offset.
    pub records: Vec<(Offset, MetadataRecord)>,
}

impl StoppedLog {
    /// Returns the key for Raft's log comparison. The greater of two logs has all committed records of both.
    pub fn position(&self) -> (LeaderEpoch, Offset) {
        (self.epoch, self.end)
    }
}

/// The initial state of a migrated quorum.
#[derive(Clone, Copy, Debug)]
pub struct InitialQuorumState<'a> {
    /// The epoch of the last record in it.
    pub epoch: LeaderEpoch,
    /// The end offset, which must be above zero.
    pub end: Offset,
    /// The timestamp of the last record.
    pub timestamp: Timestamp,
    /// The voters.
    pub voters: &'a Voters,
    /// The records that make the state.
    pub records: &'a [MetadataRecord],
}

impl InitialQuorumState<'_> {
    fn id(&self) -> SnapshotId {
        SnapshotId { end_offset: self.end, epoch: self.epoch }
    }
}

/// Reads the metadata log in the metadata log directory `dir` without modifying it. A torn last write is
/// ignored. Returns `None` if there is no log.
pub fn read_stopped(disk: &dyn Disk, dir: &Path) -> Result<Option<StoppedLog>, QuorumMigrationError> {
    let dir = log_dir(dir);
    let io = |source| QuorumMigrationError::Io { path: dir.clone(), source };
    if !disk.exists(&dir).map_err(io)? {
        return Ok(None);
    }
    let names: Vec<String> = disk.list(&dir).map_err(io)?.into_iter().map(|entry| entry.name).collect();
    let mut snapshots: Vec<SnapshotId> =
        names.iter().filter_map(|name| SnapshotId::from_file_name(name)).collect();
    snapshots.sort_unstable();
    let mut segments: Vec<Offset> = names.iter().filter_map(|name| segment_offset(name)).collect();
    segments.sort_unstable();
    if snapshots.is_empty() && segments.is_empty() {
        return Ok(None);
    }
    let mut log = newest_snapshot(disk, &dir, &snapshots)?;
    // Start at the segment that contains the snapshot's end offset.
    let first = segments.partition_point(|base| *base <= log.end).saturating_sub(1);
    let segments = &segments[first.min(segments.len())..];
    for (at, &base) in segments.iter().enumerate() {
        read_segment(disk, &dir, base, &mut log, at + 1 == segments.len())?;
    }
    Ok(Some(log))
}

/// Loads the latest valid snapshot, or returns an empty log if there is none.
fn newest_snapshot(
    disk: &dyn Disk,
    dir: &Path,
    snapshots: &[SnapshotId],
) -> Result<StoppedLog, QuorumMigrationError> {
    for &id in snapshots.iter().rev() {
        match read_snapshot(disk, &dir.join(id.file_name()), id, true) {
            Ok(content) => return Ok(from_snapshot(id, content)),
            Err(error) => tracing::warn!(%error, "ignoring an invalid metadata snapshot"),
        }
    }
    Ok(StoppedLog::default())
}

pub(crate) fn from_snapshot(id: SnapshotId, content: SnapshotContent) -> StoppedLog {
    StoppedLog {
        epoch: id.epoch,
        end: id.end_offset,
        timestamp: content.head.timestamp,
        voters: content.head.voters,
        records: content.records.into_iter().map(|record| (id.end_offset, record)).collect(),
    }
}

/// Reads the segment that begins at `base` from where `log` ends.
fn read_segment(
    disk: &dyn Disk,
    dir: &Path,
    base: Offset,
    log: &mut StoppedLog,
    is_last: bool,
) -> Result<(), QuorumMigrationError> {
    let path = dir.join(format!("{:020}.log", base.get()));
    let damaged = |cause: String| QuorumMigrationError::Damaged { path: path.clone(), cause };
    if base > log.end {
        let end = log.end;
        return Err(damaged(format!(
            "it starts at offset {base}, but the preceding data ends at {end}: a file is missing; restore \
             it, or omit this controller and pass the others"
        )));
    }
    let io = |source| QuorumMigrationError::Io { path: path.clone(), source };
    let file = disk.open(&path, OpenMode::Read).map_err(io)?;
    let mut scan = SegmentScan::new(file.as_ref(), base, None);
    while let Some((header, position)) = scan.next_header().map_err(io)? {
        if header.base_offset >= log.end {
            apply_batch(log, scan.bytes_of(&header, position)).map_err(damaged)?;
        }
    }
    let position = scan.position();
    match scan.end() {
        ScanEnd::Clean => Ok(()),
        ScanEnd::Bad(cause) if is_last => {
            tracing::warn!(path = %path.display(), position, cause, "ignoring a torn write at the end of the metadata log");
            Ok(())
        }
        ScanEnd::Bad(cause) => Err(damaged(format!("damaged at byte {position}: {cause}"))),
    }
}

pub(crate) fn apply_batch(log: &mut StoppedLog, bytes: &[u8]) -> Result<(), String> {
    let (batch, _) = decode_batch(bytes, log.end).map_err(|error| error.to_string())?;
    read_batch(bytes, |key, value| {
        if key.is_some()
            && let Some(voters) = voters_in(decode_control(key, value)?)?
        {
            log.voters = Some(voters);
        }
        Ok(())
    })
    .map_err(|error| error.to_string())?;
    let offsets = (0..).map(|delta| batch.base_offset.plus(delta));
    log.records.extend(offsets.zip(batch.records));
    log.epoch = batch.epoch;
    log.end = batch.last_offset.next();
    log.timestamp = batch.timestamp;
    Ok(())
}

/// Writes the initial state for the voter with the metadata log directory `dir`. Idempotent.
pub fn write_initial_state(
    disk: &dyn Disk,
    dir: &Path,
    initial_state: &InitialQuorumState<'_>,
) -> Result<PathBuf, QuorumMigrationError> {
    // The end offset is an upper bound for the Raft index of any earlier batch.
    write_state_at(disk, dir, initial_state, initial_state.end.get().unsigned_abs())
}

/// Writes the initial state as a snapshot with the Raft index `index`.
pub(crate) fn write_state_at(
    disk: &dyn Disk,
    dir: &Path,
    initial_state: &InitialQuorumState<'_>,
    index: u64,
) -> Result<PathBuf, QuorumMigrationError> {
    assert!(initial_state.end > Offset::ZERO, "the snapshot at offset 0 is reserved for the initial voters");
    let log_dir = log_dir(dir);
    let io = |source| QuorumMigrationError::Io { path: log_dir.clone(), source };
    disk.create_dir_all(&log_dir).map_err(io)?;
    disk.sync_dir(dir).map_err(io)?;
    let level = MetadataVersionTracker::default().for_snapshot(initial_state.records);
    let mut values = Vec::with_capacity(initial_state.records.len());
    for record in initial_state.records {
        let mut value = Vec::new();
        record.to_value(level, &mut value).map_err(|error| QuorumMigrationError::Damaged {
            path: log_dir.clone(),
            cause: format!("a record cannot be written at the cluster's metadata.version: {error}"),
        })?;
        values.push(value);
    }
    let id = initial_state.id();
    let head = SnapshotHead {
        id,
        timestamp: initial_state.timestamp,
        position: Some(SnapshotPosition { index, voters: Some((id.epoch, index)) }),
        voters: Some(initial_state.voters.clone()),
    };
    // A voter's persisted epoch must not be below that of its log.
    advance_epoch(disk, &log_dir, initial_state.epoch)
        .map_err(|error| QuorumMigrationError::Damaged { path: log_dir.clone(), cause: error.to_string() })?;
    let path = log_dir.join(id.file_name());
    let part = path.with_extension("checkpoint.part");
    write_snapshot(disk, &part, &head, values.into_iter())
        .map_err(|error| QuorumMigrationError::Damaged { path: part.clone(), cause: error.to_string() })?;
    disk.rename(&part, &path).and_then(|()| disk.sync_dir(&log_dir)).map_err(io)?;
    Ok(path)
}

#[cfg(test)]
mod tests;
