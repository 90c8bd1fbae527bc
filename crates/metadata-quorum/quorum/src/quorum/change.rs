//! Executes voter changes on the leader: probes the new voter, validates the change, and commits it.
//!
//! Only one change runs at a time. It holds a lock until it is committed or abandoned.
//!
//! Every decision, including a rejection, is based on acknowledgements that arrived after the request. A
//! deposed leader would otherwise respond from a stale set of voters, and a voter that has just failed would
//! count toward the majority.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use locks::watch;
use model::{DirectoryId, NodeId, is_planted};
use openraft::ChangeMembers;
use openraft::async_runtime::{AsyncRuntime, WatchReceiver};
use openraft::entry::RaftPayload;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::network::RaftNetworkFactory;
use openraft::raft::Precondition;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::Instant;

use super::describe::{Observers, since_acked};
use crate::applier::AppliedState;
use crate::change::{VoterChange, VoterChangeContext, VoterError, validate_change};
use crate::peers::Peers;
use crate::raft::runtime::Runtime;
use crate::raft::types::{LogId, Payload, Types, VoterId, epoch_of, membership_of, voters_of};
use crate::status::QuorumStatus;
use crate::transport::{PeerFactory, Raft};
use crate::voters::{Voter, Voters};

/// The interval at which a new voter's progress is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Election timeouts that a decision waits for acknowledgements; a voter sends several in each.
const CONFIRM_TIMEOUTS_MAX: u32 = 2;
/// The interval at which those acknowledgements are checked.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(5);
/// The error for a controller that replicated a log migrated from Kafka starting at offset 0, which older
/// releases allowed.
const MISNUMBERED: &str = "its copy of the metadata log has other Raft indexes than the leader's; stop it, delete \
                           __cluster_metadata-0 in its metadata log directory, and start it again";

/// Executes voter changes. Clones share the lock.
#[derive(Clone)]
pub(super) struct VoterChanger {
    pub(super) raft: Raft,
    pub(super) peers: Arc<Peers>,
    pub(super) status: watch::Receiver<QuorumStatus>,
    pub(super) applied: watch::Receiver<AppliedState>,
    pub(super) election_timeout: Duration,
    pub(super) observers: Arc<Observers>,
    /// Held while a change is in progress.
    pub(super) change_lock: Arc<Mutex<()>>,
}

/// The state on which a decision is based: the voters and their membership entry.
struct ChangeBasis {
    context: VoterChangeContext,
    entry: Option<LogId>,
}

impl VoterChanger {
    /// Changes the voters, with `timeout` as the limit. Returns once the change is committed or, without
    /// `wait_for_commit`, once it is validated.
    pub(super) async fn change(
        self,
        change: VoterChange,
        wait_for_commit: bool,
        timeout: Duration,
    ) -> Result<(), VoterError> {
        let deadline = Instant::now() + timeout;
        self.check_leading()?;
        let change_lock = self.change_lock.clone().try_lock_owned().map_err(|_| VoterError::Busy)?;
        let (mut voters, mut basis) = self.decide_confirmed(&change).await?;
        // Probe an updated voter at its new address too: an unreachable address would take it out of the
        // quorum.
        if let VoterChange::Add { node, voter } | VoterChange::Move { node, voter } = &change
            && *node != self.peers.node
        {
            let caught_up = tokio::time::timeout_at(deadline, self.until_caught_up(*node, voter));
            caught_up.await.unwrap_or(Err(VoterError::Behind { node: *node }))?;
            (voters, basis) = self.decide_confirmed(&change).await?;
        }
        tracing::info!(node = %self.peers.node, ?change, %voters, "changing the voters of the metadata quorum");
        let moves = matches!(change, VoterChange::Move { .. });
        let committed = Runtime::spawn(self.append(voters, basis.entry, moves, change_lock));
        if !wait_for_commit || is_planted!(VoterChangeAckedEarly) {
            return Ok(());
        }
        wait_until(deadline, committed).await
    }

    /// Decides on `change` as soon as enough voters have acknowledged this leader, or have had the time to.
    async fn decide_confirmed(&self, change: &VoterChange) -> Result<(Voters, ChangeBasis), VoterError> {
        let since = Instant::now();
        drop(self.raft.trigger().heartbeat().await);
        loop {
            self.check_leading()?;
            let basis = self.basis(since).await?;
            let decided = match basis.context.is_confirmed() || is_planted!(StaleLeaderChangesVoters) {
                true => validate_change(&basis.context, change),
                false => Err(VoterError::Unconfirmed),
            };
            let is_transient =
                matches!(decided, Err(VoterError::Unconfirmed | VoterError::NoMajority { .. }));
            if !is_transient || since.elapsed() >= self.election_timeout * CONFIRM_TIMEOUTS_MAX {
                return decided.map(|voters| (voters, basis));
            }
            tokio::time::sleep(CONFIRM_INTERVAL).await;
        }
    }

    /// Writes the static voters to the log (`kraft.version` 1), each with the directory ID that it reports
    /// and its configured address. With `validate_only`, only queries the voters.
    pub(super) async fn upgrade_to_dynamic(
        self,
        validate_only: bool,
        timeout: Duration,
    ) -> Result<(), VoterError> {
        self.check_leading()?;
        let change_lock = self.change_lock.clone().try_lock_owned().map_err(|_| VoterError::Busy)?;
        let basis = self.basis(Instant::now()).await?;
        if !basis.context.is_committed {
            return Err(VoterError::Uncommitted);
        }
        if !basis.context.voters.are_static() {
            return Ok(());
        }
        let directories = self.directories(&basis.context.voters).await?;
        let configured = self.peers.configured().cloned().unwrap_or_default();
        let described = directories.into_iter().map(|(node, directory)| {
            let endpoints = configured.0.get(&node).map(|voter| voter.endpoints.clone()).unwrap_or_default();
            (node, Voter { directory, endpoints })
        });
        let voters = Voters(described.collect());
        if validate_only {
            return Ok(());
        }
        tracing::info!(node = %self.peers.node, %voters, "upgrading the metadata quorum to dynamic voters");
        let committed = Runtime::spawn(self.append(voters, basis.entry, true, change_lock));
        wait_until(Instant::now() + timeout, committed).await
    }

    /// Queries each voter for its directory ID. All of them must be up.
    async fn directories(&self, voters: &Voters) -> Result<BTreeMap<NodeId, DirectoryId>, VoterError> {
        let queries = voters.0.iter().map(|(node, voter)| async move {
            if *node == self.peers.node {
                return Ok((*node, self.peers.directory));
            }
            let mut peer = PeerFactory(self.peers.clone()).new_client(VoterId::from(*node), voter).await;
            let survey = peer.survey().await;
            let survey = survey.map_err(|reason| VoterError::NotReady { node: *node, reason })?;
            let reason =
                "it runs a release that does not report its metadata directory; upgrade it first".to_owned();
            let directory = survey.directory.ok_or(VoterError::NotReady { node: *node, reason })?;
            Ok((*node, directory))
        });
        join_all(queries).await.into_iter().collect()
    }

    fn check_leading(&self) -> Result<(), VoterError> {
        let status = self.status.borrow();
        match status.is_leader_ready {
            true => Ok(()),
            false => Err(VoterError::NotLeader { leader: status.leader, epoch: status.epoch }),
        }
    }

    async fn basis(&self, since: Instant) -> Result<ChangeBasis, VoterError> {
        let membership_state = self.raft.with_raft_state(|state| {
            let membership = &state.membership_state;
            let is_committed = membership.committed().log_id() == membership.effective().log_id();
            let newest = membership.effective();
            (voters_of(newest.membership()), *newest.log_id(), is_committed)
        });
        let membership_state = membership_state.await.map_err(|error| VoterError::Raft(error.to_string()))?;
        let (voters, entry, is_committed) = membership_state;
        let alive = self.alive(&voters, since);
        Ok(ChangeBasis { context: VoterChangeContext { voters, is_committed, alive }, entry })
    }

    /// This node if it votes, and the voters that acknowledged a request sent at or after `since`.
    fn alive(&self, voters: &Voters, since: Instant) -> BTreeSet<NodeId> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let is_alive = |id: &NodeId| {
            *id == self.peers.node
                || since_acked(&metrics, &self.peers, *id).is_some_and(|age| age <= since.elapsed())
        };
        voters.0.keys().copied().filter(is_alive).collect()
    }

    /// Waits until `node` has replicated the committed log, and did so within one election timeout.
    async fn until_caught_up(&self, node: NodeId, voter: &Voter) -> Result<(), VoterError> {
        let mut peer = PeerFactory(self.peers.clone()).client_at(node, voter);
        loop {
            let (started, AppliedState { last: target, end_offset, .. }) =
                (Instant::now(), self.applied.borrow().clone());
            loop {
                self.check_leading()?;
                let has_fetched = self.observers.log_end(node, voter.directory, started) >= Some(end_offset);
                let survey = peer.survey().await.map_err(|reason| VoterError::NotReady { node, reason })?;
                if survey.state.last >= target {
                    // A copy of this log names this leader as a voter.
                    let names_me = |set: &Voters| set.contains(self.peers.node, self.peers.directory);
                    if !survey.voters.is_empty() && !survey.voters.iter().any(names_me) {
                        let reason =
                            "its metadata log belongs to another quorum with the same cluster id".to_owned();
                        return Err(VoterError::NotReady { node, reason });
                    }
                    break;
                }
                if has_fetched
                    && survey.state.last.map(|last| epoch_of(&last)) == target.map(|it| epoch_of(&it))
                {
                    return Err(VoterError::NotReady { node, reason: MISNUMBERED.to_owned() });
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            if started.elapsed() < self.election_timeout {
                return Ok(());
            }
        }
    }

    /// Appends the new voters if `entry` is still the latest membership entry, and waits for the commit.
    async fn append(
        self,
        voters: Voters,
        entry: Option<LogId>,
        is_same_set: bool,
        change_lock: OwnedMutexGuard<()>,
    ) -> Result<(), VoterError> {
        let unchanged = [Precondition::LastMembershipLogId { last_membership_log_id: entry }];
        let written = if is_same_set {
            let described = voters.0.into_iter().map(|(node, voter)| (VoterId::from(node), voter));
            let nodes = ChangeMembers::SetNodes(described.collect());
            self.raft.change_membership_if(nodes, true, unchanged).await
        } else {
            self.raft.append_membership(membership_of(&voters), Payload::blank(), unchanged).await
        };
        drop(change_lock);
        match written {
            Ok(_) => Ok(()),
            Err(error) => Err(self.to_voter_error(error)),
        }
    }

    fn to_voter_error(&self, error: RaftError<Types, ClientWriteError<Types>>) -> VoterError {
        let status = self.status.borrow();
        match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => {
                VoterError::NotLeader { leader: status.leader, epoch: status.epoch }
            }
            // The next leader determines whether the entry is committed.
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => VoterError::TimedOut,
            RaftError::APIError(
                ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_),
            ) => VoterError::Uncommitted,
            RaftError::Fatal(error) => VoterError::Raft(error.to_string()),
        }
    }
}

/// Waits for the outcome of a change until `deadline`.
async fn wait_until<E: std::fmt::Display>(
    deadline: Instant,
    committed: impl Future<Output = Result<Result<(), VoterError>, E>>,
) -> Result<(), VoterError> {
    match tokio::time::timeout_at(deadline, committed).await {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(error)) => Err(VoterError::Raft(error.to_string())),
        Err(_) => Err(VoterError::TimedOut),
    }
}
