//! Detects the death of the leader's process immediately.
//!
//! A follower keeps one idle connection to the leader. When the process dies, the kernel closes it. If the
//! reconnect is then refused, nothing listens there, so the process is dead and waiting for its lease would
//! only delay the failover. A lack of response proves nothing, and is left to the election timeout.

use std::sync::Arc;
use std::time::Duration;

use locks::watch;
use model::{LeaderEpoch, NodeId};

use crate::peers::Peers;

/// The retry interval for a leader that neither accepts nor refuses connections.
const RETRY_AFTER: Duration = Duration::from_millis(250);

/// A leader and its epoch.
pub(crate) type WatchedLeader = Option<(NodeId, LeaderEpoch)>;

/// Watches the current leader, and calls `on_dead` when its process is known to be dead. Runs until
/// `current_leader` closes.
pub(crate) async fn watch_leader(
    peers: Arc<Peers>,
    mut current_leader: watch::Receiver<WatchedLeader>,
    on_dead: impl Fn(NodeId, LeaderEpoch),
) {
    loop {
        let leader = *current_leader.borrow_and_update();
        let remote = leader.filter(|(leader, _)| *leader != peers.node);
        let changed = current_leader.changed();
        let outcome = match remote {
            None => changed.await.map(|()| None),
            Some((leader, epoch)) => tokio::select! {
                biased;
                changed = changed => changed.map(|()| None),
                () = until_refused(&peers, leader) => Ok(Some((leader, epoch))),
            },
        };
        match outcome {
            Err(_) => return,
            Ok(None) => {}
            Ok(Some((leader, epoch))) => {
                on_dead(leader, epoch);
                if current_leader.changed().await.is_err() {
                    return;
                }
            }
        }
    }
}

/// Returns once a connection to `leader` broke, or could not be made, and a connect is refused.
async fn until_refused(peers: &Peers, leader: NodeId) {
    loop {
        match peers.dial(leader, None).await {
            Ok(connection) => connection.closed().await,
            Err(error) if error.is_refused() => return,
            Err(_) => tokio::time::sleep(RETRY_AFTER).await,
        }
    }
}
