//! Writes the streams group records that several handlers need.

use std::sync::Arc;

use record_schemas::offsets::{StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMetadataValue};

use crate::groups::error::GroupError;
use crate::groups::operation::Operation;
use crate::groups::record::{GroupRecord, StreamsGroupRecord};
use crate::groups::streams::TasksByRole;
use crate::groups::streams::member::{StreamsAssignment, StreamsMember, target_value};

/// Writes the group metadata with the next epoch.
pub(crate) fn write_next_epoch(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    metadata: StreamsGroupMetadataValue,
) -> Result<(), GroupError> {
    let epoch = metadata.epoch.checked_add(1).ok_or(GroupError::EpochExhausted)?;
    let value = StreamsGroupMetadataValue { epoch, ..metadata };
    op.write(GroupRecord::Streams(id.clone(), StreamsGroupRecord::Group(Some(value))));
    Ok(())
}

/// Writes that the target assignment is for the current group epoch and was computed at this time.
pub(crate) fn write_epoch(op: &mut Operation<'_>, id: &Arc<str>, assignment_timestamp: i64) {
    let assignment_epoch = op.streams_group(id).epoch();
    let value = StreamsGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp };
    op.write(GroupRecord::Streams(id.clone(), StreamsGroupRecord::Target(Some(value))));
}

/// Writes a member's metadata.
pub(crate) fn write_member(op: &mut Operation<'_>, id: &Arc<str>, member: &str, value: &StreamsMember) {
    let entry = StreamsGroupRecord::Member(member.to_owned(), Some(value.clone()));
    op.write(GroupRecord::Streams(id.clone(), entry));
}

/// Writes a member's target assignment.
pub(crate) fn write_member_target(op: &mut Operation<'_>, id: &Arc<str>, member: &str, tasks: &TasksByRole) {
    let entry = StreamsGroupRecord::TargetMember(member.to_owned(), Some(target_value(tasks)));
    op.write(GroupRecord::Streams(id.clone(), entry));
}

/// Writes the tombstones of a member, in the order that Kafka's replay requires.
pub(crate) fn remove(op: &mut Operation<'_>, id: &Arc<str>, member: &str) {
    let entries = [
        StreamsGroupRecord::Current(member.to_owned(), None),
        StreamsGroupRecord::TargetMember(member.to_owned(), None),
        StreamsGroupRecord::Member(member.to_owned(), None),
    ];
    for entry in entries {
        op.write(GroupRecord::Streams(id.clone(), entry));
    }
}

/// Writes a member's current assignment.
pub(crate) fn write_current(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    member: &str,
    current: &StreamsAssignment,
) {
    let entry = StreamsGroupRecord::Current(member.to_owned(), Some(current.to_value()));
    op.write(GroupRecord::Streams(id.clone(), entry));
}
