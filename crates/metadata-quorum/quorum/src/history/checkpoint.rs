//! `last-committed`: the last batch that this node knew to be committed, persisted across restarts.
//!
//! ```text
//! 1\n                       version
//! 00000000000000000042\n    the offset after the batch
//! 00000000000000000007\n    its epoch
//! 00000001700000000000\n    its timestamp, or -1
//! 8a9136aa\n                CRC-32C of the lines above
//! ```
//!
//! Any value that it ever held remains true, so it is overwritten in place and not synced. Without the file, as after an
//! upgrade or a power loss, the newest snapshot or the log's first records take its place.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use disk::{Disk, OpenMode, read_file};
use model::{LeaderEpoch, Offset, Timestamp};

use super::CommittedBatchId;
use crate::snapshot::SnapshotFile;
use crate::store::{check_batch, total_length};

pub(crate) const FILE: &str = "last-committed";
const VERSION: &str = "1";
/// Larger than any valid file.
const FILE_BYTES_MAX: u64 = 1 << 10;

/// The last committed batch, and its file.
pub(crate) struct CommitCheckpoint {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    confirmed: Option<CommittedBatchId>,
    /// Used until a batch is known to be committed.
    assumed: Option<CommittedBatchId>,
}

impl CommitCheckpoint {
    /// Reads the file in `dir`. `read` returns whole batches of the log from an offset on.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        snapshot: Option<&SnapshotFile>,
        read: impl Fn(Offset) -> io::Result<Bytes>,
    ) -> Self {
        let path = dir.join(FILE);
        let content = read_file(disk.as_ref(), &path, FILE_BYTES_MAX);
        let stored = content.as_deref().ok().and_then(parse);
        if stored.is_none() && !content.is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            tracing::warn!(path = %path.display(), "cannot read the last committed metadata offset; it will be written again");
        }
        let confirmed =
            snapshot.map(CommittedBatchId::from_snapshot).into_iter().chain(stored).max_by_key(|it| it.end);
        let assumed = confirmed.is_none().then(|| first_records(&read(Offset::ZERO).ok()?)).flatten();
        Self { disk, path, confirmed, assumed }
    }

    /// The batch that every leader must have.
    pub(crate) fn get(&self) -> Option<CommittedBatchId> {
        self.confirmed.or(self.assumed)
    }

    /// Records that `batch` is committed. Returns the disk write, if there is anything to persist.
    #[must_use]
    pub(crate) fn advance(&mut self, batch: CommittedBatchId) -> Option<impl FnOnce() + Send + use<>> {
        if batch.end <= self.confirmed.map_or(Offset::ZERO, |current| current.end) {
            return None;
        }
        self.confirmed = Some(batch);
        let (disk, path) = (self.disk.clone(), self.path.clone());
        Some(move || {
            let file = disk.open(&path, OpenMode::ReadWrite);
            // The older value stays true, and the log reports a failing disk.
            if let Err(error) = file.and_then(|file| file.write_at(encode(&batch).as_bytes(), 0)) {
                tracing::debug!(path = %path.display(), %error, "cannot write the last committed metadata offset");
            }
        })
    }
}

/// Reads the file in `dir`, if it is valid.
pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Option<CommittedBatchId> {
    parse(&read_file(disk, &dir.join(FILE), FILE_BYTES_MAX).ok()?)
}

/// The first batch of metadata records, if another batch follows it: a controller commits those before it does anything else.
fn first_records(mut batches: &[u8]) -> Option<CommittedBatchId> {
    loop {
        let (batch, rest) = batches.split_at_checked(total_length(batches).ok()?)?;
        let header = check_batch(batch).ok()?;
        if !header.is_control {
            let end = header.base_offset.plus(i64::from(header.records));
            let first = CommittedBatchId { end, epoch: header.epoch, timestamp: Some(header.timestamp) };
            return (!rest.is_empty()).then_some(first);
        }
        batches = rest;
    }
}

fn encode(batch: &CommittedBatchId) -> String {
    let (end, epoch, timestamp) =
        (batch.end.get(), batch.epoch.get(), batch.timestamp.map_or(-1, Timestamp::get));
    let lines = format!("{VERSION}\n{end:020}\n{epoch:020}\n{timestamp:020}\n");
    format!("{lines}{:08x}\n", crc32c::crc32c(lines.as_bytes()))
}

fn parse(bytes: &[u8]) -> Option<CommittedBatchId> {
    let mut numbers = bytes.split(|byte| *byte == b'\n').skip(1);
    let mut number = || std::str::from_utf8(numbers.next()?).ok()?.parse::<i64>().ok();
    let (end, epoch, timestamp) = (number()?, i32::try_from(number()?).ok()?, number()?);
    let timestamp = (timestamp >= 0).then(|| Timestamp::new(timestamp));
    let batch =
        CommittedBatchId { end: Offset::from_wire(end)?, epoch: LeaderEpoch::from_wire(epoch)?, timestamp };
    bytes.starts_with(encode(&batch).as_bytes()).then_some(batch)
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Offset, Timestamp};

    use super::{CommittedBatchId, encode, parse};

    #[test]
    fn the_file_is_read_back_and_any_damage_is_noticed() {
        for timestamp in [None, Some(Timestamp::new(1_700_000_000_000))] {
            let batch = CommittedBatchId { end: Offset::new(42), epoch: LeaderEpoch::new(7), timestamp };
            let bytes = encode(&batch).into_bytes();
            assert_eq!(parse(&bytes), Some(batch));
            for at in 0..bytes.len() {
                let mut flipped = bytes.clone();
                flipped[at] ^= 1;
                assert_eq!((parse(&bytes[..at]), parse(&flipped)), (None, None), "byte {at}");
            }
        }
    }
}
