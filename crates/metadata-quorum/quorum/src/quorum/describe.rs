//! Tracks the progress of each voter and observer of the metadata log on the leader.
//!
//! A voter counts as responsive only when it acknowledges a request of this leader. A rejection does not
//! count: a node on a new disk, or another node at the voter's address, responds to every request and
//! replicates nothing.
//!
//! Times are monotonic and are converted to wall-clock times only in a description, so a clock jump does not
//! affect a voter's health.

use std::collections::BTreeMap;
use std::time::Duration;

use locks::{Mutex, MutexGuard};
use model::{DirectoryId, LeaderEpoch, NodeId, Offset};
use openraft::async_runtime::Instant as _;
use openraft::metrics::RaftMetrics;
use tokio::time::Instant;

use crate::peers::Peers;
use crate::raft::types::{Types, VoterId};

/// The time after its last fetch at which an observer is no longer described, as in Kafka.
const OBSERVER_SESSION_TIMEOUT: Duration = Duration::from_secs(300);
/// The maximum number of tracked observers. Further ones are not described.
const OBSERVERS_MAX: usize = 10_000;

/// The nodes that fetch the log, each with the directory of its latest fetch.
#[derive(Default)]
pub(super) struct Observers(Mutex<BTreeMap<NodeId, ObserverProgress>>);

#[derive(Clone, Copy)]
pub(super) struct ObserverProgress {
    pub(super) directory: DirectoryId,
    epoch: LeaderEpoch,
    pub(super) log_end: Offset,
    /// Its first fetch from this directory in this epoch.
    pub(super) first_fetch: Instant,
    pub(super) last_fetch: Instant,
    pub(super) last_caught_up: Option<Instant>,
}

impl Observers {
    /// Records that a replica has fetched everything below `offset`.
    pub(super) fn record_fetch(
        &self,
        (id, directory): (NodeId, DirectoryId),
        epoch: LeaderEpoch,
        offset: Offset,
        high_watermark: Offset,
    ) {
        let mut observers = self.lock();
        if observers.len() >= OBSERVERS_MAX && !observers.contains_key(&id) {
            observers.retain(|_, fetcher| fetcher.is_current(epoch));
            if observers.len() >= OBSERVERS_MAX {
                return;
            }
        }
        let now = Instant::now();
        let before = observers.get(&id).filter(|it| it.directory == directory && it.epoch == epoch);
        let first_fetch = before.map_or(now, |it| it.first_fetch);
        let last_caught_up =
            if offset >= high_watermark { Some(now) } else { before.and_then(|it| it.last_caught_up) };
        let (log_end, last_fetch) = (offset, now);
        observers.insert(
            id,
            ObserverProgress { directory, epoch, log_end, first_fetch, last_fetch, last_caught_up },
        );
    }

    /// The log end of `id`, if it has fetched from `directory` after `since`.
    pub(super) fn log_end(&self, id: NodeId, directory: DirectoryId, since: Instant) -> Option<Offset> {
        let fetcher = self.lock().get(&id).copied()?;
        (fetcher.directory == directory && fetcher.last_fetch > since).then_some(fetcher.log_end)
    }

    pub(super) fn current(&self, epoch: LeaderEpoch) -> BTreeMap<NodeId, ObserverProgress> {
        let mut observers = self.lock();
        observers.retain(|_, fetcher| fetcher.is_current(epoch));
        observers.clone()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, ObserverProgress>> {
        self.0.lock().expect("the lock is not poisoned")
    }
}

impl ObserverProgress {
    fn is_current(&self, epoch: LeaderEpoch) -> bool {
        self.epoch >= epoch && self.last_fetch.elapsed() <= OBSERVER_SESSION_TIMEOUT
    }
}

/// When a voter last had every committed entry. Under constant writes a distant voter never has the latest one, so it
/// is credited with the time at which the entry that it has reached was the latest.
#[derive(Default)]
pub(super) struct CatchUpTracker {
    pub(super) last: Option<Instant>,
    /// An index that it lacked, and when that index was the latest.
    goal: Option<(Option<u64>, Instant)>,
}

impl CatchUpTracker {
    pub(super) fn update(&mut self, matched: Option<u64>, committed: Option<u64>, acked: Instant) {
        if matched >= committed {
            *self = Self { last: Some(acked), goal: None };
            return;
        }
        if let Some((_, at)) = self.goal.take_if(|(index, _)| matched >= *index) {
            self.last = Some(at.min(acked));
        }
        self.goal.get_or_insert((committed, Instant::now()));
    }
}

/// The time since this leader sent the latest request that `node` acknowledged.
pub(super) fn since_acked(metrics: &RaftMetrics<Types>, peers: &Peers, node: NodeId) -> Option<Duration> {
    let sent = (*metrics.heartbeat.as_ref()?.get(&VoterId::from(node))?)?;
    let credited = sent.into_inner().elapsed();
    // On a slow link openraft may credit a late response to a newer heartbeat.
    let actual = peers.last_acknowledged(node, LeaderEpoch::new(metrics.current_term.0));
    Some(actual.map_or(credited, |actual| actual.elapsed().max(credited)))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, advance};

    use super::CatchUpTracker;

    /// The age of the last catch-up after a minute in which one entry is committed each second.
    async fn check(matched: impl Fn(u64) -> u64) -> Duration {
        let mut voter = CatchUpTracker::default();
        for committed in 10..70 {
            advance(Duration::from_secs(1)).await;
            voter.update(Some(matched(committed)), Some(committed), Instant::now());
        }
        voter.last.expect("it was caught up once").elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_voter_that_trails_constant_writes_keeps_up_and_a_stuck_one_does_not() {
        assert_eq!(check(|committed| committed).await, Duration::ZERO);
        assert_eq!(check(|committed| committed - 1).await, Duration::from_secs(1));
        assert_eq!(check(|_| 10).await, Duration::from_secs(59));
    }
}
