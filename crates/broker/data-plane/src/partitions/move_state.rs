//! One replica's part in a reassignment, or in the copy for a replaced disk.
//!
//! - A leader sends only verified segments to a follower that copies the whole log. Other followers never wait.
//! - A remaining ISR member verifies and syncs its log, and reports that. The controller then removes the old replicas.
//!   It reports nothing while it is known to differ from one of them.
//!
//! One verification serves both purposes, and is valid for one reassignment.

use std::time::Duration;

use apply_plan::role::{Reassignment, RolePlan};
use model::{Millis, NodeId, Offset, PartitionEpoch};
use tokio_util::sync::CancellationToken;

/// The age of the oldest unsynced record with which a copy may join the ISR. With none, it would never catch up under load.
const UNSYNCED_MAX: Duration = Duration::from_secs(1);
/// The duration from which a verification is reported.
const REPORTED_AFTER: Duration = Duration::from_secs(30);

/// The state of a replica while its partition is reassigned or copied.
#[derive(Default)]
pub struct MoveState {
    /// The running or completed verification.
    pub verification: Option<MoveVerification>,
    reassignment: Option<Reassignment>,
    awaited_in: Option<PartitionEpoch>,
    /// The followers outside the ISR that copy this leader's whole log.
    targets: Vec<NodeId>,
    /// Whether this replica is being added, and is outside the ISR.
    is_joining: bool,
    has_synced: bool,
}

/// The progress of a verification. Dropping it cancels the work.
pub struct MoveVerification {
    /// The first offset without a result, or `None` after the last segment.
    pub next: Option<Offset>,
    /// Whether the log is also synced.
    pub is_done: bool,
    /// The error of the last attempt.
    pub error: Option<String>,
    started_at: Millis,
    canceled: CancellationToken,
}

impl Drop for MoveVerification {
    fn drop(&mut self) {
        self.canceled.cancel();
    }
}

impl MoveState {
    /// Follows a change of the partition on broker `node`.
    pub fn assign(&mut self, node: NodeId, plan: &RolePlan<'_>) {
        if self.reassignment != plan.reassignment {
            self.reassignment.clone_from(&plan.reassignment);
            (self.verification, self.has_synced) = (None, false);
        }
        let assignment = &plan.assignment;
        let is_leader = assignment.leader == Some(node);
        self.targets
            .retain(|it| is_leader && assignment.replicas.contains(it) && !assignment.isr.contains(it));
        self.is_joining = self.is_adding(node) && !plan.is_in_isr;
        self.awaited_in = plan.awaited_in;
    }

    /// Whether the reassignment and all copies have ended.
    pub fn has_ended(&self) -> bool {
        self.reassignment.is_none() && self.targets.is_empty()
    }

    /// Whether the reassignment adds a replica on `node`.
    pub fn is_adding(&self, node: NodeId) -> bool {
        self.reassignment.as_ref().is_some_and(|it| it.adding.contains(&node))
    }

    /// Returns the replicas that the reassignment removes, if the one on `node` remains.
    pub fn replaced_by(&self, node: NodeId) -> Vec<NodeId> {
        let reassignment = self.reassignment.as_ref().filter(|it| !it.removing.contains(&node));
        reassignment.map(|it| it.removing.clone()).unwrap_or_default()
    }

    /// Records that `follower` copies the whole log. Returns whether that is new.
    pub fn add_target(&mut self, follower: NodeId) -> bool {
        if self.targets.contains(&follower) {
            return false;
        }
        self.targets.push(follower);
        if !self.is_adding(follower) {
            self.verification.take_if(|it| it.is_done);
        }
        true
    }

    /// Returns the offset from which `follower` must wait for the verification.
    pub fn read_limit(&self, follower: NodeId) -> Option<Offset> {
        self.verification.as_ref()?.next.filter(|_| self.targets.contains(&follower))
    }

    /// Begins a verification if one is due, and returns the token that cancels it.
    pub fn begin_verification(&mut self, now: Millis) -> Option<CancellationToken> {
        if self.verification.is_some() || (self.awaited_in.is_none() && self.targets.is_empty()) {
            return None;
        }
        let canceled = CancellationToken::new();
        self.verification = Some(MoveVerification {
            next: Some(Offset::ZERO),
            is_done: false,
            error: None,
            started_at: now,
            canceled: canceled.clone(),
        });
        Some(canceled)
    }

    /// Returns the partition epoch with which to report the completed verification.
    pub fn verified_in(&self) -> Option<PartitionEpoch> {
        self.awaited_in.filter(|_| self.verification.as_ref().is_some_and(|it| it.is_done))
    }

    /// Whether a new replica that has caught up has records to sync before its next fetch, which makes it join the ISR.
    pub fn takes_sync(&mut self, now: Millis, dirty_since: Option<Millis>) -> bool {
        self.is_joining
            && (!std::mem::replace(&mut self.has_synced, true)
                || dirty_since.is_some_and(|since| now.since(since) > UNSYNCED_MAX))
    }

    /// Whether damage of the replica on `node`, which is this one, delays the move.
    pub fn depends_on(&self, node: NodeId) -> bool {
        let remains = |it: &Reassignment| !it.removing.is_empty() && !it.removing.contains(&node);
        !self.targets.is_empty() || self.reassignment.as_ref().is_some_and(remains)
    }

    /// Describes a verification that fails or takes long.
    pub fn describe_wait(&self, now: Millis) -> Option<String> {
        let running = self.verification.as_ref().filter(|it| !it.is_done)?;
        match (&running.error, running.next) {
            (Some(error), _) => Some(error.clone()),
            _ if now.since(running.started_at) < REPORTED_AFTER => None,
            (None, Some(next)) => Some(format!("the verification has reached offset {next}")),
            (None, None) => Some("the log is being synced".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_target_waits_and_a_later_one_gets_another_verification() {
        let (mut state, [first, second]) = (MoveState::default(), [2, 3].map(NodeId::new));
        assert!(state.begin_verification(Millis::default()).is_none());
        assert!(state.add_target(first));
        let token = state.begin_verification(Millis::default()).expect("it is due");
        assert_eq!([first, second].map(|it| state.read_limit(it)), [Some(Offset::ZERO), None]);
        state.verification.as_mut().expect("it runs").is_done = true;
        assert!(!state.add_target(first) && !token.is_cancelled());
        assert!(state.add_target(second) && token.is_cancelled());
        assert!(state.begin_verification(Millis::default()).is_some());
    }
}
