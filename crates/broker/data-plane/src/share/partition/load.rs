//! Loads a share partition from the coordinator's state, or initializes it by `share.auto.offset.reset`.
//!
//! The start offset is persisted before the group gets its first record. Kafka persists it with the first
//! acknowledgement. If the leader dies before that, the next one chooses again, and `latest` skips the
//! records in between.

use std::sync::Arc;
use std::time::Duration;

use model::{ErrorCode, Offset, Timestamp};
use share_partition::{PersistedBatch, SharePartition, SharePartitionLimits};
use tokio::time::Instant;

use crate::partitions::partition::PartitionState;
use crate::partitions::time_search;
use crate::share::partition::{ServingState, SharePartitionRuntime, SharePhase, persist};
use crate::share::persister::{ShareState, StateBatch};
use crate::share::settings::ShareOffsetReset;

/// The interval at which a broker that has just started checks whether it has compared its clock.
const CLOCK_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Loads the state, and then wakes the waiting fetches.
pub async fn load(share_partition: Arc<SharePartitionRuntime>) {
    let (started, stop) = (Instant::now(), share_partition.plane.stop.clone());
    let loaded = tokio::select! {
        loaded = try_load(&share_partition) => loaded,
        () = stop.cancelled() => Err(ErrorCode::NotLeaderOrFollower),
    };
    if loaded.is_ok() {
        share_partition.metrics.loads.record(started.elapsed());
    }
    {
        let mut phase = share_partition.phase();
        // The last member may have left meanwhile.
        if matches!(*phase, SharePhase::Loading) {
            *phase = loaded.map_or_else(
                |code| SharePhase::Failed(persist::error_for_member(code)),
                |(records, state_epoch)| SharePhase::Serving(ServingState::new(records, state_epoch)),
            );
        }
    }
    // The previous leader may have left DLQ writes unfinished.
    share_partition.flush_pending();
    share_partition.waiters.wake();
}

async fn try_load(share_partition: &Arc<SharePartitionRuntime>) -> Result<(SharePartition, i32), ErrorCode> {
    let state =
        share_partition.services.persister.read(share_partition.key.clone(), share_partition.epoch).await?;
    let start = match state.start_offset {
        Some(start) => start,
        None => {
            let start = initial_offset(share_partition).await?;
            let initial = ShareState {
                state_epoch: state.state_epoch,
                start_offset: Some(start),
                delivery_complete_count: Some(0),
                batches: Vec::new(),
            };
            share_partition
                .services
                .persister
                .write(share_partition.key.clone(), share_partition.epoch, initial)
                .await?;
            start
        }
    };
    let log = {
        let mut replica = share_partition.partition.peek();
        // Local records must not wait for the remote storage. Reads move the group's start once the log's is known.
        let log_start_offset = replica.known_log_start_offset().unwrap_or(Offset::ZERO);
        let (log, _) =
            replica.as_leader_in(Some(share_partition.epoch)).map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        log_start_offset..log.end_offset()
    };
    let limits = share_partition.settings().limits;
    let batches: Option<Vec<PersistedBatch>> =
        state.batches.iter().map(|batch| decode_batch(batch, &limits)).collect();
    let loaded = batches
        .ok_or_else(|| "unknown delivery state".to_owned())
        .and_then(|batches| SharePartition::load(start, &batches, log).map_err(|error| error.to_string()));
    let records = loaded.map_err(|error| {
        let (group, partition) = (&share_partition.key.group, &share_partition.partition.name);
        tracing::error!(group, %partition, error, "cannot load the state of a share partition");
        ErrorCode::UnknownServerError
    })?;
    Ok((records, state.state_epoch))
}

fn decode_batch(batch: &StateBatch, limits: &SharePartitionLimits) -> Option<PersistedBatch> {
    let record_state =
        persist::decode_state(batch.delivery_state, batch.delivery_count >= limits.delivery_count_limit)?;
    Some(PersistedBatch {
        range: batch.first..batch.last.next(),
        delivery_state: record_state,
        delivery_count: batch.delivery_count,
    })
}

/// Waits until `probe` returns a value for the partition. A new leader does not know all offsets at once.
async fn wait_for<T>(
    share_partition: &SharePartitionRuntime,
    probe: impl Fn(&mut PartitionState) -> Option<T>,
) -> Result<T, ErrorCode> {
    loop {
        let waiter = share_partition.wait_for_replica();
        {
            let mut replica = share_partition.partition.peek();
            replica.as_leader_in(Some(share_partition.epoch)).map_err(|_| ErrorCode::NotLeaderOrFollower)?;
            if let Some(found) = probe(&mut replica) {
                return Ok(found);
            }
        }
        waiter.progress().await;
    }
}

/// Returns the log start offset. For a tiered topic, this may wait for the manifest.
async fn log_start(share_partition: &SharePartitionRuntime) -> Result<Offset, ErrorCode> {
    let probe = |replica: &mut PartitionState| {
        let start = replica.known_log_start_offset();
        if start.is_none() {
            replica.remote.schedule();
        }
        start
    };
    wait_for(share_partition, probe).await
}

/// Returns the high watermark, once it covers all records of earlier leaders.
async fn committed(share_partition: &SharePartitionRuntime) -> Result<Offset, ErrorCode> {
    let probe = |replica: &mut PartitionState| {
        let (_, leader) = replica.as_leader().ok()?;
        Some(leader.high_watermark()).filter(|committed| *committed >= leader.epoch_start())
    };
    wait_for(share_partition, probe).await
}

/// Returns the start offset of a group that has never read the partition.
async fn initial_offset(share_partition: &Arc<SharePartitionRuntime>) -> Result<Offset, ErrorCode> {
    match share_partition.settings().reset {
        ShareOffsetReset::Earliest => log_start(share_partition).await,
        ShareOffsetReset::Latest => committed(share_partition).await,
        ShareOffsetReset::Age(age) => {
            let committed = committed(share_partition).await?;
            let now = confirmed_time(share_partition).await.get();
            let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
            let time = Timestamp::new(now.saturating_sub(age).max(0));
            let found = match find_remote(share_partition, time).await? {
                Some(found) => Some(found),
                None => find_local(share_partition, time).await?,
            };
            Ok(found.map_or(committed, |found| found.min(committed)))
        }
    }
}

/// Returns the cluster's time, or else the earlier time of a clock in doubt, because a group never returns to the records
/// that it has skipped.
async fn confirmed_time(share_partition: &SharePartitionRuntime) -> Timestamp {
    let clock = &share_partition.plane.options.clock;
    loop {
        let time = clock.agreed();
        if time.is_known() {
            return if clock.has_majority() { time.presumed } else { time.confirmed };
        }
        tokio::time::sleep(CLOCK_RETRY_INTERVAL).await;
    }
}

/// Returns the offset of the first remote record at or after `time`.
async fn find_remote(
    share_partition: &SharePartitionRuntime,
    time: Timestamp,
) -> Result<Option<Offset>, ErrorCode> {
    let search =
        || time_search::find(&share_partition.plane, &share_partition.partition, Some(time), Instant::now());
    let mut found = search().await;
    if matches!(found, Err(ErrorCode::OffsetNotAvailable)) {
        log_start(share_partition).await?;
        found = search().await;
    }
    Ok(found.map_err(|_| ErrorCode::KafkaStorageError)?.map(|found| found.offset))
}

/// Returns the offset of the first local record at or after `time`. This may read batches.
async fn find_local(
    share_partition: &Arc<SharePartitionRuntime>,
    time: Timestamp,
) -> Result<Option<Offset>, ErrorCode> {
    let this = share_partition.clone();
    let work = move || {
        this.partition.prefetch(|outline| outline.prefetch_timestamp(Some(time)));
        let mut replica = this.partition.write();
        let (log, _) = replica.as_leader_in(Some(this.epoch)).map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        let found = log.find_timestamp(time);
        drop(replica);
        if let Err(log::LogError::UnexplainedGap { .. }) = found {
            this.plane.handle_gap(&this.partition);
        }
        Ok(found.map_err(|error| error.code())?.map(|found| found.offset))
    };
    share_partition.plane.options.blocking.run(work).await
}
