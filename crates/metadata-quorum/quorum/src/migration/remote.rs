//! Queries the controllers of a running cluster, which may be Kafka's or Kastle's.
//!
//! The fetches are anonymous, so they never count as those of a voter or a broker.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use disk::MemDisk;
use model::{ClusterId, DirectoryId, LeaderEpoch, NodeId};
use net::{Blocking, ConnectOptions, Connection, Faults, Network, SendError, SystemClock};
use wire::api::ApiKey;

use super::{StoppedLog, apply_batch, from_snapshot};
use crate::observer::{
    ControllerSource, FollowError, LeaderConnection, MetadataFetchResult, ObserverOptions, is_leader,
    probe_epoch,
};
use crate::options::QuorumTuning;
use crate::snapshot::read_snapshot;
use crate::snapshot_id::SnapshotId;
use crate::store::{check_batch, total_length};

/// The name of a feature that only Kastle's brokers list in their registration. It has no level but 0.
pub const KASTLE_BROKER_FEATURE: &str = "kastle.broker";

/// The time for a connection with TLS and SASL, or for a response. A busy controller must not count as stopped.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The addresses and credentials for a cluster's controllers.
#[derive(Clone)]
pub struct RemoteControllers {
    /// The cluster ID.
    pub cluster: ClusterId,
    /// The controller listener's name.
    pub listener: String,
    /// The addresses to try, as host and port.
    pub addresses: Vec<(String, u16)>,
    /// The network, with the security settings of the controller listener.
    pub network: Arc<dyn Network>,
}

/// The process at a controller's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControllerProbe {
    /// No process listens there.
    Stopped,
    /// The address does not respond, for this reason.
    Unreachable(String),
    /// A Kastle controller.
    Kastle,
    /// A Kafka controller.
    Kafka {
        /// Whether it leads this cluster's quorum.
        is_leader: bool,
    },
}

/// A reader of the committed metadata log.
pub struct RemoteLog {
    connection: LeaderConnection,
    /// The position that has been reached, and the records that the caller has not taken yet.
    pub log: StoppedLog,
}

/// The effect of one fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemoteProgress {
    /// The log was replaced, so the records taken so far are obsolete.
    Replaced,
    /// More committed records remain.
    Behind,
    /// All committed records have been read.
    CaughtUp,
}

impl RemoteControllers {
    /// Determines which program listens at an address.
    pub async fn probe(&self, host: &str, port: u16) -> ControllerProbe {
        let options = self.observer_options();
        let timeout = options.tuning.fetch_timeout;
        let connect = ConnectOptions { connect_timeout: timeout, ..ConnectOptions::default() };
        let connection = match Connection::connect(self.network.as_ref(), host, port, &connect).await {
            Ok(connection) => connection,
            Err(error) if error.is_refused() => return ControllerProbe::Stopped,
            Err(error) => return ControllerProbe::Unreachable(error.to_string()),
        };
        // Kastle's voters have their own requests instead of Kafka's.
        match connection.negotiate(ApiKey::Vote, 0..=i16::MAX, timeout).await {
            Ok(_) => ControllerProbe::Kafka { is_leader: is_leader(&connection, &options).await },
            Err(SendError::Unsupported { .. }) => ControllerProbe::Kastle,
            Err(error) => ControllerProbe::Unreachable(error.to_string()),
        }
    }

    /// Returns the quorum epoch of the controller at an address, if it responds and belongs to this cluster.
    pub async fn epoch(&self, host: &str, port: u16) -> Option<LeaderEpoch> {
        probe_epoch(&self.observer_options(), host, port).await
    }

    /// Returns a reader at the start of the log. Does not connect yet.
    pub fn log(&self) -> RemoteLog {
        RemoteLog { connection: LeaderConnection::new(&self.observer_options()), log: StoppedLog::default() }
    }

    fn observer_options(&self) -> ObserverOptions {
        ObserverOptions {
            node: NodeId::new(0),
            is_anonymous: true,
            directory: DirectoryId::ZERO,
            cluster: self.cluster.clone(),
            log_dir: PathBuf::new(),
            controllers: ControllerSource::Bootstrap(self.addresses.clone()),
            listener: self.listener.clone(),
            disk: Arc::new(MemDisk::new()),
            network: self.network.clone(),
            clock: Arc::new(SystemClock::new()),
            blocking: Blocking::Inline,
            faults: Faults::default(),
            tuning: QuorumTuning { fetch_timeout: TIMEOUT, ..QuorumTuning::default() },
        }
    }
}

impl RemoteLog {
    /// Fetches once. After an error, the next call tries the leader or another controller.
    pub async fn fetch(&mut self) -> Result<RemoteProgress, String> {
        if let Some(voters) = &self.log.voters {
            self.connection.update_voters(voters);
        }
        match self
            .connection
            .fetch(self.log.end, self.log.epoch, None)
            .await
            .map_err(FollowError::into_message)?
        {
            MetadataFetchResult::Batches { bytes, high_watermark } => {
                let mut rest = &bytes[..];
                while let Some((batch, after)) =
                    total_length(rest).ok().and_then(|at| rest.split_at_checked(at))
                {
                    let header = check_batch(batch).map_err(|error| error.to_string())?;
                    if header.base_offset >= high_watermark {
                        break;
                    }
                    apply_batch(&mut self.log, batch)?;
                    rest = after;
                }
                // A new leader has no high watermark until it has committed a record.
                let is_caught_up = high_watermark.get() > 0 && self.log.end >= high_watermark;
                Ok(if is_caught_up { RemoteProgress::CaughtUp } else { RemoteProgress::Behind })
            }
            MetadataFetchResult::Diverging { .. } => {
                self.log = StoppedLog::default();
                Ok(RemoteProgress::Replaced)
            }
            MetadataFetchResult::Snapshot(id) => {
                self.load_snapshot(id).await.map(|()| RemoteProgress::Replaced)
            }
        }
    }

    /// Returns the leader that responded last.
    pub fn leader(&self) -> Option<NodeId> {
        self.connection.leader_and_epoch().0
    }

    async fn load_snapshot(&mut self, id: SnapshotId) -> Result<(), String> {
        let (disk, path) = (MemDisk::new(), Path::new("/snapshot"));
        self.connection.fetch_snapshot(id, &disk, path).await.map_err(FollowError::into_message)?;
        self.log =
            from_snapshot(id, read_snapshot(&disk, path, id, true).map_err(|error| error.to_string())?);
        Ok(())
    }
}
