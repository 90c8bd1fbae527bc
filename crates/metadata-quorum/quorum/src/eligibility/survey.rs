//! Evaluates the survey of a voter that has no log. Performs no IO.
//!
//! Every leader is elected, and every entry committed, by a majority. A subset of the other voters is
//! *enough* if it overlaps every majority that includes this voter: together they know of every leader that
//! this voter may have followed. Any entry that it acknowledged is then in the current leader's log, or was
//! never committed.
//!
//! All responses come from one round that began after this voter started, so they reflect all its earlier
//! actions.
//!
//! The voter set can change. The latest set in the longest log applies, and so does the previous set while
//! the latest may be uncommitted. A conclusion that holds for both holds for any leader.

use std::collections::{BTreeMap, BTreeSet};

use model::{LeaderEpoch, NodeId};

use crate::raft::types::{LogId, epoch_of};

/// The state that another voter reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReportedVoterState {
    /// The highest epoch that the voter has seen.
    pub(crate) epoch: LeaderEpoch,
    /// Whether it is the leader of that epoch.
    pub(crate) is_leader: bool,
    /// The last entry of its log.
    pub(crate) last: Option<LogId>,
    /// Whether it is also recovering its log.
    pub(crate) catching_up: bool,
}

/// The restrictions on a voter while it catches up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CatchUpLimits {
    /// The voter follows no leader of an earlier epoch, and votes only in later epochs.
    pub(crate) epoch: LeaderEpoch,
    /// A log that ends here or later has every entry that the voter may have acknowledged.
    pub(crate) min_last_entry: Option<LogId>,
    /// Whether its vote is needed, because too few other voters have their logs.
    pub(crate) must_vote: bool,
    /// Whether a majority lost its logs, and with them any entries that only that majority had.
    pub(crate) is_loss: bool,
    /// Whether a voter did not respond. That voter may hold an earlier vote of this one.
    pub(crate) is_partial: bool,
}

/// The conclusion from one round of responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SurveyOutcome {
    /// Too few voters responded.
    TooFew,
    /// The cluster is new. An election may already have started in `epoch`.
    New { epoch: LeaderEpoch },
    /// The cluster has a history that this voter must replicate.
    Existing(CatchUpLimits),
}

/// Evaluates `responses` for a voter whose log ends with `mine`. Each of `sets` may be in effect, and
/// excludes this voter. A voter that is no longer in a set still counts itself, which only makes it wait for
/// more responses.
pub(crate) fn evaluate_survey(
    sets: &[BTreeSet<NodeId>],
    mine: Option<LogId>,
    responses: &BTreeMap<NodeId, ReportedVoterState>,
) -> SurveyOutcome {
    let concluded = sets.iter().map(|others| {
        // A former voter reports that this is the only voter, so no node can vouch for its lost log.
        if others.is_empty() {
            return SurveyOutcome::TooFew;
        }
        let received = responses.iter().filter(|(id, _)| others.contains(id)).map(|(_, response)| *response);
        evaluate_set(others.len() + 1, mine, &received.collect::<Vec<_>>())
    });
    concluded.reduce(SurveyOutcome::and).unwrap_or(SurveyOutcome::TooFew)
}

impl SurveyOutcome {
    /// Combines two outcomes that must both hold.
    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Existing(one), Self::Existing(other)) => Self::Existing(CatchUpLimits {
                epoch: one.epoch.max(other.epoch),
                min_last_entry: one.min_last_entry.max(other.min_last_entry),
                must_vote: one.must_vote || other.must_vote,
                is_loss: one.is_loss || other.is_loss,
                is_partial: one.is_partial || other.is_partial,
            }),
            (Self::New { epoch }, Self::New { epoch: other }) => Self::New { epoch: epoch.max(other) },
            _ => Self::TooFew,
        }
    }
}

/// Evaluates `responses` for one set of `voters` voters, including this one, whose log ends with `mine`.
fn evaluate_set(voters: usize, mine: Option<LogId>, responses: &[ReportedVoterState]) -> SurveyOutcome {
    let majority = voters / 2 + 1;
    let enough = voters - majority + 1;
    let epoch = responses.iter().map(|response| response.epoch).max().unwrap_or(LeaderEpoch::new(0));
    let complete = responses.iter().filter(|response| !response.catching_up).count();
    if responses.len() + 1 == voters {
        let min_last_entry = responses.iter().map(|response| response.last).chain([mine]).max().flatten();
        if !has_history(min_last_entry) {
            return SurveyOutcome::New { epoch };
        }
        let (must_vote, is_loss) = (complete < majority, voters - complete >= majority);
        return SurveyOutcome::Existing(CatchUpLimits {
            epoch,
            min_last_entry,
            must_vote,
            is_loss,
            is_partial: false,
        });
    }
    let leader = responses.iter().find(|response| response.is_leader && response.epoch == epoch);
    match leader.filter(|leader| complete >= enough && has_history(leader.last)) {
        Some(leader) => {
            let min_last_entry = leader.last;
            SurveyOutcome::Existing(CatchUpLimits {
                epoch,
                min_last_entry,
                must_vote: false,
                is_loss: false,
                is_partial: true,
            })
        }
        None => SurveyOutcome::TooFew,
    }
}

/// Whether a log that ends with `last` has more than the initial voter entry, which every voter writes
/// itself: entries from a leader, or a migrated state.
pub(crate) fn has_history(last: Option<LogId>) -> bool {
    last.is_some_and(|last| epoch_of(&last) > LeaderEpoch::new(0) || last.index() > 0)
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, NodeId};

    use super::{ReportedVoterState, SurveyOutcome, evaluate_set, evaluate_survey};
    use crate::raft::types::{LogId, log_id};

    /// `3.7` is entry 7 of epoch 3, `-` an empty log.
    fn log(text: &str) -> Option<LogId> {
        let (epoch, index) = text.split_once('.')?;
        let epoch = LeaderEpoch::new(epoch.parse().expect("a number"));
        Some(log_id(epoch, index.parse().expect("a number")))
    }

    /// Parses a role (`leader`, `voter` or `wiped`), an epoch and a log end.
    fn response(text: &str) -> ReportedVoterState {
        let [role, epoch, last] = text.split(' ').collect::<Vec<_>>()[..] else { panic!("{text}") };
        let epoch = LeaderEpoch::new(epoch.parse().expect("a number"));
        ReportedVoterState {
            epoch,
            is_leader: role == "leader",
            last: log(last),
            catching_up: role == "wiped",
        }
    }

    fn check(voters: usize, mine: &str, responses: &[&str], outcome: &str) {
        let responses: Vec<ReportedVoterState> = responses.iter().copied().map(response).collect();
        let text = match evaluate_set(voters, log(mine), &responses) {
            SurveyOutcome::TooFew => "goes on asking".to_owned(),
            SurveyOutcome::New { epoch } => format!("new after epoch {epoch}"),
            SurveyOutcome::Existing(limits) => {
                let min_last_entry = limits
                    .min_last_entry
                    .map_or_else(|| "-".to_owned(), |min_last_entry| min_last_entry.to_string());
                let must_vote = if limits.must_vote { ", votes" } else { "" };
                let partial = if limits.is_partial { ", partial" } else { "" };
                let loss = if limits.is_loss { ", with a loss" } else { "" };
                format!("epoch {} up to {min_last_entry}{must_vote}{partial}{loss}", limits.epoch)
            }
        };
        assert_eq!(text, outcome, "{mine} of {voters}: {responses:?}");
    }

    #[test]
    fn cluster_is_new_only_if_every_voter_is_empty() {
        check(1, "-", &[], "new after epoch 0");
        check(3, "-", &["wiped 0 -", "wiped 0 -"], "new after epoch 0");
        check(3, "0.0", &["voter 1 0.0", "wiped 0 -"], "new after epoch 1");
        check(3, "-", &["wiped 0 -"], "goes on asking");
        check(3, "-", &["voter 0 0.0"], "goes on asking");
        check(5, "-", &["wiped 0 -", "wiped 0 -", "voter 0 0.0"], "goes on asking");
        // Migrated records that have not had a leader yet.
        check(3, "-", &["voter 0 0.900", "voter 0 0.900"], "epoch 0 up to 0.900");
    }

    #[test]
    fn voter_with_lost_log_catches_up_without_voting() {
        check(3, "-", &["leader 4 4.90", "voter 4 4.88"], "epoch 4 up to 4.90");
        check(3, "3.20", &["leader 4 4.90", "voter 4 4.88"], "epoch 4 up to 4.90");
        check(3, "-", &["voter 5 4.90", "voter 4 4.88"], "epoch 5 up to 4.90");
    }

    /// The responding voter may lack entries that this voter acknowledged together with the unresponsive one.
    #[test]
    fn one_of_three_that_lost_its_log_waits_for_both_others() {
        check(3, "-", &["leader 4 4.90"], "goes on asking");
        check(3, "-", &["voter 4 4.88"], "goes on asking");
        check(3, "-", &["wiped 0 -"], "goes on asking");
    }

    #[test]
    fn two_voters_with_lost_logs_vote_only_for_the_third() {
        check(3, "-", &["voter 4 4.90", "wiped 0 -"], "epoch 4 up to 4.90, votes, with a loss");
        check(3, "4.7", &["voter 4 4.90", "wiped 4 4.80"], "epoch 4 up to 4.90, votes, with a loss");
        // The third voter lost its log too: the longest partial log wins.
        check(3, "4.70", &["wiped 0 -", "wiped 4 4.60"], "epoch 4 up to 4.70, votes, with a loss");
    }

    #[test]
    fn one_of_five_may_be_unresponsive_if_the_leader_responds() {
        let others = ["leader 4 4.90", "voter 4 4.88", "voter 3 3.10"];
        check(5, "-", &others, "epoch 4 up to 4.90, partial");
        check(5, "-", &others[1..], "goes on asking");
        check(5, "-", &["leader 4 4.90", "voter 4 4.88", "wiped 0 -"], "goes on asking");
        // A deposed leader that does not know it yet.
        check(5, "-", &["leader 4 4.90", "voter 5 5.91", "voter 5 4.90"], "goes on asking");
        check(5, "-", &["leader 4 4.90", "voter 4 4.88", "wiped 0 -", "voter 4 4.90"], "epoch 4 up to 4.90");
    }

    #[test]
    fn recovering_voter_votes_if_the_majority_needs_it() {
        check(2, "-", &["voter 4 4.90"], "epoch 4 up to 4.90, votes");
        check(4, "-", &["voter 4 4.90", "voter 4 4.80", "wiped 0 -"], "epoch 4 up to 4.90, votes");
        check(4, "-", &["leader 4 4.90", "voter 4 4.80", "voter 4 4.80"], "epoch 4 up to 4.90");
    }

    /// Node 3 runs the survey, so each set excludes it.
    #[test]
    fn uncommitted_change_needs_enough_responses_from_both_sets() {
        let concluded = |sets: &[&[i32]], responses: &[(i32, &str)]| {
            let sets: Vec<_> =
                sets.iter().map(|set| set.iter().copied().map(NodeId::new).collect()).collect();
            let responses = responses.iter().map(|(id, text)| (NodeId::new(*id), response(text))).collect();
            match evaluate_survey(&sets, None, &responses) {
                SurveyOutcome::Existing(limits) => Some(limits.epoch.get()),
                SurveyOutcome::TooFew | SurveyOutcome::New { .. } => None,
            }
        };
        // Leader 1 has added 4, which is not committed; 2 may lead a later epoch with what 3 had acknowledged.
        let received = [(1, "leader 5 5.9"), (4, "voter 5 5.9")];
        assert_eq!(concluded(&[&[1, 2, 4]], &received), Some(5), "enough of four");
        assert_eq!(concluded(&[&[1, 2], &[1, 2, 4]], &received), None, "and not of the three before");
        let received = [(1, "leader 5 5.9"), (2, "voter 6 6.1"), (4, "voter 5 5.9")];
        assert_eq!(concluded(&[&[1, 2], &[1, 2, 4]], &received), Some(6));
    }
}
