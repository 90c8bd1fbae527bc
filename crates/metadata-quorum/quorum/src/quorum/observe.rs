//! Replicates the log to a non-voting controller, which fetches it as a broker does.
//!
//! The leader pushes entries only to voters, so the log lists only voters, as Kafka's does. A controller
//! fetches instead if it is waiting to be added or was removed. One that was removed while it was down still
//! considers itself a voter, and starts to fetch after a while without leader contact. Fetched batches are
//! committed, and are passed to Raft as if the leader had sent them, so no handover is needed when a
//! controller becomes or ceases to be a voter.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use locks::watch;
use model::recovery::{is_metadata_gap, is_recovered_start};
use model::{LeaderEpoch, Offset};
use openraft::ServerState;
use openraft::async_runtime::{Instant as _, WatchReceiver};
use openraft::raft::{AppendEntriesRequest, AppendError};
use openraft::vote::{RaftVote, leader_id_std};

use super::catch_up::logged_voters;
use crate::applier::AppliedState;
use crate::backup::back_up_replaced;
use crate::contact::LeaderlessWarning;
use crate::eligibility::{VoterEligibility, has_history};
use crate::history::{CommitCheckpoint, CommittedBatchId, Lineage};
use crate::observer::{FollowError, LeaderConnection, MetadataFetchResult};
use crate::options::{QuorumOptions, backoff_delays};
use crate::peers::Peers;
use crate::raft::runtime::spawn_local;
use crate::raft::types::{Entry, LogId, Term, Vote, VoterId, epoch_of};
use crate::snapshot::SnapshotDirectory;
use crate::snapshot_id::SnapshotId;
use crate::store::{RaftLogPosition, RaftLogStore, check_batch, decode_entries};
use crate::transport::Raft;
use crate::voters::Voters;

/// Election timeouts without leader contact after which a voter considers itself leaderless, and fetches to
/// learn whether it is still a voter.
pub(super) const SILENT_TIMEOUTS_MAX: u32 = 2;

/// The task that fetches the log whenever no leader replicates to this controller.
pub(super) struct ControllerFetcher {
    pub(super) options: QuorumOptions,
    pub(super) raft: Raft,
    pub(super) store: RaftLogStore,
    pub(super) directory: Arc<SnapshotDirectory>,
    pub(super) eligibility: Arc<VoterEligibility>,
    pub(super) peers: Arc<Peers>,
    pub(super) leader_connection: LeaderConnection,
    pub(super) checkpoint: CommitCheckpoint,
    pub(super) applied: watch::Receiver<AppliedState>,
    /// The initial voters, used until the log has a voter set.
    pub(super) initial_voters: Voters,
    /// The position from which to fetch if the local log diverges from the leader's.
    pub(super) diverging_at: Option<RaftLogPosition>,
}

impl ControllerFetcher {
    /// Runs until the quorum ends.
    pub(super) async fn run(mut self) {
        let mut changes = self.raft.server_metrics();
        let silence_max = self.options.tuning.election_timeout * SILENT_TIMEOUTS_MAX;
        let (mut backoff, mut last_reason) =
            (backoff_delays(self.options.tuning.retry_backoff), String::new());
        let mut warning = LeaderlessWarning::default();
        while let Ok(voters) = logged_voters(&self.raft).await {
            warning.update(self.options.node, self.is_leaderless(&voters, silence_max));
            if self.eligibility.is_complete() {
                self.raft.runtime_config().elect(self.options.may_become_candidate(&voters));
            }
            if !voters.are_static() {
                self.record_committed();
            }
            if !self.must_fetch(&voters, silence_max) {
                // The condition changes with the voters, or with the passing of time.
                let changed = changes.changed();
                if let Ok(Err(_)) = tokio::time::timeout(silence_max, changed).await {
                    return;
                }
                continue;
            }
            self.leader_connection.update_voters(&voters);
            match self.fetch_once().await {
                Ok(()) => {
                    last_reason.clear();
                    backoff = backoff_delays(self.options.tuning.retry_backoff);
                }
                Err(reason) => {
                    if last_reason != reason {
                        tracing::info!(node = %self.options.node, reason, "cannot fetch the metadata log; retrying");
                        last_reason = reason;
                    }
                    // A voter normally waits for a leader. It fetches only in case none contacts it, so it
                    // backs off longer.
                    let is_voter = voters.contains(self.options.node, self.options.directory);
                    let pause = backoff.next().unwrap_or_default();
                    tokio::time::sleep(if is_voter { silence_max / 4 } else { pause }).await;
                }
            }
        }
    }

    /// Whether this node has a log, but knows no leader that has a majority.
    fn is_leaderless(&self, voters: &Voters, silence_max: Duration) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state == ServerState::Leader {
            let is_stale =
                metrics.last_quorum_acked.is_none_or(|sent| sent.into_inner().elapsed() >= silence_max);
            return voters.0.len() > 1 && is_stale;
        }
        let contacts = [&self.peers.contact, &self.leader_connection.contact];
        !contacts.iter().any(|contact| contact.is_within(silence_max)) && has_history(self.store.last())
    }

    fn record_committed(&mut self) {
        let AppliedState { last: Some(last), end_offset: end, timestamp, .. } = *self.applied.borrow() else {
            return;
        };
        if let Some(write) = self.checkpoint.advance(CommittedBatchId {
            end,
            epoch: epoch_of(&last),
            timestamp: Some(timestamp),
        }) {
            spawn_local(self.options.blocking.run(write));
        }
    }

    /// Whether this controller must fetch because no leader replicates to it.
    fn must_fetch(&self, voters: &Voters, silence_max: Duration) -> bool {
        let (node, directory) = (self.options.node, self.options.directory);
        let initial_voters = if voters.0.is_empty() { &self.initial_voters } else { voters };
        if !initial_voters.contains(node, directory) || self.peers.superseded_by().is_some() {
            return true;
        }
        // Static voters never change, so a log that has them is not stale.
        let may_differ = voters.0.is_empty() || !voters.are_static();
        let is_leader = self.raft.metrics().borrow_watched().state == ServerState::Leader;
        let has_others = initial_voters.0.len() > 1 || self.eligibility.is_repairing();
        may_differ && has_others && !is_leader && !self.peers.contact.is_within(silence_max)
    }

    async fn fetch_once(&mut self) -> Result<(), String> {
        if let Some(recovered) = self.peers.superseded_by() {
            self.leader_connection.require_epoch(recovered.epoch);
        }
        let (end, last) = self.diverging_at.unwrap_or_else(|| self.store.tail());
        let last_epoch = last.as_ref().map_or(LeaderEpoch::new(0), epoch_of);
        let fetched = self
            .leader_connection
            .fetch(end, last_epoch, self.checkpoint.get())
            .await
            .map_err(FollowError::into_message)?;
        match fetched {
            MetadataFetchResult::Batches { bytes, high_watermark } => {
                self.append_fetched(last, bytes, high_watermark).await
            }
            MetadataFetchResult::Diverging { epoch, end_offset } => self.handle_divergence(epoch, end_offset),
            MetadataFetchResult::Snapshot(id) => self.install(id).await,
        }
    }

    /// Returns the vote of the responding leader, if this controller may follow it.
    fn leader(&self) -> Result<Vote, String> {
        let (Some(leader), epoch) = self.leader_connection.leader_and_epoch() else {
            return Err("there is no leader".to_owned());
        };
        // A recovered quorum does not depend on what this controller acknowledged before.
        if !self.eligibility.may_follow(epoch) && self.peers.superseded_by().is_none() {
            return Err("this controller has not determined yet which entries its log lacks".to_owned());
        }
        let leader_id = leader_id_std::LeaderId { term: Term(epoch.get()), voted_for: VoterId::from(leader) };
        Ok(Vote::from_leader_id(leader_id, true))
    }

    /// Passes the batches that follow `previous` to Raft.
    async fn append_fetched(
        &mut self,
        previous: Option<LogId>,
        bytes: Bytes,
        high_watermark: Offset,
    ) -> Result<(), String> {
        if bytes.is_empty() {
            return self.handle_empty_fetch(previous, high_watermark).await;
        }
        let vote = self.leader()?;
        let first_index = previous.as_ref().map_or(0, |previous| previous.index() + 1);
        let entries = decode_entries(first_index, &bytes)
            .map_err(|error| format!("invalid batches from the leader: {error}"))?;
        let committed = entries.last().filter(|last| ends_within(last, high_watermark)).map(|last| last.id);
        let request = AppendEntriesRequest { vote, prev_log_id: previous, entries, leader_commit: committed };
        let response = self.raft.append_entries(request).await.map_err(|error| error.to_string())?;
        self.diverging_at = None;
        match response {
            Ok(_) => Ok(()),
            Err(AppendError::Conflict { .. }) => Err("the local log changed during the fetch".to_owned()),
            Err(AppendError::HigherVote(vote)) => Err(format!(
                "this controller is in epoch {}, and waits for a leader of a later one",
                vote.leader_id().term
            )),
        }
    }

    /// Passes the leader and the commit index to Raft when there are no new records, because Raft knows
    /// neither after a restart. It does so only if they changed: an append renews the leader's lease, and a
    /// leader that has lost its majority still serves fetches.
    async fn handle_empty_fetch(
        &self,
        previous: Option<LogId>,
        high_watermark: Offset,
    ) -> Result<(), String> {
        let Ok(vote) = self.leader() else { return Ok(()) };
        let end = previous.and_then(|previous| self.store.end_of(previous.index()));
        let committed = previous.filter(|_| end.is_some_and(|end| end <= high_watermark));
        let has_changed = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.vote != vote || metrics.local_committed < committed
        };
        if has_changed {
            let entries = Vec::new();
            let request =
                AppendEntriesRequest { vote, prev_log_id: previous, entries, leader_commit: committed };
            // A rejection is harmless: the next fetch tries again.
            let _ = self.raft.append_entries(request).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Handles a diverging log, which ends with uncommitted entries or belongs to another cluster.
    fn handle_divergence(&mut self, epoch: LeaderEpoch, end_offset: Offset) -> Result<(), String> {
        let (to, last) = self.store.common_prefix(epoch, end_offset);
        let metrics = self.raft.metrics();
        let applied = metrics.borrow_watched().last_applied;
        if last < applied {
            return Err(format!(
                "the leader's log diverges at offset {to}, which is below the local high watermark"
            ));
        }
        self.diverging_at = Some((to, last));
        Ok(())
    }

    async fn install(&mut self, id: SnapshotId) -> Result<(), String> {
        let directory = self.directory.clone();
        let path = directory.fetched_path(id);
        self.leader_connection
            .fetch_snapshot(id, directory.disk.as_ref(), &path)
            .await
            .map_err(FollowError::into_message)?;
        let opened = self.options.blocking.run(move || directory.open_file(id, path)).await;
        let file = opened.map_err(|error| error.to_string())?;
        // Two recoveries from the same logs start at the same position, so Raft would keep this node's snapshot.
        let differs = self.directory.get(id).is_some_and(|own| own.timestamp != file.timestamp);
        if differs && is_recovered_start(id.end_offset, id.epoch) {
            self.eligibility.stop_as_second_recovery(self.options.node, "the leader has the snapshot", false);
            return Err(FollowError::ForeignLeader.into_message());
        }
        if let Some(committed) = self.checkpoint.get().filter(|_| !self.leader_connection.is_verified()) {
            let (own, store, theirs) = (self.directory.newest(), self.store.clone(), file.clone());
            let voters = Some(self.peers.voters()).filter(|voters| !voters.0.is_empty());
            let check = move || {
                Lineage::from_local_log(own, voters, committed.end, |from| store.batches_from(from))?
                    .check(&theirs)
            };
            let outcome = self.options.blocking.run(check).await.map_err(|error| error.to_string())?;
            self.leader_connection.finish_verification(outcome).map_err(FollowError::into_message)?;
        }
        let vote = self.leader()?;
        let (disk, dir, (_, end)) =
            (self.options.disk.clone(), self.options.log_dir.clone(), self.store.bounds());
        if is_metadata_gap(end, id.end_offset) {
            let backed_up = self.options.blocking.run(move || back_up_replaced(disk.as_ref(), &dir)).await;
            backed_up.map_err(|error| format!("cannot back up the metadata log: {error}"))?;
        }
        let snapshot = openraft::Snapshot { meta: file.meta.clone(), snapshot: file };
        self.raft.install_full_snapshot(vote, snapshot).await.map_err(|error| error.to_string())?;
        self.diverging_at = None;
        Ok(())
    }
}

/// Whether all of an entry is committed.
fn ends_within(entry: &Entry, high_watermark: Offset) -> bool {
    let header = entry.batch.as_ref().and_then(|batch| check_batch(batch).ok());
    header.is_some_and(|header| header.base_offset.plus(i64::from(header.records)) <= high_watermark)
}
