//! Receives a snapshot from the leader, chunk by chunk, into one file.
//!
//! There is one transfer at a time. A chunk at position 0 starts a new one; an out-of-order chunk is
//! rejected, and the sender starts over. The file is not trusted until it is complete and fully validated.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use disk::DiskFile;
use locks::Mutex;
use model::{LeaderEpoch, NodeId, Offset};
use openraft::type_config::alias::SnapshotOf;
use private_rpc::quorum::SnapshotRequest;

use crate::raft::types::Types;
use crate::snapshot::{SnapshotDirectory, SnapshotError, SnapshotFile};
use crate::snapshot_id::SnapshotId;

/// The maximum snapshot size. A million partitions take about a tenth of it.
const SNAPSHOT_BYTES_MAX: u64 = 4 << 30;

/// The reason that a chunk is rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReceiveError {
    #[error("the snapshot has {0} bytes; the maximum is {SNAPSHOT_BYTES_MAX}")]
    Size(u64),
    #[error(
        "received a chunk at byte {got}, expected byte {expected}; send the snapshot again from the start"
    )]
    OutOfOrder { expected: u64, got: u64 },
    #[error("invalid chunk of {got} bytes at byte {position} of a snapshot of {size} bytes")]
    Overrun { position: u64, got: usize, size: u64 },
    #[error("invalid snapshot end offset {0}")]
    Id(i64),
    #[error("invalid snapshot epoch {0}")]
    Epoch(i32),
    #[error("cannot store the snapshot: {0}")]
    Io(#[from] io::Error),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
}

/// Assembles snapshot chunks.
#[derive(Clone)]
pub(crate) struct SnapshotReceiver {
    directory: Arc<SnapshotDirectory>,
    current: Arc<Mutex<Option<Transfer>>>,
}

struct Transfer {
    from: NodeId,
    id: SnapshotId,
    size: u64,
    position: u64,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
}

impl SnapshotReceiver {
    pub(crate) fn new(directory: Arc<SnapshotDirectory>) -> Self {
        Self { directory, current: Arc::default() }
    }

    /// Writes one chunk. Returns the snapshot once it is complete, synced and validated.
    pub(crate) async fn receive_chunk(
        &self,
        from: NodeId,
        message: &SnapshotRequest,
    ) -> Result<Option<SnapshotOf<Types, SnapshotFile>>, ReceiveError> {
        if message.size > SNAPSHOT_BYTES_MAX {
            return Err(ReceiveError::Size(message.size));
        }
        let end_offset = Offset::from_wire(message.end_offset).filter(|end| *end > Offset::ZERO);
        let end_offset = end_offset.ok_or(ReceiveError::Id(message.end_offset))?;
        let epoch = LeaderEpoch::from_wire(message.epoch).ok_or(ReceiveError::Epoch(message.epoch))?;
        let id = SnapshotId { end_offset, epoch };
        let Some(complete) = self.write(from, id, message)? else { return Ok(None) };
        let directory = self.directory.clone();
        let checked = self.directory.blocking.run(move || {
            complete.file.sync()?;
            Ok::<_, ReceiveError>(directory.open_file(id, complete.path)?)
        });
        let file = checked.await?;
        Ok(Some(openraft::Snapshot { meta: file.meta.clone(), snapshot: file }))
    }

    fn write(
        &self,
        from: NodeId,
        id: SnapshotId,
        message: &SnapshotRequest,
    ) -> Result<Option<Transfer>, ReceiveError> {
        let mut current = self.current.lock().expect("the lock is not poisoned");
        let same = |transfer: &&mut Transfer| {
            transfer.from == from && transfer.id == id && transfer.size == message.size
        };
        let transfer = match current.as_mut().filter(same) {
            Some(transfer) if message.position != 0 => transfer,
            _ if message.position != 0 => {
                return Err(ReceiveError::OutOfOrder { expected: 0, got: message.position });
            }
            _ => {
                let path = self.directory.received_path(id);
                let file = self.directory.disk.open_private(&path)?;
                file.truncate(0)?;
                current.insert(Transfer { from, id, size: message.size, position: 0, path, file })
            }
        };
        if message.position != transfer.position {
            let expected = transfer.position;
            return Err(ReceiveError::OutOfOrder { expected, got: message.position });
        }
        let after = message.position + message.bytes.len() as u64;
        if after > transfer.size || (message.bytes.is_empty() && transfer.size > 0) {
            let (position, got) = (message.position, message.bytes.len());
            return Err(ReceiveError::Overrun { position, got, size: transfer.size });
        }
        transfer.file.write_at(&message.bytes, message.position)?;
        transfer.position = after;
        Ok(if after == transfer.size { current.take() } else { None })
    }
}
