//! Loads a shard by replaying its partition's log, a few megabytes at a time.
//!
//! Nothing is appended during the load, so the log end offset is fixed. Records above the high watermark are
//! replayed too, because they are in the leader's log and will be committed.

use std::ops::Range;
use std::time::Duration;

use data_plane::LeaderHandleError;
use log::AppendError;
use model::Offset;
use net::faults::caught;
use records::batch::{BatchError, Batches, RecordError};
use records::codec::CodecError;
use tokio::time::Instant;

use crate::runtime::coordinator_shard::CoordinatorShard;
use crate::runtime::shard_runtime::ShardRuntime;

/// Maximum decompressed size of one batch.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
/// The number of records to replay before yielding to other tasks: about 1 ms of work at most.
const RECORDS_PER_YIELD: u64 = 2_000;
/// The interval between progress logs of a long load.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// The reason why a shard cannot be loaded.
#[derive(Debug, thiserror::Error)]
enum ShardLoadError<E> {
    #[error(transparent)]
    LeaderHandle(#[from] LeaderHandleError),
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Replay(E),
    #[error("the batch at offset {offset} has the invalid base offset {base_offset} (log end offset {end})")]
    InvalidBaseOffset { offset: Offset, base_offset: Offset, end: Offset },
    /// Replaying panicked. The next leader would panic too, so this must not stop the node.
    #[error("replaying the records panicked: {0}")]
    Panicked(String),
}

impl<H: CoordinatorShard> ShardRuntime<H> {
    /// Returns the loaded shard, or `None` if loading fails. The partition then has no coordinator until its
    /// log is repaired or its leader changes.
    pub(super) async fn load(&self) -> Option<H> {
        let started = Instant::now();
        let (partition, epoch) = (self.leader.name(), self.leader.epoch());
        let loaded = caught(self.replay_all())
            .await
            .unwrap_or_else(|panic| Err(ShardLoadError::Panicked(panic.to_string())));
        match loaded {
            Ok(Some((shard, records))) => {
                let millis = started.elapsed().as_millis();
                tracing::info!(%partition, %epoch, records, millis, "loaded");
                Some(shard)
            }
            Ok(None) | Err(ShardLoadError::LeaderHandle(LeaderHandleError::NotLeader(_))) => None,
            Err(error) => {
                tracing::error!(
                    %partition, %epoch, %error,
                    "cannot load the coordinator shard; its groups or transactions are unavailable until \
                     the log is repaired or the partition's leader changes"
                );
                self.leader.record_load_failure(error.to_string());
                None
            }
        }
    }

    async fn replay_all(&self) -> Result<Option<(H, u64)>, ShardLoadError<H::ReplayError>> {
        let Some(extent) = self.leader.wait_for_start().await.and_then(|()| self.leader.offsets()) else {
            return Ok(None);
        };
        let mut shard = (self.context.new_shard)(extent.high_watermark, self.leader.epoch());
        shard.on_metadata_update(&self.context.published.get());
        let (mut offset, mut records) = (extent.start, 0);
        let mut report_at = Instant::now() + REPORT_INTERVAL;
        while offset < extent.end {
            let Some(bytes) = self.leader.read(offset, self.context.load_bytes).await? else {
                // Compaction may have removed the last records of the log.
                break;
            };
            offset = replay(&mut shard, &bytes, offset..extent.end, &mut records).await?;
            if Instant::now() >= report_at {
                report_at = Instant::now() + REPORT_INTERVAL;
                let (partition, end) = (self.leader.name(), extent.end);
                tracing::info!(%partition, records, at = %offset, %end, "loading");
            }
            tokio::task::yield_now().await;
        }
        shard.on_loaded(self.now());
        Ok(Some((shard, records)))
    }
}

/// Replays the batches in `bytes` from `offsets.start` on, and returns the next offset. All batches must end
/// within `offsets`.
async fn replay<H: CoordinatorShard>(
    shard: &mut H,
    bytes: &[u8],
    offsets: Range<Offset>,
    count: &mut u64,
) -> Result<Offset, ShardLoadError<H::ReplayError>> {
    let Range { start: from, end } = offsets;
    let mut next = from;
    let mut yield_at = *count + RECORDS_PER_YIELD;
    for batch in Batches::new(bytes) {
        let batch = batch?;
        batch.check_crc()?;
        // The CRC does not cover the base offset, so validate it. Only the first batch may start before the
        // requested offset.
        let (base_offset, batch_end) = (batch.header.base_offset, batch.header.next_offset());
        if batch_end <= next || batch_end > end || (base_offset < next && next > from) {
            return Err(ShardLoadError::InvalidBaseOffset { offset: next, base_offset, end });
        }
        for record in batch.records(DECOMPRESSED_BYTES_MAX)?.iter() {
            let record = record?;
            if record.offset >= from {
                shard.replay(&batch.header, &record).map_err(ShardLoadError::Replay)?;
                *count += 1;
            }
        }
        next = batch_end;
        if *count >= yield_at {
            yield_at = *count + RECORDS_PER_YIELD;
            tokio::task::yield_now().await;
        }
    }
    Ok(next)
}

impl<E> From<AppendError> for ShardLoadError<E> {
    fn from(error: AppendError) -> Self {
        Self::LeaderHandle(LeaderHandleError::Log(error))
    }
}
