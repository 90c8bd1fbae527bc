//! Takes failed log directories offline, and reports them to the controller.
//!
//! As in Kafka, every partition in the directory stays offline until a restart. The next heartbeat makes the
//! controller move their leadership.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::partitions::plane::PlaneState;
use crate::replication::fetchers::{FetcherChanges, ReplicaFetcherManager};

/// Handles directory failures until the node stops.
pub async fn run(plane: Arc<PlaneState>, fetchers: Arc<ReplicaFetcherManager>) {
    let mut failed = plane.dirs.failed.subscribe();
    // A failure may have been reported before this task started.
    failed.mark_changed();
    loop {
        tokio::select! {
            changed = failed.changed() => if changed.is_err() { return },
            () = plane.stop.cancelled() => return,
        }
        failed.mark_unchanged();
        handle_failures(&plane, &fetchers);
    }
}

/// Takes all directories reported so far offline.
pub fn handle_failures(plane: &Arc<PlaneState>, fetchers: &ReplicaFetcherManager) {
    let dirs = plane.dirs.failed.subscribe().borrow().clone();
    if !dirs.is_empty() {
        take_offline(plane, fetchers, &dirs);
    }
}

fn take_offline(plane: &Arc<PlaneState>, fetchers: &ReplicaFetcherManager, dirs: &BTreeSet<usize>) {
    let mut changes = FetcherChanges::default();
    for partition in plane.partitions() {
        {
            let mut state = partition.write();
            if !dirs.contains(&state.dir) {
                continue;
            }
            state.fail();
        }
        changes.stop(partition.key);
        partition.waiters.wake();
    }
    fetchers.change(plane, changes, &BTreeSet::new());
    for path in plane.dirs.publish_offline(dirs) {
        tracing::error!(
            node = %plane.options.node, dir = %path.display(),
            "a log directory failed; its partitions are offline until the disk is repaired and this node \
             is restarted"
        );
    }
}
