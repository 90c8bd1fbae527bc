//! Recovers a voter that lost its log: surveys the other voters, replicates from the leader, and then votes
//! again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::{LeaderEpoch, NodeId};
use net::LogLimiter;
use openraft::async_runtime::WatchReceiver;
use openraft::network::RaftNetworkFactory;
use openraft::raft::VoteRequest;
use openraft::vote::{RaftVote, leader_id_std};

use crate::eligibility::{
    CatchUpLimits, MetadataLogMarker, ReportedVoterState, SurveyOutcome, VoterEligibility, evaluate_survey,
    has_history,
};
use crate::errors::OpenError;
use crate::options::QuorumOptions;
use crate::peers::{ANY_NODE, Peers};
use crate::raft::types::{LogId, Term, Vote, VoterId, voters_of};
use crate::store::RaftLogStore;
use crate::transport::{PeerClient, PeerFactory, Raft, VoterSurvey, vote_ignoring_lease};
use crate::voters::{Endpoint, Voter, Voters};

/// The interval between surveys.
pub(super) const SURVEY_INTERVAL: Duration = Duration::from_millis(200);
/// The number of epochs by which a candidate may be ahead of the leader that the others follow. Each takes a
/// successful pre-vote or a confirmed leader death.
const EPOCHS_AHEAD_MAX: i32 = 16;

/// The error for a voter whose Raft indexes do not match those of the others.
const SWITCHED_AGAIN: &str = "this controller was switched from Kafka again, but the other controllers still have the \
                              log of the earlier switch; stop all controllers, and run `kastle migrate leave` and then \
                              `kastle migrate switch` for each of them";

/// The error for a repair whose sources have lost their logs.
const NO_SOURCE: &str = "the metadata log of this controller was damaged, and the other voters no longer have theirs; \
                         stop every node, and run `kastle quorum recover` with __cluster_metadata-0/damaged.N as a source";

/// The recovery task of a voter that lost its log.
pub(super) struct VoterCatchUp {
    /// Whether the log is not lost, but was converted from Kafka's (`migration::switch`).
    pub(super) is_switched: bool,
    /// All voters, including this one.
    pub(super) voters: Voters,
    pub(super) eligibility: Arc<VoterEligibility>,
    pub(super) raft: Raft,
    pub(super) store: RaftLogStore,
    pub(super) peers: Arc<Peers>,
    pub(super) options: QuorumOptions,
    /// The log directory.
    pub(super) dir: PathBuf,
}

impl VoterCatchUp {
    /// Runs until this voter may vote, or its quorum ends.
    pub(super) async fn run(self) {
        let state = if self.is_switched { "was switched from Kafka" } else { "is empty or incomplete" };
        tracing::info!(node = %self.options.node, dir = %self.dir.display(),
            "the metadata log {state}; querying the other voters for their logs");
        let mut others = OtherVoters::new(self.peers.clone(), &self.voters).await;
        let mut waiting = LogLimiter::default();
        loop {
            if self.eligibility.limits().is_some_and(|limits| limits.min_last_entry <= self.store.last()) {
                break;
            }
            let responses = others.survey().await;
            if self.is_switched && responses.values().any(|other| self.was_switched_later_than(other)) {
                return self.eligibility.stop(SWITCHED_AGAIN.to_owned());
            }
            match evaluate_survey(&others.sets, self.store.last(), &responses) {
                SurveyOutcome::TooFew if self.eligibility.limits().is_none() => {
                    if waiting.record().is_some() {
                        self.log_unresponsive(others.unresponsive(&responses));
                    }
                }
                SurveyOutcome::TooFew => {}
                SurveyOutcome::New { .. } if self.eligibility.is_repairing() => {
                    return self.eligibility.stop(NO_SOURCE.to_owned());
                }
                // The damaged files may have committed records that the longest remaining log lacks.
                SurveyOutcome::Existing(limits) if limits.is_loss && self.eligibility.is_repairing() => {
                    if waiting.record().is_some() {
                        self.log_unresponsive(Vec::new());
                    }
                }
                SurveyOutcome::New { epoch } => {
                    if !self.initialize_log(epoch).await {
                        return;
                    }
                    break;
                }
                SurveyOutcome::Existing(limits) => self.update_limits(limits),
            }
            tokio::time::sleep(SURVEY_INTERVAL).await;
            if self.raft.metrics().borrow_watched().running_state.is_err() {
                return;
            }
        }
        self.finish().await;
    }

    /// Whether `other` continues the log of an earlier switch. A voter that has finished the same switch has at
    /// least this voter's log.
    fn was_switched_later_than(&self, other: &ReportedVoterState) -> bool {
        let index = |last: Option<LogId>| last.map(|last| last.index());
        self.eligibility.limits().is_none()
            && !other.catching_up
            && has_history(other.last)
            && index(other.last) < index(self.store.last())
    }

    fn log_unresponsive(&self, unresponsive: Vec<String>) {
        if self.is_switched {
            return tracing::info!(node = %self.options.node, unresponsive = unresponsive.join(","),
                "waiting for the other controllers; the first election after `kastle migrate switch` needs all of them");
        }
        tracing::warn!(node = %self.options.node, unresponsive = unresponsive.join(","),
            "this controller has no metadata log and does not participate in elections until enough of the \
             other voters have reported their logs; start the unresponsive voters, or check their disks and \
             the network. A new cluster needs \
             every voter once, unless its directories were formatted with --new-cluster. If a majority of the \
             voters is lost for good, rebuild the quorum with `kastle quorum recover`");
    }

    /// Adopts `limits`, unless the current ones are already easier to meet.
    fn update_limits(&self, limits: CatchUpLimits) {
        let current = self.eligibility.limits();
        if current.is_some_and(|current| {
            current.must_vote == limits.must_vote && current.min_last_entry <= limits.min_last_entry
        }) {
            return;
        }
        let target_entry = limits.min_last_entry.map(|last| last.to_string()).unwrap_or_default();
        if limits.is_loss && !self.is_switched {
            tracing::error!(node = %self.options.node, target_entry,
                "a majority of the controllers has lost its metadata log; continuing with the longest \
                 remaining log; records that only the others had are lost");
        } else {
            tracing::info!(node = %self.options.node, target_entry, "catching up with the metadata log before voting again");
        }
        self.eligibility.start_catch_up(limits);
    }

    /// Writes the first entry of a new cluster's log. Returns whether the quorum is still running.
    async fn initialize_log(&self, epoch: LeaderEpoch) -> bool {
        let initialized = initialize(&self.raft, self.options.node, &self.voters).await;
        if let Err(error) = &initialized {
            tracing::error!(node = %self.options.node, %error, "cannot initialize the metadata log");
        }
        initialized.is_ok() && self.skip_votes_until(epoch).await
    }

    /// Syncs the recovered log, removes the marker, and enables voting.
    async fn finish(&self) {
        let is_partial = self.eligibility.limits().is_some_and(|limits| limits.is_partial);
        // A controller that does not vote could not make the leader move to the later epoch.
        if is_partial && self.voters.contains(self.options.node, self.options.directory) {
            let epoch = self.store.last().map_or(0, |last| last.committed_leader_id().term.0);
            if !self.skip_votes_until(LeaderEpoch::new(epoch + EPOCHS_AHEAD_MAX)).await {
                return;
            }
        }
        // The other voters grant no vote in an epoch that one of Kafka's candidates has reached.
        let surveyed = self.eligibility.limits().filter(|_| self.is_switched);
        if let Some(limits) = surveyed.filter(|limits| limits.must_vote)
            && !self.skip_votes_until(limits.epoch).await
        {
            return;
        }
        let (disk, dir) = (self.options.disk.clone(), self.dir.clone());
        let markers =
            [MetadataLogMarker::Switched, MetadataLogMarker::CatchingUp, MetadataLogMarker::Repairing];
        let cleared = match self.store.barrier().await {
            Ok(()) => {
                self.options
                    .blocking
                    .run(move || markers.iter().try_for_each(|marker| marker.clear(disk.as_ref(), &dir)))
                    .await
            }
            Err(error) => Err(error),
        };
        if let Err(error) = cleared {
            // The store reports a failure of the log itself. A leftover marker only costs the next start
            // another survey.
            tracing::warn!(node = %self.options.node, %error, "cannot remove the catching-up marker of the metadata log");
        }
        self.eligibility.complete();
        // If the voter set has another directory for this node, it must wait to be added.
        let may_campaign =
            logged_voters(&self.raft).await.is_ok_and(|voters| self.options.may_become_candidate(&voters));
        self.raft.runtime_config().elect(may_campaign);
        tracing::info!(node = %self.options.node, "the metadata log is complete; this controller can vote");
    }

    /// Uses up this voter's votes through `epoch`, which it may have cast before, by voting for itself
    /// without campaigning. A leader of an earlier epoch has to be reelected. Returns whether the quorum is
    /// still running.
    async fn skip_votes_until(&self, epoch: LeaderEpoch) -> bool {
        if epoch == LeaderEpoch::new(0) {
            return true;
        }
        let me = VoterId::from(self.options.node);
        let leader_id = leader_id_std::LeaderId { term: Term(epoch.get()), voted_for: me };
        let request = VoteRequest::new(Vote::from_leader_id(leader_id, false), self.store.last());
        vote_ignoring_lease(&self.raft, request).await.is_ok()
    }
}

/// The other voters to survey, as far as they are known.
pub(super) struct OtherVoters {
    factory: PeerFactory,
    /// The latest voter set.
    pub(super) latest: Voters,
    /// Each voter as listed in the latest set.
    peers: BTreeMap<NodeId, (Voter, PeerClient)>,
    /// Each voter set that may be in effect, excluding this voter.
    pub(super) sets: Vec<BTreeSet<NodeId>>,
}

impl OtherVoters {
    pub(super) async fn new(peers: Arc<Peers>, voters: &Voters) -> Self {
        let (factory, latest) = (PeerFactory(peers), Voters::default());
        let mut others = Self { factory, latest, peers: BTreeMap::new(), sets: Vec::new() };
        others.update_sets(std::slice::from_ref(voters)).await;
        others
    }

    /// Adopts the voter sets of the controller with the longest log among those at `addresses`.
    pub(super) async fn discover(&mut self, addresses: &BTreeSet<(String, u16)>) {
        let mut queries = Vec::new();
        for (host, port) in addresses {
            let endpoint =
                Endpoint { listener: self.factory.0.listener.clone(), host: host.clone(), port: *port };
            let voter = Voter { endpoints: vec![endpoint], ..Voter::default() };
            let mut peer = self.factory.client_at(ANY_NODE, &voter);
            queries.push(async move { peer.survey().await.ok().filter(|survey| !survey.voters.is_empty()) });
        }
        let surveys = join_all(queries).await;
        let newest = surveys.into_iter().flatten().max_by_key(|survey| survey.state.last);
        if let Some(newest) = newest {
            self.update_sets(&newest.voters).await;
        }
    }

    /// Adopts the voter sets that a peer reported.
    async fn update_sets(&mut self, sets: &[Voters]) {
        let me = self.factory.0.node;
        self.latest = sets.last().cloned().unwrap_or_default();
        for (id, voter) in sets.iter().flat_map(|set| &set.0).filter(|(id, _)| **id != me) {
            if self.peers.get(id).is_none_or(|(current, _)| current != voter) {
                let peer = self.factory.new_client(VoterId::from(*id), voter).await;
                self.peers.insert(*id, (voter.clone(), peer));
            }
        }
        let without_me = |set: &Voters| set.0.keys().copied().filter(|id| *id != me).collect();
        self.sets = sets.iter().map(without_me).collect();
    }

    /// Runs one survey. Returns no responses if it revealed different voter sets, because a conclusion
    /// requires that all voters were queried.
    pub(super) async fn survey(&mut self) -> BTreeMap<NodeId, ReportedVoterState> {
        let queries = self.peers.values_mut().map(|(_, peer)| async move {
            let response = peer.survey().await;
            (peer.target(), response.ok())
        });
        let surveys: BTreeMap<NodeId, VoterSurvey> =
            join_all(queries).await.into_iter().filter_map(|(id, survey)| Some((id, survey?))).collect();
        let newest = surveys.values().filter(|survey| !survey.voters.is_empty());
        let newest = newest.max_by_key(|survey| survey.state.last).map(|survey| survey.voters.clone());
        let before = self.sets.clone();
        if let Some(newest) = newest {
            self.update_sets(&newest).await;
        }
        if self.sets != before {
            return BTreeMap::new();
        }
        surveys.into_iter().map(|(id, survey)| (id, survey.state)).collect()
    }

    /// Returns the voters that did not respond.
    fn unresponsive(&self, responses: &BTreeMap<NodeId, ReportedVoterState>) -> Vec<String> {
        let all: BTreeSet<&NodeId> = self.sets.iter().flatten().collect();
        all.into_iter().filter(|id| !responses.contains_key(id)).map(NodeId::to_string).collect()
    }
}

/// Removes the `new-cluster` marker once the log has an entry from a leader.
pub(super) async fn clear_new_cluster_marker(options: QuorumOptions, dir: PathBuf, store: RaftLogStore) {
    while !has_history(store.last()) {
        tokio::time::sleep(SURVEY_INTERVAL).await;
    }
    let QuorumOptions { node, disk, blocking, .. } = options;
    if let Err(error) = blocking.run(move || MetadataLogMarker::NewCluster.clear(disk.as_ref(), &dir)).await {
        tracing::warn!(%node, %error, "cannot remove the new-cluster marker");
    }
}

/// Returns the latest voters in the log, which take effect before they are applied.
pub(super) async fn logged_voters(raft: &Raft) -> Result<Voters, OpenError> {
    let effective =
        raft.with_raft_state(|state| state.membership_state.effective().membership().clone()).await;
    effective.map(|membership| voters_of(&membership)).map_err(|error| OpenError::Raft(error.to_string()))
}

/// Writes the voter set as the first entry of an empty log. Every voter writes the same entry.
pub(super) async fn initialize(raft: &Raft, node: NodeId, voters: &Voters) -> Result<(), OpenError> {
    let failed = |error: &dyn std::fmt::Display| OpenError::Raft(error.to_string());
    if raft.is_initialized().await.map_err(|error| failed(&error))? {
        return Ok(());
    }
    tracing::info!(%node, %voters, "starting a new metadata log");
    let members: BTreeMap<VoterId, Voter> =
        voters.0.iter().map(|(id, voter)| (VoterId::from(*id), voter.clone())).collect();
    match raft.initialize(members).await {
        Ok(()) => Ok(()),
        // The leader's first append arrived first.
        Err(_) if raft.is_initialized().await.unwrap_or(false) => Ok(()),
        Err(error) => Err(failed(&error)),
    }
}
