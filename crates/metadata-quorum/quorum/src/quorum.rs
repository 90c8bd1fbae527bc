//! A controller's handle to the metadata quorum.
//!
//! The quorum runs on one thread (`quorum::driver`); the handle may be used from any thread. Every wait has a
//! deadline, so calls return even if there is no majority.

mod announce;
mod catch_up;
mod change;
mod describe;
mod driver;
mod fast_election;
mod inspect;
mod known_voters;
mod observe;
mod open;
mod read;
mod repair;
mod restart;
mod second_recovery;
mod standalone;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use locks::watch;
use model::{DirectoryId, LeaderEpoch, NodeId, Offset};
use net::Clock;
use openraft::async_runtime::WatchReceiver;
use record_schemas::metadata::MetadataRecord;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use wire::quorum::QuorumDescription;

use crate::change::{VoterChange, VoterError};
use crate::contact::LeaderContact;
use crate::eligibility::VoterEligibility;
use crate::errors::{APPEND_BYTES_MAX, APPEND_RECORDS_MAX, AppendError, OpenError, ReadError, Stopped};
use crate::machine::StateMachine;
use crate::metadata_version::MetadataVersionTracker;
use crate::options::QuorumOptions;
use crate::peers::Peers;
use crate::raft::types::{Proposal, voters_of};
use crate::snapshot::SnapshotDirectory;
use crate::snapshot_id::SnapshotId;
use crate::status::QuorumStatus;
use crate::store::RaftLogStore;
use crate::voters::Voters;
use describe::Observers;
use driver::{Command, MetricsReceiver, VoterChangeRequest};
pub use read::{MetadataRead, MetadataReadParams, ReadOutcome, SnapshotChunk};

/// The capacity of the command queue. Further callers wait.
const COMMANDS_MAX: usize = 1024;

/// A handle to this node's member of the quorum, which stops when the last clone is dropped.
#[derive(Clone)]
pub struct Quorum {
    commands: mpsc::Sender<Command>,
    status: watch::Receiver<QuorumStatus>,
    shared: Arc<Shared>,
}

/// State that handles access without going through the driver.
struct Shared {
    node: NodeId,
    directory_id: DirectoryId,
    store: RaftLogStore,
    directory: Arc<SnapshotDirectory>,
    level: Arc<MetadataVersionTracker>,
    eligibility: Arc<VoterEligibility>,
    clock: Arc<dyn Clock>,
    observers: Arc<Observers>,
    peers: Arc<Peers>,
    append_timeout: Duration,
    election_timeout: Duration,
    /// The last contact with a remote leader: through its appends, and through this node's fetches.
    contacts: [LeaderContact; 2],
    /// openraft's metrics.
    metrics: MetricsReceiver,
    stopped: CancellationToken,
}

impl Quorum {
    /// Opens the log, restores the latest snapshot and joins the quorum. Must be called inside a `LocalSet`
    /// on a current-thread runtime, on which all quorum tasks then run.
    pub async fn open(options: QuorumOptions, machine: impl StateMachine) -> Result<Self, OpenError> {
        open::open(options, Box::new(machine)).await
    }

    /// Like [`Quorum::open`], but on a dedicated thread and runtime so that nothing delays heartbeats.
    pub async fn spawn_thread(options: QuorumOptions, machine: impl StateMachine) -> Result<Self, OpenError> {
        let opening = open::open(options, Box::new(machine));
        crate::thread::open("quorum", opening, |quorum| quorum.shared.stopped.clone()).await
    }

    /// Subscribes to this node's quorum status.
    pub fn status(&self) -> watch::Receiver<QuorumStatus> {
        self.status.clone()
    }

    /// Whether a majority acknowledged this node so recently that no other node can be the leader. Only then
    /// may a controller respond from its state without a write: a partitioned leader still considers itself
    /// the leader, and would report, for example, that a topic created since does not exist.
    pub fn has_leader_lease(&self) -> bool {
        let metrics = self.shared.metrics.borrow_watched();
        let voters = || metrics.membership_config.membership().voter_ids().map(|id| id.node());
        let epoch = LeaderEpoch::new(metrics.current_term.0);
        let follows = |id: &NodeId| *id == self.shared.node || self.shared.peers.has_acknowledged(*id, epoch);
        let has_majority = voters().filter(follows).count() > voters().count() / 2;
        voters().count() == 1 || metrics.last_quorum_acked.is_some() && has_majority
    }

    pub(crate) fn current(&self) -> QuorumStatus {
        self.status.borrow().clone()
    }

    pub(crate) fn store(&self) -> &RaftLogStore {
        &self.shared.store
    }

    /// Whether this voter does not vote yet, because its log may be incomplete.
    pub fn is_catching_up(&self) -> bool {
        !self.shared.eligibility.is_complete()
    }

    /// Describes damage in this controller's files that is not repaired yet.
    pub fn damage(&self) -> Option<String> {
        self.shared.eligibility.damage()
    }

    pub(crate) fn last_snapshot(&self) -> Option<SnapshotId> {
        self.shared.directory.newest_id()
    }

    /// Appends `records` as one batch if this node is the leader of `epoch` and the log ends at
    /// `base_offset`, if given. Returns the offset of the last record once the batch is committed and applied
    /// locally. After `TimedOut` or `Discarded` the records may still be committed, so read the state before
    /// deciding again.
    ///
    /// Callers that pipeline batches must pass `base_offset`. Otherwise one batch may be rejected while a
    /// later one that depends on it is accepted.
    pub async fn append(
        &self,
        epoch: LeaderEpoch,
        base_offset: Option<Offset>,
        records: Vec<MetadataRecord>,
    ) -> Result<Offset, AppendError> {
        let outcome = self.propose(epoch, base_offset, &records).await;
        let outcome = outcome.and_then(|got| match base_offset {
            Some(expected) if expected != got => Err(AppendError::OffsetMismatch { expected, got }),
            _ => Ok(got.plus(records.len() as i64 - 1)),
        });
        if outcome.is_err() {
            self.shared.level.forget_proposed(epoch);
        }
        outcome
    }

    /// Proposes a batch and returns the base offset at which it was committed.
    async fn propose(
        &self,
        epoch: LeaderEpoch,
        base_offset: Option<Offset>,
        records: &[MetadataRecord],
    ) -> Result<Offset, AppendError> {
        let proposal = Proposal { base_offset, ..self.encode(epoch, records)? };
        self.shared.level.propose(epoch, records);
        let (done, receiver) = oneshot::channel();
        let command = Command::Append { epoch, proposal, done };
        let after = self.shared.append_timeout;
        let request = async {
            self.commands.send(command).await.map_err(|_| self.stopped_error())?;
            receiver.await.map_err(|_| self.stopped_error())?
        };
        tokio::time::timeout(after, request).await.unwrap_or(Err(AppendError::TimedOut { after }))
    }

    fn encode(&self, epoch: LeaderEpoch, records: &[MetadataRecord]) -> Result<Proposal, AppendError> {
        if records.is_empty() || records.len() > APPEND_RECORDS_MAX {
            return Err(AppendError::Count { got: records.len() });
        }
        let level = self.shared.level.for_append(epoch, records);
        let mut values = Vec::with_capacity(records.len());
        let mut bytes = 0;
        for record in records {
            let mut value = Vec::new();
            record.to_value(level, &mut value).map_err(|error| AppendError::Encode(error.to_string()))?;
            bytes += value.len();
            values.push(value);
        }
        if bytes > APPEND_BYTES_MAX {
            return Err(AppendError::Bytes { got: bytes });
        }
        Ok(Proposal { timestamp: self.shared.clock.wall(), base_offset: None, values: values.into() })
    }

    fn stopped_error(&self) -> AppendError {
        AppendError::Stopped(Stopped::from_status(&self.status))
    }

    /// Handles a peer's request that arrived on the controller listener with a private API key. `body` and
    /// the result exclude the request and response headers.
    ///
    /// Requests of one connection reach the quorum in the order in which these futures are first polled, and
    /// several may be pending at once: do not await one before starting the next.
    pub async fn handle_rpc(&self, api_key: i16, body: Bytes) -> Result<Vec<u8>, Stopped> {
        let (done, receiver) = oneshot::channel();
        let sent = self.commands.send(Command::Rpc { api_key, body, done }).await;
        sent.map_err(|_| Stopped::from_status(&self.status))?;
        receiver.await.map_err(|_| Stopped::from_status(&self.status))
    }

    /// Returns the voters in this node's log.
    pub fn voters(&self) -> Voters {
        voters_of(self.shared.metrics.borrow_watched().membership_config.membership())
    }

    /// The latest committed set of voters that this node knows, and its index in the Raft log.
    pub fn committed_voters(&self) -> Option<(u64, Voters)> {
        let committed = self.shared.metrics.borrow_watched().committed_membership_config.clone();
        Some((committed.log_id().as_ref()?.index(), voters_of(committed.membership())))
    }

    /// Changes the voters, with `timeout` as the limit. Only the leader can. Returns once the change is
    /// committed or, without `wait_for_commit`, once it is validated.
    pub async fn change_voters(
        &self,
        change: VoterChange,
        wait_for_commit: bool,
        timeout: Duration,
    ) -> Result<(), VoterError> {
        self.request_change(VoterChangeRequest::Voter { change, wait_for_commit }, timeout).await
    }

    /// Upgrades static voters to a dynamic quorum (`kraft.version` 1) by writing them to the log. All voters
    /// must be up. With `validate_only`, only checks that this is possible.
    pub async fn upgrade_to_dynamic_voters(
        &self,
        validate_only: bool,
        timeout: Duration,
    ) -> Result<(), VoterError> {
        self.request_change(VoterChangeRequest::UpgradeToDynamic { validate_only }, timeout).await
    }

    async fn request_change(&self, change: VoterChangeRequest, timeout: Duration) -> Result<(), VoterError> {
        let stopped = || VoterError::Raft(Stopped::from_status(&self.status).to_string());
        let (done, receiver) = oneshot::channel();
        let sent = self.commands.send(Command::Change { change, timeout, done }).await;
        sent.map_err(|_| stopped())?;
        receiver.await.map_err(|_| stopped())?
    }

    /// Describes every replica of the log and its progress. Fails unless this node is the leader.
    pub async fn describe(&self) -> Result<QuorumDescription, ReadError> {
        let (done, receiver) = oneshot::channel();
        let sent = self.commands.send(Command::Describe(done)).await;
        sent.map_err(|_| ReadError::Stopped(Stopped::from_status(&self.status)))?;
        receiver.await.map_err(|_| ReadError::Stopped(Stopped::from_status(&self.status)))?
    }

    /// Transfers leadership to the most up-to-date voter, if this node is the leader. Returns once there is a
    /// new leader or the election timeout has passed; the caller stops in either case.
    pub async fn resign(&self) {
        let (done, receiver) = oneshot::channel();
        if self.commands.send(Command::Resign(done)).await.is_ok() {
            drop(receiver.await);
        }
    }

    /// Takes a snapshot now.
    pub async fn snapshot(&self) {
        drop(self.commands.send(Command::Snapshot).await);
    }

    /// Stops the quorum and waits for its tasks to end.
    pub async fn shutdown(&self) {
        drop(self.commands.send(Command::Shutdown).await);
        self.stopped().await;
    }

    /// Waits until the quorum has stopped for any reason. `QuorumStatus::failure` has the cause of a failure.
    pub async fn stopped(&self) {
        self.shared.stopped.cancelled().await;
    }

    /// Returns this node's ID.
    pub fn node(&self) -> NodeId {
        self.shared.node
    }

    /// Returns the directory ID of this node's log.
    pub fn directory(&self) -> DirectoryId {
        self.shared.directory_id
    }
}
