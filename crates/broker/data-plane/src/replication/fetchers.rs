//! Manages the replica fetchers, like Kafka's `ReplicaFetcherManager`.
//!
//! The metadata determines which leader each partition follows ([`ReplicaFetcherManager::change`]), and the fetchers read
//! the fetch offsets from the logs. When a partition is added while a fetch is waiting at the leader, the
//! fetch is abandoned and sent again.
//!
//! Each leader has `num.replica.fetchers` tasks, each with its own connection and fetch session. Partitions
//! are assigned to them by Kafka's rule (`assignment`), and reassigned when the number changes at run time.

mod assignment;
mod request;
mod response;
mod restore;
mod run;
mod throttle;
mod topic_names;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};

use locks::{Mutex, MutexGuard};
use model::{LeaderEpoch, Millis, NodeId};
use tokio::sync::Notify;

use crate::partitions::partition::{Partition, PartitionKey};
use crate::partitions::plane::PlaneState;

/// The replica fetchers, by leader.
pub struct ReplicaFetcherManager {
    table: Mutex<FetcherTable>,
}

struct FetcherTable {
    /// The number of fetchers per leader.
    fetchers: u32,
    tasks: BTreeMap<FetcherId, Arc<ReplicaFetcher>>,
    /// The fetcher of each followed partition.
    assignments: BTreeMap<PartitionKey, FetcherId>,
}

/// Identifies one fetcher of a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FetcherId {
    leader: NodeId,
    fetcher: u32,
}

/// The fetcher changes of one metadata step.
#[derive(Default)]
pub struct FetcherChanges {
    follow: Vec<(NodeId, FollowedPartition)>,
    stop: Vec<PartitionKey>,
}

impl FetcherChanges {
    /// Makes the partition follow `leader` in `epoch`, replacing any earlier leader.
    pub fn follow(&mut self, leader: NodeId, epoch: LeaderEpoch, partition: Arc<Partition>) {
        self.follow.push((leader, FollowedPartition { partition, epoch, not_before: None }));
    }

    /// Stops fetching the partition.
    pub fn stop(&mut self, key: PartitionKey) {
        self.stop.push(key);
    }
}

/// One fetcher and its partitions.
struct ReplicaFetcher {
    id: FetcherId,
    followed: Mutex<BTreeMap<PartitionKey, FollowedPartition>>,
    /// Signals that partitions were added, or that the leader may be reachable again.
    changed: Notify,
}

/// A partition that a fetcher replicates.
#[derive(Clone)]
struct FollowedPartition {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    /// The end of the backoff after an error.
    not_before: Option<Millis>,
}

impl ReplicaFetcherManager {
    /// Creates a manager with no partitions and `fetchers` tasks per leader.
    pub fn new(fetchers: u32) -> Self {
        Self {
            table: Mutex::new(FetcherTable {
                fetchers,
                tasks: BTreeMap::new(),
                assignments: BTreeMap::new(),
            }),
        }
    }

    /// Applies the changes of a step. Fetchers whose leader is among the changed `brokers` retry at once.
    pub fn change(&self, plane: &Arc<PlaneState>, changes: FetcherChanges, brokers: &BTreeSet<NodeId>) {
        let mut table = self.lock();
        for key in changes.stop {
            table.remove(key);
        }
        let mut to_wake = BTreeSet::new();
        for &leader in brokers {
            let all = FetcherId { leader, fetcher: 0 }..=FetcherId { leader, fetcher: u32::MAX };
            to_wake.extend(table.tasks.range(all).map(|(id, _)| *id));
        }
        for (leader, followed) in changes.follow {
            to_wake.insert(table.assign(plane, leader, followed));
        }
        table.wake(&to_wake);
    }

    /// Changes the number of fetchers per leader.
    pub fn resize(&self, plane: &Arc<PlaneState>, fetchers: u32) {
        let mut table = self.lock();
        if table.fetchers == fetchers {
            return;
        }
        table.fetchers = fetchers;
        let tasks: Vec<Arc<ReplicaFetcher>> = table.tasks.values().cloned().collect();
        let mut changed = BTreeSet::new();
        for task in tasks {
            let followed = std::mem::take(&mut *task.lock());
            for followed in followed.into_values() {
                changed.insert(table.assign(plane, task.id.leader, followed));
            }
            // The fetch in flight may include partitions that this fetcher no longer owns.
            changed.insert(task.id);
        }
        table.wake(&changed);
    }

    /// Returns a line `leader/fetcher: partitions` for each fetcher that has partitions.
    #[cfg(test)]
    pub fn describe_assignments(&self) -> Vec<String> {
        let table = self.lock();
        let lines = table.tasks.values().map(|task| {
            let followed = task.lock();
            let names: Vec<String> = followed.values().map(|it| it.partition.name.to_string()).collect();
            (format!("{}/{}: {}", task.id.leader, task.id.fetcher, names.join(" ")), names.len())
        });
        lines.filter(|(_, count)| *count > 0).map(|(line, _)| line).collect()
    }

    fn lock(&self) -> MutexGuard<'_, FetcherTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl FetcherTable {
    /// Assigns a partition to its fetcher, starting the fetcher if necessary, and returns the fetcher's ID.
    fn assign(&mut self, plane: &Arc<PlaneState>, leader: NodeId, followed: FollowedPartition) -> FetcherId {
        let key = followed.partition.key;
        self.remove(key);
        let fetcher = assignment::fetcher_of(&followed.partition.name, self.fetchers);
        let id = FetcherId { leader, fetcher };
        self.assignments.insert(key, id);
        let task = self.tasks.entry(id).or_insert_with(|| {
            let task = Arc::new(ReplicaFetcher { id, followed: Mutex::default(), changed: Notify::new() });
            let thread = plane.options.threads.pin(usize::try_from(fetcher).unwrap_or(0));
            plane.tasks.spawn_at("a replica fetcher", &thread, run::run(plane.clone(), task.clone()));
            task
        });
        task.lock().insert(key, followed);
        id
    }

    fn remove(&mut self, key: PartitionKey) {
        if let Some(id) = self.assignments.remove(&key)
            && let Some(task) = self.tasks.get(&id)
        {
            task.lock().remove(&key);
        }
    }

    fn wake(&self, tasks: &BTreeSet<FetcherId>) {
        for task in tasks.iter().filter_map(|id| self.tasks.get(id)) {
            task.changed.notify_one();
        }
    }
}

impl ReplicaFetcher {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<PartitionKey, FollowedPartition>> {
        self.followed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Backs off `key` until `not_before`, if it is still followed in `epoch`.
    fn delay(&self, key: PartitionKey, epoch: LeaderEpoch, not_before: Millis) {
        if let Some(followed) = self.lock().get_mut(&key).filter(|followed| followed.epoch == epoch) {
            followed.not_before = Some(not_before);
        }
    }
}
