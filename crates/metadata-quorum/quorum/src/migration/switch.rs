//! Converts one stopped Kafka controller to Kastle, and back, without access to the other controllers.
//!
//! ```text
//! __cluster_metadata.kafka/__cluster_metadata-0    Kafka's log, unchanged
//! __cluster_metadata-0                             a snapshot of that log, its vote, and two markers
//! ```
//!
//! A voter's log may lack committed records or end with uncommitted ones, so its snapshot is only a candidate.
//! The markers make the voter survey all others before it votes (`eligibility`). The most recent log wins, and
//! its voter sends the others its snapshot.

use std::io;
use std::path::{Path, PathBuf};

use disk::{Disk, read_file, write_atomically};

use super::{InitialQuorumState, QuorumMigrationError, StoppedLog, read_stopped, write_state_at};
use crate::eligibility::MetadataLogMarker;
use crate::format::log_dir;
use crate::store::VOTE_FILE;

const KAFKA_DIR: &str = "__cluster_metadata.kafka";
/// A directory whose content is incomplete or obsolete, and can always be deleted.
const SCRATCH_DIR: &str = "__cluster_metadata.tmp";
/// The files besides the log that Kafka and Kastle share.
const SHARED_FILES: [&str; 2] = [VOTE_FILE, "partition.metadata"];
const SHARED_BYTES_MAX: u64 = 64 << 10;
/// The Raft indexes reserved for each epoch. A snapshot of a later epoch must have a higher index than any of an
/// earlier epoch, even one that ends with this many uncommitted records.
const INDEXES_PER_EPOCH: u64 = 1 << 24;

/// Reads the log that a switch of the metadata log directory `dir` starts from, even if one was interrupted.
pub fn read_for_switch(disk: &dyn Disk, dir: &Path) -> Result<Option<StoppedLog>, QuorumMigrationError> {
    match read_stopped(disk, dir)? {
        None => read_stopped(disk, &dir.join(KAFKA_DIR)),
        found => Ok(found),
    }
}

/// Sets Kafka's log aside, and replaces it with `state`, which was read from it. A controller that is not a
/// voter has no `state`, and fetches the log again. Idempotent.
pub fn switch(
    disk: &dyn Disk,
    dir: &Path,
    state: Option<&InitialQuorumState<'_>>,
) -> Result<(), QuorumMigrationError> {
    undo_switch(disk, dir)?;
    let (scratch, kafka) = (dir.join(SCRATCH_DIR), dir.join(KAFKA_DIR));
    let new = log_dir(&scratch);
    disk.create_dir_all(&new).map_err(at(&new))?;
    if let Some(state) = state {
        for name in SHARED_FILES {
            copy_if_present(disk, &log_dir(dir), &new, name).map_err(at(&new))?;
        }
        write_state_at(disk, &scratch, state, first_index(state))?;
        if state.voters.0.len() > 1 {
            let markers = [MetadataLogMarker::CatchingUp, MetadataLogMarker::Switched];
            markers.iter().try_for_each(|marker| marker.set(disk, &new)).map_err(at(&new))?;
        }
    }
    disk.create_dir_all(&kafka).and_then(|()| disk.sync_dir(dir)).map_err(at(&kafka))?;
    move_log(disk, dir, &kafka).map_err(at(&kafka))?;
    move_log(disk, &scratch, dir).map_err(at(dir))?;
    remove(disk, dir, SCRATCH_DIR).map_err(at(&scratch))
}

/// Prepares the metadata log directory `dir` for Kafka. If Kastle's quorum has added nothing, Kafka's own log is
/// restored, because Kafka would take the snapshot for committed. Idempotent.
pub fn undo_switch(disk: &dyn Disk, dir: &Path) -> Result<(), QuorumMigrationError> {
    let (scratch, kafka) = (dir.join(SCRATCH_DIR), dir.join(KAFKA_DIR));
    remove(disk, dir, SCRATCH_DIR).map_err(at(&scratch))?;
    if let Some(original) = read_stopped(disk, &kafka)? {
        let current = read_stopped(disk, dir)?.map(|log| log.position());
        if current.is_none_or(|position| position == original.position()) {
            // The voter may have voted since.
            copy_if_present(disk, &log_dir(dir), &log_dir(&kafka), VOTE_FILE).map_err(at(&kafka))?;
            if disk.exists(&log_dir(dir)).map_err(at(dir))? {
                disk.rename(&log_dir(dir), &scratch).map_err(at(dir))?;
            }
            move_log(disk, &kafka, dir).map_err(at(dir))?;
        }
    }
    discard_kafka_log(disk, dir)?;
    // A `catching-up` marker on its own is from a lost disk, and must stay.
    let log = log_dir(dir);
    if MetadataLogMarker::Switched.is_set(disk, &log).map_err(at(&log))? {
        let markers = [MetadataLogMarker::CatchingUp, MetadataLogMarker::Switched];
        markers.iter().try_for_each(|marker| marker.clear(disk, &log)).map_err(at(&log))?;
    }
    Ok(())
}

/// Deletes the log that [`switch`] set aside in the metadata log directory `dir`.
pub fn discard_kafka_log(disk: &dyn Disk, dir: &Path) -> Result<(), QuorumMigrationError> {
    let (scratch, kafka) = (dir.join(SCRATCH_DIR), dir.join(KAFKA_DIR));
    remove(disk, dir, SCRATCH_DIR).map_err(at(&scratch))?;
    // Rename it first, so that a partly deleted log is never read.
    if disk.exists(&kafka).map_err(at(&kafka))? {
        disk.rename(&kafka, &scratch).and_then(|()| disk.sync_dir(dir)).map_err(at(&kafka))?;
    }
    remove(disk, dir, SCRATCH_DIR).map_err(at(&scratch))
}

/// Returns the Raft index of the snapshot. Indexes are ordered like the logs that they come from.
pub(crate) fn first_index(state: &InitialQuorumState<'_>) -> u64 {
    u64::from(state.epoch.get().unsigned_abs()) * INDEXES_PER_EPOCH + state.end.get().unsigned_abs()
}

fn move_log(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    disk.rename(&log_dir(from), &log_dir(to))?;
    disk.sync_dir(to).and_then(|()| disk.sync_dir(from))
}

fn copy_if_present(disk: &dyn Disk, from: &Path, to: &Path, name: &str) -> io::Result<()> {
    if !disk.exists(&from.join(name))? {
        return Ok(());
    }
    write_atomically(disk, &to.join(name), &read_file(disk, &from.join(name), SHARED_BYTES_MAX)?)
}

fn remove(disk: &dyn Disk, dir: &Path, name: &str) -> io::Result<()> {
    if !disk.exists(&dir.join(name))? {
        return Ok(());
    }
    disk.remove_dir_all(&dir.join(name)).and_then(|()| disk.sync_dir(dir))
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> QuorumMigrationError {
    let path = PathBuf::from(path);
    move |source| QuorumMigrationError::Io { path, source }
}
