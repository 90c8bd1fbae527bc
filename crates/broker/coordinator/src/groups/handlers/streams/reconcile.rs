//! Reconciles a streams group member with its target assignment, one step per heartbeat.

use std::sync::Arc;

use crate::groups::consumer::MemberId;
use crate::groups::error::GroupError;
use crate::groups::handlers::streams::context::HeartbeatContext;
use crate::groups::handlers::streams::target::AssignmentDelay;
use crate::groups::handlers::streams::{records, timers};
use crate::groups::operation::Operation;
use crate::groups::streams::LiveStreamsGroup;
use crate::groups::streams::member::StreamsAssignment;
use crate::groups::streams::reconcile::TaskReconciliation;
use crate::groups::streams::task::{TaskId, TaskRole};

/// Reconciles a member by one step. During the initial rebalance delay, its target is empty.
pub(crate) fn reconcile_member(
    op: &mut Operation<'_>,
    live: &mut LiveStreamsGroup,
    request: &HeartbeatContext<'_>,
    delay: Option<AssignmentDelay>,
) -> Result<Arc<StreamsAssignment>, GroupError> {
    let (id, member) = (&request.group, &request.member);
    let group = op.streams_group(id);
    let current = group.current(member);
    let target_epoch = group.target_epoch();
    if current.is_reconciled_to(target_epoch) {
        return Ok(current);
    }
    let target = group
        .target_of(member)
        .filter(|_| delay != Some(AssignmentDelay::Initial))
        .cloned()
        .unwrap_or_default();
    let process = |id: &MemberId| group.member(id).map(|member| member.process_id.as_str());
    let member_process = process(member);
    let is_owned = |role: TaskRole, task: &TaskId| {
        let mut others = group.holders(task).filter(|(_, id)| *id != member);
        others.any(|(held_role, id)| {
            (role, held_role) == (TaskRole::Active, TaskRole::Active) || process(id) == member_process
        })
    };
    let step = TaskReconciliation {
        current: &current,
        target_epoch,
        target: &target,
        reported: request.reported.as_ref(),
    };
    let next = step.next_assignment(is_owned)?;
    if next == *current {
        return Ok(current);
    }
    records::write_current(op, id, member, &next);
    live.group = op.streams_group(id);
    timers::update_revocation_timer(op, id, live, member);
    Ok(live.group.current(member))
}
