//! Serves observers' Fetch and FetchSnapshot requests on the leader.

use bytes::Bytes;
use model::{DirectoryId, LeaderEpoch, NodeId, Offset};

use super::Quorum;
use crate::errors::ReadError;
use crate::snapshot_id::SnapshotId;
use crate::status::QuorumStatus;
use crate::store::LogRead;

/// A replica's fetch position and limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetadataReadParams {
    /// The fetch offset.
    pub offset: Offset,
    /// The epoch of the record before that offset, if any.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// The leader epoch known to the replica.
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// The approximate response size. At least one whole batch is returned.
    pub bytes_max: usize,
    /// The fetching replica, for DescribeQuorum.
    pub replica: Option<(NodeId, DirectoryId)>,
}

/// The leader's response to a fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataRead {
    /// The leader: this node.
    pub leader: NodeId,
    /// The leader epoch.
    pub epoch: LeaderEpoch,
    /// The end offset of the committed records.
    pub high_watermark: Offset,
    /// The log start offset.
    pub log_start: Offset,
    /// The records, or the action that the replica must take.
    pub outcome: ReadOutcome,
}

/// The outcome of a fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadOutcome {
    /// Whole committed batches. Empty at the log end: watch `QuorumStatus::high_watermark` and retry.
    Batches(Bytes),
    /// The replica must truncate its log to the end of this epoch, or further.
    Diverging {
        /// The leader's largest epoch that is not above the replica's.
        epoch: LeaderEpoch,
        /// The end offset of that epoch on the leader.
        end_offset: Offset,
    },
    /// The offset is below the log start; the replica must fetch this snapshot.
    Snapshot(SnapshotId),
}

/// A chunk of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotChunk {
    /// Size of the whole file.
    pub size: u64,
    /// The bytes at the requested position.
    pub bytes: Bytes,
}

impl Quorum {
    /// Runs an observer's `read` in the blocking executor, where a hang makes the leader resign. Any other node
    /// rejects it without waiting for its disk.
    pub async fn run_read<T: Send + 'static>(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
        read: impl FnOnce(&Self) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadError> {
        self.check_leading(&self.current(), current_leader_epoch)?;
        let quorum = self.clone();
        self.shared.store.run_io(move || read(&quorum)).await
    }

    /// Reads the committed log for an observer. Performs blocking file IO.
    pub fn read(&self, from: &MetadataReadParams) -> Result<MetadataRead, ReadError> {
        let status = self.status.borrow().clone();
        self.check_leading(&status, from.current_leader_epoch)?;
        let store = &self.shared.store;
        // A controller numbers the batches that it reads from offset 0. In a log that was migrated from Kafka
        // they have other Raft indexes, which only a snapshot conveys.
        let result = match from.offset == Offset::ZERO && !store.is_numbered_from_zero() {
            true => Ok(LogRead::BelowStart),
            false => store.read(from.offset, from.last_fetched_epoch, status.high_watermark, from.bytes_max),
        };
        if result.is_err() {
            self.shared.store.request_verification();
        }
        let outcome = match result.map_err(|error| ReadError::Io(error.to_string()))? {
            LogRead::Batches(bytes) => ReadOutcome::Batches(bytes),
            LogRead::Diverging { epoch, end_offset } => ReadOutcome::Diverging { epoch, end_offset },
            LogRead::BelowStart => ReadOutcome::Snapshot(self.newest_snapshot(from.offset)?),
            LogRead::AboveEnd => {
                return Err(ReadError::OffsetOutOfRange { got: from.offset, end: status.log_end });
            }
        };
        if let (Some(replica), ReadOutcome::Batches(_)) = (from.replica, &outcome) {
            self.shared.observers.record_fetch(replica, status.epoch, from.offset, status.high_watermark);
        }
        let (log_start, _) = self.shared.store.bounds();
        let (leader, epoch, high_watermark) = (self.shared.node, status.epoch, status.high_watermark);
        Ok(MetadataRead { leader, epoch, high_watermark, log_start, outcome })
    }

    /// Reads up to `bytes_max` bytes of a snapshot from `position` on.
    pub fn read_snapshot(
        &self,
        id: SnapshotId,
        position: i64,
        bytes_max: usize,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<SnapshotChunk, ReadError> {
        let status = self.status.borrow().clone();
        self.check_leading(&status, current_leader_epoch)?;
        let file = self.shared.directory.get(id).ok_or(ReadError::NoSnapshot(id))?;
        let at = u64::try_from(position).ok().filter(|at| *at < file.size);
        let at = at.ok_or(ReadError::PositionOutOfRange { got: position, size: file.size })?;
        // A chunk cannot be validated on its own.
        if at == 0 {
            self.shared.store.request_verification();
        }
        let bytes = file.read(at, bytes_max).map_err(|error| ReadError::Io(error.to_string()))?;
        Ok(SnapshotChunk { size: file.size, bytes: bytes.into() })
    }

    fn newest_snapshot(&self, requested: Offset) -> Result<SnapshotId, ReadError> {
        let (_, end) = self.shared.store.bounds();
        let newest = self.shared.directory.newest();
        newest.map(|file| file.id).ok_or(ReadError::OffsetOutOfRange { got: requested, end })
    }

    fn check_leading(&self, status: &QuorumStatus, theirs: Option<LeaderEpoch>) -> Result<(), ReadError> {
        let (leader, epoch) = (status.leader, status.epoch);
        match theirs {
            Some(theirs) if theirs < epoch => Err(ReadError::FencedEpoch { theirs, epoch }),
            Some(theirs) if theirs > epoch => Err(ReadError::UnknownEpoch { theirs, epoch }),
            _ if leader != Some(self.shared.node) => Err(ReadError::NotLeader { leader, epoch }),
            _ => Ok(()),
        }
    }
}
