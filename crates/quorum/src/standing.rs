//! Whether this voter may vote: one without a log of its own has to learn first what it may have known.
//!
//! A voter acknowledges entries and votes, and both count for as long as its disk does. When it starts
//! and its log holds nothing of any leader, either its cluster is new or its disk is, and nothing on the
//! disk can tell which. So it asks the others, and takes no part until they have answered (`survey`):
//!
//! | the others say | so this voter |
//! |---|---|
//! | all of them: no log holds anything of a leader | is one of a new cluster's, and votes |
//! | enough of them, with their leader | follows that leader, and votes once it has all that the leader had |
//! | all of them, and too few have their logs to elect a leader | votes only for who has the longest log that is left |
//! | anything less | goes on asking |
//!
//! Who the others are is what they say of it, where voters changed since this one was formatted.
//!
//! `storage format --new-cluster` is an operator's word that the first line holds: then a majority is
//! enough for the first election. `catching-up` beside the log (`mark`) stands for as long as the log is
//! not whole again, so that a restart in between does not pass half a log off as all of it.
//!
//! What leaders count of such a voter needs no care of theirs. An entry that it acknowledged before is one
//! that it will have again before it votes, and what it acknowledges now is on its new disk.

mod mark;
mod survey;

use std::sync::{Mutex, MutexGuard};

pub(crate) use mark::Mark;
use model::{LeaderEpoch, Mutant, NodeId};
pub(crate) use survey::{Answer, Finding, Limits, conclude_for, has_history};
use tokio::sync::watch;

use crate::raft::types::LogId;

/// What this voter may do now.
pub(crate) struct Standing {
    state: Mutex<State>,
    /// Set when this voter must stop.
    stop_reason: watch::Sender<Option<String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Its log has all that it ever acknowledged.
    Whole,
    /// It does not know yet what it may lack.
    Asking,
    /// It knows, and gets it from a leader.
    Following(Limits),
}

impl Standing {
    /// Of a voter whose log is whole, or is not known to be.
    pub(crate) fn new(is_whole: bool) -> Self {
        let state = Mutex::new(if is_whole { State::Whole } else { State::Asking });
        Self { state, stop_reason: watch::Sender::default() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder of this lock panics")
    }

    /// Whether it may do all that a voter does.
    pub(crate) fn is_whole(&self) -> bool {
        *self.lock() == State::Whole || Mutant::WipedVoterVotes.is_planted()
    }

    /// Whether it may follow a leader of `epoch`. One that was deposed would count on entries that
    /// contradict what this voter acknowledged before.
    pub(crate) fn may_follow(&self, epoch: LeaderEpoch) -> bool {
        let limits = match *self.lock() {
            State::Whole => return true,
            State::Asking => None,
            State::Following(limits) => Some(limits),
        };
        limits.is_some_and(|limits| limits.epoch <= epoch) || Mutant::WipedVoterVotes.is_planted()
    }

    /// Whether it may vote in `epoch` for a candidate whose log ends with `last`.
    pub(crate) fn may_vote(&self, epoch: LeaderEpoch, last: Option<LogId>) -> bool {
        let may = match *self.lock() {
            State::Whole => true,
            State::Asking => false,
            State::Following(limits) => limits.votes && limits.epoch < epoch && limits.least <= last,
        };
        may || Mutant::WipedVoterVotes.is_planted()
    }

    /// It knows what it may lack.
    pub(crate) fn follow(&self, limits: Limits) {
        *self.lock() = State::Following(limits);
    }

    /// It lacks nothing any more.
    pub(crate) fn complete(&self) {
        *self.lock() = State::Whole;
    }

    /// Fails this node's quorum.
    pub(crate) fn stop(&self, reason: String) {
        self.stop_reason.send_modify(|known| *known = known.take().or(Some(reason)));
    }

    /// Fails this node's quorum because `node` is its only voter, and `evidence` shows that the cluster has another.
    pub(crate) fn stop_as_second_quorum(&self, node: NodeId, evidence: &str) {
        self.stop(format!(
            "node {node} was formatted as the only voter of a new quorum (--standalone), but {evidence}; a second quorum \
             would split the cluster. Empty this node's metadata log directory, format it with --no-initial-controllers, \
             start it, and run `kastle quorum replace {node}` (or `add`, if it was never a voter)"
        ));
    }

    /// Returns the reason once this voter must stop.
    pub(crate) async fn stopped(&self) -> String {
        let mut reason = self.stop_reason.subscribe();
        let reason = reason.wait_for(Option::is_some).await.expect("self owns the sender");
        reason.clone().unwrap_or_default()
    }

    /// What it keeps to until its log is whole, once it knows.
    pub(crate) fn limits(&self) -> Option<Limits> {
        match *self.lock() {
            State::Following(limits) => Some(limits),
            State::Whole | State::Asking => None,
        }
    }
}
