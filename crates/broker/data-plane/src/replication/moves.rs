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

use std::sync::Arc;

use crate::partitions::plane::PlaneState;

/// Moves replicas until the node stops.
pub async fn run(plane: Arc<PlaneState>) {
    let stop = plane.stop.clone();
    let moving = async {
        loop {
            while let Some((key, to)) = plane.moves.first() {
                copy::move_replica(&plane, key, to).await;
            }
            plane.moves.wait_for_request().await;
        }
    };
    tokio::select! {
        () = moving => {}
        () = stop.cancelled() => {}
    }
}
