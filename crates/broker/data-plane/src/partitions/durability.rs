//! Syncs a partition's log, with one sync shared by all waiting requests (group commit).
//!
//! The first caller syncs on a blocking thread. The others wait for it and then check again. The next sync
//! covers the records appended in the meantime, and the segments for which one sync had too few file
//! descriptors.

use std::sync::Arc;

use model::Offset;
use tokio::time::Instant;

use crate::partitions::partition::{Partition, PartitionError, SyncStart};
use crate::partitions::plane::PlaneState;
use crate::partitions::waiters::{Waiter, WakeOn};

/// Returns once all records below `end` are synced to disk.
pub async fn sync_to(
    plane: &PlaneState,
    partition: &Arc<Partition>,
    end: Offset,
) -> Result<(), PartitionError> {
    loop {
        let permit = plane.sync_permits.clone().acquire_owned().await.expect("the semaphore is never closed");
        let waiter = Waiter::new();
        partition.waiters.register(&waiter, WakeOn::Commits);
        let syncing = partition.write().begin_sync(end)?;
        match syncing {
            SyncStart::Done => return Ok(()),
            SyncStart::Wait => {
                drop(permit);
                waiter.progress().await;
            }
            SyncStart::Begin(unsynced) => {
                let (owner, clock) = (partition.clone(), plane.options.clock.clone());
                let (started, metrics) = (Instant::now(), plane.log_metrics.clone());
                let tracer = plane.tracer.clone();
                // The result is recorded even if the caller stops waiting.
                let work = move || {
                    let synced = unsynced.sync();
                    drop((unsynced, permit));
                    metrics.syncs.record(started.elapsed());
                    let result = owner.write().end_sync(clock.now(), synced);
                    owner.trace_commits(&tracer);
                    owner.waiters.wake();
                    result
                };
                plane.options.blocking.run(work).await?;
            }
        }
    }
}
