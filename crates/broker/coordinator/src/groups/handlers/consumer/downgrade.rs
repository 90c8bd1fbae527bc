//! Converts a consumer group to a classic group when its last consumer protocol member leaves.

use std::sync::Arc;

use wire::messages::{Bytes, text};

use crate::call::ClientInfo;
use crate::groups::classic::{self, PendingRequest};
use crate::groups::consumer::{ConsumerGroup, ConsumerMember, MemberId, consumer_protocol};
use crate::groups::handlers::rebalance;
use crate::groups::operation::Operation;
use crate::groups::rebalance_cause::RebalanceTrigger;
use crate::groups::record::GroupRecord;

/// Whether the group must be downgraded when the members in `leaving` leave.
pub(crate) fn applies(op: &Operation<'_>, group: &ConsumerGroup, leaving: &[MemberId]) -> bool {
    let mut rest = group.members().filter(|(id, _)| !leaving.contains(id)).peekable();
    let remaining = group.members().len() - leaving.len();
    op.settings.consumer.migration.downgrades()
        && remaining <= op.settings.members_max
        && rest.peek().is_some()
        && rest.all(|(_, member)| member.classic_member_metadata.is_some())
}

/// Converts the group, without the members in `leaving`. Returns `false` if the others have no protocol in
/// common.
pub(crate) fn convert(op: &mut Operation<'_>, id: &Arc<str>, leaving: &[MemberId]) -> bool {
    let group = op.consumer_group(id);
    let remaining = group.members().filter(|(id, _)| !leaving.contains(id));
    let members: Vec<classic::ClassicMember> =
        remaining.filter_map(|(id, member)| downgraded(op, &group, id, member)).collect();
    let Some(mut classic) = classic::ClassicGroup::downgraded(group.epoch(), members, op.now.time) else {
        return false;
    };
    classic.causes = op.consumer(id).map(|live| live.causes).unwrap_or_default();
    op.delete(id);
    op.write(GroupRecord::Classic(id.clone(), Some(classic.to_value())));
    let ids: Vec<_> = classic.members().map(|member| member.id.clone()).collect();
    for member in &ids {
        rebalance::reset_session_timer(op, id, &mut classic, member);
    }
    op.put_classic(id, classic);
    true
}

/// Starts a rebalance of a group that was just downgraded.
pub(crate) fn rebalance(op: &mut Operation<'_>, id: &Arc<str>, trigger: RebalanceTrigger) {
    let Some(mut group) = op.classic(id) else { return };
    rebalance::prepare(op, id, &mut group, trigger);
    op.put_classic(id, group);
}

fn downgraded(
    op: &Operation<'_>,
    group: &ConsumerGroup,
    id: &MemberId,
    member: &ConsumerMember,
) -> Option<classic::ClassicMember> {
    let existing = member.classic_member_metadata.as_ref()?;
    let protocols: Arc<[classic::MemberProtocol]> = existing
        .supported_protocols
        .iter()
        .map(|protocol| classic::MemberProtocol {
            name: text(&protocol.name),
            metadata: Bytes::copy_from_slice(&protocol.metadata),
        })
        .collect();
    let target = group.target_of(id).cloned().unwrap_or_default();
    let parts = target.iter().map(|(topic, partitions)| (topic, partitions.clone()));
    let assignment = consumer_protocol::serialize_assignment(op.cluster, assignment_version(member), parts);
    Some(classic::ClassicMember {
        id: text(id),
        instance: member.instance_id.as_deref().map(text),
        client: ClientInfo { id: text(&member.client_id), host: text(&member.client_host) },
        session_timeout_ms: existing.session_timeout_ms,
        rebalance_timeout_ms: member.rebalance_timeout_ms.max(0),
        protocols,
        assignment: assignment.into(),
        pending_request: PendingRequest::None,
        is_new: false,
        timer: Default::default(),
    })
}

/// Returns the version in which to serialize a classic member's assignment: that of its subscription.
pub(crate) fn assignment_version(member: &ConsumerMember) -> i16 {
    let existing = member.classic_member_metadata.as_ref();
    let first = existing.and_then(|existing| existing.supported_protocols.first());
    let version = first.and_then(|protocol| protocol.metadata.first_chunk::<2>());
    version.map_or(0, |version| i16::from_be_bytes(*version).max(0))
}
