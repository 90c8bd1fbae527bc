//! Converts a classic group to a consumer group while its members keep using the classic protocol.
//!
//! The first consumer protocol member to join triggers the upgrade. Members with a pending request are asked
//! to rejoin. They keep their partitions and are then served by [`super::classic`].

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{ErrorCode, TopicId};
use record_schemas::offsets::*;

use crate::groups::classic;
use crate::groups::consumer::consumer_protocol::{self, ClassicSubscription};
use crate::groups::consumer::member::{CurrentAssignment, MemberState, OwnedPartitions, PartitionSet};
use crate::groups::consumer::{ConsumerMember, LiveConsumerGroup, MemberId, hash};
use crate::groups::error::GroupError;
use crate::groups::group::Group;
use crate::groups::handlers::consumer::{heartbeat, leave, target, timers};
use crate::groups::handlers::rebalance;
use crate::groups::operation::Operation;
use crate::groups::rebalance_cause::RebalanceTrigger;
use crate::groups::record::{ConsumerGroupRecord, GroupRecord};

/// A classic member in its converted form.
struct ConvertedMember {
    id: MemberId,
    member: ConsumerMember,
    assignment: PartitionSet,
}

/// Converts the group, or returns the reason why it cannot be upgraded.
pub(crate) fn convert(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    group: &classic::ClassicGroup,
) -> Result<LiveConsumerGroup, GroupError> {
    let settings = &op.settings.consumer;
    let reject = |reason: &'static str| Err(GroupError::CannotUpgrade { group: id.to_string(), reason });
    if !settings.migration.upgrades() {
        return reject("online upgrade is disabled");
    }
    if !group.uses_consumer_protocol() {
        return reject("the group does not use the consumer embedded protocol");
    }
    if group.members().len() > settings.members_max {
        return reject("the group size exceeds the consumer group maximum size");
    }
    let converted = convert_members(op, id, group)?;
    for member in group.members() {
        rebalance::fail_pending_request(
            op,
            member.pending_request,
            &member.id,
            ErrorCode::RebalanceInProgress,
        );
    }
    op.delete(id);
    write(op, id, group.generation(), &converted);
    let mut live = LiveConsumerGroup::loaded(op.consumer_group(id));
    live.causes = group.causes.clone();
    let trigger =
        RebalanceTrigger::without_member("the group was upgraded because a consumer protocol member joined");
    op.record_cause(id, &mut live.causes, group.generation(), &trigger);
    for converted in &converted {
        timers::reset_session_timer(op, id, &mut live, &converted.id);
    }
    Ok(live)
}

fn convert_members(
    op: &Operation<'_>,
    id: &Arc<str>,
    group: &classic::ClassicGroup,
) -> Result<Vec<ConvertedMember>, GroupError> {
    let malformed = "the embedded consumer protocol is malformed";
    let reject = |reason: &'static str| GroupError::CannotUpgrade { group: id.to_string(), reason };
    let mut taken: std::collections::BTreeSet<(TopicId, i32)> = Default::default();
    let mut converted = Vec::with_capacity(group.members().len());
    for member in group.members() {
        let protocol = group.protocol().cloned().or_else(|| Some(member.protocols.first()?.name.clone()));
        let metadata = member.metadata(&protocol.unwrap_or_default());
        let subscription = ClassicSubscription::from_bytes(metadata).map_err(|_| reject(malformed))?;
        let assignment = consumer_protocol::parse_assignment(op.cluster, &member.assignment)
            .map_err(|_| reject(malformed))?;
        let mut assignment = assignment.ok_or_else(|| reject("an unsupported custom assignor is in use"))?;
        // A client assignor may have assigned a partition twice. Only its first owner keeps it.
        for (&topic, partitions) in &mut assignment {
            partitions.retain(|&partition| taken.insert((topic, partition)));
        }
        assignment.retain(|_, partitions| !partitions.is_empty());
        converted.push(ConvertedMember {
            id: member.id.as_str().into(),
            member: to_consumer_member(member, subscription),
            assignment,
        });
    }
    Ok(converted)
}

fn to_consumer_member(member: &classic::ClassicMember, subscription: ClassicSubscription) -> ConsumerMember {
    ConsumerMember {
        instance_id: member.instance.as_ref().map(ToString::to_string),
        rack_id: subscription.rack,
        client_id: member.client.id.to_string(),
        client_host: member.client.host.to_string(),
        subscribed_topic_names: subscription.topics,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        classic_member_metadata: Some(ClassicMemberMetadata {
            session_timeout_ms: member.session_timeout_ms,
            supported_protocols: protocols(&member.protocols),
        }),
        ..heartbeat::new_member()
    }
}

/// Converts a member's protocols to their record form.
pub(crate) fn protocols(protocols: &[classic::MemberProtocol]) -> Vec<ClassicProtocol> {
    let to_record = |protocol: &classic::MemberProtocol| ClassicProtocol {
        name: protocol.name.to_string(),
        metadata: protocol.metadata.to_vec(),
    };
    protocols.iter().map(to_record).collect()
}

/// Writes the records of the new group, in Kafka's order.
fn write(op: &mut Operation<'_>, id: &Arc<str>, epoch: i32, converted: &[ConvertedMember]) {
    let put = |op: &mut Operation<'_>, entry| op.write(GroupRecord::Consumer(id.clone(), entry));
    for ConvertedMember { id: member, member: value, .. } in converted {
        put(op, ConsumerGroupRecord::Member(member.to_string(), Some(value.clone())));
    }
    let metadata_hash = hash::group_hash(op.cluster, op.consumer_group(id).topics());
    put(op, ConsumerGroupRecord::Group(Some(ConsumerGroupMetadataValue { epoch, metadata_hash })));
    for converted in converted {
        target::write_member_target(op, id, &converted.id, &converted.assignment);
    }
    // A timestamp of 0 lets the next assignment skip the assignment interval.
    let value =
        ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch: epoch, assignment_timestamp: 0 };
    put(op, ConsumerGroupRecord::Target(Some(value)));
    for converted in converted {
        let with_epoch = |partitions: &std::collections::BTreeSet<i32>| -> BTreeMap<i32, i32> {
            partitions.iter().map(|&partition| (partition, epoch)).collect()
        };
        let assigned: OwnedPartitions =
            converted.assignment.iter().map(|(&topic, partitions)| (topic, with_epoch(partitions))).collect();
        let current = CurrentAssignment {
            epoch,
            previous_epoch: epoch,
            state: MemberState::Stable,
            assigned,
            revoking: OwnedPartitions::new(),
        };
        leave::write_current(op, id, &converted.id, &current);
    }
}

impl Operation<'_> {
    /// Returns the consumer group for a joining member. Creates it, replaces an empty classic group, or
    /// upgrades a non-empty one.
    pub fn consumer_to_join(&mut self, id: &Arc<str>) -> Result<LiveConsumerGroup, GroupError> {
        match self.state.groups.get(id.as_ref()) {
            None => Ok(LiveConsumerGroup::default()),
            Some(Group::Consumer(live)) => Ok(LiveConsumerGroup::clone(live)),
            Some(Group::Share(_) | Group::Streams(_)) => {
                Err(GroupError::NotConsumer { group: id.to_string() })
            }
            Some(Group::Classic(group)) if group.is_empty() => {
                let live = LiveConsumerGroup::with_causes(group.causes.clone());
                self.delete(id);
                Ok(live)
            }
            Some(Group::Classic(group)) => {
                let group = group.clone();
                convert(self, id, &group)
            }
        }
    }
}
