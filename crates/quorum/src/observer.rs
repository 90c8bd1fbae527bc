//! A node that follows the metadata log and does not vote.
//!
//! It fetches `__cluster_metadata` from the leader with Kafka's own Fetch and
//! FetchSnapshot, so the controllers may be ours or Kafka's; keeps it in the same files as
//! a voter; and feeds what is committed to a [`StateMachine`].
//!
//! It follows only a leader whose log continues what it has seen committed (`history`).
//!
//! ```text
//! fetch ──> append, sync ──> apply below the leader's high watermark ──> fetch ...
//!   └─ diverging: cut the tail      └─ snapshot: fetch it, start the log anew
//! ```

mod controllers;
mod exchange;
mod follow;
mod inspect;
mod replica;
#[cfg(test)]
mod tests;
mod way;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use exchange::Fetched;
use follow::Follower;
use log::Disk;
use model::{ClusterId, DirectoryId, NodeId};
use net::{Clock, Faults, Network};
use openraft::base::BoxFuture;
use replica::Replica;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
pub(crate) use way::{Trouble, Way, epoch_at};

use crate::contact::Contact;
use crate::errors::OpenError;
use crate::machine::StateMachine;
use crate::options::{Blocking, Tuning};
use crate::raft::runtime;
use crate::status::QuorumStatus;
use crate::thread;
use crate::voters::Voters;

/// Everything an observer is opened with.
#[derive(Clone)]
pub struct ObserverOptions {
    /// `node.id`.
    pub node: NodeId,
    /// `directory.id` of the metadata log directory.
    pub directory: DirectoryId,
    /// `cluster.id`.
    pub cluster: ClusterId,
    /// `metadata.log.dir`.
    pub log_dir: PathBuf,
    /// Where the controllers are.
    pub controllers: ControllerSource,
    /// The controller listener's name.
    pub listener: String,
    /// Where files live.
    pub disk: Arc<dyn Disk>,
    /// How controllers are reached.
    pub network: Arc<dyn Network>,
    /// What time it is.
    pub clock: Arc<dyn Clock>,
    /// Where disk work runs.
    pub blocking: Blocking,
    /// Learns which part of the node died.
    pub faults: Faults,
    /// Timeouts and sizes.
    pub tuning: Tuning,
}

/// Where an observer finds the controllers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControllerSource {
    /// `controller.quorum.voters`.
    Static(Voters),
    /// `controller.quorum.bootstrap.servers`: host and port; any of them tells who leads.
    Bootstrap(Vec<(String, u16)>),
}

/// A handle to this node's copy of the metadata log. When the last clone goes, it stops.
#[derive(Clone)]
pub struct Observer {
    status: watch::Receiver<QuorumStatus>,
    /// With the leader, and how long it may be silent.
    contact: Contact,
    silence_max: Duration,
    stop: Arc<StopOnDrop>,
}

struct StopOnDrop {
    asked: CancellationToken,
    done: CancellationToken,
}

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.asked.cancel();
    }
}

impl Observer {
    /// Opens the log, restores the newest snapshot and follows. To be called inside a `LocalSet`.
    pub async fn open(options: ObserverOptions, machine: impl StateMachine) -> Result<Self, OpenError> {
        open(options, Box::new(machine)).await
    }

    /// The same on a thread and a runtime of its own.
    pub async fn spawn_thread(
        options: ObserverOptions,
        machine: impl StateMachine,
    ) -> Result<Self, OpenError> {
        let opening = open(options, Box::new(machine));
        thread::open("observer", opening, |observer| observer.stop.done.clone()).await
    }

    /// What this node knows of the quorum and how far it is, as it changes.
    pub fn status(&self) -> watch::Receiver<QuorumStatus> {
        self.status.clone()
    }

    pub(crate) fn current(&self) -> QuorumStatus {
        self.status.borrow().clone()
    }

    /// Stops following. Returns once nothing runs any more.
    pub async fn shutdown(&self) {
        self.stop.asked.cancel();
        self.stop.done.cancelled().await;
    }

    /// Returns once it has stopped, asked for or not; `QuorumStatus::failure` says why.
    pub async fn stopped(&self) {
        self.stop.done.cancelled().await;
    }
}

/// Boxed, so that it is compiled here, not in each crate that waits for it.
fn open(
    options: ObserverOptions,
    machine: Box<dyn StateMachine>,
) -> BoxFuture<'static, Result<Observer, OpenError>> {
    Box::pin(runtime::of_node(options.faults.clone(), start(options, machine)))
}

async fn start(options: ObserverOptions, machine: Box<dyn StateMachine>) -> Result<Observer, OpenError> {
    let replica = Replica::open(&options, machine).await?;
    let (status, watched) = watch::channel(QuorumStatus::default());
    let stop = StopOnDrop { asked: CancellationToken::new(), done: CancellationToken::new() };
    let (asked, done) = (stop.asked.clone(), stop.done.clone());
    let follower = Follower::new(&options, replica, status);
    let contact = follower.way.contact.clone();
    runtime::spawn_local(async move {
        tokio::select! {
            biased;
            () = asked.cancelled() => {}
            () = follower.run() => {}
        }
        done.cancel();
    });
    let silence_max = options.tuning.fetch_timeout * 2;
    Ok(Observer { status: watched, contact, silence_max, stop: Arc::new(stop) })
}
