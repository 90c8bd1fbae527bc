//! The tiered storage state that requests use (KIP-405), shared and per partition.
//!
//! ```text
//!   fetch --> PartitionState::read_as_consumer --> RemoteLog::read --> cache --> queue --> download task
//!                                                        ^                                      |
//!                                                        +--------- retries when woken <--------+
//! ```
//!
//! Reads never wait here. A cache miss queues a download, and the reader is woken when it completes, as on
//! any other progress of the partition. A slow remote storage therefore does not delay local or cached reads.

mod cache;
mod folder;
mod objects;
mod peers;
mod search;
mod stats;
mod verification;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::RawFd;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use config::RemoteConfig;
use disk::DiskFile;
use locks::{Mutex, MutexGuard};
use log::FileSlice;
use log::transactions::AbortedTxn;
use model::{ClusterId, LeaderEpoch, Millis, Offset, PartitionIndex, TopicId, TrashCause, is_planted};
use record_schemas::metadata::PartitionRestore;
use records::batch::Batches;
use remote_storage::RemoteStorage;
use removal::{Permit, Reason};
use tiering::names::ObjectOwner;
use tiering::{Manifest, RemoteRestore};
use tokio::sync::{Notify, Semaphore};

use crate::partitions::remote::cache::CacheLookup;
pub use crate::partitions::remote::cache::{CachedPiece, Download, DownloadSpan, RemoteCache};
pub use crate::partitions::remote::objects::{PartitionObjects, is_lost};
pub use crate::partitions::remote::peers::{Ownership, PeerEvidence, PresenceState};
pub use crate::partitions::remote::stats::{RemoteInspection, RemoteLogTotals, RemoteMetrics};
pub use crate::partitions::remote::verification::{FollowerCheck, VerifiedUploads};
pub use crate::partitions::remote::writes::{PendingManifest, RemoteWrites};

/// The concurrent downloads with which a broker verifies remote segments.
pub const VERIFY_REQUESTS_MAX: usize = 16;

/// The topic ID and partition index.
type Key = (TopicId, PartitionIndex);

/// The tiered storage state that all partitions of a broker share.
pub struct RemoteLogManager {
    /// The remote storage.
    pub store: Arc<dyn RemoteStorage>,
    /// The tiered storage settings.
    pub config: RemoteConfig,
    cluster: ClusterId,
    /// The cache of remote records.
    pub cache: RemoteCache,
    /// Metrics since startup.
    pub metrics: RemoteMetrics,
    /// Folders of deleted topics, with the time of their deletion.
    pending_deletes: Mutex<Vec<(Millis, FolderDeletion)>>,
    /// Partitions whose tiering task should run now.
    scheduled: Mutex<BTreeSet<Key>>,
    /// The local log start offsets of leaders, which followers adopt after a check of the remote copy.
    checks: Mutex<BTreeMap<Key, FollowerCheck>>,
    /// Signals that a partition was scheduled.
    pub has_scheduled: Notify,
    /// `remote.log.manager.copier.thread.pool.size`.
    pub copiers: AtomicUsize,
    /// `remote.log.reader.threads`.
    pub readers: AtomicUsize,
    /// See [`VERIFY_REQUESTS_MAX`].
    pub verify_requests: Semaphore,
    /// Whether `retention.ms` and `retention.bytes` wait for the first retention check.
    pub is_retention_paused: AtomicBool,
    /// Held while this broker binds the cluster to its location.
    pub binding_lock: tokio::sync::Mutex<()>,
    presence: Mutex<PresenceState>,
}

/// The folder of a deleted topic.
pub struct FolderDeletion {
    /// Its name in the cluster's folder.
    pub folder: String,
    /// The last leader epochs that this broker knows. A controller of release 0.4 stores none for an erased topic.
    pub epochs: Vec<(PartitionIndex, LeaderEpoch)>,
    /// Whether the user has purged the topic or turned the trash off.
    pub is_purged: bool,
}

/// The manifest of a leader that has loaded it and is its only writer.
#[derive(Clone)]
pub struct LoadedManifest {
    /// The leader epoch.
    pub epoch: LeaderEpoch,
    /// The last committed manifest.
    pub manifest: Arc<Manifest>,
}

/// The tiered storage state of one replica.
pub struct RemoteLog {
    key: Key,
    shared: Option<Arc<RemoteLogManager>>,
    /// The topic's folder.
    folder: String,
    loaded_manifest: Option<LoadedManifest>,
    /// Writes whose outcome is unknown.
    pub writes: RemoteWrites,
    /// The local log start offset when this replica saw tiering being enabled.
    start_when_enabled: Offset,
    /// The epoch in which this replica saw that as the leader, until it has loaded a manifest.
    enabled_in: Option<LeaderEpoch>,
    /// The last stable offset that has kept a segment from its upload, and since when.
    unstable: Option<(Offset, Millis)>,
    /// Whether tiering was disabled, so that the remote objects must be deleted.
    is_disabled: bool,
    /// Whether this replica saw the decision to delete them as a new change, so that no upload can be later.
    saw_deletion: bool,
    /// The remote copies that this leader has verified, just before it deleted the local ones.
    pub verified: VerifiedUploads,
    /// The leader epoch in which the remote objects were deleted, and the time of a second pass for late
    /// writes.
    cleared: Option<(LeaderEpoch, Option<Millis>)>,
    /// Remote records below this offset are not served: they were deleted, or tiering was disabled for a while.
    /// It is held only in memory until the manifest catches up, so DeleteRecords waits for the manifest.
    start: Offset,
    /// The removals below `start` that the manifest does not have yet, each with its end, in ascending order.
    removals: Vec<(Offset, Reason)>,
    /// The start of the whole log according to a leader that could not write it to the manifest yet.
    pub leader_start: Option<Offset>,
    /// The partition's last restore in place.
    restore: Option<RemoteRestore>,
    /// The last manifest that this leader committed while tiering was disabled. It has only trash entries.
    cleared_manifest: Option<LoadedManifest>,
    /// After a remote storage failure, reads fail until this time.
    fails_until: Option<Millis>,
}

/// The result of a remote read.
pub enum RemoteRead {
    /// Records, and the aborted transactions among them.
    Records(FileSlice, Vec<AbortedTxn>),
    /// A download is pending. Retry when woken.
    Pending,
    /// The remote log ends before the offset.
    PastEnd,
    /// The records were deleted. Holds the log start offset.
    Deleted(Offset),
    /// The remote storage is unavailable or returned corrupt data.
    Failed,
}

impl RemoteLogManager {
    /// Creates the state for a cluster whose segments are in `store`.
    pub fn new(store: Arc<dyn RemoteStorage>, cluster: ClusterId, config: RemoteConfig) -> Self {
        Self {
            store,
            cluster,
            cache: RemoteCache::new(config.cached_chunks_max as usize * tiering::CHUNK_BYTES),
            config,
            metrics: RemoteMetrics::default(),
            pending_deletes: Mutex::default(),
            scheduled: Mutex::default(),
            checks: Mutex::default(),
            has_scheduled: Notify::new(),
            copiers: AtomicUsize::new(1),
            readers: AtomicUsize::new(1),
            verify_requests: Semaphore::new(VERIFY_REQUESTS_MAX),
            is_retention_paused: AtomicBool::new(false),
            binding_lock: tokio::sync::Mutex::default(),
            presence: Mutex::default(),
        }
    }

    /// Locks the evidence that the peers use the same storage as this process.
    pub fn presence(&self) -> MutexGuard<'_, PresenceState> {
        self.presence.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the accessor for a partition's remote objects. `folder` is [`metadata::Topic::remote_folder`].
    pub fn objects(&self, folder: &str, index: PartitionIndex) -> PartitionObjects {
        PartitionObjects {
            store: self.store.clone(),
            folder: format!("{}/{folder}/{index}", self.cluster_folder()),
            owner: ObjectOwner::new(folder, index),
        }
    }

    /// Deletes all objects of a deleted topic.
    pub async fn clear_folder(&self, folder: &str, _: Permit) -> io::Result<()> {
        self.store.clear(&format!("{}/{folder}", self.cluster_folder())).await
    }

    /// Deletes a presence object. It holds no records, and so needs no permit.
    pub async fn remove_presence(&self, name: &str) -> io::Result<()> {
        self.store.remove(&format!("{}/{name}", self.presence_folder())).await
    }

    /// The folder of the presence objects. Unlike that of a topic, its name has no ID.
    pub fn presence_folder(&self) -> String {
        format!("{}/brokers", self.cluster_folder())
    }

    /// The folder that holds all objects of this cluster.
    pub fn cluster_folder(&self) -> String {
        objects::encode_folder_name(self.cluster.as_str())
    }

    /// The path of the location marker with `id`.
    pub fn marker(&self, id: &str) -> String {
        format!("{}/{}.location", self.cluster_folder(), objects::encode_folder_name(id))
    }

    /// Schedules the deletion of a deleted topic's folder.
    pub fn schedule_delete(&self, due: Millis, deletion: FolderDeletion) {
        self.pending_deletes.lock().unwrap_or_else(PoisonError::into_inner).push((due, deletion));
    }

    /// Takes the folders whose deletion is due.
    pub fn take_due_deletes(&self, now: Millis) -> Vec<FolderDeletion> {
        let mut pending_deletes = self.pending_deletes.lock().unwrap_or_else(PoisonError::into_inner);
        pending_deletes.extract_if(.., |(due, _)| *due <= now).map(|(_, deletion)| deletion).collect()
    }

    /// Schedules a partition's tiering task to run soon.
    pub fn schedule(&self, key: Key) {
        if self.scheduled().insert(key) {
            self.has_scheduled.notify_one();
        }
    }

    /// Schedules a follower's check of uploaded records.
    pub fn schedule_check(&self, key: Key, check: FollowerCheck) {
        let earlier = self.checks.lock().unwrap_or_else(PoisonError::into_inner).insert(key, check);
        if earlier != Some(check) {
            self.schedule(key);
        }
    }

    /// Takes the scheduled check of a partition.
    pub fn take_check(&self, key: Key) -> Option<FollowerCheck> {
        self.checks.lock().unwrap_or_else(PoisonError::into_inner).remove(&key)
    }

    /// Takes the scheduled partitions.
    pub fn take_scheduled(&self) -> BTreeSet<Key> {
        std::mem::take(&mut self.scheduled())
    }

    /// Sets the limits on concurrent uploads and downloads.
    pub fn set_threads(&self, [copiers, readers]: [usize; 2]) {
        self.copiers.store(copiers.max(1), Ordering::Relaxed);
        self.readers.store(readers.max(1), Ordering::Relaxed);
    }

    fn scheduled(&self) -> MutexGuard<'_, BTreeSet<Key>> {
        self.scheduled.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RemoteLog {
    /// Creates the state of a replica. `shared` is `None` if the broker has no tiered storage.
    pub fn new(key: Key, shared: Option<Arc<RemoteLogManager>>, folder: String) -> Self {
        Self {
            key,
            folder,
            shared,
            loaded_manifest: None,
            writes: RemoteWrites::default(),
            start_when_enabled: Offset::ZERO,
            enabled_in: None,
            unstable: None,
            is_disabled: false,
            saw_deletion: false,
            verified: VerifiedUploads::default(),
            cleared: None,
            start: Offset::ZERO,
            removals: Vec::new(),
            leader_start: None,
            restore: None,
            cleared_manifest: None,
            fails_until: None,
        }
    }

    /// The topic's folder. See [`metadata::Topic::remote_folder`].
    pub fn folder(&self) -> &str {
        &self.folder
    }

    /// See [`RemoteLogManager::is_retention_paused`].
    pub fn is_retention_paused(&self) -> bool {
        self.shared.as_ref().is_some_and(|shared| shared.is_retention_paused.load(Ordering::Relaxed))
    }

    /// Returns the manifest if it was loaded in `epoch`.
    pub fn loaded_manifest(&self, epoch: LeaderEpoch) -> Option<&LoadedManifest> {
        self.loaded_manifest.as_ref().filter(|loaded_manifest| loaded_manifest.epoch == epoch)
    }

    /// Returns the last manifest that the leader of `epoch` committed, also if tiering is disabled.
    pub fn last_manifest(&self, epoch: LeaderEpoch) -> Option<&LoadedManifest> {
        self.loaded_manifest(epoch).or(self.cleared_manifest.as_ref().filter(|it| it.epoch == epoch))
    }

    /// Installs the manifest that this leader last committed.
    pub fn set_manifest(&mut self, loaded_manifest: LoadedManifest) {
        let committed = loaded_manifest.manifest.start();
        self.start = self.start.max(committed);
        self.removals.retain(|(end, _)| *end > committed);
        (self.fails_until, self.enabled_in) = (None, None);
        self.loaded_manifest = Some(loaded_manifest);
    }

    /// Makes a leader load its manifest and verify its uploads again.
    pub fn unload_manifest(&mut self) {
        self.loaded_manifest = None;
    }

    /// The local log start offset when this replica saw tiering being enabled; 0 if it did not since its start.
    pub fn start_when_enabled(&self) -> Offset {
        self.start_when_enabled
    }

    /// Whether tiering was enabled after a manifest of epoch `written_in`.
    pub fn was_enabled_after(&self, written_in: LeaderEpoch) -> bool {
        self.enabled_in >= Some(written_in)
    }

    /// Records the last stable offset that keeps a due segment from its upload, and returns for how long it has.
    pub fn record_unstable(&mut self, stable: Option<Offset>, now: Millis) -> Duration {
        let existing = self.unstable.filter(|(offset, _)| Some(*offset) == stable);
        self.unstable = existing.or(stable.map(|offset| (offset, now)));
        existing.map_or(Duration::ZERO, |(_, since)| now.since(since))
    }

    /// Records that tiering was enabled while the local log started at `start`, which is 0 if it is unknown. A leader
    /// passes its epoch.
    ///
    /// That alone says nothing about remote records: a quorum recovery may have lost the config. After their
    /// deletion the log keeps its start. Only the leader knows that it has not deleted uploaded records since.
    pub fn enable(&mut self, start: Offset, leader_epoch: Option<LeaderEpoch>) {
        (self.start_when_enabled, self.enabled_in) = (start, leader_epoch);
        if leader_epoch.is_some() && (self.saw_deletion || is_planted!(RecoveredTieringPurged)) {
            self.advance_start(start, Some(tiering_disabled()));
        }
        self.restart(false);
    }

    /// Records that tiering was disabled. `deleted_below` is the local log start offset, if the change is new and
    /// asks for the deletion of the remote records.
    pub fn disable(&mut self, deleted_below: Option<Offset>) {
        self.saw_deletion = deleted_below.is_some();
        self.advance_start(deleted_below.unwrap_or_default(), Some(tiering_disabled()));
        self.restart(true);
    }

    fn restart(&mut self, is_disabled: bool) {
        (self.loaded_manifest, self.cleared, self.is_disabled) = (None, None, is_disabled);
        self.cleared_manifest = None;
        self.writes.abandon();
        self.schedule();
    }

    /// Whether this replica saw tiering being disabled with the deletion of the remote records, as a new change.
    pub fn saw_deletion(&self) -> bool {
        self.saw_deletion
    }

    /// Whether tiering was disabled for the topic.
    pub fn is_disabled(&self) -> bool {
        self.is_disabled
    }

    /// Records that the remote objects were deleted in `epoch`. A second pass at `again` deletes late writes.
    pub fn mark_cleared(&mut self, epoch: LeaderEpoch, again: Option<Millis>, manifest: Arc<Manifest>) {
        self.cleared = Some((epoch, again));
        (self.cleared_manifest, self.fails_until) = (Some(LoadedManifest { epoch, manifest }), None);
    }

    /// Whether the leader of `epoch` has deleted all remote objects.
    pub fn is_cleared(&self, epoch: LeaderEpoch) -> bool {
        self.cleared.is_some_and(|(cleared, _)| cleared == epoch)
    }

    /// Returns when the leader of `epoch` next deletes remote objects, if ever, and whether that is its first
    /// pass.
    pub fn clears_at(&self, epoch: LeaderEpoch) -> Option<(Millis, bool)> {
        match self.cleared {
            Some((cleared, again)) if cleared == epoch => again.map(|at| (at, false)),
            _ => Some((Millis::default(), true)),
        }
    }

    /// Returns the log start offset, given the local log start offset.
    pub fn log_start_offset(&self, loaded_manifest: &LoadedManifest, local: Offset) -> Offset {
        loaded_manifest.manifest.first_offset(local).max(self.start).min(local)
    }

    /// Advances the log start offset, and schedules the update of the manifest.
    /// There is no `reason` if ordinary retention has erased local records.
    pub fn advance_start(&mut self, start: Offset, reason: Option<Reason>) {
        if start > self.start {
            self.start = start;
            self.removals.pop_if(|(_, last)| reason.as_ref() == Some(last));
            self.removals.extend(reason.map(|it| (start, it)));
        }
        self.schedule();
    }

    /// Returns the removals below [`RemoteLog::start`] that the manifest does not have yet, each with its end.
    pub fn removals(&self) -> &[(Offset, Reason)] {
        &self.removals
    }

    /// Withdraws the removals from `start` on, because those offsets get other records or are restored.
    pub fn lower_start(&mut self, start: Offset) {
        self.start = self.start.min(start);
        for (end, _) in &mut self.removals {
            *end = start.min(*end);
        }
    }

    /// Notes the partition's last restore. After a new one in place, only the manifest knows the log start offset.
    pub fn observe_restore(&mut self, restore: Option<&PartitionRestore>, is_tiered: bool) {
        let restore = restore.filter(|it| it.broker_id < 0).map(|it| RemoteRestore {
            epoch: LeaderEpoch::new(it.leader_epoch),
            start: Offset::from_wire(it.remote_start_offset),
            local: Offset::new(it.start_offset),
        });
        match restore.filter(|_| restore != self.restore) {
            Some(_) if is_tiered => {
                (self.start, self.removals, self.leader_start) = (Offset::ZERO, Vec::new(), None);
                self.schedule();
            }
            // Only the remote records below the restored log stay hidden.
            Some(new) => self.lower_start(new.local),
            None => {}
        }
        self.restore = restore;
    }

    /// Returns the partition's last restore in place.
    pub fn restore(&self) -> Option<RemoteRestore> {
        self.restore
    }

    /// Whether a tiering step has failed since the last commit.
    pub fn is_failing(&self) -> bool {
        self.fails_until.is_some()
    }

    /// Returns the log start offset that the manifest must reach.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// Schedules the partition's tiering task to run soon.
    pub fn schedule(&self) {
        if let Some(shared) = &self.shared {
            shared.schedule(self.key);
        }
    }

    /// Makes reads fail until `until`, after a remote storage failure.
    pub fn fail_until(&mut self, until: Millis) {
        self.fails_until = Some(until);
    }

    /// Reads cached records from `offset`: up to `bytes_max` bytes, or one larger batch if `at_least_one`.
    pub fn read(
        &self,
        now: Millis,
        epoch: LeaderEpoch,
        offset: Offset,
        (bytes_max, at_least_one): (usize, bool),
    ) -> RemoteRead {
        let Some(shared) = &self.shared else { return RemoteRead::Failed };
        if offset < self.start {
            return RemoteRead::Deleted(self.start);
        }
        let Some(loaded_manifest) = self.loaded_manifest(epoch) else {
            if self.fails_until.is_some_and(|until| now < until) {
                return RemoteRead::Failed;
            }
            self.schedule();
            return RemoteRead::Pending;
        };
        let manifest = &loaded_manifest.manifest;
        let start = manifest.segments().first().map_or(self.start, |first| self.start.max(first.base()));
        if offset < start {
            return RemoteRead::Deleted(start);
        }
        let segments = manifest.segments_from(offset);
        let Some(segment) = segments.first() else { return RemoteRead::PastEnd };
        if bytes_max == 0 && !at_least_one {
            return RemoteRead::Pending;
        }
        let offset = offset.max(segment.base());
        // If the segment's last records are missing, the read continues in the next segment.
        match shared.cache.lookup(now, self.key, segments, offset) {
            CacheLookup::Hit { chunk, content } => {
                let Some(records) = slice_chunk(&chunk, (offset, segment.end), (bytes_max, at_least_one))
                else {
                    // The size limit is below one batch.
                    return RemoteRead::Pending;
                };
                let upto = records.end_offset;
                let aborted = content.aborted.iter().filter(|it| it.first < upto && it.last >= offset);
                let convert = |it: &tiering::RemoteAbortedTxn| AbortedTxn {
                    producer: it.producer,
                    first_offset: it.first,
                    last_offset: it.last,
                    last_stable_offset: it.first,
                };
                RemoteRead::Records(records, aborted.map(convert).collect())
            }
            CacheLookup::PastEnd => self.read(now, epoch, segment.end, (bytes_max, at_least_one)),
            CacheLookup::Pending => RemoteRead::Pending,
            CacheLookup::Failed => RemoteRead::Failed,
        }
    }
}

/// Returns the reason for the remote records of a topic that is no longer tiered.
pub fn tiering_disabled() -> Reason {
    Reason::new(TrashCause::TieringDisabled, "remote.storage.enable=false")
}

/// Returns the batches of a chunk from the one that contains `range.0`, up to `range.1` at most.
fn slice_chunk(
    chunk: &Bytes,
    range: (Offset, Offset),
    (bytes_max, at_least_one): (usize, bool),
) -> Option<FileSlice> {
    let (mut from, mut end, mut upto) = (None, 0, range.0);
    for batch in Batches::new(chunk) {
        // The chunk passed its checksum, so it holds whole batches.
        let Ok(batch) = batch else { break };
        let (next, begin) = (end + batch.bytes().len(), *from.get_or_insert(end));
        if batch.header.next_offset() <= range.0 {
            (from, end) = (None, next);
            continue;
        }
        let is_first = begin == end;
        let fits = next - begin <= bytes_max || (is_first && at_least_one);
        if !fits || batch.header.next_offset() > range.1 {
            break;
        }
        (end, upto) = (next, batch.header.next_offset());
    }
    let from = from.filter(|&from| from < end)?;
    let file = Arc::new(InMemoryFile(chunk.clone()));
    Some(FileSlice { file, position: from as u64, len: end - from, has_more: true, end_offset: upto })
}

/// Presents a cached chunk as a file, for responses that send file slices.
struct InMemoryFile(Bytes);

impl DiskFile for InMemoryFile {
    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        let from = usize::try_from(at).unwrap_or(usize::MAX).min(self.0.len());
        let len = buffer.len().min(self.0.len() - from);
        buffer[..len].copy_from_slice(&self.0[from..from + len]);
        Ok(len)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn truncate(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }

    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}

#[cfg(test)]
mod tests;
