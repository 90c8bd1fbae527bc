//! The server side: decodes a request body, passes it to openraft, and encodes the response body.
//!
//! Malformed and misrouted requests are rejected with a reason. No input from a peer causes a panic here.
//!
//! Requests from the voters of a quorum that a recovery has replaced never reach openraft. Its response would tell
//! them the new epoch, and a majority of them could then elect a leader above it and overwrite the recovered log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::recovery::{QUORUM_EPOCH_GAP, is_metadata_gap};
use model::{LeaderEpoch, NodeId, Offset, is_planted};
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::RaftError;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use private_rpc::quorum as messages;
use prost::Message;
use tokio::time::Instant;
use wire::api::quorum as keys;

use super::convert::{ConvertError, check_epochs, from_optional, from_vote, to_log_id, to_vote};
use super::receive::{ReceiveError, SnapshotReceiver};
use crate::applier::StateMachineAdapter;
use crate::eligibility::VoterEligibility;
use crate::peers::{ANY_NODE, Peers, RecoveredPosition, RouteError};
use crate::raft::types::{LogId, Types, Vote, epoch_of, voters_of};
use crate::store::{decode_entries, epoch_of_vote, record_of_voters};
use crate::voters::Voters;

/// openraft with our state machine.
pub(crate) type Raft = openraft::Raft<Types, StateMachineAdapter>;

/// Handles requests from peers.
#[derive(Clone)]
pub(crate) struct QuorumServer {
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) snapshot_receiver: SnapshotReceiver,
    pub(crate) eligibility: Arc<VoterEligibility>,
    pub(crate) election_timeout: Duration,
}

/// The reason that a request was rejected.
#[derive(Debug, thiserror::Error)]
enum ServeError {
    #[error(transparent)]
    Route(#[from] RouteError),
    #[error(transparent)]
    Convert(#[from] ConvertError),
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error("the metadata quorum of this node has stopped: {0}")]
    Stopped(String),
    #[error("node {0} started without its metadata log and is still recovering it")]
    CatchingUp(NodeId),
    #[error("the leadership transfer failed: {0}")]
    Transfer(String),
    #[error(
        "the metadata log of node {0} is from before `kastle quorum recover`, so that node is no longer a voter"
    )]
    Recovered(NodeId, RecoveredPosition),
}

impl QuorumServer {
    fn rejection(&self, error: &ServeError) -> Option<messages::Refusal> {
        let reason = error.to_string();
        if matches!(error, ServeError::Route(_) | ServeError::Recovered(..))
            && let Some(times) = self.peers.record_rejection(&reason)
        {
            tracing::warn!(%error, times, "rejecting a request to the metadata quorum");
        }
        let (recovered_end, recovered_epoch) = match error {
            ServeError::Recovered(_, position) => (position.end.get(), position.epoch.get()),
            _ => (0, 0),
        };
        Some(messages::Refusal { reason, recovered_end, recovered_epoch })
    }

    /// Handles a request body and returns the response body.
    pub(crate) async fn handle(&self, api_key: i16, body: Bytes) -> Vec<u8> {
        match api_key {
            keys::VOTE => {
                let response = self.vote(body).await;
                let reject =
                    |error| messages::VoteResponse { refusal: self.rejection(&error), ..Default::default() };
                response.unwrap_or_else(reject).encode_to_vec()
            }
            keys::APPEND_ENTRIES => {
                let response = self.append(body).await;
                let reject = |error| messages::AppendResponse {
                    refusal: self.rejection(&error),
                    ..Default::default()
                };
                response.unwrap_or_else(reject).encode_to_vec()
            }
            keys::INSTALL_SNAPSHOT => {
                let response = self.install(body).await;
                let reject =
                    |error| messages::SnapshotResponse { refusal: self.rejection(&error), vote: None };
                response.unwrap_or_else(reject).encode_to_vec()
            }
            keys::TRANSFER_LEADER => {
                let rejection = self.transfer(body).await.err().and_then(|error| self.rejection(&error));
                messages::TransferResponse { refusal: rejection }.encode_to_vec()
            }
            // An empty body decodes as an empty response of any type, which the sender rejects.
            _ => Vec::new(),
        }
    }

    async fn vote(&self, body: Bytes) -> Result<messages::VoteResponse, ServeError> {
        let message = decode::<messages::VoteRequest>(body)?;
        if let Some(address) = message.announced {
            let voters = voters_of(self.raft.metrics().borrow_watched().membership_config.membership());
            super::announced::accept(&voters, &self.peers, message.route.unwrap_or_default(), address).await;
            return Ok(messages::VoteResponse::default());
        }
        self.check_not_recovered(message.route.as_ref(), message.vote)?;
        if let Some(last) = message.last_log_id.as_ref().filter(|last| last.epoch > 0) {
            self.stop_if_second_quorum(message.route.as_ref(), Some(LeaderEpoch::new(last.epoch)));
        }
        // A survey (a pre-vote for epoch 0) may come from a directory that is no longer in the voter set.
        let is_survey = message.pre_vote && message.vote.as_ref().is_some_and(|vote| vote.epoch == 0);
        if is_survey {
            match self.peers.check_target(message.route.as_ref()) {
                Ok(_) | Err(RouteError::Node { theirs: ANY_NODE, .. }) => {}
                Err(error) => return Err(error.into()),
            }
        } else {
            self.peers.check(message.route.as_ref())?;
        }
        let voters = if is_survey { self.voter_sets().await? } else { Vec::new() };
        let request = VoteRequest::new(from_vote(message.vote)?, from_optional(message.last_log_id)?);
        let epoch = epoch_of_vote(&request.vote);
        let may_vote = self.eligibility.may_vote(epoch, request.last_log_id)
            && (is_survey || self.peers.rollback_guard().allows(request.last_log_id, Instant::now()));
        // A pre-vote has no side effects, and its response reports this voter's state.
        let is_pre_vote = message.pre_vote || !may_vote;
        let result = if is_pre_vote {
            self.raft.pre_vote(request).await
        } else if message.leadership_transfer {
            vote_ignoring_lease(&self.raft, request).await
        } else {
            self.raft.vote(request).await
        };
        let response = result.map_err(stopped)?;
        Ok(messages::VoteResponse {
            refusal: None,
            vote: Some(to_vote(&response.vote)),
            granted: response.vote_granted && may_vote,
            last_log_id: response.last_log_id.as_ref().map(to_log_id),
            catching_up: !self.eligibility.is_complete() || self.eligibility.damage().is_some(),
            directory: self.peers.directory.as_bytes().to_vec(),
            voters,
            is_leaderless: self.is_leaderless(),
        })
    }

    fn is_leaderless(&self) -> bool {
        let is_leader = self.raft.metrics().borrow_watched().state == ServerState::Leader;
        !is_leader && !self.peers.contact.is_within(self.election_timeout)
    }

    /// Encodes the voter sets that may be in effect according to the log, the latest last.
    async fn voter_sets(&self) -> Result<Vec<Vec<u8>>, ServeError> {
        let sets_result = self.raft.with_raft_state(|state| {
            let membership = &state.membership_state;
            [membership.committed(), membership.effective()].map(|set| voters_of(set.membership()))
        });
        let [committed, newest] = sets_result.await.map_err(stopped)?;
        let sets = if committed == newest { vec![newest] } else { vec![committed, newest] };
        let is_dynamic = |set: &&Voters| !set.0.is_empty() && !set.are_static();
        Ok(sets.iter().filter(is_dynamic).map(record_of_voters).collect())
    }

    async fn append(&self, body: Bytes) -> Result<messages::AppendResponse, ServeError> {
        let message = decode::<messages::AppendRequest>(body)?;
        self.check_not_recovered(message.route.as_ref(), message.vote)?;
        self.stop_if_second_quorum(message.route.as_ref(), None);
        let from = self.peers.check(message.route.as_ref())?;
        let vote = self.check_leader(message.vote)?;
        let previous = from_optional(message.previous)?;
        let first = previous.as_ref().map_or(0, |previous| previous.index().saturating_add(1));
        let batches = Bytes::from(message.batches);
        let entries =
            decode_entries(first, &batches).map_err(|error| ConvertError::Batches(error.to_string()))?;
        let request = AppendEntriesRequest {
            vote,
            prev_log_id: previous,
            entries,
            leader_commit: from_optional(message.committed)?,
        };
        check_epochs(&request)?;
        let last = request.entries.last().map(|entry| entry.id).or(previous);
        let response = self.raft.append_entries(request).await.map_err(stopped)?;
        self.peers.record_contact(from);
        self.peers.contact.record();
        Ok(append_response(response, last))
    }

    async fn install(&self, body: Bytes) -> Result<messages::SnapshotResponse, ServeError> {
        let message = decode::<messages::SnapshotRequest>(body)?;
        self.check_not_recovered(message.route.as_ref(), message.vote)?;
        let from = self.peers.check(message.route.as_ref())?;
        let vote = self.check_leader(message.vote)?;
        let Some(snapshot) = self.snapshot_receiver.receive_chunk(from, &message).await? else {
            return Ok(messages::SnapshotResponse::default());
        };
        let installed = self.raft.install_full_snapshot(vote, snapshot).await;
        let response = installed.map_err(|error| ServeError::Stopped(error.to_string()))?;
        self.peers.contact.record();
        Ok(messages::SnapshotResponse { refusal: None, vote: Some(to_vote(&response.vote)) })
    }

    /// Rejects a sender of this cluster whose log is from before a recovery that this node knows of.
    fn check_not_recovered(
        &self,
        route: Option<&messages::Route>,
        vote: Option<messages::Vote>,
    ) -> Result<(), ServeError> {
        let is_ours = |route: &&messages::Route| route.cluster_id == self.peers.cluster.as_str().as_bytes();
        let Some(route) = route.filter(is_ours) else { return Ok(()) };
        let known = self.peers.superseded_by().unwrap_or_else(|| {
            let applied = self.raft.metrics().borrow_watched().last_applied;
            RecoveredPosition {
                end: (self.peers.log_end)(),
                epoch: applied.as_ref().map(epoch_of).unwrap_or_default(),
            }
        });
        let is_old = match route.log_end {
            // An older release does not send its log end. Epoch 0 is a survey.
            0 => vote.is_some_and(|vote| (1..known.epoch.get() - QUORUM_EPOCH_GAP / 2).contains(&vote.epoch)),
            end => is_metadata_gap(Offset::new(end), known.end),
        };
        if is_old && !is_planted!(OldVoterAccepted) {
            return Err(ServeError::Recovered(NodeId::new(route.from_node), known));
        }
        Ok(())
    }

    /// Stops this node if it has been its quorum's only voter from the start, and a member of another quorum of the same
    /// cluster treats it as a voter. The sender is a leader, or a candidate whose log ends in `candidate_epoch`.
    fn stop_if_second_quorum(&self, route: Option<&messages::Route>, candidate_epoch: Option<LeaderEpoch>) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let voters = &metrics.membership_config;
        let never_changed = voters.log_id().as_ref().is_some_and(|entry| entry.index() == 0);
        if !never_changed || !voters.membership().voter_ids().eq([self.peers.node.into()]) {
            return;
        }
        // A candidate can be of this quorum: this node may have lost the entry that added it, in an earlier epoch.
        let is_ahead = |epoch: LeaderEpoch| {
            metrics.state == ServerState::Leader && epoch.get() >= metrics.current_term.0
        };
        let is_of_another = match self.peers.check_target(route) {
            Ok(_) => candidate_epoch.is_none_or(is_ahead),
            Err(error) => matches!(error, RouteError::MyDirectory { .. }),
        };
        if let Some(route) = route.filter(|_| is_of_another && !self.eligibility.is_repairing()) {
            let evidence =
                format!("voter {} of this cluster's existing quorum has contacted it", route.from_node);
            self.eligibility.stop_as_second_quorum(self.peers.node, &evidence);
        }
    }

    /// The vote of a leader, if this voter may follow it.
    fn check_leader(&self, vote: Option<messages::Vote>) -> Result<Vote, ServeError> {
        let vote = from_vote(vote)?;
        if !self.eligibility.may_follow(epoch_of_vote(&vote)) {
            return Err(ServeError::CatchingUp(self.peers.node));
        }
        Ok(vote)
    }

    async fn transfer(&self, body: Bytes) -> Result<(), ServeError> {
        let message = decode::<messages::TransferRequest>(body)?;
        self.check_not_recovered(message.route.as_ref(), message.from_leader)?;
        self.peers.check(message.route.as_ref())?;
        if !self.eligibility.is_complete() {
            return Err(ServeError::CatchingUp(self.peers.node));
        }
        let from = from_vote(message.from_leader)?;
        let to = self.peers.node.into();
        let request = TransferLeaderRequest::new(from, to, from_optional(message.last_log_id)?);
        let result = self.raft.handle_transfer_leader(request).await;
        let result = result.map_err(|error| ServeError::Stopped(error.to_string()))?;
        result.map_err(|error| ServeError::Transfer(error.to_string()))
    }
}

fn decode<M: Message + Default>(body: Bytes) -> Result<M, ConvertError> {
    M::decode(body).map_err(ConvertError::Decode)
}

fn stopped(error: impl std::fmt::Display) -> ServeError {
    ServeError::Stopped(error.to_string())
}

/// Handles a vote request as if the leader that this node follows had authorized the election.
pub(crate) async fn vote_ignoring_lease(
    raft: &Raft,
    mut request: VoteRequest<Types>,
) -> Result<VoteResponse<Types>, RaftError<Types>> {
    loop {
        let followed = raft.with_raft_state(|state| *state.vote_ref()).await?;
        request.leadership_transfer_from = Some(followed);
        let response = raft.vote(request.clone()).await?;
        // Otherwise the leader changed between the two calls, and its lease may have caused the rejection.
        if response.vote_granted || response.vote == followed {
            return Ok(response);
        }
    }
}

/// Builds the response to a request whose entries end with `last`.
fn append_response(response: AppendResult<Types>, last: Option<LogId>) -> messages::AppendResponse {
    let outcome = |outcome: messages::Outcome| messages::AppendResponse {
        outcome: outcome.into(),
        ..Default::default()
    };
    match response {
        Ok(stored) if stored == last => outcome(messages::Outcome::Success),
        Ok(stored) => messages::AppendResponse {
            stored: stored.as_ref().map(to_log_id),
            ..outcome(messages::Outcome::Partial)
        },
        Err(AppendError::Conflict { .. }) => outcome(messages::Outcome::Conflict),
        Err(AppendError::HigherVote(vote)) => {
            messages::AppendResponse { vote: Some(to_vote(&vote)), ..outcome(messages::Outcome::HigherVote) }
        }
    }
}
