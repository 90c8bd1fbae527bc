//! The observer's loop: fetch, append, apply.
//!
//! An unresponsive controller only causes retries. The loop ends if the disk fails or the leader's log
//! contradicts committed records.

use std::path::PathBuf;
use std::time::Duration;

use disk::is_full;
use locks::watch;
use model::{NodeId, Offset};
use tokio::time::Instant;

use super::ObserverOptions;
use super::leader_connection::{FollowError, LeaderConnection};
use super::replica::ObserverReplica;
use super::requests::MetadataFetchResult;
use crate::contact::LeaderlessWarning;
use crate::format::log_dir;
use crate::options::backoff_delays;
use crate::snapshot_id::SnapshotId;
use crate::status::QuorumStatus;
use crate::store::failure_message;

/// The loop's state.
pub(super) struct ObserverLoop {
    node: NodeId,
    pub(super) leader_connection: LeaderConnection,
    replica: ObserverReplica,
    /// The log directory.
    dir: PathBuf,
    status: watch::Sender<QuorumStatus>,
    /// The start of the last fetch after which everything below the leader's high watermark was applied.
    pub(super) caught_up_at: watch::Sender<Option<Instant>>,
    /// The initial backoff when there is no leader or no response.
    retry_backoff: Duration,
}

impl ObserverLoop {
    pub(super) fn new(
        options: &ObserverOptions,
        replica: ObserverReplica,
        status: watch::Sender<QuorumStatus>,
    ) -> Self {
        let (dir, retry_backoff) = (log_dir(&options.log_dir), options.tuning.retry_backoff);
        Self {
            node: options.node,
            leader_connection: LeaderConnection::new(options),
            replica,
            dir,
            status,
            caught_up_at: watch::Sender::default(),
            retry_backoff,
        }
    }

    /// Runs until the disk fails.
    pub(super) async fn run(mut self) {
        let mut last_reason = String::new();
        let mut backoff = backoff_delays(self.retry_backoff);
        self.publish(None);
        let mut warning = LeaderlessWarning::default();
        loop {
            let outcome = self.fetch_once().await;
            let is_remote_failure = !matches!(outcome, Ok(()) | Err(FollowError::Local(_)));
            warning.update(self.node, is_remote_failure && self.replica.bounds().1 > Offset::ZERO);
            self.publish(None);
            match outcome {
                Ok(()) => {
                    last_reason.clear();
                    backoff = backoff_delays(self.retry_backoff);
                }
                Err(FollowError::Controller(reason)) => {
                    // Log each reason once rather than on every retry.
                    if last_reason != reason {
                        tracing::warn!(node = %self.node, reason, "cannot fetch the metadata log; retrying");
                        last_reason = reason;
                    }
                    tokio::time::sleep(backoff.next().unwrap_or_default()).await;
                }
                Err(FollowError::ForeignLeader | FollowError::Redirected(_)) => {
                    tokio::time::sleep(backoff.next().unwrap_or_default()).await
                }
                // The local log is unchanged; a partial write at its end will be overwritten.
                Err(FollowError::Local(error)) if is_full(&error) => {
                    let reason = error.to_string();
                    if last_reason != reason {
                        tracing::error!(node = %self.node, reason, "no disk space for the metadata log; retrying");
                        last_reason = reason;
                    }
                    tokio::time::sleep(backoff.next().unwrap_or_default()).await;
                }
                Err(FollowError::Local(error)) => {
                    tracing::error!(node = %self.node, %error, "this node's copy of the metadata log failed");
                    self.publish(Some(failure_message(&self.dir, &error.to_string())));
                    return;
                }
            }
        }
    }

    async fn fetch_once(&mut self) -> Result<(), FollowError> {
        if let Some(voters) = self.replica.voters() {
            self.leader_connection.update_voters(voters);
        }
        let (_, end) = self.replica.bounds();
        let requested_at = Instant::now();
        match self.leader_connection.fetch(end, self.replica.last_epoch(), self.replica.committed()).await? {
            MetadataFetchResult::Batches { bytes, high_watermark } => {
                self.replica.append(&bytes).await?;
                self.replica.apply_below(high_watermark)?;
                // Zero stands for an unknown high watermark.
                if high_watermark > Offset::ZERO && self.replica.applied() >= high_watermark {
                    self.caught_up_at.send_replace(Some(requested_at));
                }
                self.replica.snapshot_when_due().await?;
                self.replica.verify_when_due().await?;
            }
            MetadataFetchResult::Diverging { epoch, end_offset } => {
                self.replica.truncate(epoch, end_offset)?
            }
            MetadataFetchResult::Snapshot(id) => self.install_snapshot(id).await?,
        }
        Ok(())
    }

    async fn install_snapshot(&mut self, id: SnapshotId) -> Result<(), FollowError> {
        let directory = self.replica.directory.clone();
        let path = directory.received_path(id);
        self.leader_connection.fetch_snapshot(id, directory.disk.as_ref(), &path).await?;
        // The leader's file may be damaged, which must not stop this node.
        let file = self
            .replica
            .open_received(id, path)
            .await
            .map_err(|error| FollowError::Controller(error.to_string()))?;
        if !self.leader_connection.is_verified() {
            self.leader_connection.finish_verification(self.replica.check_lineage(&file)?)?;
        }
        Ok(self.replica.install(file).await?)
    }

    fn publish(&self, failure: Option<String>) {
        let (leader, epoch) = self.leader_connection.leader_and_epoch();
        let (log_start, log_end) = self.replica.bounds();
        let high_watermark: Offset = self.replica.applied();
        let status = QuorumStatus {
            leader,
            epoch,
            is_leader_ready: false,
            high_watermark,
            log_start,
            log_end,
            has_dynamic_voters: self.replica.voters().is_some_and(|voters| !voters.are_static()),
            failure,
        };
        self.status.send_if_modified(|current| {
            let changed = *current != status;
            *current = status;
            changed
        });
    }
}
