//! Repairs a controller's damaged metadata log from the other voters.
//!
//! ```text
//! running ── damage, and the others are a majority ──> `damaged` marker; the node exits
//! startup ── damage ──> survey ── the others have the log ──> `repairing` marker; set aside; catch up
//!                         └─ otherwise: refuse to start
//! ```
//!
//! A damaged controller responds to no survey at startup, so damaged controllers never count each other as copies. Until it
//! has caught up, each start takes the voters from the survey: its own files may have only an early voter set, in which
//! it does not vote, or is the only voter.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::is_planted;
use tokio::time::{sleep, timeout};

use super::Shared;
use super::catch_up::{OtherVoters, SURVEY_INTERVAL};
use crate::damage::{ExpectedFiles, VERIFY_INTERVAL, damaged_copies, set_aside};
use crate::eligibility::{MetadataLogMarker, SurveyOutcome, evaluate_survey};
use crate::errors::OpenError;
use crate::format::{log_dir, read_voters};
use crate::history::read_commit_checkpoint;
use crate::options::QuorumOptions;
use crate::peers::Peers;
use crate::raft::types::epoch_of;
use crate::recovery::MetadataLogCopy;
use crate::voters::Voters;

/// The time that a start waits for the other voters, which may be starting too.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(60);
/// The shortest pause between two verifications.
const VERIFY_PAUSE: Duration = Duration::from_secs(10);

/// Sets the damaged log aside once the other voters can replace it. Returns the voters.
pub(super) async fn begin(options: &QuorumOptions, peers: Peers, cause: &str) -> Result<Voters, OpenError> {
    let voters = find_intact_voters(options, peers, cause).await?;
    let (disk, log) = (options.disk.as_ref(), log_dir(&options.log_dir));
    // Earlier releases know only the first marker.
    let markers = [MetadataLogMarker::CatchingUp, MetadataLogMarker::Repairing];
    let marked = markers.iter().try_for_each(|marker| marker.set(disk, &log));
    let moved = marked.and_then(|()| set_aside(disk, &options.log_dir, cause));
    moved.map_err(|source| OpenError::Io { path: log, source })?;
    Ok(voters)
}

/// Returns the voters if an earlier process has begun a repair.
pub(super) async fn resume(options: &QuorumOptions, peers: Peers) -> Result<Option<Voters>, OpenError> {
    let log = log_dir(&options.log_dir);
    let is_repairing = MetadataLogMarker::Repairing.is_set(options.disk.as_ref(), &log);
    if !is_repairing.map_err(|source| OpenError::Io { path: log, source })? {
        return Ok(None);
    }
    let cause = "its repair was interrupted, and its former files are in the subdirectory damaged.N, which is a \
                 source for a recovery too";
    find_intact_voters(options, peers, cause).await.map(Some)
}

/// Waits until the other voters are known to have every committed record. Changes no file.
async fn find_intact_voters(options: &QuorumOptions, peers: Peers, cause: &str) -> Result<Voters, OpenError> {
    let dir = log_dir(&options.log_dir);
    let known = peers.configured().cloned().unwrap_or_else(|| readable_voters(options));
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
}

impl LogVerifier {
    /// Runs until it stops the quorum for a repair. The state in memory is intact, so a controller that the quorum needs
    /// keeps running.
    pub(super) async fn run(self) {
        let eligibility = &self.shared.eligibility;
        loop {
            if eligibility.damage().is_none() {
                let _ = timeout(VERIFY_INTERVAL, self.shared.verification_requested.notified()).await;
            }
            let mut damage = self.find_damage().await;
            if damage.is_some() && self.find_damage().await != damage {
                damage = None;
            }
            // Surveys report it from now on, so of two damaged voters at least one sees the other's damage.
            let previous = eligibility.set_damage(damage.clone());
            if let Some(cause) = damage {
                if self.can_others_repair().await && self.mark_damaged().await {
                    return eligibility.stop(format!(
                        "the metadata log is damaged: {cause}; the next start repairs it from the other voters"
                    ));
                }
                if previous.is_none() {
                    tracing::error!(node = %self.options.node, cause,
                        "the metadata log is damaged, and cannot be repaired from the other voters now; do not stop this \
                         controller, and see \"A metadata log is damaged\" in docs/operations/controllers.md");
                }
            }
            sleep(VERIFY_PAUSE).await;
        }
    }

    async fn find_damage(&self) -> Option<String> {
        let (disk, dir, shared) =
            (self.options.disk.clone(), log_dir(&self.options.log_dir), self.shared.clone());
        let verify = move || {
            let (extents, has_vote) = (shared.store.extents(), !shared.store.never_voted());
            ExpectedFiles { disk, dir, extents, snapshots: shared.directory.ids(), has_vote }.find_damage()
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
