//! Keeps a voter whose volume was rolled back from electing a lagging voter. Performs no IO.
//!
//! Such a log looks intact, but the other voters have every committed entry that it lacks. So a voter supports no
//! candidate, not even itself, whose log is shorter than one that a running voter first reported to this process. Once its
//! own log is that long, Raft's rule is stricter, so a failover is not affected.
//!
//! Voters that start together do not listen at the same instant, so each has one election timeout to respond.

use std::collections::BTreeMap;
use std::time::Duration;

use model::NodeId;
use tokio::time::Instant;

use crate::raft::types::LogId;

/// Election timeouts without a response after which a voter is considered down.
const SILENT_TIMEOUTS_MAX: u32 = 2;
/// Election timeouts for which votes are withheld. The voter with the longest log may be unable to win.
const WITHHELD_TIMEOUTS_MAX: u32 = 10;
/// Election timeouts after the start in which the other voters may be starting too.
const STARTING_TIMEOUTS_MAX: u32 = 10;
/// Probes per election timeout while a voter may be starting.
const STARTING_PROBES: u32 = 10;

/// The log ends that the other voters have reported (`transport::keepalive`).
pub(crate) struct RollbackGuard {
    election_timeout: Duration,
    started_at: Instant,
    withheld_since: Option<Instant>,
    voters: BTreeMap<NodeId, ProbedVoter>,
}

#[derive(Default)]
struct ProbedVoter {
    has_responded: bool,
    has_reported: bool,
    /// The lowest log end that it has reported.
    last: Option<LogId>,
    /// `None` if the latest probe failed.
    responded_at: Option<Instant>,
}

impl RollbackGuard {
    pub(crate) fn new(election_timeout: Duration, now: Instant) -> Self {
        Self { election_timeout, started_at: now, withheld_since: None, voters: BTreeMap::new() }
    }

    /// Sets the other voters.
    pub(crate) fn set_voters(&mut self, voters: impl Iterator<Item = NodeId>) {
        let mut known = std::mem::take(&mut self.voters);
        self.voters = voters.map(|node| (node, known.remove(&node).unwrap_or_default())).collect();
    }

    pub(crate) fn record_response(&mut self, node: NodeId, last: Option<LogId>, now: Instant) {
        let voter = self.voters.entry(node).or_default();
        let last = if voter.has_reported { voter.last.min(last) } else { last };
        *voter = ProbedVoter { has_responded: true, has_reported: true, last, responded_at: Some(now) };
    }

    pub(crate) fn record_failure(&mut self, node: NodeId) {
        self.voters.entry(node).or_default().responded_at = None;
    }

    /// Records the response of a voter that cannot be elected.
    pub(crate) fn record_ineligible(&mut self, node: NodeId) {
        let voter = self.voters.entry(node).or_default();
        (voter.has_responded, voter.responded_at) = (true, None);
    }

    pub(crate) fn probe_interval(&self, now: Instant) -> Duration {
        let is_starting = now < self.started_at + self.election_timeout * STARTING_TIMEOUTS_MAX
            && self.voters.values().any(|voter| !voter.has_reported);
        if is_starting { self.election_timeout / STARTING_PROBES } else { self.election_timeout }
    }

    /// Whether this voter may support a candidate whose log ends with `last`.
    pub(crate) fn allows(&mut self, last: Option<LogId>, now: Instant) -> bool {
        let timeout = self.election_timeout;
        if now < self.started_at + timeout && self.voters.values().any(|voter| !voter.has_responded) {
            return false;
        }
        let is_ahead = |voter: &ProbedVoter| {
            voter.last > last && voter.responded_at.is_some_and(|at| now < at + timeout * SILENT_TIMEOUTS_MAX)
        };
        !self.voters.values().any(is_ahead)
            || now >= *self.withheld_since.get_or_insert(now) + timeout * WITHHELD_TIMEOUTS_MAX
    }
}

#[cfg(test)]
mod tests {
    use model::LeaderEpoch;

    use super::*;
    use crate::raft::types::log_id;

    #[test]
    fn withholds_votes_only_for_a_running_voter_and_a_limited_time() {
        let (start, node) = (Instant::now(), NodeId::new(2));
        let at = |seconds| start + Duration::from_secs(seconds);
        let end = |index| Some(log_id(LeaderEpoch::new(1), index));
        let mut guard = RollbackGuard::new(Duration::from_secs(1), start);
        guard.set_voters([node].into_iter());
        guard.record_failure(node);
        assert!(!guard.allows(end(4), at(0)) && guard.allows(end(4), at(1)));
        guard.record_response(node, end(5), at(1));
        guard.record_response(node, end(9), at(2));
        assert!(!guard.allows(end(4), at(2)) && guard.allows(end(5), at(2)) && guard.allows(end(4), at(4)));
        guard.record_response(node, end(9), at(5));
        guard.record_failure(node);
        assert!(guard.allows(end(4), at(5)));
        guard.record_response(node, end(9), at(11));
        assert!(!guard.allows(end(4), at(11)) && guard.allows(end(4), at(12)));
    }
}
