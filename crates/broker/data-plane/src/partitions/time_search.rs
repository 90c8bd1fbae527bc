//! Decides whether a search by timestamp needs the remote storage.
//!
//! Segments that are still on the local disk are searched there. If the remote storage is unavailable and the local
//! log starts before the requested time, the local log decides. That result is exact unless timestamps are out of order.

use std::sync::Arc;
use std::time::Duration;

use log::TimestampAndOffset;
use model::{ErrorCode, Offset, Timestamp};
use tokio::time::{Instant, timeout_at};

use crate::partitions::partition::Partition;
use crate::partitions::plane::PlaneState;
use crate::partitions::waiters::{Waiter, WakeOn};

/// Time that a request waits for the remote storage if the local log can serve it.
const LOCAL_FALLBACK_AFTER: Duration = Duration::from_secs(2);

/// Finds the first remote record at or after `time`, or for `None` the one with the largest timestamp. `Ok(None)` means
/// that the local log decides, and `OffsetNotAvailable` that a new leader needs its manifest first.
pub async fn find(
    plane: &PlaneState,
    partition: &Arc<Partition>,
    time: Option<Timestamp>,
    received: Instant,
) -> Result<Option<TimestampAndOffset>, ErrorCode> {
    let fallback_at = received + LOCAL_FALLBACK_AFTER;
    let is_loaded = await_manifest(plane, partition, fallback_at).await;
    let (loaded, local) = {
        let state = partition.peek();
        (state.loaded_manifest().cloned(), state.log.as_ref().map_or(Offset::ZERO, log::Log::start_offset))
    };
    let Some((loaded, remote_logs)) = loaded.zip(plane.remote_logs.as_ref()) else {
        let is_local = is_loaded || is_within_local_log(plane, partition, time).await;
        return if is_local { Ok(None) } else { Err(ErrorCode::OffsetNotAvailable) };
    };
    let manifest = loaded.manifest.below(local);
    let Some(newest) = manifest.segments().iter().map(|segment| segment.max_timestamp).max() else {
        return Ok(None);
    };
    let target = time.unwrap_or(newest);
    let Some(first) = manifest.segments().iter().find(|segment| segment.max_timestamp >= target) else {
        return Ok(None);
    };
    if time.is_none() {
        // If the local search fails, the caller repeats it and returns its error.
        let found = find_local(plane, partition, None).await;
        if !found.is_ok_and(|it| it.is_none_or(|it| it.timestamp <= newest)) {
            return Ok(None);
        }
    }
    // A segment of another leader can overlap the start of the local log.
    let has_fallback = first.end > local && is_within_local_log(plane, partition, Some(target)).await;
    let deadline =
        if has_fallback { fallback_at } else { Instant::now() + remote_logs.config.list_offsets_timeout };
    let objects = partition.remote_objects(remote_logs);
    let found =
        timeout_at(deadline, objects.find_timestamp(&plane.options.blocking, &manifest, target)).await;
    match found {
        Ok(Ok(found)) => Ok(found),
        _ if has_fallback => Ok(None),
        Ok(Err(error)) => {
            tracing::warn!(partition = %partition.name, %error, "a search in the remote storage failed");
            Err(ErrorCode::KafkaStorageError)
        }
        Err(_) => Err(ErrorCode::RequestTimedOut),
    }
}

/// Waits until the leader knows where its log starts, and returns whether it does.
async fn await_manifest(plane: &PlaneState, partition: &Partition, deadline: Instant) -> bool {
    loop {
        let waiter = Waiter::new();
        partition.waiters.register(&waiter, WakeOn::Commits);
        {
            let state = partition.peek();
            if state.is_log_start_known() {
                return true;
            }
            state.remote.schedule();
        }
        if plane.stalls.is_storage_failing(partition.key)
            || timeout_at(deadline, waiter.progress()).await.is_err()
        {
            return false;
        }
    }
}

/// Whether the local log has a record that is older than `time`, or for `None` any record.
async fn is_within_local_log(
    plane: &PlaneState,
    partition: &Arc<Partition>,
    time: Option<Timestamp>,
) -> bool {
    let first = find_local(plane, partition, Some(Timestamp::new(0))).await.ok().flatten();
    first.is_some_and(|first| time.is_none_or(|time| first.timestamp < time))
}

async fn find_local(
    plane: &PlaneState,
    partition: &Arc<Partition>,
    time: Option<Timestamp>,
) -> Result<Option<TimestampAndOffset>, log::LogError> {
    let partition = partition.clone();
    let search = move || {
        partition.prefetch(|outline| outline.prefetch_timestamp(time));
        let mut state = partition.peek();
        let Some(log) = &mut state.log else { return Ok(None) };
        match time {
            Some(time) => log.find_timestamp(time),
            None => log.find_max_timestamp(),
        }
    };
    plane.options.blocking.run(search).await
}
