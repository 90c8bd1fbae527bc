//! Compares the surviving copies of the metadata log, and starts a new quorum from one of them.
//!
//! The new quorum starts from a snapshot whose offset, epoch and Raft index are far above those of any old log
//! (`model::recovery`). Three things follow from that gap:
//!
//! - Every old copy is below the new log's start, even one that was ahead or had diverged, so its node fetches the
//!   snapshot.
//! - A node that has the snapshot follows no old leader, because that leader lacks a committed batch (`history`).
//! - Controllers recognize a request from the old quorum and reject it (`transport::server`).

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use disk::{Disk, OpenMode};
use log::partition_metadata;
use model::recovery::{METADATA_OFFSET_GAP, QUORUM_EPOCH_GAP};
use model::{LeaderEpoch, Offset};

use crate::backup::back_up;
pub use crate::format::log_dir;
use crate::history::{CommittedBatchId, lineage_id, read_commit_checkpoint};
use crate::migration::{
    InitialQuorumState, QuorumMigrationError, StoppedLog, apply_batch, first_index, from_snapshot,
    write_state_at,
};
use crate::snapshot::{SnapshotError, read_snapshot};
use crate::snapshot_id::SnapshotId;
use crate::store::{ScanEnd, SegmentScan, VOTE_FILE, epoch_of_vote, read_vote, segment_offset};

/// The readable part of one node's metadata log.
#[derive(Clone, Debug, Default)]
pub struct MetadataLogCopy {
    /// The content, which may end with records that were never committed.
    pub log: StoppedLog,
    /// The offset up to which the node knew the log to be committed. It is beyond the log end if files are damaged.
    pub committed_end: Offset,
    /// Descriptions of the files that could not be read to their end.
    pub damage: Vec<String>,
    /// The epoch of the node's vote.
    vote_epoch: LeaderEpoch,
    /// The last batch of `log` that is known to be committed.
    committed: Option<CommittedBatchId>,
    /// The last batch of the snapshot and all later ones, by end offset.
    batches: BTreeMap<Offset, CommittedBatchId>,
}

impl MetadataLogCopy {
    /// Reads the log under the metadata log directory `dir`, as far as it is intact. Changes nothing.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Self, QuorumMigrationError> {
        let (dir, mut copy) = (log_dir(dir), Self::default());
        if !disk.exists(&dir).map_err(at(&dir))? {
            return Ok(copy);
        }
        let entries = disk.list(&dir).map_err(at(&dir))?;
        copy.read_snapshot(disk, &dir, entries.iter().filter_map(|it| SnapshotId::from_file_name(&it.name)))?;
        let segments: Vec<Offset> = entries.iter().filter_map(|entry| segment_offset(&entry.name)).collect();
        let first = segments.partition_point(|base| *base <= copy.log.end).saturating_sub(1);
        for &base in &segments[first..] {
            let path = dir.join(format!("{:020}.log", base.get()));
            if let Some(cause) = copy.read_segment(disk, &path, base)? {
                copy.damage.push(format!(
                    "{} is readable only up to offset {}: {cause}",
                    path.display(),
                    copy.log.end
                ));
                break;
            }
        }
        if let Some(checkpoint) = read_commit_checkpoint(disk, &dir) {
            copy.committed_end = checkpoint.end;
            let known = copy.batches.range(..=checkpoint.end).next_back().map(|(_, batch)| *batch);
            copy.committed = known.into_iter().chain(copy.committed).max_by_key(|batch| batch.end);
        }
        copy.committed_end = copy.committed_end.max(copy.committed.map_or(Offset::ZERO, |batch| batch.end));
        copy.vote_epoch =
            read_vote(disk, &dir).ok().flatten().as_ref().map(epoch_of_vote).unwrap_or_default();
        Ok(copy)
    }

    /// Whether this copy has every record that `other` knows to be committed.
    pub fn continues(&self, other: &Self) -> bool {
        let Some(theirs) = other.committed else { return true };
        if let Some(ours) = self.batches.get(&theirs.end) {
            return ours.epoch == theirs.epoch
                && ours.timestamp.zip(theirs.timestamp).is_none_or(|(a, b)| a == b);
        }
        // Only the snapshot can have the batch. It does if both copies have one history.
        let is_earlier = |first: &CommittedBatchId| theirs.end < first.end && theirs.epoch <= first.epoch;
        let ids: BTreeSet<_> =
            other.log.records.iter().filter_map(|(_, record)| lineage_id(record)).collect();
        let mut own_ids = self.log.records.iter().filter_map(|(_, record)| lineage_id(record));
        self.batches.values().next().is_some_and(is_earlier)
            && (ids.is_empty() || own_ids.any(|id| ids.contains(&id)))
    }

    /// Loads the newest valid snapshot.
    fn read_snapshot(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        ids: impl Iterator<Item = SnapshotId>,
    ) -> Result<(), QuorumMigrationError> {
        let mut ids: Vec<SnapshotId> = ids.filter(|id| id.end_offset > Offset::ZERO).collect();
        ids.sort_by_key(|id| (id.epoch, id.end_offset));
        for &id in ids.iter().rev() {
            match read_snapshot(disk, &dir.join(id.file_name()), id, true) {
                Ok(content) => {
                    let timestamp = content.head.position.map(|_| content.head.timestamp);
                    let batch = CommittedBatchId { end: id.end_offset, epoch: id.epoch, timestamp };
                    self.batches.insert(batch.end, batch);
                    (self.committed, self.log) = (Some(batch), from_snapshot(id, content));
                    break;
                }
                Err(SnapshotError::Io { path, source })
                    if source.kind() == io::ErrorKind::PermissionDenied =>
                {
                    return Err(QuorumMigrationError::Io { path, source });
                }
                Err(error) => self.damage.push(error.to_string()),
            }
        }
        Ok(())
    }

    /// Appends the batches of a segment. Returns the reason if it stops before the end of the file.
    fn read_segment(
        &mut self,
        disk: &dyn Disk,
        path: &Path,
        base: Offset,
    ) -> Result<Option<String>, QuorumMigrationError> {
        if base > self.log.end {
            return Ok(Some("the segment or snapshot before it is missing".to_owned()));
        }
        let file = disk.open(path, OpenMode::Read).map_err(at(path))?;
        let mut scan = SegmentScan::new(file.as_ref(), base, None);
        loop {
            let (header, position) = match scan.next_header() {
                Ok(Some(found)) => found,
                Ok(None) => break,
                Err(error) => return Ok(Some(error.to_string())),
            };
            if header.base_offset < self.log.end {
                continue;
            }
            if header.epoch < self.log.epoch {
                return Ok(Some("it does not continue the snapshot".to_owned()));
            }
            // A controller commits its first records before it appends any others.
            if self.committed.is_none() && !self.log.records.is_empty() {
                self.committed = self.batches.values().next_back().copied();
            }
            if let Err(cause) = apply_batch(&mut self.log, scan.bytes_of(&header, position)) {
                return Ok(Some(cause));
            }
            let batch = CommittedBatchId {
                end: self.log.end,
                epoch: header.epoch,
                timestamp: Some(header.timestamp),
            };
            self.batches.insert(batch.end, batch);
        }
        Ok(match scan.end() {
            ScanEnd::Clean => None,
            ScanEnd::Bad(cause) => Some(cause),
        })
    }
}

/// Returns the index of the most advanced copy among those that have the committed records of all others. Returns
/// `None` if there is none, because the copies have different histories.
pub fn most_advanced(copies: &[&MetadataLogCopy]) -> Option<usize> {
    let mut order: Vec<usize> = (0..copies.len()).collect();
    order.sort_by_key(|&index| std::cmp::Reverse(copies[index].log.position()));
    order.into_iter().find(|&index| copies.iter().all(|other| copies[index].continues(other)))
}

/// Returns the offset and the epoch at which a quorum that succeeds `copies` starts, unless they would overflow.
pub fn recovered_position(copies: &[&MetadataLogCopy]) -> Option<SnapshotId> {
    // The margin above half a gap covers copies that are ahead of these.
    let round_up = |last: i64, gap: i64| (last.checked_add(gap / 4 * 3)? / gap + 1).checked_mul(gap);
    let end = copies.iter().map(|copy| copy.log.end.max(copy.committed_end)).max()?;
    let epoch = copies.iter().map(|copy| copy.log.epoch.max(copy.vote_epoch)).max()?;
    let epoch = round_up(epoch.get().into(), QUORUM_EPOCH_GAP.into())?;
    let epoch = i32::try_from(epoch).ok().filter(|epoch| *epoch < i32::MAX - 2 * QUORUM_EPOCH_GAP)?;
    let end_offset = Offset::new(round_up(end.get(), METADATA_OFFSET_GAP)?);
    Some(SnapshotId { end_offset, epoch: LeaderEpoch::new(epoch) })
}

/// Replaces the log under the metadata log directory `dir` with `state`, and returns the path of the old log's backup.
///
/// The rename of the snapshot is the only step that changes what the node knows, so an interruption leaves either the
/// old log or the recovered one.
pub fn install(
    disk: &dyn Disk,
    dir: &Path,
    state: &InitialQuorumState<'_>,
) -> Result<Option<PathBuf>, QuorumMigrationError> {
    let backup = back_up(disk, dir).map_err(at(dir))?;
    let log = log_dir(dir);
    if read_vote(disk, &log).is_err() {
        disk.remove_file(&log.join(VOTE_FILE)).map_err(at(&log))?;
    }
    let snapshot = write_state_at(disk, dir, state, first_index(state))?;
    // In descending order, the recovery point goes first and then the last segment, so that the log stays valid.
    for entry in disk.list(&log).map_err(at(&log))?.iter().rev().filter(|entry| !entry.is_dir) {
        let path = log.join(&entry.name);
        if path != snapshot && ![VOTE_FILE, partition_metadata::FILE_NAME].contains(&entry.name.as_str()) {
            disk.remove_file(&path).and_then(|()| disk.sync_dir(&log)).map_err(at(&path))?;
        }
    }
    Ok(backup)
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> QuorumMigrationError {
    let path = path.to_owned();
    move |source| QuorumMigrationError::Io { path, source }
}
