//! The client side: one `PeerClient` for each target and purpose.
//!
//! Heartbeats, votes and surveys share the target's control connection (`links`). A heartbeat's response
//! counts even after the next heartbeat is due, so slow links keep their leader. Entries and snapshots have
//! their own connections, so that a long transfer delays no heartbeat. Appends are pipelined: responses
//! arrive in request order, and the first that is not a full success ends the stream.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesOrdered, Stream, StreamExt, once, unfold};
use model::{DirectoryId, LeaderEpoch, NodeId, Offset, Uuid, is_planted};
use net::Connection;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use private_rpc::quorum as wire_messages;
use prost::Message;
use tokio::time::Instant;
use wire::api::quorum as keys;

use super::convert::{ConvertError, from_log_id, from_optional, from_vote, to_log_id, to_vote};
use crate::eligibility::ReportedVoterState;
use crate::links::Link;
use crate::options::backoff_delays;
use crate::peers::{Peers, RecoveredPosition, SETUP_TIMEOUTS_MAX};
use crate::raft::types::{LogId, Types, Vote, VoterId};
use crate::snapshot::SnapshotFile;
use crate::store::{epoch_of_vote, voted_for, voters_of_record};
use crate::voters::{Endpoint, Voter, Voters};

/// The maximum number of in-flight append requests, each of at most one chunk.
const PIPELINE_MAX: usize = 16;
/// The size of a snapshot chunk.
const SNAPSHOT_CHUNK_BYTES: usize = 1 << 20;
/// The lowest throughput that a request's timeout allows for. TCP's slow start reaches twice this in the first MiB at a
/// round trip of 300 ms.
const BYTES_PER_MS_MIN: u64 = 256;

type RpcError = RPCError<Types>;

/// Creates peer clients.
#[derive(Clone)]
pub(crate) struct PeerFactory(pub(crate) Arc<Peers>);

impl RaftNetworkFactory<Types> for PeerFactory {
    type Network = PeerClient;

    async fn new_client(&mut self, target: VoterId, voter: &Voter) -> PeerClient {
        PeerClient {
            peers: self.0.clone(),
            target: target.node(),
            voter: voter.clone(),
            uses_given_address: false,
            link: None,
            bulk: None,
            is_for_heartbeats: false,
        }
    }

    async fn new_heartbeat_client(&mut self, target: VoterId, voter: &Voter) -> PeerClient {
        PeerClient { is_for_heartbeats: true, ..self.new_client(target, voter).await }
    }
}

impl PeerFactory {
    /// Creates a client that uses the address in `voter`, ignoring any known address.
    pub(crate) fn client_at(&self, target: NodeId, voter: &Voter) -> PeerClient {
        PeerClient {
            peers: self.0.clone(),
            target,
            voter: voter.clone(),
            uses_given_address: true,
            link: None,
            bulk: None,
            is_for_heartbeats: false,
        }
    }
}

/// A client for one voter and one purpose.
pub(crate) struct PeerClient {
    peers: Arc<Peers>,
    target: NodeId,
    voter: Voter,
    /// Whether to connect to the address in `voter` rather than that in the log or the configuration.
    uses_given_address: bool,
    /// The target's control connection.
    link: Option<Arc<Link>>,
    /// This peer's own connection, for entries or a snapshot.
    bulk: Option<Link>,
    /// Whether this peer sends heartbeats only.
    is_for_heartbeats: bool,
}

impl PeerClient {
    /// The target's current address. Forgets connections to any other: another node may listen there now.
    fn resolve(&mut self) -> Result<Endpoint, RpcError> {
        if self.peers.superseded_by().is_some() {
            return Err(RPCError::Unreachable(Unreachable::from_string(
                "a recovery has replaced this quorum",
            )));
        }
        let endpoint = match self.uses_given_address {
            true => self.voter.endpoint(&self.peers.listener).cloned(),
            false => self.peers.endpoint(self.target, Some(&self.voter)),
        };
        let unknown = || Unreachable::from_string(format!("no address of voter {} is known", self.target));
        let endpoint = endpoint.ok_or_else(|| RPCError::Unreachable(unknown()))?;
        self.link.take_if(|link| !link.dialer.is_for(&endpoint.host, endpoint.port));
        self.bulk.take_if(|link| !link.dialer.is_for(&endpoint.host, endpoint.port));
        Ok(endpoint)
    }

    fn link(&mut self) -> Result<Arc<Link>, RpcError> {
        let endpoint = self.resolve()?;
        Ok(self.link.get_or_insert_with(|| self.peers.link(self.target, &endpoint)).clone())
    }

    /// The connection for entries or a snapshot.
    async fn connected(&mut self) -> Result<Arc<Connection>, RpcError> {
        let endpoint = self.resolve()?;
        let bulk = self.bulk.get_or_insert_with(|| self.peers.new_link(&endpoint));
        bulk.dialer.connection().await.map_err(unreachable)
    }

    /// Sends a request on the control connection, and waits up to the election timeout for the response.
    async fn call<R: Message + Default>(&mut self, key: i16, request: &impl Message) -> Result<R, RpcError> {
        let link = self.link()?;
        // A controller that is about to become a voter has no connection yet.
        let setup_max = self.peers.timeout * if self.uses_given_address { SETUP_TIMEOUTS_MAX } else { 1 };
        link.dialer.connection_within(setup_max).await.map_err(unreachable)?;
        let body = request.encode_to_vec();
        // Not `spawn_local`: health checks send surveys from other threads.
        let task = net::task::spawn(async move { link.request(key, &body).await });
        let ended = tokio::time::timeout(self.peers.timeout, task).await.map_err(unreachable)?;
        decode(&self.peers, self.target, ended.map_err(unreachable)?.map_err(unreachable)?)
    }

    /// Sends a heartbeat on the control connection. openraft awaits the response even after `interval` has passed.
    async fn heartbeat(
        &mut self,
        request: AppendEntriesRequest<Types>,
        interval: Duration,
    ) -> Result<AppendResult<Types>, RpcError> {
        let (link, body) = (self.link()?, append_message(self, &request)?);
        let sent = SentAppend::now(&request);
        let response = link.request(keys::APPEND_ENTRIES, &body).await.map_err(unreachable)?;
        if is_planted!(LateHeartbeatDropped) && sent.at.elapsed() > interval {
            return Err(RPCError::Unreachable(Unreachable::from_string("the response is late")));
        }
        append_outcome(&self.peers, self.target, sent, decode(&self.peers, self.target, response)?)
    }

    async fn request_vote(
        &mut self,
        request: VoteRequest<Types>,
        pre_vote: bool,
    ) -> Result<VoteResponse<Types>, RpcError> {
        if !self.peers.rollback_guard().allows(request.last_log_id, Instant::now()) {
            return Err(RPCError::Unreachable(Unreachable::from_string(
                "another voter may have a longer log",
            )));
        }
        let epoch = LeaderEpoch::new(request.vote.leader_id().term.0);
        let message = wire_messages::VoteRequest {
            route: Some(self.peers.route_to(self.target, Some(&self.voter))),
            vote: Some(to_vote(&request.vote)),
            last_log_id: request.last_log_id.as_ref().map(to_log_id),
            pre_vote,
            // The lease protects a living leader. This one is dead.
            leadership_transfer: request.leadership_transfer_from.is_some()
                || self.peers.follows_dead_leader(epoch),
            announced: None,
        };
        let response: wire_messages::VoteResponse = self.call(keys::VOTE, &message).await?;
        check_rejection(&self.peers, self.target, response.refusal)?;
        let vote = from_vote(response.vote).map_err(invalid_response)?;
        let last_log_id = from_optional(response.last_log_id).map_err(invalid_response)?;
        Ok(VoteResponse { vote, vote_granted: response.granted, last_log_id })
    }
}

/// The state and the voter sets that a controller reports.
#[derive(Clone, Debug)]
pub(crate) struct VoterSurvey {
    /// The controller's epoch and log end.
    pub(crate) state: ReportedVoterState,
    /// Its directory ID, which older releases do not report.
    pub(crate) directory: Option<DirectoryId>,
    /// The voter sets that may be in effect, the latest last. Empty for static voters.
    pub(crate) voters: Vec<Voters>,
    /// It does not lead, and no leader has replicated to it lately.
    pub(crate) is_leaderless: bool,
}

impl PeerClient {
    /// Returns the target's node ID.
    pub(crate) fn target(&self) -> NodeId {
        self.target
    }

    /// Queries the controller's state. The request is a pre-vote for epoch 0, to which every controller
    /// responds and which has no side effects.
    pub(crate) async fn survey(&mut self) -> Result<VoterSurvey, String> {
        let message = survey_request(&self.peers, self.target, &self.voter);
        let result = self.call::<wire_messages::VoteResponse>(keys::VOTE, &message).await;
        let response = result.map_err(|error| error.to_string())?;
        if let Some(rejection) = &response.refusal {
            record_recovery(&self.peers, rejection);
            return Err(rejection.reason.clone());
        }
        let state = parse_voter_state(self.target, &response).map_err(|error| error.to_string())?;
        let directory = response.directory.try_into().ok().map(Uuid::from_bytes);
        let voters = response.voters.iter().map(|set| voters_of_record(set)).collect::<Result<_, _>>();
        let voters = voters.map_err(|error| error.to_string())?;
        Ok(VoterSurvey { state, directory, voters, is_leaderless: response.is_leaderless })
    }
}

pub(super) fn survey_request(peers: &Peers, target: NodeId, voter: &Voter) -> wire_messages::VoteRequest {
    wire_messages::VoteRequest {
        route: Some(peers.route_to(target, Some(voter))),
        vote: Some(wire_messages::Vote { epoch: 0, node: peers.node.get(), elected: false }),
        pre_vote: true,
        ..Default::default()
    }
}

fn parse_voter_state(
    node: NodeId,
    response: &wire_messages::VoteResponse,
) -> Result<ReportedVoterState, ConvertError> {
    let vote = from_vote(response.vote)?;
    let is_leader = vote.is_committed() && voted_for(&vote) == node;
    let last = from_optional(response.last_log_id)?;
    Ok(ReportedVoterState { epoch: epoch_of_vote(&vote), is_leader, last, catching_up: response.catching_up })
}

/// Sends entries or a part of a snapshot.
async fn transfer<R: Message + Default>(
    peers: &Peers,
    target: NodeId,
    connection: &Connection,
    key: i16,
    body: Vec<u8>,
) -> Result<R, RpcError> {
    let timeout = peers.timeout + Duration::from_millis(body.len() as u64 / BYTES_PER_MS_MIN);
    let response = connection.send_raw(key, keys::VERSION, &body, timeout).await.map_err(unreachable)?;
    decode(peers, target, response)
}

fn unreachable(error: impl std::error::Error + 'static) -> RpcError {
    RPCError::Unreachable(Unreachable::new(&error))
}

fn decode<R: Message + Default>(
    peers: &Peers,
    target: NodeId,
    response: bytes::Bytes,
) -> Result<R, RpcError> {
    peers.record_contact(target);
    R::decode(response).map_err(|error| invalid_response(ConvertError::Decode(error)))
}

/// Maps an invalid response to "unreachable". openraft retries other errors immediately, so a peer that
/// accepts and closes would keep both nodes busy.
fn invalid_response(error: ConvertError) -> RpcError {
    RPCError::Unreachable(Unreachable::new(&error))
}

/// Converts a peer's rejection into an error. It is logged here too, so that operators see it on both nodes.
fn check_rejection(
    peers: &Peers,
    target: NodeId,
    rejection: Option<wire_messages::Refusal>,
) -> Result<(), RpcError> {
    let Some(rejection) = rejection else { return Ok(()) };
    record_recovery(peers, &rejection);
    if let Some(times) = peers.record_rejection(&rejection.reason) {
        tracing::warn!(node = %target, reason = rejection.reason, times, "a peer of the metadata quorum rejected this node's request");
    }
    Err(RPCError::Unreachable(Unreachable::from_string(rejection.reason)))
}

pub(super) fn record_recovery(peers: &Peers, rejection: &wire_messages::Refusal) {
    if rejection.recovered_end > 0 {
        let (end, epoch) =
            (Offset::new(rejection.recovered_end), LeaderEpoch::new(rejection.recovered_epoch));
        peers.record_recovered(RecoveredPosition { end, epoch });
    }
}

fn append_message(peer: &PeerClient, request: &AppendEntriesRequest<Types>) -> Result<Vec<u8>, RpcError> {
    let entries = &request.entries;
    let bytes = entries.iter().map(|entry| entry.batch.as_ref().map_or(0, bytes::Bytes::len)).sum();
    let mut batches = Vec::with_capacity(bytes);
    for entry in entries {
        let Some(batch) = &entry.batch else {
            return Err(RPCError::Unreachable(Unreachable::from_string("the leader's log is damaged")));
        };
        batches.extend_from_slice(batch);
    }
    let message = wire_messages::AppendRequest {
        route: Some(peer.peers.route_to(peer.target, Some(&peer.voter))),
        vote: Some(to_vote(&request.vote)),
        previous: request.prev_log_id.as_ref().map(to_log_id),
        batches,
        committed: request.leader_commit.as_ref().map(to_log_id),
    };
    Ok(message.encode_to_vec())
}

/// The parts of an append request that are needed to interpret its response.
#[derive(Clone, Copy)]
struct SentAppend {
    epoch: LeaderEpoch,
    /// A time not after the request was sent.
    at: Instant,
    /// The entry before the request's entries.
    previous: Option<LogId>,
    /// The request's last entry, or `previous` if it has none.
    last: Option<LogId>,
}

impl SentAppend {
    fn now(request: &AppendEntriesRequest<Types>) -> Self {
        let previous = request.prev_log_id;
        let last = request.entries.last().map(|entry| entry.id).or(previous);
        Self { epoch: epoch_of_vote(&request.vote), at: Instant::now(), previous, last }
    }
}

fn append_outcome(
    peers: &Peers,
    target: NodeId,
    sent: SentAppend,
    response: wire_messages::AppendResponse,
) -> Result<AppendResult<Types>, RpcError> {
    check_rejection(peers, target, response.refusal)?;
    let outcome = wire_messages::Outcome::try_from(response.outcome);
    if !matches!(outcome, Ok(wire_messages::Outcome::HigherVote | wire_messages::Outcome::Unknown) | Err(_)) {
        peers.record_acknowledged(target, sent.epoch, sent.at);
    }
    match outcome {
        Ok(wire_messages::Outcome::Success) => Ok(Ok(sent.last)),
        Ok(wire_messages::Outcome::Partial) => {
            let stored = response.stored.map(from_log_id).transpose().map_err(invalid_response)?;
            Ok(Ok(stored))
        }
        Ok(wire_messages::Outcome::Conflict) => {
            let log_id = sent
                .previous
                .ok_or_else(|| invalid_response(ConvertError::Missing("entry that could conflict")))?;
            Ok(Err(AppendError::Conflict { log_id, hint: None }))
        }
        Ok(wire_messages::Outcome::HigherVote) => {
            from_vote(response.vote).map(|vote| Err(AppendError::HigherVote(vote))).map_err(invalid_response)
        }
        Ok(wire_messages::Outcome::Unknown) | Err(_) => {
            Err(invalid_response(ConvertError::Missing("outcome")))
        }
    }
}

impl RaftNetworkV2<Types> for PeerClient {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendResult<Types>, RpcError> {
        let (body, sent) = (append_message(self, &request)?, SentAppend::now(&request));
        let connection = self.connected().await?;
        let response = transfer(&self.peers, self.target, &connection, keys::APPEND_ENTRIES, body).await?;
        append_outcome(&self.peers, self.target, sent, response)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            if self.is_for_heartbeats {
                let Some(request) = input.next().await else {
                    return Ok(futures_util::stream::empty().boxed());
                };
                return Ok(once(self.heartbeat(request, option.hard_ttl())).boxed());
            }
            // Do not connect yet. openraft applies its backoff when the first request is polled, so an
            // earlier error would be retried in a tight loop.
            let pipeline = Pipeline {
                peer: self,
                connection: None,
                input: Some(input),
                in_flight: FuturesOrdered::new(),
                sent: VecDeque::new(),
            };
            let stream: BoxStream<'s, _> = Box::pin(unfold(Some(pipeline), |pipeline| async move {
                let mut pipeline = pipeline?;
                let (item, more) = pipeline.next().await?;
                Some((item, more.then_some(pipeline)))
            }));
            Ok(stream)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RpcError> {
        self.request_vote(request, false).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RpcError> {
        self.request_vote(request, true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: openraft::type_config::alias::SnapshotOf<Types, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(&vote, &snapshot.snapshot) => sent,
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RpcError> {
        let message = wire_messages::TransferRequest {
            route: Some(self.peers.route_to(self.target, Some(&self.voter))),
            from_leader: Some(to_vote(request.from_leader())),
            last_log_id: request.last_log_id().map(to_log_id),
        };
        let response: wire_messages::TransferResponse = self.call(keys::TRANSFER_LEADER, &message).await?;
        check_rejection(&self.peers, self.target, response.refusal)?;
        Ok(Ok(()))
    }

    fn backoff(&self) -> Option<Backoff> {
        // A short backoff is fine, because a retry is only a TCP connect.
        Some(Backoff::new(backoff_delays(self.peers.retry_backoff)))
    }
}

impl PeerClient {
    async fn send_snapshot(
        &mut self,
        vote: &Vote,
        file: &SnapshotFile,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let mut position = 0;
        loop {
            let bytes = file
                .read(position, SNAPSHOT_CHUNK_BYTES)
                .map_err(|error| StreamingError::Unreachable(Unreachable::new(&error)))?;
            let message = wire_messages::SnapshotRequest {
                route: Some(self.peers.route_to(self.target, Some(&self.voter))),
                vote: Some(to_vote(vote)),
                end_offset: file.id.end_offset.get(),
                epoch: file.id.epoch.get(),
                size: file.size,
                position,
                bytes: bytes.clone(),
            };
            position += bytes.len() as u64;
            let (connection, body) = (self.connected().await?, message.encode_to_vec());
            let response: wire_messages::SnapshotResponse =
                transfer(&self.peers, self.target, &connection, keys::INSTALL_SNAPSHOT, body).await?;
            check_rejection(&self.peers, self.target, response.refusal)?;
            if position >= file.size || response.vote.is_some() {
                let vote = from_vote(response.vote).map_err(invalid_response)?;
                return Ok(SnapshotResponse::new(vote));
            }
        }
    }
}

type Pending = Pin<Box<dyn Future<Output = Result<wire_messages::AppendResponse, RpcError>> + Send>>;

/// The in-flight appends to one follower.
struct Pipeline<'s, S> {
    peer: &'s mut PeerClient,
    /// The connection that all appends use; a new one would reorder them.
    connection: Option<Arc<Connection>>,
    /// `None` once the input stream has ended.
    input: Option<S>,
    in_flight: FuturesOrdered<Pending>,
    /// One entry for each request in flight.
    sent: VecDeque<SentAppend>,
}

impl<S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin> Pipeline<'_, S> {
    /// Returns the next response, and whether more may follow.
    async fn next(&mut self) -> Option<(Result<AppendResult<Types>, RpcError>, bool)> {
        loop {
            let may_send = self.in_flight.len() < PIPELINE_MAX;
            match self.input.as_mut().filter(|_| may_send) {
                None => return self.in_flight.next().await.map(|response| self.finish(response)),
                Some(input) => tokio::select! {
                    biased;
                    Some(response) = self.in_flight.next() => return Some(self.finish(response)),
                    request = input.next() => match request {
                        Some(request) => if let Err(error) = self.send(&request).await {
                            return Some((Err(error), false));
                        },
                        None => self.input = None,
                    },
                },
            }
        }
    }

    async fn send(&mut self, request: &AppendEntriesRequest<Types>) -> Result<(), RpcError> {
        let connection = match &self.connection {
            Some(connection) => connection.clone(),
            None => self.connection.insert(self.peer.connected().await?).clone(),
        };
        let body = append_message(self.peer, request)?;
        self.sent.push_back(SentAppend::now(request));
        let (peers, target) = (self.peer.peers.clone(), self.peer.target);
        self.in_flight.push_back(Box::pin(async move {
            transfer(&peers, target, &connection, keys::APPEND_ENTRIES, body).await
        }));
        Ok(())
    }

    fn finish(
        &mut self,
        received: Result<wire_messages::AppendResponse, RpcError>,
    ) -> (Result<AppendResult<Types>, RpcError>, bool) {
        let sent = self.sent.pop_front().expect("each response has a request");
        let result =
            received.and_then(|response| append_outcome(&self.peer.peers, self.peer.target, sent, response));
        // If the follower stored only part of the entries or none, the in-flight requests are useless.
        let more = matches!(&result, Ok(Ok(stored)) if *stored == sent.last);
        (result, more)
    }
}
