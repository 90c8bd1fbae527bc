//! Describes the quorum on its leader, and logs the voters that must be replaced.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{DirectoryId, LeaderEpoch, NodeId, Timestamp, is_planted};
use net::LogLimiter;
use openraft::async_runtime::{Instant as _, WatchReceiver};
use tokio::time::Instant;
use wire::quorum::{QuorumDescription, ReplicaState, VoterHealth};

use super::{Metrics, QuorumDriver};
use crate::errors::ReadError;
use crate::quorum::describe::{CatchUpTracker, ObserverProgress, since_acked};
use crate::raft::types::{LogId, VoterId, voters_of};

/// The interval between checks for voters that run on a new directory.
const ADVICE_INTERVAL: Duration = Duration::from_secs(1);
/// Election timeouts for which a voter may be unresponsive and still count as running.
const SILENT_TIMEOUTS_MAX: u32 = 2;

/// The progress of the voters in the epoch that this node leads.
pub(in crate::quorum) struct VoterProgress {
    epoch: LeaderEpoch,
    /// When this node became the leader.
    elected_at: Timestamp,
    voters: BTreeMap<NodeId, CatchUpTracker>,
    advised_at: Instant,
    /// Limits the advice to replace each voter to once a minute.
    advice: BTreeMap<NodeId, LogLimiter>,
}

impl QuorumDriver {
    /// Updates the voters' progress from openraft's metrics.
    pub(super) fn update_progress(&mut self, metrics: &Metrics) {
        let epoch = LeaderEpoch::new(metrics.current_term.0);
        self.progress.take_if(|progress| progress.epoch != epoch || metrics.replication.is_none());
        let Some(replication) = &metrics.replication else { return };
        let now = Instant::now();
        let progress = self.progress.get_or_insert_with(|| VoterProgress {
            epoch,
            elected_at: self.shared.clock.wall(),
            voters: BTreeMap::new(),
            advised_at: now,
            advice: BTreeMap::new(),
        });
        progress.voters.retain(|id, _| replication.contains_key(&VoterId::from(*id)));
        let committed = metrics.last_applied.as_ref().map(LogId::index);
        for (id, matched) in replication {
            if let Some(acked) =
                since_acked(metrics, &self.peers, id.node()).and_then(|age| now.checked_sub(age))
            {
                let matched = matched.as_ref().map(LogId::index);
                progress.voters.entry(id.node()).or_default().update(matched, committed, acked);
            }
        }
        if progress.advised_at.elapsed() >= ADVICE_INTERVAL {
            progress.advised_at = now;
            self.advise_replacements(metrics);
        }
    }

    /// Logs the voters that run on a new directory. Only a leader with a majority does: any other node may have
    /// missed the replacement, and would advise removing a healthy voter.
    fn advise_replacements(&mut self, metrics: &Metrics) {
        let acked = metrics.last_quorum_acked.map(|sent| sent.into_inner().elapsed());
        if acked.is_none_or(|age| age >= self.election_timeout) {
            return;
        }
        let (Ok(quorum), Some(progress)) = (self.describe(), &mut self.progress) else { return };
        for voter in &quorum.voters {
            if let VoterHealth::NewDirectory(new) = quorum.health(voter)
                && progress.advice.entry(voter.id).or_default().record().is_some()
            {
                let (id, old) = (voter.id, voter.directory);
                tracing::warn!(node = %self.shared.node, %old, %new,
                    "controller {id} runs on a new metadata directory and cannot vote; run `kastle quorum replace {id}`");
            }
        }
    }

    /// Describes the quorum. A leader that is removing itself does not: Kafka's tools look it up among the voters.
    pub(super) fn describe(&self) -> Result<QuorumDescription, ReadError> {
        let status = self.status.borrow().clone();
        let metrics = self.raft.metrics().borrow_watched().clone();
        let voters = voters_of(metrics.membership_config.membership());
        let node = self.shared.node;
        if metrics.replication.is_none() || status.leader != Some(node) || !voters.0.contains_key(&node) {
            return Err(ReadError::NotLeader { leader: status.leader, epoch: status.epoch });
        }
        let now = self.shared.clock.wall();
        let described = voters.0.iter().map(|(&id, voter)| {
            let directory = voter.directory;
            if id != node {
                return self.describe_follower(&metrics, (id, directory), now);
            }
            let (log_end, now) = (Some(status.log_end), Some(now));
            ReplicaState { id, directory, log_end, last_fetch: now, last_caught_up: now }
        });
        let is_observer = |(id, fetcher): &(NodeId, ObserverProgress)| {
            let is_voter =
                voters.contains(*id, fetcher.directory) || self.is_superseded(&metrics, *id, fetcher);
            !is_voter || is_planted!(HealthyVoterBlamed)
        };
        let observers = self.shared.observers.current(status.epoch).into_iter().filter(is_observer);
        let observers = observers.map(|(id, fetcher)| ReplicaState {
            id,
            directory: fetcher.directory,
            log_end: Some(fetcher.log_end),
            last_fetch: Some(before(now, fetcher.last_fetch.elapsed())),
            last_caught_up: fetcher.last_caught_up.map(|at| before(now, at.elapsed())),
        });
        Ok(QuorumDescription {
            leader: node,
            epoch: status.epoch,
            high_watermark: status.high_watermark,
            voters: described.collect(),
            observers: observers.collect(),
        })
    }

    fn describe_follower(
        &self,
        metrics: &Metrics,
        (id, directory): (NodeId, DirectoryId),
        now: Timestamp,
    ) -> ReplicaState {
        let matched = metrics.replication.as_ref().and_then(|all| *all.get(&VoterId::from(id))?);
        let log_end = matched.and_then(|matched| self.shared.store.end_of(matched.index()));
        let progress = self.progress.as_ref();
        let last_contact = self.peers.last_contact(id);
        // For a voter that was down at the election, the last contact before it is the best that is known.
        let earlier = last_contact
            .filter(|last_contact| progress.is_some_and(|progress| *last_contact <= progress.elected_at));
        let acked = since_acked(metrics, &self.peers, id).map(|age| before(now, age));
        let last_fetch = if is_planted!(RejectingVoterInSync) { last_contact } else { acked.or(earlier) };
        let caught_up = progress.and_then(|progress| progress.voters.get(&id)?.last);
        let last_caught_up = caught_up.map(|at| before(now, at.elapsed()));
        ReplicaState { id, directory, log_end, last_fetch, last_caught_up }
    }

    /// Whether the voter `id` is running, although `fetcher` has used its id with another directory. The fetcher is
    /// then a process that has ended or a misconfigured one, and not the voter on a new disk.
    fn is_superseded(&self, metrics: &Metrics, id: NodeId, fetcher: &ObserverProgress) -> bool {
        let silence_max = self.election_timeout * SILENT_TIMEOUTS_MAX;
        let is_later = |age: Duration| {
            age < fetcher.last_fetch.elapsed() || age < fetcher.first_fetch.elapsed().min(silence_max)
        };
        id == self.shared.node || since_acked(metrics, &self.peers, id).is_some_and(is_later)
    }
}

fn before(now: Timestamp, age: Duration) -> Timestamp {
    Timestamp::new(now.get().saturating_sub(i64::try_from(age.as_millis()).unwrap_or(i64::MAX)))
}
