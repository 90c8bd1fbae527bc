//! An observer: a node that replicates the metadata log but does not vote.
//!
//! It fetches `__cluster_metadata` from the leader with Kafka's Fetch and FetchSnapshot, so it works with
//! both Kastle and Kafka controllers. It stores the log in the same files as a voter, and applies committed
//! records to a [`StateMachine`].
//!
//! It follows only a leader whose log continues what it has seen committed (`history`).
//!
//! ```text
//! fetch ──> append, sync ──> apply below the leader's high watermark ──> fetch ...
//!   └─ diverging: truncate          └─ snapshot: fetch it, reset the log
//! ```

mod controllers;
mod fetch_timeout;
mod follow;
mod inspect;
mod leader_connection;
mod replica;
mod requests;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use disk::Disk;
use locks::watch;
use model::{ClusterId, DirectoryId, NodeId};
use net::{Clock, Faults, Network};
use openraft::base::BoxFuture;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::contact::LeaderContact;
use crate::errors::OpenError;
use crate::machine::StateMachine;
use crate::options::{Blocking, QuorumTuning};
use crate::raft::runtime;
use crate::status::QuorumStatus;
use crate::thread;
use crate::voters::Voters;
use follow::ObserverLoop;
pub(crate) use leader_connection::{FollowError, LeaderConnection, is_leader, probe_epoch};
use replica::ObserverReplica;
pub(crate) use requests::MetadataFetchResult;

/// The configuration and dependencies of an observer.
#[derive(Clone)]
pub struct ObserverOptions {
    /// `node.id`.
    pub node: NodeId,
    /// Whether to fetch without the node ID, because a voter in another process has the same ID. A leader would
    /// count these fetches as that voter's acknowledgements.
    pub is_anonymous: bool,
    /// `directory.id` of the metadata log directory.
    pub directory: DirectoryId,
    /// `cluster.id`.
    pub cluster: ClusterId,
    /// `metadata.log.dir`.
    pub log_dir: PathBuf,
    /// The controller addresses.
    pub controllers: ControllerSource,
    /// The controller listener's name.
    pub listener: String,
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The network used to reach controllers.
    pub network: Arc<dyn Network>,
    /// The time source.
    pub clock: Arc<dyn Clock>,
    /// The executor for blocking disk IO.
    pub blocking: Blocking,
    /// Receives panics of the observer's tasks.
    pub faults: Faults,
    /// Timeouts and sizes.
    pub tuning: QuorumTuning,
}

/// The source of an observer's controller addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControllerSource {
    /// `controller.quorum.voters`.
    Static(Voters),
    /// `controller.quorum.bootstrap.servers`, as host and port. Any of them can report the leader.
    Bootstrap(Vec<(String, u16)>),
}

/// A handle to this node's replica of the metadata log. The observer stops when the last clone is dropped.
#[derive(Clone)]
pub struct Observer {
    status: watch::Receiver<QuorumStatus>,
    /// The last contact with the leader, which counts as live for `silence_max` after it.
    contact: LeaderContact,
    contact_timeout: Duration,
    caught_up_at: watch::Receiver<Option<Instant>>,
    stop: Arc<StopOnDrop>,
}

struct StopOnDrop {
    stop_requested: CancellationToken,
    done: CancellationToken,
}

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.stop_requested.cancel();
    }
}

impl Observer {
    /// Whether the controller at this address belongs to a quorum of this cluster that has held an election.
    pub async fn finds_quorum(options: &ObserverOptions, host: &str, port: u16) -> bool {
        probe_epoch(options, host, port).await.is_some_and(|epoch| epoch.get() > 0)
    }

    /// Opens the log, restores the latest snapshot and starts fetching. Must be called inside a `LocalSet`.
    pub async fn open(options: ObserverOptions, machine: impl StateMachine) -> Result<Self, OpenError> {
        open(options, Box::new(machine)).await
    }

    /// Like [`Observer::open`], but on a dedicated thread and runtime.
    pub async fn spawn_thread(
        options: ObserverOptions,
        machine: impl StateMachine,
    ) -> Result<Self, OpenError> {
        let opening = open(options, Box::new(machine));
        thread::open("observer", opening, |observer| observer.stop.done.clone()).await
    }

    /// Subscribes to this node's quorum status.
    pub fn status(&self) -> watch::Receiver<QuorumStatus> {
        self.status.clone()
    }

    /// Returns the last instant for which this node is known to have applied all that the leader had committed.
    pub fn caught_up_at(&self) -> Option<Instant> {
        *self.caught_up_at.borrow()
    }

    pub(crate) fn current(&self) -> QuorumStatus {
        self.status.borrow().clone()
    }

    /// Stops fetching, and waits until the observer has stopped.
    pub async fn shutdown(&self) {
        self.stop.stop_requested.cancel();
        self.stop.done.cancelled().await;
    }

    /// Waits until the observer has stopped for any reason. `QuorumStatus::failure` has the cause of a
    /// failure.
    pub async fn stopped(&self) {
        self.stop.done.cancelled().await;
    }
}

/// Boxed so that the future is compiled here rather than in each crate that awaits it.
fn open(
    options: ObserverOptions,
    machine: Box<dyn StateMachine>,
) -> BoxFuture<'static, Result<Observer, OpenError>> {
    Box::pin(runtime::scope_without_seed(options.faults.clone(), start(options, machine)))
}

async fn start(options: ObserverOptions, machine: Box<dyn StateMachine>) -> Result<Observer, OpenError> {
    let replica = ObserverReplica::open(&options, machine).await?;
    let (status, receiver) = watch::channel(QuorumStatus::default());
    let stop = StopOnDrop { stop_requested: CancellationToken::new(), done: CancellationToken::new() };
    let (stop_requested, done) = (stop.stop_requested.clone(), stop.done.clone());
    let follower = ObserverLoop::new(&options, replica, status);
    let contact = follower.leader_connection.contact.clone();
    let caught_up_at = follower.caught_up_at.subscribe();
    runtime::spawn_local(async move {
        tokio::select! {
            biased;
            () = stop_requested.cancelled() => {}
            () = follower.run() => {}
        }
        done.cancel();
    });
    let contact_timeout = options.tuning.fetch_timeout * 2;
    Ok(Observer { status: receiver, contact, contact_timeout, caught_up_at, stop: Arc::new(stop) })
}
