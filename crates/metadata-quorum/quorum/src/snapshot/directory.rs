//! Manages the snapshot files and their retention.
//!
//! A snapshot is written under a temporary name, synced and renamed, so a file with its final name is
//! complete. The two latest are retained, so that one corrupt snapshot is not fatal, unless they exceed the
//! size or age limit. The log is retained from the end of the older one.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use disk::{Disk, OpenMode};
use locks::Mutex;
use model::{LeaderEpoch, Offset, Timestamp};
use record_schemas::metadata::MetadataRecord;

use super::file::{self, SnapshotContent, SnapshotError, SnapshotHead, SnapshotPosition};
use crate::options::{Blocking, MetadataRetention};
use crate::raft::types::{SnapshotMeta, StoredMembership, log_id, membership_of};
use crate::snapshot_id::SnapshotId;
use crate::store::SnapshotAnchor;

/// The number of retained snapshots.
const RETAINED: usize = 2;
/// The buffer size for copying a file.
const COPY_BYTES: usize = 1 << 20;

/// The directory that holds log and snapshots.
pub(crate) struct SnapshotDirectory {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) blocking: Blocking,
    dir: PathBuf,
    /// A voter derives its Raft indexes from snapshots, so it can use only those with a Raft position.
    for_voter: bool,
    retention: MetadataRetention,
    /// The valid snapshots, sorted by ID.
    snapshots: Mutex<Vec<SnapshotFile>>,
}

/// A validated snapshot file and its metadata.
#[derive(Clone)]
pub(crate) struct SnapshotFile {
    pub(crate) id: SnapshotId,
    pub(crate) size: u64,
    pub(crate) meta: SnapshotMeta,
    pub(crate) anchor: SnapshotAnchor,
    pub(crate) timestamp: Timestamp,
    /// Whether the header has a Raft position.
    pub(crate) has_raft_position: bool,
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl std::fmt::Debug for SnapshotFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of {} bytes", self.id, self.size)
    }
}

impl SnapshotFile {
    /// Up to `bytes_max` bytes from `position` on; empty at the end.
    pub(crate) fn read(&self, position: u64, bytes_max: usize) -> io::Result<Vec<u8>> {
        let rest = usize::try_from(self.size.saturating_sub(position)).unwrap_or(usize::MAX);
        let mut bytes = vec![0; rest.min(bytes_max)];
        let file = self.disk.open(&self.path, OpenMode::Read)?;
        let count = file.read_at(&mut bytes, position)?;
        if count < bytes.len() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(bytes) }
    }

    /// Reads the whole snapshot, including its records.
    pub(crate) fn load(&self) -> Result<SnapshotContent, SnapshotError> {
        file::read(self.disk.as_ref(), &self.path, self.id, true)
    }
}

impl SnapshotDirectory {
    /// Scans `dir`, removes partial files, and fully validates every snapshot. A corrupt one is logged, left
    /// in place and ignored.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        blocking: Blocking,
        for_voter: bool,
    ) -> io::Result<Self> {
        let (dir, snapshots, retention) = (dir.to_owned(), Mutex::default(), MetadataRetention::default());
        let this = Self { disk, blocking, dir: dir.clone(), for_voter, retention, snapshots };
        let mut snapshots = Vec::new();
        for entry in this.disk.list(&dir)? {
            if entry.name.ends_with(".part") {
                this.disk.remove_file(&dir.join(&entry.name))?;
            } else if let Some(id) = SnapshotId::from_file_name(&entry.name) {
                // The snapshot written by `storage format` has only the initial voters.
                if id.end_offset > Offset::ZERO {
                    match this.open_file(id, dir.join(&entry.name)) {
                        Ok(file) => snapshots.push(file),
                        Err(error) => tracing::error!(%error, "ignoring an invalid metadata snapshot"),
                    }
                }
            }
        }
        for uncommitted in sort_by_age(&mut snapshots) {
            this.disk.remove_file(&uncommitted.path)?;
        }
        *this.snapshots.lock().expect("the lock is not poisoned") = snapshots;
        Ok(this)
    }

    /// Sets the retention limits.
    pub(crate) fn with_retention(self, retention: MetadataRetention) -> Self {
        Self { retention, ..self }
    }

    /// Returns how many of `snapshots`, which are sorted oldest first, to retain.
    fn retained_count(&self, snapshots: &[SnapshotFile]) -> io::Result<usize> {
        let [.., older, newest] = snapshots else { return Ok(RETAINED) };
        let apart = newest.timestamp.get().saturating_sub(older.timestamp.get());
        let is_old = |age: Duration| u128::try_from(apart).is_ok_and(|apart| apart > age.as_millis());
        if self.retention.age.is_some_and(is_old) {
            return Ok(1);
        }
        let Some(max_bytes) = self.retention.bytes else { return Ok(RETAINED) };
        let mut bytes = 0;
        for entry in self.disk.list(&self.dir)?.iter().filter(|entry| !entry.is_dir) {
            // The file may have been renamed or deleted meanwhile.
            bytes += self.disk.file_len(&self.dir.join(&entry.name)).unwrap_or(0);
        }
        Ok(if bytes > max_bytes { 1 } else { RETAINED })
    }

    fn snapshots(&self) -> locks::MutexGuard<'_, Vec<SnapshotFile>> {
        self.snapshots.lock().expect("the lock is not poisoned")
    }

    /// The newest snapshot.
    pub(crate) fn newest(&self) -> Option<SnapshotFile> {
        self.snapshots().last().cloned()
    }

    /// The newest snapshot's id.
    pub(crate) fn newest_id(&self) -> Option<SnapshotId> {
        self.snapshots().last().map(|file| file.id)
    }

    /// Returns the IDs of the retained snapshots.
    pub(crate) fn ids(&self) -> Vec<SnapshotId> {
        self.snapshots().iter().map(|file| file.id).collect()
    }

    /// A snapshot by its id.
    pub(crate) fn get(&self, id: SnapshotId) -> Option<SnapshotFile> {
        self.snapshots().iter().find(|file| file.id == id).cloned()
    }

    /// The snapshot of an empty log, which has no file.
    pub(crate) fn empty_snapshot(&self) -> SnapshotFile {
        let id = SnapshotId { end_offset: Offset::ZERO, epoch: LeaderEpoch::new(0) };
        let anchor = SnapshotAnchor { end_offset: id.end_offset, epoch: id.epoch, index: 0 };
        let (disk, path) = (self.disk.clone(), self.dir.join("nothing"));
        SnapshotFile {
            id,
            size: 0,
            meta: SnapshotMeta::default(),
            anchor,
            timestamp: Timestamp::new(0),
            has_raft_position: true,
            disk,
            path,
        }
    }

    /// Returns the end offset of the oldest retained snapshot, from which the log must be retained.
    pub(crate) fn log_needed_from(&self) -> Offset {
        self.snapshots().first().map_or(Offset::ZERO, |file| file.id.end_offset)
    }

    /// Returns the temporary path for a snapshot that the leader sends.
    pub(crate) fn received_path(&self, id: SnapshotId) -> PathBuf {
        self.dir.join(format!("{id}.received.part"))
    }

    /// Returns the temporary path for a snapshot that this node fetches.
    pub(crate) fn fetched_path(&self, id: SnapshotId) -> PathBuf {
        self.dir.join(format!("{id}.fetched.part"))
    }

    /// Validates the file at `path` and reads its metadata.
    pub(crate) fn open_file(&self, id: SnapshotId, path: PathBuf) -> Result<SnapshotFile, SnapshotError> {
        let content = file::read(self.disk.as_ref(), &path, id, false)?;
        let size = self.disk.file_len(&path);
        let size = size.map_err(|source| SnapshotError::Io { path: path.clone(), source })?;
        let incomplete = |missing| SnapshotError::Incomplete { path: path.clone(), missing };
        let position = match content.head.position {
            Some(position) => position,
            None if self.for_voter => return Err(incomplete("Raft position: Kafka wrote it")),
            // The end offset is an upper bound for the index of any earlier batch.
            None => SnapshotPosition { index: id.end_offset.get() as u64, voters: None },
        };
        let has_raft_position = content.head.position.is_some();
        let timestamp = content.head.timestamp;
        let voters_at = position.voters.map(|(epoch, index)| log_id(epoch, index));
        let membership = content.head.voters.as_ref().map(membership_of);
        let membership =
            membership.map(|membership| StoredMembership::new(voters_at, membership)).unwrap_or_default();
        let anchor = SnapshotAnchor { end_offset: id.end_offset, epoch: id.epoch, index: position.index };
        let meta = SnapshotMeta { last_log_id: Some(anchor.log_id()), last_membership: membership };
        Ok(SnapshotFile {
            id,
            size,
            meta,
            anchor,
            timestamp,
            has_raft_position,
            disk: self.disk.clone(),
            path,
        })
    }

    /// Writes a snapshot and makes it the newest.
    pub(crate) fn write(
        &self,
        head: &SnapshotHead,
        records: &[MetadataRecord],
        level: i16,
    ) -> Result<SnapshotFile, SnapshotError> {
        let part = self.dir.join(format!("{}.part", head.id.file_name()));
        let io = |source| SnapshotError::Io { path: part.clone(), source };
        let mut values = Vec::with_capacity(records.len());
        for record in records {
            let mut value = Vec::new();
            record.to_value(level, &mut value).map_err(|error| io(io::Error::other(error)))?;
            values.push(value);
        }
        file::write(self.disk.as_ref(), &part, head, values.into_iter())?;
        self.adopt_path(head.id, &part)
    }

    /// Makes a snapshot that was received, or that another directory holds, this directory's newest.
    pub(crate) fn adopt(&self, file: &SnapshotFile) -> Result<SnapshotFile, SnapshotError> {
        let final_path = self.dir.join(file.id.file_name());
        if file.path == final_path {
            return Ok(file.clone());
        }
        if file.path.parent() == Some(self.dir.as_path()) {
            return self.adopt_path(file.id, &file.path);
        }
        let part = self.received_path(file.id);
        self.copy(file, &part).map_err(|source| SnapshotError::Io { path: part.clone(), source })?;
        self.adopt_path(file.id, &part)
    }

    fn copy(&self, file: &SnapshotFile, part: &Path) -> io::Result<()> {
        let to = self.disk.open_private(part)?;
        to.truncate(0)?;
        let mut position = 0;
        while position < file.size {
            let bytes = file.read(position, COPY_BYTES)?;
            to.write_at(&bytes, position)?;
            position += bytes.len() as u64;
        }
        to.sync()
    }

    fn adopt_path(&self, id: SnapshotId, part: &Path) -> Result<SnapshotFile, SnapshotError> {
        let final_path = self.dir.join(id.file_name());
        let renamed = self.disk.rename(part, &final_path).and_then(|()| self.disk.sync_dir(&self.dir));
        renamed.map_err(|source| SnapshotError::Io { path: final_path.clone(), source })?;
        let file = self.open_file(id, final_path)?;
        let surplus = {
            let mut snapshots = self.snapshots();
            snapshots.retain(|other| other.id != id);
            snapshots.push(file.clone());
            let uncommitted = sort_by_age(&mut snapshots);
            let retained_count = self
                .retained_count(&snapshots)
                .map_err(|source| SnapshotError::Io { path: self.dir.clone(), source })?;
            let surplus = snapshots.len().saturating_sub(retained_count);
            snapshots.drain(..surplus).chain(uncommitted).collect::<Vec<_>>()
        };
        self.remove_files(&surplus);
        Ok(file)
    }

    /// Deletes the snapshots that end before `id`.
    pub(crate) fn delete_before(&self, id: SnapshotId) {
        let older: Vec<_> =
            self.snapshots().extract_if(.., |file| file.id.end_offset < id.end_offset).collect();
        self.remove_files(&older);
    }

    fn remove_files(&self, snapshots: &[SnapshotFile]) {
        for old in snapshots {
            if let Err(error) = self.disk.remove_file(&old.path) {
                tracing::warn!(%error, path = %old.path.display(), "cannot remove an old snapshot");
            }
        }
    }
}

/// Sorts `snapshots`, oldest first. Removes and returns those that reach beyond a snapshot of a later epoch: the
/// first snapshot after a switch from Kafka may end with records that were never committed.
fn sort_by_age(snapshots: &mut Vec<SnapshotFile>) -> Vec<SnapshotFile> {
    snapshots.sort_by_key(|file| (file.id.epoch, file.id.end_offset));
    let Some(newest) = snapshots.last().map(|file| file.id) else { return Vec::new() };
    snapshots.extract_if(.., |file| file.id != newest && file.id.end_offset >= newest.end_offset).collect()
}
