//! Moves replicas between the log directories of a broker (KIP-113).
//!
//! The broker copies a replica into a future replica and then swaps the two. It finishes a move on its own, so
//! an interrupted command loses nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use model::{ErrorCode, NodeId, TopicPartition};
use tokio::time::Instant;
use wire::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;
use wire::messages::{AlterReplicaLogDirsRequest, text, topic};

use crate::failure::{CommandResult, Failure, print_note};
use crate::legacy::{expect_response, response_error};
use crate::partition_selection::by_topic;
use crate::progress::Progress;
use crate::reassign::{layout, throttles};
use crate::{output, size};
use client::configs;
use client::{ClusterClient, Destination, RETRY_BACKOFF, RETRY_TIMEOUT, UnreachableRetry};

const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval of progress lines without a terminal.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// The move of one replica to a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirMove {
    pub node: NodeId,
    pub partition: TopicPartition,
    /// The directory, spelled as the broker spells it.
    pub to: String,
}

/// A replica's directory and size, and those of its future replica.
#[derive(Default)]
pub struct ReplicaLocation {
    pub current: Option<(String, u64)>,
    pub future: Option<(String, u64)>,
}

/// The online log directories of a broker, and the replicas in them.
pub struct BrokerDirs {
    node: NodeId,
    dirs: Vec<DescribeLogDirsResult>,
    pub replicas: BTreeMap<TopicPartition, ReplicaLocation>,
}

impl BrokerDirs {
    pub async fn read(cluster: &mut ClusterClient, node: NodeId) -> CommandResult<Self> {
        let dirs = layout::log_dirs(cluster, node).await?;
        let mut replicas: BTreeMap<TopicPartition, ReplicaLocation> = BTreeMap::new();
        for (dir, topic) in dirs.iter().flat_map(|dir| dir.topics.iter().map(move |topic| (dir, topic))) {
            for log in &topic.partitions {
                let location = replicas.entry(layout::name(&topic.name, log.partition_index)?).or_default();
                let slot = if log.is_future_key { &mut location.future } else { &mut location.current };
                *slot = Some((dir.log_dir.to_string(), u64::try_from(log.partition_size).unwrap_or(0)));
            }
        }
        Ok(Self { node, dirs, replicas })
    }

    /// Returns the broker's spelling of `path`, which may differ by a trailing slash.
    pub fn find(&self, path: &str) -> CommandResult<String> {
        let names = || self.dirs.iter().map(|dir| dir.log_dir.as_str());
        names().find(|name| Path::new(name) == Path::new(path)).map(str::to_owned).ok_or_else(|| {
            Failure::rejected(format!(
                "cannot find the log directory {path} on broker {}: its online directories are {}; see \
                 `kastle log-dirs list`",
                self.node,
                output::list(names())
            ))
        })
    }

    /// Whether the replica is in its target directory, and is not being moved out of it.
    pub fn is_done(&self, it: &DirMove) -> bool {
        self.replicas.get(&it.partition).is_some_and(|at| at.future.is_none() && at.is_in(&it.to))
    }

    /// Rejects moves to a directory that is cordoned or too small.
    pub async fn check_targets(&self, cluster: &mut ClusterClient, moves: &[DirMove]) -> CommandResult {
        let (node, cordoned) =
            (self.node, configs::broker_value(cluster, self.node, "cordoned.log.dirs").await?);
        for dir in &self.dirs {
            let name = dir.log_dir.as_str();
            let incoming = moves.iter().filter(|it| it.node == node && it.to == name);
            let incoming = incoming.map(|it| self.replicas.get(&it.partition));
            let sizes = incoming.filter(|at| at.is_none_or(|at| !at.is_in(name)));
            let Some(bytes) =
                sizes.map(|at| at.map_or(0, |at| at.bytes() - at.copied(name))).reduce(u64::saturating_add)
            else {
                continue;
            };
            let cause = match u64::try_from(dir.usable_bytes) {
                _ if cordoned
                    .split(',')
                    .map(str::trim)
                    .any(|it| it == "*" || Path::new(it) == Path::new(name)) =>
                {
                    "it is cordoned; remove it from cordoned.log.dirs with `kastle configs`".to_owned()
                }
                Ok(free) if free < bytes => {
                    format!(
                        "they have {}, and only {} is free; move fewer",
                        size::text(bytes),
                        size::text(free)
                    )
                }
                _ => continue,
            };
            return Err(Failure::rejected(format!(
                "cannot move replicas to {name} on broker {node}: {cause}"
            )));
        }
        Ok(())
    }
}

impl ReplicaLocation {
    pub fn is_in(&self, dir: &str) -> bool {
        self.current.as_ref().is_some_and(|(current, _)| current == dir)
    }

    pub fn bytes(&self) -> u64 {
        self.current.as_ref().map_or(0, |(_, bytes)| *bytes)
    }

    /// Returns the number of bytes that have been copied to `dir`.
    fn copied(&self, dir: &str) -> u64 {
        self.future
            .as_ref()
            .filter(|(future, _)| future == dir)
            .map_or(0, |(_, bytes)| self.bytes().min(*bytes))
    }
}

/// Returns the brokers of the moves.
pub fn nodes(moves: &[DirMove]) -> BTreeSet<NodeId> {
    moves.iter().map(|it| it.node).collect()
}

/// Sets the throttle on the brokers of the `moves`.
pub async fn set_throttle(
    cluster: &mut ClusterClient,
    moves: &[DirMove],
    bytes_per_second: u64,
) -> CommandResult {
    throttles::set_rates(cluster, &nodes(moves), &[RATE], Some(bytes_per_second)).await
}

/// Removes the throttle from those of the `nodes` that have no move in progress.
pub async fn clear_throttle(cluster: &mut ClusterClient, nodes: BTreeSet<NodeId>) -> CommandResult {
    let mut idle = BTreeSet::new();
    for node in nodes {
        let dirs = BrokerDirs::read(cluster, node).await?;
        idle.extend(dirs.replicas.values().all(|it| it.future.is_none()).then_some(node));
    }
    throttles::set_rates(cluster, &idle, &[RATE], None).await
}

/// Starts the moves. A move to a replica's current directory cancels its move in progress.
pub async fn start(cluster: &mut ClusterClient, moves: &[DirMove]) -> CommandResult {
    let mut groups: BTreeMap<(NodeId, &str), Vec<TopicPartition>> = BTreeMap::new();
    moves.iter().for_each(|it| groups.entry((it.node, &it.to)).or_default().push(it.partition.clone()));
    for ((node, dir), mut pending) in groups {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        while !pending.is_empty() {
            let topics = by_topic(&pending).into_iter().map(|(name, indexes)| {
                AlterReplicaLogDirTopic::default().with_name(topic(name)).with_partitions(indexes)
            });
            let entry = AlterReplicaLogDir::default().with_path(text(dir)).with_topics(topics.collect());
            let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![entry]);
            let response = cluster.send(Destination::Node(node.get()), request).await?;
            pending.clear();
            for topic in expect_response!(AlterReplicaLogDirs, response).results {
                for result in topic.partitions.iter().filter(|it| it.error_code != 0) {
                    let name = layout::name(&topic.topic_name, result.partition_index)?;
                    let code = ErrorCode::from_code(result.error_code);
                    // A broker creates a replica shortly after it is assigned.
                    if code != ErrorCode::ReplicaNotAvailable || Instant::now() >= deadline {
                        return Err(response_error(
                            &format!("move {name} to {dir} on broker {node}"),
                            code,
                            None,
                        ));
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
pub async fn wait(cluster: &mut ClusterClient, moves: &[DirMove]) -> CommandResult {
    let (progress, mut retry) = (Progress::bytes("moving replicas", 0), UnreachableRetry::default());
    let (mut active_at, mut reported_at, mut interval) = (Instant::now(), Instant::now(), Duration::ZERO);
    let mut last_remaining = usize::MAX;
    loop {
        tokio::time::sleep(interval).await;
        interval = (interval + RETRY_BACKOFF).min(MAX_POLL_INTERVAL);
        let Some(brokers) = retry.check(read_all(cluster, moves).await.map_err(crate::legacy::error)).await?
        else {
            continue;
        };
        let (mut total, mut copied, mut remaining, mut is_active) = (0, 0, Vec::new(), false);
        for it in moves {
            let (dirs, unknown) = (&brokers[&it.node], ReplicaLocation::default());
            let location = dirs.replicas.get(&it.partition).unwrap_or(&unknown);
            total += location.bytes();
            copied += if dirs.is_done(it) { location.bytes() } else { location.copied(&it.to) };
            is_active |= location.future.as_ref().is_some_and(|(dir, _)| *dir == it.to);
            remaining.extend((!dirs.is_done(it)).then_some(it));
        }
        let Some(DirMove { node, partition, to }) = remaining.first() else { return Ok(()) };
        if std::mem::replace(&mut last_remaining, remaining.len()) != remaining.len() || is_active {
            active_at = Instant::now();
        } else if active_at.elapsed() >= RETRY_TIMEOUT {
            return Err(Failure::rejected(format!(
                "cannot move {partition} to {to} on broker {node}: the move was canceled or has failed; see the \
                 broker's log and `kastle log-dirs describe`"
            )));
        }
        progress.set_total(total);
        progress.set_position(copied);
        if !progress.is_visible() && reported_at.elapsed() >= REPORT_INTERVAL {
            reported_at = Instant::now();
            let (done, count) = (moves.len() - remaining.len(), moves.len());
            print_note(format_args!(
                "{done} of {count} replicas, {} of {}",
                size::text(copied),
                size::text(total)
            ));
        }
    }
}

/// Reads the directories of the brokers of the `moves`.
async fn read_all(
    cluster: &mut ClusterClient,
    moves: &[DirMove],
) -> CommandResult<BTreeMap<NodeId, BrokerDirs>> {
    let mut brokers = BTreeMap::new();
    for node in nodes(moves) {
        brokers.insert(node, BrokerDirs::read(cluster, node).await?);
    }
    Ok(brokers)
}
