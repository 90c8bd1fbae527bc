//! Moves replicas between this broker's log directories, for AlterReplicaLogDirs (KIP-113).
//!
//! ```text
//! a/t-0                      b/t-0.<hex>-future   copied while the partition stays online
//! a/t-0 with `moved-away`    b/t-0.<hex>-future   caught up, closed and synced
//! a/t-0 with `moved-away`    b/t-0                the copy is now the replica
//! a/t-0.<hex>-delete         b/t-0
//! ```
//!
//! One replica moves at a time. After a crash, the log that last had the partition's name is the replica, and
//! an unfinished copy restarts from the beginning ([`moved`](crate::storage::moved)).

mod copy;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::partitions::plane::PlaneState;

/// The interval at which the moves of damaged logs look for the end of the repair.
const REPAIR_INTERVAL: Duration = Duration::from_secs(1);

/// Moves replicas until the node stops.
pub async fn run(plane: Arc<PlaneState>) {
    let stop = plane.stop.clone();
    let moving = async {
        loop {
            let damaged: BTreeSet<_> = plane.integrity.reported().keys().copied().collect();
            if let Some((key, to)) = plane.moves.first(&damaged) {
                copy::move_replica(&plane, key, to).await;
            } else if plane.moves.all().is_empty() {
                plane.moves.wait_for_request().await;
            } else {
                tokio::time::sleep(REPAIR_INTERVAL).await;
            }
        }
    };
    tokio::select! {
        () = moving => {}
        () = stop.cancelled() => {}
    }
}
