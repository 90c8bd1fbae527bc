//! Verifies suspect ranges, and keeps the reported damage current.
//!
//! Truncations and retention end damage, and the rebuild of an index can find some. Polling covers all of them. It also
//! finds a removed or replaced active segment, to which appends would otherwise continue through the open file.

use std::sync::Arc;
use std::time::Duration;

use log::integrity::Integrity;
use tokio::time::{Instant, sleep};

use crate::integrity::holds;
use crate::integrity::segments::{recreate_missing_dir, verify};
use crate::partitions::partition::{Partition, PartitionKey};
use crate::partitions::plane::PlaneState;

/// The interval at which damaged logs are polled.
const DAMAGED_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which all logs are polled. Only recently used ones cost IO.
const SWEEP_INTERVAL: Duration = Duration::from_secs(15);
/// The pause after a verification without a finding, as a multiple of its duration. Its reader may fail forever.
const PAUSE_FACTOR: u32 = 4;
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Runs until the node stops.
pub async fn run(plane: Arc<PlaneState>) {
    let working = async {
        tokio::join!(verify_suspects(&plane), poll_damaged(&plane), sweep(&plane), holds::run(&plane))
    };
    plane.stop.run_until_cancelled(Box::pin(working)).await;
}

async fn verify_suspects(plane: &Arc<PlaneState>) {
    let mut suspects = plane.integrity.suspects.subscribe();
    loop {
        let first = suspects.wait_for(|it| !it.is_empty()).await.ok().and_then(|it| it.front().cloned());
        let Some((key, offsets)) = first else { return };
        let mut pause = Duration::ZERO;
        if let Some(partition) = plane.partition(key) {
            let (started, revision) = (Instant::now(), partition.revision());
            if let Err(error) = verify(plane, &partition, offsets).await {
                tracing::warn!(partition = %partition.name, %error, "cannot verify a log after a failed read");
            }
            if partition.revision() == revision {
                pause = (started.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX);
            }
        }
        plane.integrity.suspects.send_modify(|queue| {
            queue.pop_front();
        });
        sleep(pause).await;
    }
}

async fn poll_damaged(plane: &PlaneState) {
    loop {
        sleep(DAMAGED_INTERVAL).await;
        let keys: Vec<PartitionKey> = plane.integrity.reported().keys().copied().collect();
        for key in keys {
            if let Some(partition) = plane.partition(key) {
                plane.observe_damage(&partition, &mut partition.peek());
            } else {
                // A verification ended while the replica was being removed.
                plane.set_damaged(key, false);
                plane.integrity.reported().remove(&key);
            }
        }
    }
}

async fn sweep(plane: &Arc<PlaneState>) {
    loop {
        sleep(SWEEP_INTERVAL).await;
        let shared = plane.clone();
        plane
            .options
            .blocking
            .run(move || shared.partitions().iter().for_each(|it| check(&shared, it)))
            .await;
    }
}

/// Blocks on the file system.
fn check(plane: &PlaneState, partition: &Partition) {
    let mut state = partition.peek();
    plane.observe_damage(partition, &mut state);
    let is_used = state.used_at.is_some_and(|at| plane.options.clock.now().since(at) <= 2 * SWEEP_INTERVAL);
    let Some(log) = state.log.as_ref().filter(|_| is_used) else { return };
    let (loses_appends, last) = (log.probe_active_segment(), log.end_offset().plus(-1));
    let is_known = log.integrity(last..last.next()) == Integrity::Damaged;
    let unstable = log.producers().first_open_transaction();
    drop(state);
    // A corrupt header can open a transaction, and no `read_committed` consumer then reads that batch.
    if let Some(suspect) = unstable.and_then(|it| partition.check_read(it..last.next(), 0)) {
        plane.suspect_range(partition.key, suspect);
    }
    if !loses_appends() {
        return;
    }
    if let Err(error) = recreate_missing_dir(plane, partition) {
        tracing::warn!(partition = %partition.name, %error, "cannot recreate the directory of a log");
    } else if !is_known {
        plane.suspect(partition.key, last);
    }
}
