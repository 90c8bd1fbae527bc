//! Discovers the leader and manages the connection to it.
//!
//! Brokers and non-voting controllers fetch the metadata log through it. A failed request either redirects to
//! the leader or makes the next request go to another controller.
//!
//! Invariant: records, snapshots and the leader's ID are passed on only from a verified connection, that is,
//! one whose leader has shown that its log continues what this node has seen committed (`history`). Until
//! then the node neither applies records nor sends that leader heartbeats.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use disk::Disk;
use model::{ErrorCode, LeaderEpoch, NodeId, Offset, is_planted};
use net::{ConnectError, ConnectOptions, Connection, Dialer, LogLimiter, SendError};

use super::ObserverOptions;
use super::controllers::ControllerSelector;
use super::fetch_timeout::FetchTimeout;
use super::requests::{self, MetadataFetchContext, MetadataFetchError, MetadataFetchResult, ReportedLeader};
use crate::contact::LeaderContact;
use crate::history::CommittedBatchId;
use crate::snapshot_id::SnapshotId;
use crate::voters::Voters;

/// The maximum snapshot size, the same as on a voter.
const SNAPSHOT_BYTES_MAX: u64 = 4 << 30;

/// The connection to the leader, and the state of leader discovery.
pub(crate) struct LeaderConnection {
    fetch_context: MetadataFetchContext,
    fetch_timeout: FetchTimeout,
    controllers: ControllerSelector,
    /// For the controller that is in use.
    dialer: Option<Arc<Dialer>>,
    connection: Option<Arc<Connection>>,
    /// Whether `connection` is verified.
    is_verified: bool,
    /// The last verified leader, unless its process is gone, and the highest epoch that is known to have had a leader.
    trusted: (Option<NodeId>, LeaderEpoch),
    /// The address of that leader, as `host:port`.
    trusted_peer: String,
    rejections: LogLimiter,
    /// The last contact with the leader.
    pub(crate) contact: LeaderContact,
}

/// The reason that a fetch made no progress.
#[derive(Debug)]
pub(crate) enum FollowError {
    /// A retriable error; the retry may go to another controller.
    Controller(String),
    /// The controller named the leader or its epoch, to which the retry goes.
    Redirected(String),
    /// The controller leads a different history. This was logged; try another controller.
    ForeignLeader,
    /// A local IO error.
    Local(io::Error),
}

impl FollowError {
    pub(crate) fn into_message(self) -> String {
        match self {
            Self::Controller(reason) | Self::Redirected(reason) => reason,
            Self::ForeignLeader => "the leader has a different history".to_owned(),
            Self::Local(error) => error.to_string(),
        }
    }
}

impl From<io::Error> for FollowError {
    fn from(error: io::Error) -> Self {
        Self::Local(error)
    }
}

impl LeaderConnection {
    pub(crate) fn new(options: &ObserverOptions) -> Self {
        Self {
            fetch_context: MetadataFetchContext::new(options),
            fetch_timeout: FetchTimeout::new(options.tuning.fetch_timeout),
            controllers: ControllerSelector::new(options),
            dialer: None,
            connection: None,
            is_verified: false,
            trusted: (None, LeaderEpoch::new(0)),
            trusted_peer: String::new(),
            rejections: LogLimiter::default(),
            contact: LeaderContact::default(),
        }
    }

    /// The verified leader and its epoch, unless another was announced since.
    pub(crate) fn leader_and_epoch(&self) -> (Option<NodeId>, LeaderEpoch) {
        if self.controllers.leader_and_epoch() == self.trusted {
            self.trusted
        } else {
            (None, self.trusted.1)
        }
    }

    /// Adds the voters in the log to the controllers that can be tried.
    pub(crate) fn update_voters(&mut self, voters: &Voters) {
        self.controllers.update_voters(voters);
    }

    /// Stops following leaders of epochs before `epoch`.
    pub(crate) fn require_epoch(&mut self, epoch: LeaderEpoch) {
        if self.trusted.1 < epoch {
            self.trusted = (None, epoch);
            self.controllers.reset_to(epoch);
            self.try_another();
        }
    }

    /// Fetches what follows `end`, whose last record is of `last_epoch`, from a leader that has the batch `committed`.
    ///
    /// A snapshot can come from a leader that is not verified yet. The caller then checks it and calls
    /// [`LeaderConnection::finish_verification`].
    pub(crate) async fn fetch(
        &mut self,
        end: Offset,
        last_epoch: LeaderEpoch,
        committed: Option<CommittedBatchId>,
    ) -> Result<MetadataFetchResult, FollowError> {
        let committed = committed.filter(|_| !is_planted!(ForeignLeaderFollowed));
        if let Some(committed) = committed {
            self.trusted.1 = self.trusted.1.max(committed.epoch).max(last_epoch);
            if self.controllers.leader_and_epoch().1 < self.trusted.1 {
                self.controllers.reset_to(self.trusted.1);
            }
        }
        let connection = self.connect().await?;
        let (_, epoch) = self.controllers.leader_and_epoch();
        self.fetch_context.timeout = self.fetch_timeout.next(epoch);
        if let Some(committed) = committed.filter(|_| !self.is_verified) {
            return self.verify(&connection, committed).await;
        }
        let sent_at = tokio::time::Instant::now();
        let response = requests::fetch(&connection, &self.fetch_context, epoch, end, last_epoch).await;
        let fetched = self.handle_response(response)?;
        self.fetch_timeout.record_response(sent_at.elapsed());
        self.finish_verification(Ok(()))?;
        Ok(fetched)
    }

    /// Fetches the batch `committed` again. Returns no records, or the snapshot that has replaced that part of the log.
    async fn verify(
        &mut self,
        connection: &Connection,
        committed: CommittedBatchId,
    ) -> Result<MetadataFetchResult, FollowError> {
        let (fetch_context, offset) =
            (MetadataFetchContext { fetch_bytes: 1, ..self.fetch_context.clone() }, committed.last_offset());
        let (_, epoch) = self.controllers.leader_and_epoch();
        let mut fetched = self.handle_response(
            requests::fetch(connection, &fetch_context, epoch, offset, committed.epoch).await,
        )?;
        // At the very start of its log, Kafka expects the epoch of the snapshot before it.
        if let MetadataFetchResult::Snapshot(id) = fetched
            && id.end_offset == offset
        {
            fetched = self.handle_response(
                requests::fetch(connection, &fetch_context, epoch, offset, id.epoch).await,
            )?;
        }
        let outcome = match fetched {
            MetadataFetchResult::Snapshot(id) if committed.may_be_in(id) => return Ok(fetched),
            MetadataFetchResult::Batches { bytes, .. } if bytes.is_empty() => {
                self.forget_leader_at(connection.peer());
                self.try_another();
                return Err(FollowError::Controller(format!(
                    "the leader has not committed offset {offset} yet"
                )));
            }
            MetadataFetchResult::Batches { bytes, .. } if committed.is_first_of(&bytes) => Ok(()),
            MetadataFetchResult::Batches { .. } => Err("its log has different records at a committed offset"),
            MetadataFetchResult::Diverging { .. } | MetadataFetchResult::Snapshot(_) => {
                Err("its log lacks records that were committed")
            }
        };
        self.finish_verification(outcome)?;
        Ok(MetadataFetchResult::Batches { bytes: Bytes::new(), high_watermark: Offset::ZERO })
    }

    /// Whether the leader that responded last is verified.
    pub(crate) fn is_verified(&self) -> bool {
        self.is_verified
    }

    /// Accepts the leader that responded last, or rejects it for the given reason.
    pub(crate) fn finish_verification(&mut self, outcome: Result<(), &str>) -> Result<(), FollowError> {
        let controller = self.peer();
        let Err(reason) = outcome else {
            self.trusted_peer = controller;
            (self.is_verified, self.trusted) = (true, self.controllers.leader_and_epoch());
            self.contact.record();
            return Ok(());
        };
        if let Some(times) = self.rejections.record() {
            tracing::error!(node = %self.fetch_context.node, controller, reason, times,
                "not following a quorum leader whose metadata does not continue this node's; it was probably formatted \
                 again or restored from a backup. Stop it, and see \"A controller was formatted again\" in docs/operations/controllers.md");
        }
        self.trusted.0 = None;
        self.controllers.reset_to(self.trusted.1);
        self.controllers.skip(&controller);
        self.try_another();
        Err(FollowError::ForeignLeader)
    }

    fn peer(&self) -> String {
        self.connection.as_ref().map_or("", |connection| connection.peer()).to_owned()
    }

    /// Stops reporting the leader if it is at `peer`. Another process may listen there now, and must not get
    /// this broker's heartbeats. A leader that is merely slow is still reported.
    fn forget_leader_at(&mut self, peer: &str) {
        if peer == self.trusted_peer {
            self.trusted.0 = None;
        }
    }

    fn try_another(&mut self) {
        self.controllers.advance();
        self.dialer = None;
    }

    /// Downloads snapshot `id` from the leader that responded last into `path`, and syncs it.
    pub(crate) async fn fetch_snapshot(
        &mut self,
        id: SnapshotId,
        disk: &dyn Disk,
        path: &Path,
    ) -> Result<(), FollowError> {
        tracing::info!(node = %self.fetch_context.node, snapshot = %id, "fetching a snapshot of the metadata");
        let file = disk.open_private(path)?;
        file.truncate(0)?;
        let mut position = 0;
        loop {
            let (_, epoch) = self.controllers.leader_and_epoch();
            let connection = self.connection.as_ref().expect("the preceding fetch connected");
            let response =
                requests::fetch_snapshot(connection, &self.fetch_context, epoch, id, position).await;
            let chunk = self.handle_response(response)?;
            if chunk.position != position || chunk.bytes.is_empty() || chunk.size > SNAPSHOT_BYTES_MAX {
                return Err(FollowError::Controller(format!("received an invalid chunk of snapshot {id}")));
            }
            file.write_at(&chunk.bytes, position)?;
            position += chunk.bytes.len() as u64;
            if position >= chunk.size {
                break;
            }
        }
        Ok(file.sync()?)
    }

    async fn connect(&mut self) -> Result<Arc<Connection>, FollowError> {
        let connected = match self.dialer.clone().map_or_else(|| self.controllers.choose(), Ok) {
            Ok(dialer) => self.dialer.insert(dialer).connection().await,
            Err(error) => Err(error),
        };
        let connection = connected.map_err(|error| {
            if let ConnectError::Io { host, port, .. } = &error {
                self.forget_leader_at(&format!("{host}:{port}"));
            }
            self.try_another();
            FollowError::Controller(error.to_string())
        })?;
        self.is_verified &= self.connection.as_ref().is_some_and(|last| Arc::ptr_eq(last, &connection));
        Ok(self.connection.insert(connection).clone())
    }

    /// Updates the leader from a response, and classifies its error.
    fn handle_response<T>(
        &mut self,
        (outcome, reported): requests::ResultWithLeader<T>,
    ) -> Result<T, FollowError> {
        let ReportedLeader { leader, epoch, addresses } = reported;
        for (node, host, port) in addresses {
            self.controllers.update_address(node, host, port);
        }
        let before = self.controllers.leader_and_epoch();
        if let Some(epoch) = epoch {
            self.controllers.update_leader(leader, epoch);
        }
        let moved = self.controllers.leader_and_epoch() != before;
        if outcome.is_ok() && self.is_verified {
            self.contact.record();
        }
        outcome.map_err(|error| {
            let (seen, peer) = (self.trusted.1, self.peer());
            match &error {
                MetadataFetchError::Send(SendError::TimedOut { .. }) => {
self.fetch_timeout.record_timeout();
self.controllers.skip(&peer);
}
                _ => self.forget_leader_at(&peer),
            }
            // The higher epoch may have come from a leader of another history.
            if matches!(error, MetadataFetchError::Code(ErrorCode::UnknownLeaderEpoch)) && before.1 > seen {
                self.controllers.reset_to(seen);
            }
            match error {
                // The responding controller may itself be the leader of the epoch that it reported.
                MetadataFetchError::Code(ErrorCode::FencedLeaderEpoch) if moved => {}
                _ if moved && self.controllers.is_leader_usable() => self.dialer = None,
                _ => self.try_another(),
            }
            if moved && leader.is_some() && epoch >= Some(seen) {
                return FollowError::Redirected(error.to_string());
            }
            FollowError::Controller(match epoch.filter(|epoch| *epoch < seen) {
                Some(epoch) => format!(
                    "the controller at {peer} is in epoch {epoch}, but this node has seen epoch {seen}; it is behind, or was formatted again"
                ),
                None => error.to_string(),
            })
        })
    }
}

/// Returns the leader epoch of the controller at this address, if it responds and belongs to this cluster.
pub(crate) async fn probe_epoch(options: &ObserverOptions, host: &str, port: u16) -> Option<LeaderEpoch> {
    let connect =
        ConnectOptions { client_id: format!("quorum-{}", options.node), ..ConnectOptions::default() };
    let connection = Connection::connect(options.network.as_ref(), host, port, &connect).await.ok()?;
    fetch_first(&connection, options, LeaderEpoch::new(0)).await.1.epoch
}

/// Whether the controller at the other end of `connection` leads this cluster's quorum. Only a leader serves fetches.
pub(crate) async fn is_leader(connection: &Connection, options: &ObserverOptions) -> bool {
    let Some(epoch) = fetch_first(connection, options, LeaderEpoch::new(0)).await.1.epoch else {
        return false;
    };
    fetch_first(connection, options, epoch).await.0.is_ok()
}

async fn fetch_first(
    connection: &Connection,
    options: &ObserverOptions,
    epoch: LeaderEpoch,
) -> requests::ResultWithLeader<MetadataFetchResult> {
    let fetch_context = MetadataFetchContext { fetch_bytes: 1, ..MetadataFetchContext::new(options) };
    requests::fetch(connection, &fetch_context, epoch, Offset::ZERO, LeaderEpoch::new(0)).await
}
