//! Loads and unloads the shards of one coordinator as partition leadership changes.
//!
//! Metadata updates are applied after the data plane has applied them. A shard belongs to one leader epoch:
//! if this broker leads the partition again in a later epoch, a new shard is loaded from the log.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use cluster_link::MetadataUpdate;
use data_plane::{DataPlane, LeaderHandle};
use locks::{Mutex, MutexGuard};
use net::task::Tasks;
use tokio_util::sync::CancellationToken;

use crate::internal_topics::InternalTopic;
use crate::runtime::coordinator_shard::CoordinatorShard;
use crate::runtime::shard_runtime::{ShardContext, ShardRuntime};

/// The delay before a shard is reloaded after a panic, because the cause may be in its log and recur.
const RELOAD_BACKOFF: Duration = Duration::from_millis(100);

/// The shards of one coordinator on this broker.
pub struct CoordinatorRuntime<H: CoordinatorShard> {
    topic: InternalTopic,
    data: Arc<DataPlane>,
    context: Arc<ShardContext<H>>,
    shards: Arc<ShardMap<H>>,
    tasks: Tasks,
    stop: CancellationToken,
}

/// The running shards, by partition.
struct ShardMap<H: CoordinatorShard>(Mutex<BTreeMap<i32, RunningShard<H>>>);

struct RunningShard<H: CoordinatorShard> {
    shard: Arc<ShardRuntime<H>>,
    stop: CancellationToken,
}

impl<H: CoordinatorShard> CoordinatorRuntime<H> {
    /// Creates a runtime without shards for the coordinator of `topic`.
    pub fn new(topic: InternalTopic, data: Arc<DataPlane>, context: ShardContext<H>) -> Self {
        let tasks = Tasks::new(data.faults().clone());
        let (context, shards) = (Arc::new(context), Arc::new(ShardMap(Mutex::default())));
        Self { topic, data, context, shards, tasks, stop: CancellationToken::new() }
    }

    /// Returns the shard of a partition, if this broker leads it.
    pub fn shard(&self, partition: i32) -> Option<Arc<ShardRuntime<H>>> {
        self.shards.lock().get(&partition).map(|running| running.shard.clone())
    }

    /// Returns all shards, ordered by partition.
    pub fn shards(&self) -> Vec<Arc<ShardRuntime<H>>> {
        self.shards.lock().values().map(|running| running.shard.clone()).collect()
    }

    /// Applies a metadata update that the data plane has already applied.
    pub fn apply(&self, step: &MetadataUpdate) {
        let changes = &step.changes;
        let topic = step.versioned.image.topic(self.topic.name());
        let is_affected = match topic {
            Some(topic) => changes.partitions_of(topic.id).next().is_some(),
            None => changes.topics_deleted.values().any(|name| name.as_str() == self.topic.name()),
        };
        if is_affected {
            let leaders = topic.map(|topic| self.data.leaders(topic.id)).unwrap_or_default();
            self.update_leaders(leaders);
        }
        if changes.trash || changes.mirrors {
            self.shards().iter().for_each(|shard| shard.wake());
        }
        if !changes.topics_deleted.is_empty() {
            for shard in self.shards() {
                changes
                    .topics_deleted
                    .iter()
                    .filter(|(id, _)| !step.versioned.has_vanished(**id))
                    .for_each(|(id, name)| shard.on_topic_deleted(*id, name.as_str()));
            }
        }
    }

    /// Unloads all shards. Pending requests fail with NOT_COORDINATOR.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.tasks.join_all().await;
    }

    fn update_leaders(&self, leaders: Vec<LeaderHandle>) {
        if self.stop.is_cancelled() {
            return;
        }
        let mut leaders: BTreeMap<i32, LeaderHandle> =
            leaders.into_iter().map(|leader| (leader.index().get(), leader)).collect();
        let mut shards = self.shards.lock();
        shards.retain(|index, running| {
            let is_current =
                leaders.get(index).is_some_and(|leader| leader.is_same_leadership(running.shard.leader()));
            if is_current {
                leaders.remove(index);
            } else {
                running.stop.cancel();
            }
            is_current
        });
        for (index, leader) in leaders {
            let stop = self.stop.child_token();
            let shard = ShardRuntime::new(leader, self.context.clone());
            // Use the first network thread, which serves all clients under light load. Responses that wait
            // for the high watermark then need no thread wakeup.
            let thread = self.data.threads().pin(0);
            let task = self.shards.clone().supervise(index, shard.clone(), stop.clone());
            self.tasks.spawn_at("coordinator shard", &thread, task);
            shards.insert(index, RunningShard { shard, stop });
        }
    }
}

impl<H: CoordinatorShard> ShardMap<H> {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<i32, RunningShard<H>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs the shard of a partition, and replaces it after each panic, and after the repair of a log that did not load.
    async fn supervise(
        self: Arc<Self>,
        index: i32,
        mut shard: Arc<ShardRuntime<H>>,
        stop: CancellationToken,
    ) {
        while let Some(next) = shard.clone().run(stop.clone()).await {
            match self.lock().get_mut(&index) {
                Some(running) if Arc::ptr_eq(&running.shard, &shard) => running.shard = next.clone(),
                _ => return,
            }
            shard = next;
            tokio::select! {
                () = tokio::time::sleep(RELOAD_BACKOFF) => {}
                () = stop.cancelled() => {}
            }
        }
    }
}
