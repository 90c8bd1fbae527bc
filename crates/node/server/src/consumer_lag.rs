//! Computes the lag of committed offsets, in records and in time, for partitions on any broker.
//!
//! A measurement starts one query per partition leader, and waits briefly for the leaders that responded in time
//! before. A query continues in the background after that, so a slow leader's result serves the next measurement.
//! Nothing runs between measurements.
//!
//! Invariants: at most one query per leader is in flight, and a lag that is not known is `None`, never zero.

mod query;
mod timestamps;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use locks::{Mutex, MutexGuard, watch};
use model::{NodeId, PartitionIndex};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::consumer_lag::query::{LeaderQuery, LeaderResults, PartitionKey};
use crate::inspect::CommittedOffset;
use crate::node::Node;

/// The longest wait of a measurement. A leader that misses it is not waited for until it is fast again.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// The age up to which a leader's earlier end offsets are used while its query is in flight.
const END_OFFSETS_AGE_MAX: Duration = Duration::from_secs(3);

/// The lag of one committed offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConsumerLag {
    /// The records up to the high watermark. `None` if the partition's leader is unavailable.
    pub records: Option<i64>,
    /// The age of the first unconsumed record, or zero if there is none. `None` if that record has not been read yet
    /// or has no timestamp.
    pub time: Option<Duration>,
}

/// Measures consumer lag. Dropping it cancels its queries.
#[derive(Default)]
pub struct LagMonitor(Mutex<MonitorState>);

#[derive(Default)]
struct MonitorState {
    leaders: BTreeMap<NodeId, LeaderState>,
    queries: JoinSet<()>,
}

#[derive(Default)]
struct LeaderState {
    results: Arc<Mutex<LeaderResults>>,
    /// The deadline of the last query, and a channel that closes when that query ends.
    query: Option<(Instant, watch::Receiver<()>)>,
}

impl LagMonitor {
    /// Returns the lag of each of `committed`, in the same order.
    pub async fn measure(&self, node: &Node, committed: &[CommittedOffset]) -> Vec<ConsumerLag> {
        let versioned = node.metadata();
        let locate = |it: &CommittedOffset| {
            let topic =
                versioned.image.topic(&it.topic).filter(|_| it.offset.get() >= 0 && it.partition >= 0)?;
            let leader = topic.partition(PartitionIndex::new(it.partition))?.leader?;
            Some((leader, (topic.id, it.partition)))
        };
        let locations: Vec<Option<(NodeId, PartitionKey)>> = committed.iter().map(locate).collect();
        let mut by_leader: BTreeMap<NodeId, BTreeMap<PartitionKey, BTreeSet<i64>>> = BTreeMap::new();
        for (location, it) in locations.iter().zip(committed) {
            if let Some((leader, key)) = location {
                by_leader.entry(*leader).or_default().entry(*key).or_default().insert(it.offset.get());
            }
        }
        let queries = by_leader.into_iter().map(|(leader, offsets)| {
            (
                leader,
                LeaderQuery { client: node.broker_client(), versioned: versioned.clone(), leader, offsets },
            )
        });
        for (deadline, mut has_ended) in self.start_queries(queries.collect()) {
            let _ = tokio::time::timeout_at(deadline, has_ended.changed()).await;
        }
        let (state, now) = (lock(&self.0), node.context().clock.wall().get());
        let results: BTreeMap<_, _> =
            state.leaders.iter().map(|(leader, it)| (leader, lock(&it.results))).collect();
        let lag = |(location, it): (&Option<(NodeId, PartitionKey)>, &CommittedOffset)| {
            let (leader, key) = location.as_ref()?;
            let results = results
                .get(leader)
                .filter(|it| it.received_at.is_some_and(|at| at.elapsed() <= END_OFFSETS_AGE_MAX))?;
            Some(results.partitions.get(key)?.lag(it.offset.get(), now))
        };
        locations.iter().zip(committed).map(|it| lag(it).unwrap_or_default()).collect()
    }

    /// Starts the queries of the idle leaders. Returns the queries in flight that are worth waiting for.
    fn start_queries(&self, queries: BTreeMap<NodeId, LeaderQuery>) -> Vec<(Instant, watch::Receiver<()>)> {
        let MonitorState { leaders, queries: tasks } = &mut *lock(&self.0);
        while tasks.try_join_next().is_some() {}
        leaders.retain(|leader, state| queries.contains_key(leader) || state.is_busy());
        let mut awaited = Vec::new();
        for (leader, query) in queries {
            let state = leaders.entry(leader).or_default();
            if !state.is_busy() {
                let (running, has_ended) = watch::channel(());
                let results = state.results.clone();
                state.query = Some((Instant::now() + WAIT_MAX, has_ended));
                tasks.spawn(async move {
                    Box::pin(query.run(&results)).await;
                    drop(running);
                });
            }
            if lock(&state.results).response_time <= WAIT_MAX {
                awaited.extend(state.query.clone());
            }
        }
        awaited
    }
}

impl LeaderState {
    fn is_busy(&self) -> bool {
        self.query.as_ref().is_some_and(|(_, has_ended)| has_ended.has_changed().is_ok())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
