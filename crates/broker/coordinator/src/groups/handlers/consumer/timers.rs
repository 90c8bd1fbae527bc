//! The session, revocation and rebalance timers of consumer group members, and their heartbeat interval.
//!
//! Timers are soft state. After a failover, the new coordinator starts a new session for every member.

use std::sync::Arc;
use std::time::Duration;

use model::Millis;
use wire::messages::text;

use crate::groups::consumer::live::MemberTimers;
use crate::groups::consumer::member::{CurrentAssignment, MemberState};
use crate::groups::consumer::{ConsumerGroup, LiveConsumerGroup, MemberId};
use crate::groups::handlers::consumer::{leave, target};
use crate::groups::operation::Operation;
use crate::groups::timer::{Timer, TimerKey};

/// The heartbeat interval while a group is rebalancing, unless half the usual interval is shorter.
const SHORT_INTERVAL: Duration = Duration::from_secs(1);
/// A shortened interval must hold this many round trips of the member's connection.
const ROUND_TRIPS_PER_INTERVAL: u32 = 2;
/// The minimum short interval per member, which limits the CPU that the heartbeats of a large group use.
const SHORT_INTERVAL_PER_MEMBER: Duration = Duration::from_micros(200);
/// The time for which a group's first member keeps the short interval. Other members are likely to follow,
/// and must wait for it to revoke partitions.
const FIRST_MEMBER_WINDOW: Duration = Duration::from_secs(5);

/// Restarts a member's session timer.
pub(crate) fn reset_session_timer(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    live: &mut LiveConsumerGroup,
    member: &MemberId,
) {
    let classic = live.group.member(member).and_then(|member| member.classic_member_metadata.as_ref());
    let timeout = match classic {
        Some(classic) => Duration::from_millis(u64::try_from(classic.session_timeout_ms).unwrap_or(0)),
        None => session_timeout(op, id),
    };
    let due = op.now.clock.after(timeout);
    let mut timers = live.timers.get(member).copied().unwrap_or_default();
    let key = || TimerKey::Session(id.clone(), text(member));
    timers.session.set(due, &mut op.state.timers, key);
    live.timers.insert(member.clone(), timers);
}

fn session_timeout(op: &Operation<'_>, id: &str) -> Duration {
    target::group_duration(op, id, "consumer.session.timeout.ms", op.settings.consumer.session_timeout)
}

/// Returns the heartbeat interval for a member. It is shortened while changes are pending for the member, or
/// while it is a new group's only member, because heartbeats are its only way to learn of them.
///
/// librdkafka uses the interval as the timeout of its heartbeats. With an interval below its round-trip time
/// it would never get another response, and so never learn a longer interval. A distant member therefore
/// keeps the usual one.
pub(crate) fn heartbeat_interval(
    op: &Operation<'_>,
    id: &str,
    current: &CurrentAssignment,
    round_trip: Option<Duration>,
) -> Duration {
    let interval = op.settings.consumer.heartbeat_interval;
    let interval = target::group_duration(op, id, "consumer.heartbeat.interval.ms", interval);
    let group = op.consumer_group(id);
    let target = group.target_epoch();
    let is_settled = group.epoch() == target && current.is_reconciled_to(target);
    if is_settled
        && !(group.targets() == 1 && target::age(op, group.target_timestamp()) < FIRST_MEMBER_WINDOW)
    {
        return interval;
    }
    let short = short_interval(interval, group.members.len());
    if round_trip.is_some_and(|it| it > short / ROUND_TRIPS_PER_INTERVAL) { interval } else { short }
}

/// Returns the shortened heartbeat interval for a group of this size.
pub(crate) fn short_interval(interval: Duration, members: usize) -> Duration {
    let all = SHORT_INTERVAL_PER_MEMBER.saturating_mul(u32::try_from(members).unwrap_or(u32::MAX));
    (interval / 2).min(SHORT_INTERVAL).max(all).min(interval)
}

/// Starts the revocation timer of a member that must revoke partitions, and otherwise cancels it.
pub(crate) fn update_revocation_timer(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    live: &mut LiveConsumerGroup,
    member: &MemberId,
) {
    let Some(existing) = live.group.member(member) else { return };
    let current = live.group.current(member);
    let before = live.timers.get(member).copied().unwrap_or_default();
    let mut timers = before;
    if current.state == MemberState::UnrevokedPartitions && existing.classic_member_metadata.is_none() {
        let due = op.now.clock.after(rebalance_timeout(existing));
        timers.revoking_in = current.epoch;
        let key = || TimerKey::Revocation(id.clone(), text(member));
        timers.revocation.set(due, &mut op.state.timers, key);
    } else {
        timers.revocation.clear();
    }
    if timers != before {
        live.timers.insert(member.clone(), timers);
    }
}

/// Returns a member's rebalance timeout.
pub(crate) fn rebalance_timeout(member: &crate::groups::consumer::ConsumerMember) -> Duration {
    Duration::from_millis(u64::try_from(member.rebalance_timeout_ms).unwrap_or(0))
}

/// Starts the session and revocation timers of a group that was just loaded.
pub(crate) fn on_loaded(op: &mut Operation<'_>, id: &Arc<str>, group: &Arc<ConsumerGroup>) {
    let mut live = LiveConsumerGroup::loaded(group.clone());
    let members: Vec<MemberId> = group.members().map(|(id, _)| id.clone()).collect();
    for member in &members {
        reset_session_timer(op, id, &mut live, member);
        if group.current(member).state == MemberState::UnrevokedPartitions {
            update_revocation_timer(op, id, &mut live, member);
        }
    }
    op.put_consumer(id, live);
}

/// The kind of a member's timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberTimerKind {
    Session,
    Revocation,
    Join,
    Sync,
}

impl MemberTimerKind {
    /// Returns the rebalance reason for a member that this timer fences.
    fn reason(self) -> &'static str {
        match self {
            Self::Session => "a member's session timed out",
            Self::Revocation => "a member did not revoke its partitions in time",
            Self::Join => "a classic member did not join in time",
            Self::Sync => "a classic member did not send SyncGroup in time",
        }
    }

    fn select(self, timers: &mut MemberTimers) -> &mut Timer {
        match self {
            Self::Session => &mut timers.session,
            Self::Revocation => &mut timers.revocation,
            Self::Join => &mut timers.join,
            Self::Sync => &mut timers.sync,
        }
    }
}

/// Handles a timer queue entry, and fences the member if its timer expired.
pub(crate) fn on_timeout(op: &mut Operation<'_>, at: Millis, key: TimerKey, kind: MemberTimerKind) {
    let (TimerKey::Session(id, member)
    | TimerKey::Revocation(id, member)
    | TimerKey::Join(id, member)
    | TimerKey::Sync(id, member)) = &key
    else {
        return;
    };
    let (id, member) = (id.clone(), MemberId::from(member.as_str()));
    let Some(mut live) = op.consumer(&id) else { return };
    let Some(mut timers) = live.timers.get(&member).copied() else { return };
    let fired = kind.select(&mut timers).fire(at, op.now.clock, &mut op.state.timers, key);
    live.timers.insert(member.clone(), timers);
    let is_expired = fired
        && live.group.member(&member).is_some()
        && (kind != MemberTimerKind::Revocation || live.group.current(&member).epoch == timers.revoking_in);
    op.put_consumer(&id, live);
    if is_expired {
        leave::fence(op, &id, &[member], kind.reason(), None);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::short_interval;

    #[test]
    fn short_interval_grows_with_group_size() {
        let check = |interval, members, expected| {
            let short_interval = short_interval(Duration::from_millis(interval), members);
            assert_eq!(
                short_interval,
                Duration::from_millis(expected),
                "{members} members, usually {interval} ms"
            );
        };
        check(5_000, 1, 1_000);
        check(5_000, 5_000, 1_000);
        check(5_000, 10_000, 2_000);
        check(5_000, usize::MAX, 5_000);
        check(500, 1_000, 250);
    }
}
