//! Bumps the group epoch and computes the target assignment of a consumer group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::{Bounded, Timestamp, TopicId};
use record_schemas::offsets::{ConsumerGroupMetadataValue, ConsumerGroupTargetAssignmentMetadataValue};

use crate::groups::cluster::ClusterView;
use crate::groups::consumer::assignor::{self, Baseline, GroupSpec, MemberSpec};
use crate::groups::consumer::member::{PartitionSet, target_value};
use crate::groups::consumer::{ConsumerGroup, ConsumerMember, LiveConsumerGroup, MemberId, hash};
use crate::groups::error::GroupError;
use crate::groups::operation::Operation;
use crate::groups::record::{ConsumerGroupRecord, GroupRecord};

/// A group whose assignment has one member may be reassigned after the assignment interval divided by this.
/// Other members usually follow the first immediately, and the interval only exists to avoid reassigning a
/// large group on each join.
const SINGLE_MEMBER_DIVISOR: u32 = 5;
/// The early reassignment waits until no member has joined for the interval divided by this. A member that
/// just missed it would have to wait for the full interval.
const QUIET_PERIOD_DIVISOR: u32 = 20;
/// The epoch of a group's first assignment, as in Kafka since 4.2. Epoch 1 stands for a group without an
/// assignment.
const FIRST_EPOCH: i32 = 2;

/// Iterates over the topics that a member subscribes to, by name or by regular expression.
pub(crate) fn subscribed_topics<'a>(
    group: &'a ConsumerGroup,
    member: &'a ConsumerMember,
) -> impl Iterator<Item = &'a str> {
    let pattern = member.subscribed_topic_regex.as_deref().unwrap_or_default();
    let matched = group.resolved_regex(pattern).into_iter().flat_map(|matched| &matched.topics);
    member.subscribed_topic_names.iter().chain(matched).map(String::as_str)
}

/// Returns the IDs of the topics in `names` that exist.
pub(crate) fn topic_ids<'a>(
    cluster: &dyn ClusterView,
    names: impl IntoIterator<Item = &'a str>,
) -> BTreeSet<TopicId> {
    names.into_iter().filter_map(|name| cluster.topic(name)).map(|topic| topic.id).collect()
}

/// Bumps the group epoch. `before` is the group before this operation.
///
/// If `is_metadata_current` is set and the subscribed topics are the same, the metadata hash is reused. That
/// keeps joins cheap in a large group.
pub(crate) fn bump_group_epoch(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    before: &ConsumerGroup,
    is_metadata_current: bool,
) -> Result<(), GroupError> {
    let group = op.consumer_group(id);
    let same = is_metadata_current && before.epoch() > 0 && before.topics() == group.topics();
    let metadata_hash =
        if same { before.metadata_hash() } else { hash::group_hash(op.cluster, group.topics()) };
    let epoch = match group.epoch() {
        0 => FIRST_EPOCH,
        epoch => epoch.checked_add(1).ok_or(GroupError::EpochExhausted)?,
    };
    let value = ConsumerGroupMetadataValue { epoch, metadata_hash };
    op.write(GroupRecord::Consumer(id.clone(), ConsumerGroupRecord::Group(Some(value))));
    if group.has_partition_metadata {
        op.write(GroupRecord::Consumer(id.clone(), ConsumerGroupRecord::Partitions(None)));
    }
    Ok(())
}

/// Whether the metadata of the subscribed topics changed since the last epoch bump.
pub(crate) fn have_topics_changed(op: &Operation<'_>, group: &ConsumerGroup) -> bool {
    hash::group_hash(op.cluster, group.topics()) != group.metadata_hash()
}

/// Computes a new target assignment if the group epoch is ahead and the assignment interval has elapsed
/// (KIP-1263). `bumped_at` is the time of the last epoch bump before this operation.
pub(crate) fn maybe_update_target(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    live: &mut LiveConsumerGroup,
    bumped_at: Option<Timestamp>,
) {
    let group = op.consumer_group(id);
    if group.epoch() <= group.target_epoch() || !is_assignment_due(op, id, &group, bumped_at) {
        return;
    }
    let preferred = group.preferred_assignor();
    let supported = preferred.filter(|name| assignor::NAMES.contains(name));
    let default = op.settings.consumer.assignors.first().map(String::as_str);
    let name = supported.or(default).unwrap_or_default().to_owned();
    let (cluster, is_uniform) = (op.cluster, name != assignor::RANGE);
    let partitions = partition_counts(cluster, &group);
    let mut write = |parts: BTreeMap<MemberId, PartitionSet>| {
        for (member, partitions) in parts {
            if group.target_of(&member).is_none_or(|previous| **previous != partitions) {
                write_member_target(op, id, &member, &partitions);
            }
        }
        op.consumer_group(id)
    };
    let baseline = live.baseline.take().filter(|_| is_uniform).map(Arc::unwrap_or_clone);
    let baseline = baseline.and_then(|it| it.assign(&group, &partitions, &mut write)).or_else(|| {
        let assigned = write(assignor::assign(&name, &group_spec(cluster, &group, partitions.clone())));
        is_uniform.then(|| Baseline::new(&assigned, partitions))?
    });
    live.baseline = baseline.map(Arc::new);
    write_epoch(op, id, op.now.time);
}

/// Writes that the target assignment is for the current group epoch and was computed at time `at`.
pub(crate) fn write_epoch(op: &mut Operation<'_>, id: &Arc<str>, at: Timestamp) {
    let (assignment_epoch, assignment_timestamp) = (op.consumer_group(id).epoch(), at.get());
    let value = ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp };
    op.write(GroupRecord::Consumer(id.clone(), ConsumerGroupRecord::Target(Some(value))));
}

/// Writes one member's target assignment.
pub(crate) fn write_member_target(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    member: &str,
    partitions: &PartitionSet,
) {
    let entry = ConsumerGroupRecord::TargetMember(member.to_owned(), Some(target_value(partitions)));
    op.write(GroupRecord::Consumer(id.clone(), entry));
}

fn is_assignment_due(
    op: &Operation<'_>,
    id: &str,
    group: &ConsumerGroup,
    bumped_at: Option<Timestamp>,
) -> bool {
    let interval = op.settings.consumer.assignment_interval;
    let interval = group_duration(op, id, "consumer.assignment.interval.ms", interval);
    let is_past = |at: Timestamp, wait: Duration| age(op, at) >= wait;
    let (assigned_at, has_one) = (group.target_timestamp(), group.targets() <= 1);
    assigned_at == Timestamp::default()
        || is_past(assigned_at, interval)
        || (has_one
            && is_past(assigned_at, interval / SINGLE_MEMBER_DIVISOR)
            && bumped_at.is_none_or(|at| is_past(at, interval / QUIET_PERIOD_DIVISOR)))
}

/// Returns the wall-clock time since `at`, which another coordinator may have recorded. A time in the future counts by its
/// distance too, so that a clock that was ahead does not stop the assignments until then.
pub(crate) fn age(op: &Operation<'_>, at: Timestamp) -> Duration {
    Duration::from_millis(op.now.time.get().abs_diff(at.get()))
}

/// Returns a group's config value, clamped to the broker's bounds, or the broker's default.
pub(crate) fn group_duration(op: &Operation<'_>, id: &str, key: &str, broker_config: Bounded) -> Duration {
    let group_value = op.cluster.group_config(id, key).and_then(|value| u64::try_from(value).ok());
    broker_config.resolve(group_value.map(Duration::from_millis))
}

/// The number of partitions of each subscribed topic.
fn partition_counts(cluster: &dyn ClusterView, group: &ConsumerGroup) -> BTreeMap<TopicId, i32> {
    let topics = group.topics().into_iter().filter_map(|name| cluster.topic(name));
    topics.map(|topic| (topic.id, topic.partitions)).collect()
}

fn group_spec(
    cluster: &dyn ClusterView,
    group: &ConsumerGroup,
    partitions: BTreeMap<TopicId, i32>,
) -> GroupSpec {
    // Members with the same subscription share one set, so that its topics are resolved only once.
    let mut sets: BTreeMap<(&[String], &str), assignor::SubscribedTopics> = BTreeMap::new();
    let mut members: BTreeMap<MemberId, MemberSpec> = BTreeMap::new();
    for (id, member) in group.members() {
        let pattern = member.subscribed_topic_regex.as_deref().unwrap_or_default();
        let key = (&member.subscribed_topic_names[..], pattern);
        let topics =
            sets.entry(key).or_insert_with(|| Arc::new(topic_ids(cluster, subscribed_topics(group, member))));
        let member_spec = MemberSpec {
            instance: member.instance_id.clone(),
            topics: topics.clone(),
            previous: group.target_of(id).cloned().unwrap_or_default(),
        };
        members.insert(id.clone(), member_spec);
    }
    GroupSpec { members, partitions }
}
