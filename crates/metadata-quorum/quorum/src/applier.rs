//! Adapts the state machine to openraft: applies entries, and builds and installs snapshots.
//!
//! Only snapshots are persisted. After a restart, openraft restores the latest snapshot and applies the
//! entries after it once they are known to be committed.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, StreamExt};
use locks::{Mutex, watch};
use model::{Offset, Timestamp};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use record_schemas::metadata::MetadataRecord;

use crate::machine::{CommittedBatch, LoadedSnapshot, StateMachine};
use crate::metadata_version::MetadataVersionTracker;
use crate::peers::Peers;
use crate::raft::types::{Entry, LogId, SnapshotMeta, StoredMembership, Types, epoch_of, voters_of};
use crate::snapshot::{SnapshotDirectory, SnapshotFile, SnapshotHead, SnapshotPosition};
use crate::snapshot_id::SnapshotId;
use crate::store::{BatchError, RaftLogStore, ids_of, read_batch};

/// The apply progress of the state machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AppliedState {
    pub(crate) last: Option<LogId>,
    /// The next offset to apply.
    pub(crate) end_offset: Offset,
    /// The timestamp of the last applied batch.
    pub(crate) timestamp: Timestamp,
    /// Bytes applied since the newest snapshot.
    pub(crate) bytes_since_snapshot: u64,
}

/// Wraps the caller's [`StateMachine`] and tracks its progress.
pub(crate) struct StateMachineAdapter {
    /// Only accessed through `&mut`; the mutex makes the struct `Sync`.
    inner: Mutex<Box<dyn StateMachine>>,
    store: RaftLogStore,
    directory: Arc<SnapshotDirectory>,
    peers: Arc<Peers>,
    level: Arc<MetadataVersionTracker>,
    applied: watch::Sender<AppliedState>,
    timestamp: Timestamp,
    membership: StoredMembership,
}

impl StateMachineAdapter {
    pub(crate) fn new(
        inner: Box<dyn StateMachine>,
        store: RaftLogStore,
        directory: Arc<SnapshotDirectory>,
        peers: Arc<Peers>,
        level: Arc<MetadataVersionTracker>,
    ) -> (Self, watch::Receiver<AppliedState>) {
        let (applied, receiver) = watch::channel(AppliedState::default());
        let (timestamp, membership) = (Timestamp::default(), StoredMembership::default());
        let inner = Mutex::new(inner);
        (Self { inner, store, directory, peers, level, applied, timestamp, membership }, receiver)
    }

    fn inner(&mut self) -> &mut Box<dyn StateMachine> {
        self.inner.get_mut().expect("the state machine does not panic")
    }

    fn set_membership(&mut self, membership: StoredMembership) {
        self.store.set_voters(ids_of(membership.membership()));
        self.peers.set_voters(voters_of(membership.membership()));
        self.membership = membership;
    }

    /// Applies one entry and returns the offset of its first record.
    fn apply_entry(&mut self, entry: &Entry) -> io::Result<Offset> {
        let base_offset = self.applied.borrow().end_offset;
        let (batch, bytes) = committed_batch(entry, base_offset)?;
        if let Some(membership) = openraft::entry::RaftEntry::get_membership(entry) {
            self.set_membership(StoredMembership::new(Some(entry.id), membership));
        }
        self.level.apply(&batch.records);
        self.inner().apply(&batch);
        self.timestamp = batch.timestamp;
        self.applied.send_modify(|applied| {
            applied.last = Some(entry.id);
            applied.end_offset = batch.last_offset.next();
            applied.timestamp = batch.timestamp;
            applied.bytes_since_snapshot += bytes;
        });
        Ok(batch.base_offset)
    }

    fn restore_from(&mut self, file: &SnapshotFile, content: LoadedSnapshot) {
        self.level.apply(&content.records);
        self.timestamp = content.timestamp;
        self.inner().restore(&content);
        self.set_membership(file.meta.last_membership.clone());
        self.store.record_snapshot(file.anchor, self.directory.log_needed_from());
        self.applied.send_modify(|applied| {
            *applied = AppliedState {
                last: file.meta.last_log_id,
                end_offset: file.id.end_offset,
                timestamp: content.timestamp,
                bytes_since_snapshot: 0,
            };
        });
    }
}

/// Converts `entry` into the state machine's input. Also returns its size in bytes.
fn committed_batch(entry: &Entry, base_offset: Offset) -> io::Result<(CommittedBatch, u64)> {
    let epoch = epoch_of(&entry.id);
    let Some(bytes) = &entry.batch else {
        // Only openraft's test suite applies entries that were never appended to a log.
        let (last_offset, timestamp) = (base_offset, Timestamp::default());
        return Ok((CommittedBatch { base_offset, last_offset, epoch, timestamp, records: Vec::new() }, 0));
    };
    let (batch, bytes) = decode_batch(bytes, base_offset)?;
    if batch.epoch == epoch {
        Ok((batch, bytes))
    } else {
        Err(io::Error::other("the epoch of an entry differs from that of its batch"))
    }
}

/// Decodes one batch into the state machine's input. Also returns its size in bytes.
pub(crate) fn decode_batch(bytes: &[u8], base_offset: Offset) -> io::Result<(CommittedBatch, u64)> {
    let mut records = Vec::new();
    let mut decode_error = None;
    let header = read_batch(bytes, |key, value| {
        // Control records have keys, and are not for the state machine.
        if key.is_none() {
            match MetadataRecord::from_value(value) {
                Ok(record) => records.push(record),
                Err(error) => {
                    let offset = base_offset.plus(records.len() as i64);
                    decode_error =
                        Some(format!("the metadata record at offset {offset} cannot be read: {error}"));
                    return Err(BatchError::Value(error.to_string()));
                }
            }
        }
        Ok(())
    });
    let header =
        header.map_err(|error| io::Error::other(decode_error.unwrap_or_else(|| error.to_string())))?;
    if header.base_offset != base_offset {
        let at = header.base_offset;
        return Err(io::Error::other(format!(
            "expected a batch at offset {base_offset}, but found offset {at}"
        )));
    }
    let last_offset = base_offset.plus(i64::from(header.records) - 1);
    let (timestamp, epoch) = (header.timestamp, header.epoch);
    Ok((CommittedBatch { base_offset, last_offset, epoch, timestamp, records }, header.length as u64))
}

impl RaftStateMachine<Types> for StateMachineAdapter {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = MetadataSnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied.borrow().last, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + Send,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let base_offset = self.apply_entry(&entry)?;
            if let Some(responder) = responder {
                responder.send(base_offset);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> MetadataSnapshotBuilder {
        let applied = self.applied.borrow().clone();
        let copy = self.inner().snapshot();
        // Count bytes from the time of the copy, not from when the file is written.
        self.applied.send_modify(|applied| applied.bytes_since_snapshot = 0);
        MetadataSnapshotBuilder {
            copy: Mutex::new(Some(copy)),
            applied,
            timestamp: self.timestamp,
            membership: self.membership.clone(),
            store: self.store.clone(),
            directory: self.directory.clone(),
            level: self.level.clone(),
        }
    }

    async fn install_snapshot(&mut self, _meta: &SnapshotMeta, file: SnapshotFile) -> Result<(), io::Error> {
        let directory = self.directory.clone();
        let blocking = directory.blocking.clone();
        let loaded = blocking.run(move || {
            let file = directory.adopt(&file)?;
            let content = file.load()?;
            Ok((file, content))
        });
        let (file, content) =
            loaded.await.map_err(|error: crate::snapshot::SnapshotError| io::Error::other(error))?;
        let head = content.head;
        let loaded = LoadedSnapshot { id: head.id, timestamp: head.timestamp, records: content.records };
        self.restore_from(&file, loaded);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<openraft::type_config::alias::SnapshotOf<Types, SnapshotFile>>, io::Error> {
        let newest = self.directory.newest();
        Ok(newest.map(|file| Snapshot { meta: file.meta.clone(), snapshot: file }))
    }
}

type StateCopy = Box<dyn FnOnce() -> Vec<MetadataRecord> + Send>;

/// Writes one snapshot.
pub(crate) struct MetadataSnapshotBuilder {
    /// Taken once; the mutex makes the struct `Sync`.
    copy: Mutex<Option<StateCopy>>,
    applied: AppliedState,
    timestamp: Timestamp,
    membership: StoredMembership,
    store: RaftLogStore,
    directory: Arc<SnapshotDirectory>,
    level: Arc<MetadataVersionTracker>,
}

impl RaftSnapshotBuilder<Types> for MetadataSnapshotBuilder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(
        &mut self,
    ) -> Result<openraft::type_config::alias::SnapshotOf<Types, SnapshotFile>, io::Error> {
        let copy = self.copy.get_mut().expect("the lock is not poisoned").take();
        let Some(copy) = copy else {
            return Err(io::Error::other("the snapshot builder was used twice"));
        };
        let Some(last) = self.applied.last else {
            // openraft requests a snapshot when a log was purged without one, which happens only in its
            // tests. There is nothing to write.
            let file = self.directory.empty_snapshot();
            return Ok(Snapshot { meta: file.meta.clone(), snapshot: file });
        };
        let id = SnapshotId { end_offset: self.applied.end_offset, epoch: epoch_of(&last) };
        let at = self.membership.log_id().as_ref().map(|at| (epoch_of(at), at.index()));
        let voters = voters_of(self.membership.membership());
        let head = SnapshotHead {
            id,
            timestamp: self.timestamp,
            position: Some(SnapshotPosition { index: last.index(), voters: at }),
            voters: (!voters.0.is_empty()).then_some(voters),
        };
        let (directory, level) = (self.directory.clone(), self.level.clone());
        let blocking = directory.blocking.clone();
        let written = blocking.run(move || {
            let records = copy();
            let level = level.for_snapshot(&records);
            directory.write(&head, &records, level)
        });
        let file = written.await.map_err(io::Error::other)?;
        self.store.record_snapshot(file.anchor, self.directory.log_needed_from());
        tracing::info!(snapshot = %file.id, bytes = file.size, "wrote a snapshot of the metadata");
        Ok(Snapshot { meta: file.meta.clone(), snapshot: file })
    }
}
