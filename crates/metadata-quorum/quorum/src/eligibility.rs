//! Decides whether this voter may vote. A voter without a log must first recover what it may have
//! acknowledged.
//!
//! A voter's acknowledgements and votes are only as durable as its disk. If it starts with no entry from any
//! leader, either the cluster or the disk is new, and nothing on the disk shows which. So it surveys the
//! other voters, and does not participate until they have responded (`survey`):
//!
//! | Responses | Action |
//! |---|---|
//! | all voters; no log has an entry from a leader | the cluster is new: vote |
//! | enough voters, including their leader | follow that leader, and vote after catching up with it |
//! | all voters; too few have their logs to elect a leader | vote only for the longest remaining log |
//! | anything less | keep surveying |
//!
//! If the voters have changed since this node was formatted, it learns the current set from the responses. A
//! replaced disk can therefore be formatted with the original command.
//!
//! The first election of a cluster thus needs every voter once. With `storage format --new-cluster` the
//! operator asserts that the cluster is new, and a majority is enough; scripts should not pass it. The
//! `catching-up` file (`marker`) exists until the log is complete, so that a restart does not mistake a
//! partial log for a complete one.
//!
//! Leaders need no special handling. The voter has every entry that it acknowledged earlier again before it
//! votes, and new acknowledgements are on its new disk.

mod marker;
mod survey;

use locks::{Mutex, MutexGuard, watch};
use model::{LeaderEpoch, NodeId, is_planted};

use crate::raft::types::LogId;
pub(crate) use marker::MetadataLogMarker;
pub(crate) use survey::{CatchUpLimits, ReportedVoterState, SurveyOutcome, evaluate_survey, has_history};

/// The actions that this voter is currently allowed.
pub(crate) struct VoterEligibility {
    state: Mutex<State>,
    /// Whether this process began with the repair of a damaged log.
    is_repair: bool,
    /// The damage that the last verification found.
    damage: Mutex<Option<String>>,
    /// Set when this voter must stop.
    stop_reason: watch::Sender<Option<String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The log has every entry that this voter ever acknowledged.
    Complete,
    /// The voter does not know yet which entries it may lack.
    Surveying,
    /// The voter knows the target, and is replicating from a leader.
    CatchingUp(CatchUpLimits),
}

impl VoterEligibility {
    /// Creates the state of a voter whose log is either known to be complete or not.
    pub(crate) fn new(is_complete: bool) -> Self {
        let state = Mutex::new(if is_complete { State::Complete } else { State::Surveying });
        Self { state, is_repair: false, damage: Mutex::default(), stop_reason: watch::Sender::default() }
    }

    /// Creates the state of a controller that has set its damaged log aside.
    pub(crate) fn for_repair() -> Self {
        Self { is_repair: true, ..Self::new(false) }
    }

    /// Whether a damaged log is being replicated again, so that the voters in it may be outdated.
    pub(crate) fn is_repairing(&self) -> bool {
        self.is_repair && *self.lock() != State::Complete
    }

    /// Returns the damage that the last verification found.
    pub(crate) fn damage(&self) -> Option<String> {
        self.damage.lock().expect("the lock is not poisoned").clone()
    }

    /// Records the result of a verification, and returns the previous one.
    pub(crate) fn set_damage(&self, damage: Option<String>) -> Option<String> {
        std::mem::replace(&mut *self.damage.lock().expect("the lock is not poisoned"), damage)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the lock is not poisoned")
    }

    /// Whether the log is complete, so that this voter is unrestricted.
    pub(crate) fn is_complete(&self) -> bool {
        *self.lock() == State::Complete || is_planted!(WipedVoterVotes)
    }

    /// Whether this voter may follow a leader of `epoch`. A deposed leader could commit entries that
    /// contradict its earlier acknowledgements.
    pub(crate) fn may_follow(&self, epoch: LeaderEpoch) -> bool {
        let limits = match *self.lock() {
            State::Complete => return true,
            State::Surveying => None,
            State::CatchingUp(limits) => Some(limits),
        };
        limits.is_some_and(|limits| limits.epoch <= epoch) || is_planted!(WipedVoterVotes)
    }

    /// Whether it may vote in `epoch` for a candidate whose log ends with `last`.
    pub(crate) fn may_vote(&self, epoch: LeaderEpoch, last: Option<LogId>) -> bool {
        let may = match *self.lock() {
            State::Complete => true,
            State::Surveying => false,
            State::CatchingUp(limits) => {
                limits.must_vote && limits.epoch < epoch && limits.min_last_entry <= last
            }
        };
        may || is_planted!(WipedVoterVotes)
    }

    /// Starts catching up under `limits`.
    pub(crate) fn start_catch_up(&self, limits: CatchUpLimits) {
        *self.lock() = State::CatchingUp(limits);
    }

    /// Marks the log as complete.
    pub(crate) fn complete(&self) {
        *self.lock() = State::Complete;
    }

    /// Fails this node's quorum.
    pub(crate) fn stop(&self, reason: String) {
        self.stop_reason.send_modify(|current| *current = current.take().or(Some(reason)));
    }

    /// Fails this node's quorum because `node` is its only voter, and `evidence` shows that the cluster has another.
    pub(crate) fn stop_as_second_quorum(&self, node: NodeId, evidence: &str) {
        self.stop(format!(
            "node {node} was formatted as the only voter of a new quorum (--standalone), but {evidence}; a second quorum \
             would split the cluster. Move __cluster_metadata-0 and meta.properties out of this node's metadata log \
             directory, format it with --no-initial-controllers --ignore-formatted, start it, and run \
             `kastle quorum replace {node}` (or `add`, if it was never a voter)"
        ));
    }

    /// Fails this node's quorum because `evidence` shows that the cluster uses the result of another recovery.
    /// `has_led` is whether clients may have written under this node's result.
    pub(crate) fn stop_as_second_recovery(&self, node: NodeId, evidence: &str, has_led: bool) {
        let again = "stop every node, and run `kastle quorum recover` once more, on one machine, with every node as a source";
        let advice = match has_led {
            true => format!("Both quorums may have accepted records, so delete nothing: {again}"),
            false => format!(
                "If the other recovery had this node as a source, move __cluster_metadata-0 out of this node's metadata \
                 log directory, start it, and run `kastle quorum add {node}`. Otherwise {again}"
            ),
        };
        self.stop(format!(
            "node {node} has the result of one `kastle quorum recover`, but {evidence} from another; a second quorum \
             would split the cluster. {advice}"
        ));
    }

    /// Returns the reason once this voter must stop.
    pub(crate) async fn stopped(&self) -> String {
        let mut reason = self.stop_reason.subscribe();
        let reason = reason.wait_for(Option::is_some).await.expect("self owns the sender");
        reason.clone().unwrap_or_default()
    }

    /// Returns the limits that apply while catching up, once they are known.
    pub(crate) fn limits(&self) -> Option<CatchUpLimits> {
        match *self.lock() {
            State::CatchingUp(limits) => Some(limits),
            State::Complete | State::Surveying => None,
        }
    }
}
