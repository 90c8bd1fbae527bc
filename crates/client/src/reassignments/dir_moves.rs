//! Moves replicas between the log directories of a broker (KIP-113).
//!
//! The broker copies a replica into a future replica and then swaps the two. It finishes a move on its own, so
//! an interrupted command loses nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::{ErrorCode, NodeId, TopicPartition};
use tokio::time::Instant;
use wire::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use wire::messages::{AlterReplicaLogDirsRequest, text, topic};

use crate::batch::group_by;
use crate::cluster_client::{ClusterClient, Destination};
use crate::error::{Error, Resource, Result};
use crate::log_dirs::{BrokerDirs, ReplicaLocation};
use crate::partitions::{self, by_topic};
use crate::reassignments::{cordons, throttles};
use crate::retry::{RETRY_BACKOFF, RETRY_TIMEOUT, UnreachableRetry};

const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The move of one replica to a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirMove {
    pub node: NodeId,
    pub partition: TopicPartition,
    /// The directory, spelled as the broker spells it.
    pub to: String,
}

/// The reason why a directory cannot receive replicas.
pub enum UnusableDir {
    Cordoned,
    TooSmall { needed_bytes: u64, free_bytes: u64 },
}

/// The progress of several moves.
pub struct DirProgress {
    pub completed: usize,
    pub copied_bytes: u64,
    pub total_bytes: u64,
}

impl DirMove {
    /// Whether the replica is in its target directory, and is not being moved out of it.
    pub fn is_done(&self, dirs: &BrokerDirs) -> bool {
        dirs.replicas.get(&self.partition).is_some_and(|at| at.future.is_none() && at.is_in(&self.to))
    }
}

/// Returns the first of a broker's directories that cannot receive its `moves`.
pub async fn find_unusable<'a>(
    cluster: &mut ClusterClient,
    dirs: &'a BrokerDirs,
    moves: &[DirMove],
) -> Result<Option<(&'a str, UnusableDir)>> {
    let cordoned = cordons::read(cluster, dirs.node).await?;
    Ok(dirs.dirs.iter().find_map(|dir| {
        let name = dir.log_dir.as_str();
        let incoming = moves.iter().filter(|it| it.node == dirs.node && it.to == name);
        let incoming = incoming.map(|it| dirs.replicas.get(&it.partition));
        let sizes = incoming.filter(|at| at.is_none_or(|at| !at.is_in(name)));
        let needed_bytes =
            sizes.map(|at| at.map_or(0, |at| at.bytes() - at.copied(name))).reduce(u64::saturating_add)?;
        if cordoned.contains(name) {
            return Some((name, UnusableDir::Cordoned));
        }
        let free_bytes = u64::try_from(dir.usable_bytes).ok().filter(|&free| free < needed_bytes)?;
        Some((name, UnusableDir::TooSmall { needed_bytes, free_bytes }))
    }))
}

/// Returns the brokers of the moves.
pub fn nodes(moves: &[DirMove]) -> BTreeSet<NodeId> {
    moves.iter().map(|it| it.node).collect()
}

/// Sets the throttle on the brokers of the `moves`.
pub async fn set_throttle(cluster: &mut ClusterClient, moves: &[DirMove], bytes_per_second: u64) -> Result {
    throttles::set_rates(cluster, &nodes(moves), &[RATE], Some(bytes_per_second)).await
}

/// Removes the throttle from those of the `nodes` that have no move in progress.
pub async fn clear_throttle(cluster: &mut ClusterClient, nodes: BTreeSet<NodeId>) -> Result {
    let mut idle = BTreeSet::new();
    for node in nodes {
        let dirs = BrokerDirs::read(cluster, node).await?;
        idle.extend(dirs.replicas.values().all(|it| it.future.is_none()).then_some(node));
    }
    throttles::set_rates(cluster, &idle, &[RATE], None).await
}

/// Starts the moves. A move to a replica's current directory cancels its move in progress.
pub async fn start(cluster: &mut ClusterClient, moves: &[DirMove]) -> Result {
    for ((node, dir), mut pending) in
        group_by(moves.iter().map(|it| ((it.node, &it.to), it.partition.clone())))
    {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        while !pending.is_empty() {
            let topics = by_topic(&pending).into_iter().map(|(name, indexes)| {
                AlterReplicaLogDirTopic::default().with_name(topic(name)).with_partitions(indexes)
            });
            let entry = AlterReplicaLogDir::default().with_path(text(dir)).with_topics(topics.collect());
            let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![entry]);
            let response = cluster.call(Destination::Node(node.get()), request).await?;
            pending.clear();
            for topic in response.results {
                for result in topic.partitions.iter().filter(|it| it.error_code != 0) {
                    let name = partitions::name(&topic.topic_name, result.partition_index)?;
                    let code = ErrorCode::from_code(result.error_code);
                    // A broker creates a replica shortly after it is assigned.
                    if code != ErrorCode::ReplicaNotAvailable || Instant::now() >= deadline {
                        let action = format!("move {name} to {dir} on broker");
                        return Err(Resource::Node(node.get()).error(&action, code, None));
                    }
                    pending.push(name);
                }
            }
            if !pending.is_empty() {
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        }
    }
    Ok(())
}

/// Waits until the moves have completed. Fails if the brokers have stopped working on them.
pub async fn wait(
    cluster: &mut ClusterClient,
    moves: &[DirMove],
    mut report: impl FnMut(DirProgress),
) -> Result {
    let (mut retry, mut active_at, mut interval) =
        (UnreachableRetry::default(), Instant::now(), Duration::ZERO);
    let mut last_remaining = usize::MAX;
    loop {
        tokio::time::sleep(interval).await;
        interval = (interval + RETRY_BACKOFF).min(MAX_POLL_INTERVAL);
        let Some(brokers) = retry.check(read_all(cluster, moves).await).await? else {
            continue;
        };
        let (mut total, mut copied, mut remaining, mut is_active) = (0, 0, Vec::new(), false);
        for it in moves {
            let (dirs, unknown) = (&brokers[&it.node], ReplicaLocation::default());
            let location = dirs.replicas.get(&it.partition).unwrap_or(&unknown);
            total += location.bytes();
            copied += if it.is_done(dirs) { location.bytes() } else { location.copied(&it.to) };
            is_active |= location.future.as_ref().is_some_and(|(dir, _)| *dir == it.to);
            remaining.extend((!it.is_done(dirs)).then_some(it));
        }
        let Some(DirMove { node, partition, to }) = remaining.first() else { return Ok(()) };
        if std::mem::replace(&mut last_remaining, remaining.len()) != remaining.len() || is_active {
            active_at = Instant::now();
        } else if active_at.elapsed() >= RETRY_TIMEOUT {
            return Err(Error::Rejected(format!(
                "cannot move {partition} to {to} on broker {node}: the move was canceled or has failed; see the \
                 broker's log"
            )));
        }
        report(DirProgress {
            completed: moves.len() - remaining.len(),
            copied_bytes: copied,
            total_bytes: total,
        });
    }
}

/// Reads the directories of the brokers of the `moves`.
async fn read_all(cluster: &mut ClusterClient, moves: &[DirMove]) -> Result<BTreeMap<NodeId, BrokerDirs>> {
    let mut brokers = BTreeMap::new();
    for node in nodes(moves) {
        brokers.insert(node, BrokerDirs::read(cluster, node).await?);
    }
    Ok(brokers)
}
