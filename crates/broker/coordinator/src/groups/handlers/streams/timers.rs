//! The session, revocation and initial delay timers of a streams group, and its heartbeat interval.
//!
//! Timers are soft state. After a failover, the new coordinator starts a new session for every member.

use std::sync::Arc;
use std::time::Duration;

use model::{Bounded, Millis};
use wire::messages::text;

use crate::groups::consumer::MemberId;
use crate::groups::handlers::consumer::target::group_duration;
use crate::groups::handlers::consumer::timers::short_interval;
use crate::groups::handlers::streams::{leave, target};
use crate::groups::operation::Operation;
use crate::groups::streams::member::{StreamsAssignment, StreamsMemberState};
use crate::groups::streams::topics::StreamsStatus;
use crate::groups::streams::{LiveStreamsGroup, StreamsGroup};
use crate::groups::timer::TimerKey;

/// Restarts a member's session timer.
pub(crate) fn reset_session_timer(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    live: &mut LiveStreamsGroup,
    member: &MemberId,
) {
    let timeout = op.settings.streams.session_timeout;
    let timeout = group_duration(op, id, "streams.session.timeout.ms", timeout);
    let mut timers = live.timers.get(member).copied().unwrap_or_default();
    let key = || TimerKey::Session(id.clone(), text(member));
    timers.session.set(op.now.clock.after(timeout), &mut op.state.timers, key);
    live.timers.insert(member.clone(), timers);
}

/// Returns the heartbeat interval for a member. It is shortened while changes are pending, because heartbeats
/// are the member's only way to learn of them.
///
/// The interval is never shortened while source topics are missing: Kafka Streams waits for them for two of
/// the intervals that come with that status, and then shuts down.
pub(crate) fn heartbeat_interval_ms(
    op: &Operation<'_>,
    id: &str,
    live: &LiveStreamsGroup,
    current: &StreamsAssignment,
) -> i32 {
    let interval = op.settings.streams.heartbeat_interval;
    let interval = group_duration(op, id, "streams.heartbeat.interval.ms", interval);
    let problem = live.configured.as_ref().and_then(|configured| configured.problem.as_ref());
    if problem.is_some_and(|problem| problem.status == StreamsStatus::MissingSourceTopics) {
        return millis(interval);
    }
    let group = op.streams_group(id);
    let is_ready = live.configured.as_ref().is_some_and(|configured| configured.problem.is_none());
    let target = group.target_epoch();
    let is_settled = is_ready && group.epoch() == target && current.is_reconciled_to(target);
    millis(if is_settled { interval } else { short_interval(interval, group.members().len()) })
}

/// Returns the interval at which members report their task offsets.
pub(crate) fn task_offset_interval_ms(op: &Operation<'_>, id: &str) -> i32 {
    let interval = op.settings.streams.task_offset_interval;
    millis(group_duration(op, id, "streams.task.offset.interval.ms", interval))
}

fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

/// Starts the initial rebalance delay, unless it is running. Later joins do not extend it.
pub(crate) fn start_initial_delay(op: &mut Operation<'_>, id: &Arc<str>, live: &mut LiveStreamsGroup) {
    let default = op.settings.streams.initial_rebalance_delay;
    let delay = Bounded { default, min: Duration::ZERO, max: Duration::MAX };
    let delay = group_duration(op, id, "streams.initial.rebalance.delay.ms", delay);
    if !delay.is_zero() && !live.delay.is_set() {
        let due = op.now.clock.after(delay);
        live.delay.set(due, &mut op.state.timers, || TimerKey::Rebalance(id.clone()));
    }
}

/// Computes the first assignment when the initial delay ends. Members receive it with their next heartbeat.
pub(crate) fn on_initial_delay_timeout(op: &mut Operation<'_>, at: Millis, id: &Arc<str>) {
    let Ok(Some(mut live)) = op.streams(id) else { return };
    let (now, timers) = (op.now.clock, &mut op.state.timers);
    if live.delay.fire(at, now, timers, TimerKey::Rebalance(id.clone())) && !live.group.is_empty() {
        target::maybe_update_target(op, id, &mut live);
    }
    op.put_streams(id, live);
}

/// Starts the revocation timer of a member that must revoke tasks, and otherwise cancels it.
pub(crate) fn update_revocation_timer(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    live: &mut LiveStreamsGroup,
    member: &MemberId,
) {
    let Some(existing) = live.group.member(member).cloned() else { return };
    let current = live.group.current(member);
    let mut timers = live.timers.get(member).copied().unwrap_or_default();
    if current.state == StreamsMemberState::UnrevokedTasks {
        let timeout = Duration::from_millis(u64::try_from(existing.rebalance_timeout).unwrap_or(0));
        timers.revoking_in = current.epoch;
        let key = || TimerKey::Revocation(id.clone(), text(member));
        timers.revocation.set(op.now.clock.after(timeout), &mut op.state.timers, key);
    } else {
        timers.revocation.clear();
    }
    live.timers.insert(member.clone(), timers);
}

/// Starts the session and revocation timers of a group that was just loaded.
pub(crate) fn on_loaded(op: &mut Operation<'_>, id: &Arc<str>, group: &Arc<StreamsGroup>) {
    let mut live = LiveStreamsGroup { group: group.clone(), ..LiveStreamsGroup::default() };
    for (member, _) in group.members() {
        reset_session_timer(op, id, &mut live, member);
        update_revocation_timer(op, id, &mut live, member);
    }
    op.put_streams(id, live);
}

/// Handles a timer queue entry, and fences the member if its timer expired.
pub(crate) fn on_timeout(op: &mut Operation<'_>, at: Millis, key: TimerKey) {
    let (id, member, is_session) = match &key {
        TimerKey::Session(id, member) => (id.clone(), MemberId::from(member.as_str()), true),
        TimerKey::Revocation(id, member) => (id.clone(), MemberId::from(member.as_str()), false),
        other => unreachable!("not a member timer: {other:?}"),
    };
    let Ok(Some(mut live)) = op.streams(&id) else { return };
    let Some(mut timers) = live.timers.get(&member).copied() else { return };
    let timer = if is_session { &mut timers.session } else { &mut timers.revocation };
    let fired = timer.fire(at, op.now.clock, &mut op.state.timers, key);
    live.timers.insert(member.clone(), timers);
    let is_current = is_session || live.group.current(&member).epoch == timers.revoking_in;
    let reason =
        if is_session { "a member's session timed out" } else { "a member did not revoke its tasks in time" };
    match fired && is_current && live.group.member(&member).is_some() {
        true => leave::fence(op, &id, live, &member, reason),
        false => op.put_streams(&id, live),
    }
}
