//! Measures free disk space. When it is low, evicts the trash and runs retention early.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};

use crate::maintenance::periodic;
use crate::partitions::plane::PlaneState;
use crate::storage::disk_space::{INTERVAL, SpaceLevel};

/// Interval of retention checks while space is low.
const RETENTION_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until the node stops. The loops are independent, because each may wait for a hung disk.
pub async fn run(plane: Arc<PlaneState>) {
    let monitors = (0..plane.dirs.file_system_count()).map(|file_system| monitor(&plane, file_system));
    join(join_all(monitors), retain_early(&plane)).await;
}

/// Waits for one interval. Returns false if the node stops.
async fn tick(plane: &PlaneState) -> bool {
    tokio::select! {
        biased;
        () = plane.stop.cancelled() => false,
        () = tokio::time::sleep(INTERVAL) => true,
    }
}

async fn monitor(plane: &Arc<PlaneState>, file_system: usize) {
    while tick(plane).await {
        measure(plane, file_system).await;
    }
}

async fn retain_early(plane: &Arc<PlaneState>) {
    let mut retained_at = plane.options.clock.now();
    while tick(plane).await {
        let now = plane.options.clock.now();
        let space = &plane.dirs.space;
        let is_low =
            space.is_any_at(SpaceLevel::Low) || (0..plane.dirs.all.len()).any(|dir| space.is_short(dir));
        if is_low && now.since(retained_at) >= RETENTION_INTERVAL {
            retained_at = now;
            periodic::apply_retention(plane).await;
        }
    }
}

/// Runs on a blocking thread, so that a hung file system blocks nothing else. In a simulation it runs inline
/// and takes no time.
async fn measure(plane: &Arc<PlaneState>, file_system: usize) {
    let shared = plane.clone();
    let work = move || shared.dirs.measure(file_system, &shared.trash, &*shared, shared.options.clock.now());
    if plane.options.blocking.has_threads() {
        plane.options.blocking.run(work).await;
    } else {
        work();
    }
}
