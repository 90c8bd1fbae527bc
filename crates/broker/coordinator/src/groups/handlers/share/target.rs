//! Bumps the group epoch and computes the target assignment of a share group, and manages member sessions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::Timestamp;
use record_schemas::offsets::{
    ShareGroupMetadataValue, ShareGroupTargetAssignmentMemberValue, ShareGroupTargetAssignmentMetadataValue,
};
use wire::messages::text;

use crate::groups::consumer::assignor::{MemberSpec, SubscribedTopics};
use crate::groups::consumer::{MemberId, PartitionSet, hash, member};
use crate::groups::error::GroupError;
use crate::groups::handlers::consumer::target::{age, group_duration, topic_ids};
use crate::groups::handlers::consumer::timers::short_interval;
use crate::groups::operation::Operation;
use crate::groups::record::{GroupRecord, ShareGroupRecord};
use crate::groups::share::{LiveShareGroup, ShareAssignment, ShareGroup, assignor};
use crate::groups::timer::TimerKey;

/// Whether the cluster metadata and the set of subscribed topics are the same as before this operation. If
/// so, no work per partition is needed.
pub(crate) fn check_topics_unchanged(
    op: &Operation<'_>,
    id: &str,
    live: &mut LiveShareGroup,
    subscription_changed: bool,
) -> bool {
    let version = op.cluster.version();
    let is_unchanged = live.metadata_version.replace(version) == Some(version)
        && (!subscription_changed || live.group.topics().eq(op.share_group(id).topics()));
    live.has_requested_all &= is_unchanged;
    is_unchanged
}

/// Bumps the group epoch.
pub(crate) fn bump_group_epoch(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    has_same_topics: bool,
) -> Result<(), GroupError> {
    let group = op.share_group(id);
    let epoch = group.epoch().checked_add(1).ok_or(GroupError::EpochExhausted)?;
    let metadata_hash =
        if has_same_topics { group.metadata_hash() } else { hash::group_hash(op.cluster, group.topics()) };
    let value = ShareGroupMetadataValue { epoch, metadata_hash };
    op.write(GroupRecord::Share(id.clone(), ShareGroupRecord::Group(Some(value))));
    Ok(())
}

/// Whether the metadata of the subscribed topics changed since the last epoch bump.
pub(crate) fn have_topics_changed(op: &Operation<'_>, group: &ShareGroup) -> bool {
    hash::group_hash(op.cluster, group.topics()) != group.metadata_hash()
}

/// Whether an otherwise current target assignment lacks assignable partitions. This is checked once after
/// each initialization.
pub(crate) fn has_unassigned_partitions(op: &Operation<'_>, id: &str, live: &mut LiveShareGroup) -> bool {
    let group = op.share_group(id);
    if live.is_fully_assigned || group.epoch() > group.target_epoch() {
        return false;
    }
    let mut assigned = PartitionSet::new();
    for (topic, partitions) in group.targets().flat_map(|parts| parts.iter()) {
        assigned.entry(*topic).or_default().extend(partitions);
    }
    live.is_fully_assigned = assignable(op, &group) == assigned;
    !live.is_fully_assigned
}

/// Returns the subscribed partitions that have an initialized state.
fn assignable(op: &Operation<'_>, group: &ShareGroup) -> PartitionSet {
    let states = group.states();
    let mut parts = PartitionSet::new();
    for topic in group.topics().filter_map(|name| op.cluster.topic(name)) {
        let all = 0..topic.partitions;
        let initialized: BTreeSet<i32> = all.filter(|&it| states.is_initialized(topic.id, it)).collect();
        if !initialized.is_empty() {
            parts.insert(topic.id, initialized);
        }
    }
    parts
}

/// Computes a new target assignment if the group epoch is ahead and the assignment interval has elapsed
/// (KIP-1263).
pub(crate) fn maybe_update_target(op: &mut Operation<'_>, id: &Arc<str>, live: &mut LiveShareGroup) {
    let group = op.share_group(id);
    if group.epoch() <= group.target_epoch() || !is_assignment_due(op, id, &group, live) {
        return;
    }
    // Members with the same subscription share one set, so that its topics are resolved only once.
    let mut sets: BTreeMap<&[String], SubscribedTopics> = BTreeMap::new();
    let mut members: BTreeMap<MemberId, MemberSpec> = BTreeMap::new();
    for (id, member) in group.members() {
        let names = &member.subscribed_topic_names[..];
        let resolve = || Arc::new(topic_ids(op.cluster, names.iter().map(String::as_str)));
        let topics = sets.entry(names).or_insert_with(resolve).clone();
        let previous = group.target_of(id).cloned().unwrap_or_default();
        members.insert(id.clone(), MemberSpec { instance: None, topics, previous });
    }
    for (member, partitions) in assignor::assign(&members, &assignable(op, &group)) {
        if group.target_of(&member).is_none_or(|previous| **previous != partitions) {
            let value =
                ShareGroupTargetAssignmentMemberValue { topic_partitions: member::to_record(&partitions) };
            let entry = ShareGroupRecord::TargetMember(member.to_string(), Some(value));
            op.write(GroupRecord::Share(id.clone(), entry));
        }
    }
    write_epoch(op, id, op.now.time.get());
    live.is_fully_assigned = true;
}

/// Writes that the target assignment is for the current group epoch and was computed at this time.
pub(crate) fn write_epoch(op: &mut Operation<'_>, id: &Arc<str>, assignment_timestamp: i64) {
    let assignment_epoch = op.share_group(id).epoch();
    let value = ShareGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp };
    op.write(GroupRecord::Share(id.clone(), ShareGroupRecord::Target(Some(value))));
}

fn is_assignment_due(op: &Operation<'_>, id: &str, group: &ShareGroup, live: &LiveShareGroup) -> bool {
    let interval = op.settings.share.assignment_interval;
    let interval = group_duration(op, id, "share.assignment.interval.ms", interval);
    // An empty assignment, as the first one is, may be replaced at once. In a larger group that needs a newly initialized
    // state, or each join of a group that waits for its topic would cost an assignment.
    let may_differ = !live.is_fully_assigned || group.members().len() == 1;
    let is_empty_assignment = may_differ && group.targets().all(|parts| parts.is_empty());
    is_empty_assignment
        || group.target_timestamp() == Timestamp::default()
        || age(op, group.target_timestamp()) >= interval
}

/// Restarts a member's session timer.
pub(crate) fn reset_session_timer(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    live: &mut LiveShareGroup,
    member: &MemberId,
) {
    let timeout = op.settings.share.session_timeout;
    let timeout = group_duration(op, id, "share.session.timeout.ms", timeout);
    let mut session = live.sessions.get(member).copied().unwrap_or_default();
    let key = || TimerKey::Session(id.clone(), text(member));
    session.set(op.now.clock.after(timeout), &mut op.state.timers, key);
    live.sessions.insert(member.clone(), session);
}

/// Starts the session timers of a group that was just loaded.
pub(crate) fn on_loaded(op: &mut Operation<'_>, id: &Arc<str>, group: &Arc<ShareGroup>) {
    let mut live = LiveShareGroup { group: group.clone(), ..LiveShareGroup::default() };
    for (member, _) in group.members() {
        reset_session_timer(op, id, &mut live, member);
    }
    op.put_share(id, live);
}

/// Returns the heartbeat interval for a member. It is shortened while changes are pending, because heartbeats
/// are the member's only way to learn of them.
pub(crate) fn heartbeat_interval_ms(
    op: &Operation<'_>,
    id: &str,
    live: &LiveShareGroup,
    current: &ShareAssignment,
) -> i32 {
    let interval = op.settings.share.heartbeat_interval;
    let interval = group_duration(op, id, "share.heartbeat.interval.ms", interval);
    let group = op.share_group(id);
    let is_settled = group.epoch() == group.target_epoch()
        && current.epoch == group.target_epoch()
        && live.in_flight.is_empty()
        && op.now.clock >= live.retry_at;
    let interval: Duration =
        if is_settled { interval } else { short_interval(interval, group.members().len()) };
    i32::try_from(interval.as_millis()).unwrap_or(i32::MAX)
}
