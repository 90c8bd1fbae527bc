//! Repairs a controller's damaged metadata log from memory, or else from the other voters.
//!
//! ```text
//! running ── damage ──> rewrite the vote, take a snapshot, and delete the log before it
//!                         └─ that fails, and the others are a majority ──> `damaged` marker; the node exits
//! startup ── damage ──> survey ── the others have the log ──> `repairing` marker; set aside; catch up
//!                         └─ otherwise: refuse to start
//! ```
//!
//! A damaged controller responds to no survey at startup, so damaged controllers never count each other as copies. Until it
//! has caught up, each start takes the voters from the survey: its own files may have only an early voter set, in which
//! it does not vote, or is the only voter.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use model::is_planted;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{sleep, timeout};

use super::catch_up::{OtherVoters, SURVEY_INTERVAL};
use super::{Shared, known_voters};
use crate::damage::{ExpectedFiles, VERIFY_INTERVAL, damaged_copies, keep_copy, set_aside, snapshot_damage};
use crate::eligibility::{MetadataLogMarker, SurveyOutcome, evaluate_survey, has_history};
use crate::errors::OpenError;
use crate::format::{log_dir, read_voters};
use crate::history::read_commit_checkpoint;
use crate::options::QuorumOptions;
use crate::peers::Peers;
use crate::raft::types::epoch_of;
use crate::recovery::MetadataLogCopy;
use crate::store::RaftLogStore;
use crate::transport::Raft;
use crate::voters::Voters;

/// The time that a start waits for the other voters, which may be starting too.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(60);
/// The shortest pause between two verifications.
const VERIFY_PAUSE: Duration = Duration::from_secs(10);
/// The time that a repair from memory may take. It waits for the commit of the whole log.
const REWRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval at which that repair checks Raft's progress.
const REWRITE_POLL: Duration = Duration::from_millis(500);

/// Sets the damaged log aside once the other voters can replace it. Returns the voters.
pub(super) async fn begin(options: &QuorumOptions, peers: Peers, cause: &str) -> Result<Voters, OpenError> {
    let voters = find_intact_voters(options, peers, cause).await?;
    let (disk, log) = (options.disk.as_ref(), log_dir(&options.log_dir));
    let moved = mark_repairing(options).and_then(|()| set_aside(disk, &options.log_dir, cause));
    moved.map_err(|source| OpenError::Io { path: log, source })?;
    Ok(voters)
}

fn mark_repairing(options: &QuorumOptions) -> io::Result<()> {
    // Earlier releases know only the first marker.
    let markers = [MetadataLogMarker::CatchingUp, MetadataLogMarker::Repairing];
    markers.iter().try_for_each(|marker| marker.set(options.disk.as_ref(), &log_dir(&options.log_dir)))
}

/// Returns the voters if `store` is valid, but lacks entries: an earlier process has begun a repair, or the log was lost
/// along with the initial voters.
pub(super) async fn resume(
    options: &QuorumOptions,
    peers: Peers,
    store: &RaftLogStore,
) -> Result<Option<Voters>, OpenError> {
    let (disk, log) = (options.disk.as_ref(), log_dir(&options.log_dir));
    let io = |source| OpenError::Io { path: log.clone(), source };
    let is_lost = !has_history(store.last())
        && peers.configured().is_none()
        && matches!(read_voters(disk, &options.log_dir), Ok(None))
        && known_voters::read(options).is_some();
    let cause = if MetadataLogMarker::Repairing.is_set(disk, &log).map_err(io)? {
        "its repair was interrupted; each subdirectory damaged.N is a source for a recovery too"
    } else if is_lost {
        "it is empty, although this controller was a voter"
    } else {
        return Ok(None);
    };
    let voters = find_intact_voters(options, peers, cause).await?;
    mark_repairing(options).map_err(io)?;
    Ok(Some(voters))
}

/// Waits until the other voters are known to have every committed record. Changes no file.
async fn find_intact_voters(options: &QuorumOptions, peers: Peers, cause: &str) -> Result<Voters, OpenError> {
    let dir = log_dir(&options.log_dir);
    let known = peers
        .configured()
        .cloned()
        .or_else(|| known_voters::read(options))
        .unwrap_or_else(|| readable_voters(options));
    if is_planted!(DamagedVoterVotes) {
        return Ok(known);
    }
    let addresses = other_addresses(options, &known);
    if addresses.is_empty() {
        let obstacle = "This controller knows no other voter";
        return Err(OpenError::Unrepairable { dir, cause: cause.to_owned(), obstacle });
    }
    tracing::warn!(node = %options.node, cause, "the metadata log is damaged; querying the other voters for their logs");
    let committed_epoch = read_commit_checkpoint(options.disk.as_ref(), &dir).map(|batch| batch.epoch);
    let mut others = OtherVoters::new(Arc::new(peers), &known).await;
    let search = async {
        loop {
            let queried = others.sets.clone();
            let responses = others.survey().await;
            // Without a majority or a leader, the others may be former voters that missed their removal.
            if let SurveyOutcome::Existing(limits) = evaluate_survey(&others.sets, None, &responses)
                && !limits.is_loss
                && (!limits.must_vote
                    || responses.values().any(|it| it.is_leader && it.epoch == limits.epoch))
                && committed_epoch <= limits.min_last_entry.as_ref().map(epoch_of)
            {
                return others.latest.clone();
            }
            if responses.is_empty() && others.sets == queried {
                others.discover(&addresses).await;
            }
            sleep(SURVEY_INTERVAL).await;
        }
    };
    let obstacle =
        "Too few other voters have reported an intact log; start those that are down, and then this node";
    let found = timeout(SURVEY_TIMEOUT, Box::pin(search)).await;
    found.map_err(|_| OpenError::Unrepairable { dir, cause: cause.to_owned(), obstacle })
}

/// Returns the latest voters in the intact part of this node's files.
fn readable_voters(options: &QuorumOptions) -> Voters {
    let (disk, dir) = (options.disk.as_ref(), &options.log_dir);
    let dirs = damaged_copies(disk, dir).unwrap_or_default().into_iter().chain([dir.clone()]);
    let logs = dirs.filter_map(|dir| Some(MetadataLogCopy::read(disk, &dir).ok()?.log));
    let logged = logs.max_by_key(|log| log.end).and_then(|log| log.voters);
    logged.or_else(|| read_voters(disk, dir).ok()?).unwrap_or_default()
}

fn other_addresses(options: &QuorumOptions, voters: &Voters) -> BTreeSet<(String, u16)> {
    let endpoints = voters.0.values().filter_map(|voter| voter.endpoint(&options.listener));
    let mut addresses: BTreeSet<_> = endpoints.map(|it| (it.host.clone(), it.port)).collect();
    addresses.extend(options.bootstrap.iter().cloned());
    let logged = voters.0.get(&options.node).into_iter().flat_map(|voter| &voter.endpoints);
    for own in logged.chain(&options.address) {
        addresses.remove(&(own.host.clone(), own.port));
    }
    addresses
}

/// The task that verifies the files of a running controller.
pub(super) struct LogVerifier {
    pub(super) options: QuorumOptions,
    pub(super) shared: Arc<Shared>,
    pub(super) raft: Raft,
}

impl LogVerifier {
    /// Runs until it stops the quorum for a repair. The state in memory is intact, so a controller that the quorum needs
    /// keeps running.
    pub(super) async fn run(self) {
        let eligibility = &self.shared.eligibility;
        loop {
            if eligibility.damage().is_none() {
                let _ = timeout(VERIFY_INTERVAL, self.shared.store.verification_requested()).await;
            }
            let damage = self.find_damage().await;
            // Surveys report it from now on, so of two damaged voters at least one sees the other's damage.
            let previous = eligibility.set_damage(damage.clone());
            if let Some(cause) = damage {
                let rewritten = timeout(REWRITE_TIMEOUT, Box::pin(self.rewrite(previous.is_none()))).await;
                let Err(error) = rewritten.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) else {
                    tracing::warn!(node = %self.options.node, cause,
                        "the metadata log was damaged, and was written again from memory; check the disk");
                    eligibility.set_damage(None);
                    sleep(VERIFY_PAUSE).await;
                    continue;
                };
                if self.can_others_repair().await && self.mark_damaged().await {
                    return eligibility.stop(format!(
                        "the metadata log is damaged: {cause}; the next start repairs it from the other voters"
                    ));
                }
                if previous.is_none() {
                    tracing::error!(node = %self.options.node, cause, %error,
                        "the metadata log is damaged, and cannot be repaired now; do not stop this \
                         controller, and see \"A metadata log is damaged\" in docs/operations/controllers.md");
                }
            }
            sleep(VERIFY_PAUSE).await;
        }
    }

    /// Replaces the damaged files. Each step is one that Raft takes anyway, so the controller keeps voting, and an
    /// interruption loses nothing.
    async fn rewrite(&self, is_first_attempt: bool) -> io::Result<()> {
        if is_first_attempt {
            let (disk, dir) = (self.options.disk.clone(), self.options.log_dir.clone());
            self.options.blocking.run(move || keep_copy(disk.as_ref(), &dir)).await?;
        }
        // On a full disk this fails without harm, unlike the writes below.
        self.shared.store.rewrite_vote().await?;
        if self.find_damage().await.is_none() {
            return Ok(());
        }
        self.replace_log_with_snapshot().await?;
        self.find_damage().await.map_or(Ok(()), |cause| Err(io::Error::other(cause)))
    }

    async fn replace_log_with_snapshot(&self) -> io::Result<()> {
        let (store, directory) = (&self.shared.store, &self.shared.directory);
        let (end, Some(last)) = store.roll().await? else { return Ok(()) };
        let is_applied = || self.shared.metrics.borrow_watched().last_applied >= Some(last);
        while !is_applied() {
            self.purge_applied().await?;
            sleep(REWRITE_POLL).await;
        }
        let snapshot = loop {
            if let Some(newest) = directory.newest().filter(|file| file.id.end_offset >= end) {
                let (disk, log, id) = (self.options.disk.clone(), log_dir(&self.options.log_dir), newest.id);
                if self
                    .options
                    .blocking
                    .run(move || snapshot_damage(disk.as_ref(), &log, id))
                    .await?
                    .is_none()
                {
                    break newest;
                }
            }
            self.raft.trigger().snapshot().await.map_err(|error| io::Error::other(error.to_string()))?;
            sleep(REWRITE_POLL).await;
        };
        let (snapshots, id) = (directory.clone(), snapshot.id);
        self.options.blocking.run(move || snapshots.delete_before(id)).await;
        store.record_snapshot(snapshot.anchor, directory.log_needed_from());
        while store.bounds().0 < end {
            self.raft
                .trigger()
                .purge_log(last.index())
                .await
                .map_err(|error| io::Error::other(error.to_string()))?;
            sleep(REWRITE_POLL).await;
            store.delete_purged().await?;
        }
        Ok(())
    }

    /// Makes Raft send a snapshot instead of the applied entries. The next commit may need a follower that lacks them.
    async fn purge_applied(&self) -> io::Result<()> {
        let Some(applied) = self.shared.metrics.borrow_watched().last_applied else { return Ok(()) };
        let is_covered = self.shared.directory.newest().is_some_and(|it| it.anchor.index >= applied.index());
        let trigger = self.raft.trigger();
        if is_covered {
            trigger.purge_log(applied.index()).await.map_err(|error| io::Error::other(error.to_string()))
        } else {
            trigger.snapshot().await.map_err(|error| io::Error::other(error.to_string()))
        }
    }

    /// Returns only damage that a second verification confirms, because Raft may truncate or delete a file meanwhile.
    async fn find_damage(&self) -> Option<String> {
        let cause = self.verify().await?;
        self.verify().await.filter(|again| *again == cause)
    }

    async fn verify(&self) -> Option<String> {
        let (disk, dir, shared) =
            (self.options.disk.clone(), log_dir(&self.options.log_dir), self.shared.clone());
        let verify = move || {
            let (extents, has_vote) = (shared.store.extents(), !shared.store.never_voted());
            ExpectedFiles { disk, dir, extents, snapshots: shared.directory.ids(), has_vote }
                .find_damage()
                .or_else(|| shared.store.repeat_failed_read())
        };
        self.options.blocking.run(verify).await
    }

    /// Whether the quorum keeps its majority without this controller, and the next start would repair it.
    async fn can_others_repair(&self) -> bool {
        let voters = self.shared.peers.voters();
        let is_voter = voters.contains(self.options.node, self.options.directory);
        let mut others = OtherVoters::new(self.shared.peers.clone(), &voters).await;
        let responses = others.survey().await;
        let intact = responses.values().filter(|response| !response.catching_up).count();
        let outcome = evaluate_survey(&others.sets, None, &responses);
        intact > voters.0.len() / 2
            && matches!(outcome, SurveyOutcome::Existing(limits) if !(limits.must_vote && is_voter))
    }

    /// A start cannot find all damage, because it has no map to compare the log with.
    async fn mark_damaged(&self) -> bool {
        let (disk, log) = (self.options.disk.clone(), log_dir(&self.options.log_dir));
        self.options.blocking.run(move || MetadataLogMarker::Damaged.set(disk.as_ref(), &log)).await.is_ok()
    }
}
