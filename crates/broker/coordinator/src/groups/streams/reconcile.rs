//! Reconciles a member with its target tasks, one step at a time: first revoke, then assign released tasks.
//!
//! The states are those of a consumer ([`crate::groups::consumer::reconcile`]), but tasks have roles. A task
//! is active on one member of the group, and within a process only one member may hold it in any role,
//! because they share its state directory. A standby or warm-up task that changes its role on the same member
//! is converted without being revoked.
//!
//! A step is a pure function of the stored state and the tasks that the member reports as owned.

use std::collections::BTreeSet;

use crate::groups::error::GroupError;
use crate::groups::streams::member::{StreamsAssignment, StreamsMemberState};
use crate::groups::streams::task::{TaskId, TaskRole, TasksByRole};

/// The input of one reconciliation step.
pub(crate) struct TaskReconciliation<'a> {
    /// The member's current assignment.
    pub current: &'a StreamsAssignment,
    /// The epoch of the target assignment, and the member's part of it.
    pub target_epoch: i32,
    pub target: &'a TasksByRole,
    /// The tasks that the member reports as owned, or `None` if the heartbeat omits them.
    pub reported: Option<&'a TasksByRole>,
}

impl TaskReconciliation<'_> {
    /// Returns the member's next assignment. `is_owned` reports whether other members prevent it from holding
    /// a task in a role.
    pub fn next_assignment(
        &self,
        is_owned: impl Fn(TaskRole, &TaskId) -> bool,
    ) -> Result<StreamsAssignment, GroupError> {
        let current = self.current;
        match current.state {
            StreamsMemberState::Stable if current.epoch == self.target_epoch => Ok(current.clone()),
            StreamsMemberState::Stable | StreamsMemberState::UnreleasedTasks => {
                Ok(self.move_to_target(current.epoch, is_owned))
            }
            StreamsMemberState::UnrevokedTasks if self.may_own_any(&current.revoking) => Ok(current.clone()),
            StreamsMemberState::UnrevokedTasks => Ok(self.move_to_target(current.epoch + 1, is_owned)),
            StreamsMemberState::Unknown(_) if self.reported.is_some_and(TasksByRole::is_empty) => {
                Ok(self.move_to_target(self.target_epoch, is_owned))
            }
            StreamsMemberState::Unknown(_) => Err(GroupError::UnknownTaskState),
        }
    }

    /// Whether the member may still own any of these tasks. A member that reports nothing may.
    fn may_own_any(&self, tasks: &TasksByRole) -> bool {
        self.reported.is_none_or(|reported| reported.intersects(tasks))
    }

    /// Moves toward the target. `epoch` is the member's epoch if it has more tasks to revoke.
    fn move_to_target(&self, epoch: i32, is_owned: impl Fn(TaskRole, &TaskId) -> bool) -> StreamsAssignment {
        let previous = &self.current.assigned;
        let (mut kept, mut revoking, mut new) =
            (TasksByRole::default(), TasksByRole::default(), TasksByRole::default());
        let mut has_unreleased = false;
        for role in TaskRole::ALL {
            let (held, target) = (previous.get(role), self.target.get(role));
            kept.get_mut(role).extend(held.intersection(target).cloned());
            revoking.get_mut(role).extend(held.difference(target).cloned());
            let (blocked, free): (BTreeSet<TaskId>, _) =
                target.difference(held).cloned().partition(|task| is_owned(role, task));
            has_unreleased |= !blocked.is_empty();
            *new.get_mut(role) = free;
        }
        self.change_roles(&mut kept, &mut revoking, &mut new);
        let has_to_revoke = !revoking.is_empty() && self.may_own_any(&revoking);
        self.keep_until_active(&mut kept, if has_to_revoke { None } else { Some(new.get(TaskRole::Active)) });
        let (state, epoch) = match (has_to_revoke, has_unreleased) {
            (true, _) => (StreamsMemberState::UnrevokedTasks, epoch),
            (false, true) => (StreamsMemberState::UnreleasedTasks, self.target_epoch),
            (false, false) => (StreamsMemberState::Stable, self.target_epoch),
        };
        if has_to_revoke {
            return self.build_assignment(epoch, state, kept, revoking);
        }
        for role in TaskRole::ALL {
            kept.get_mut(role).append(new.get_mut(role));
        }
        self.build_assignment(epoch, state, kept, TasksByRole::default())
    }

    /// Converts tasks that only change their role on this member, so that they are neither revoked nor waited
    /// for.
    fn change_roles(&self, kept: &mut TasksByRole, revoking: &mut TasksByRole, new: &mut TasksByRole) {
        let previous = &self.current.assigned;
        let convert = |from: TaskRole, to: TaskRole, kept: &mut TasksByRole, new: &mut TasksByRole| {
            let converted: BTreeSet<TaskId> = previous.get(from).intersection(new.get(to)).cloned().collect();
            new.get_mut(to).retain(|task| !converted.contains(task));
            kept.get_mut(to).extend(converted.iter().cloned());
            converted
        };
        // The member already has an active task's state, so it becomes the standby while it revokes the task.
        convert(TaskRole::Active, TaskRole::Standby, kept, new);
        for (from, to) in [(TaskRole::Standby, TaskRole::Warmup), (TaskRole::Warmup, TaskRole::Standby)] {
            let converted = convert(from, to, kept, new);
            revoking.get_mut(from).retain(|task| !converted.contains(task));
        }
        for role in [TaskRole::Standby, TaskRole::Warmup] {
            revoking.get_mut(role).retain(|task| !self.target.get(TaskRole::Active).contains(task));
        }
    }

    /// Keeps the standby or warm-up of a future active task until it is activated. `activated` has the tasks
    /// that become active in this step.
    fn keep_until_active(&self, kept: &mut TasksByRole, activated: Option<&BTreeSet<TaskId>>) {
        for role in [TaskRole::Standby, TaskRole::Warmup] {
            let future_active =
                self.current.assigned.get(role).intersection(self.target.get(TaskRole::Active));
            let not_yet_active =
                future_active.filter(|task| activated.is_none_or(|activated| !activated.contains(*task)));
            kept.get_mut(role).extend(not_yet_active.cloned());
        }
    }

    fn build_assignment(
        &self,
        epoch: i32,
        state: StreamsMemberState,
        assigned: TasksByRole,
        revoking: TasksByRole,
    ) -> StreamsAssignment {
        let active = assigned.get(TaskRole::Active).iter().chain(revoking.get(TaskRole::Active));
        let since = |task: &TaskId| self.current.active_since.get(task).copied().unwrap_or(self.target_epoch);
        let since = active.map(|task| (task.clone(), since(task))).collect();
        StreamsAssignment {
            epoch,
            previous_epoch: self.current.epoch,
            state,
            assigned,
            revoking,
            active_since: since,
        }
    }
}
