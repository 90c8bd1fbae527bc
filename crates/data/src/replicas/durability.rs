//! Syncing a partition's log: one sync for everybody who waits for it.
//!
//! Whoever comes first syncs on another thread; the others wait until that ended and
//! look again. What was appended meanwhile is part of the next sync, and so are the
//! segments that one sync has no file descriptors for.

use std::sync::Arc;

use model::Offset;
use tokio::time::Instant;

use crate::replicas::partition::{Partition, Refused, Syncing};
use crate::replicas::plane::Plane;
use crate::replicas::waiters::{Awaits, Waiter};

/// Returns when everything below `end` survives a power cut.
pub async fn sync_to(plane: &Plane, partition: &Arc<Partition>, end: Offset) -> Result<(), Refused> {
    loop {
        let permit = plane.sync_permits.clone().acquire_owned().await.expect("the semaphore is never closed");
        let waiter = Waiter::new();
        partition.waiters.register(&waiter, Awaits::Commits);
        let syncing = partition.write().begin_sync(end)?;
        match syncing {
            Syncing::Done => return Ok(()),
            Syncing::Wait => {
                drop(permit);
                waiter.progress().await;
            }
            Syncing::Begin(unsynced) => {
                let (owner, clock) = (partition.clone(), plane.options.clock.clone());
                let (begun, counts) = (Instant::now(), plane.log_work.clone());
                let journeys = plane.journeys.clone();
                // The outcome is noted even when nobody waits for it any more.
                let work = move || {
                    let synced = unsynced.sync();
                    drop((unsynced, permit));
                    counts.syncs.note(begun.elapsed());
                    let ended = owner.write().end_sync(clock.now(), synced);
                    owner.tell_commits(&journeys);
                    owner.waiters.wake();
                    ended
                };
                plane.options.blocking.run(work).await?;
            }
        }
    }
}
