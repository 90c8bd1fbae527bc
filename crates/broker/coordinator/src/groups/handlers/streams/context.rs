//! The context of one StreamsGroupHeartbeat, and helpers that all streams handlers share.

use std::sync::Arc;

use wire::messages::{StrBytes, StreamsGroupHeartbeatRequest, text};

use crate::call::ShardRequest;
use crate::groups::consumer::MemberId;
use crate::groups::error::GroupError;
use crate::groups::operation::Operation;
use crate::groups::streams::task::TasksByRole;

/// A heartbeat request with its parsed fields.
pub(crate) struct HeartbeatContext<'a> {
    pub call: &'a ShardRequest,
    pub request: &'a StreamsGroupHeartbeatRequest,
    pub group: Arc<str>,
    pub member: MemberId,
    /// The tasks that the member reports as owned, or `None` if the request omits them.
    pub reported: Option<TasksByRole>,
}

impl HeartbeatContext<'_> {
    pub fn is_join(&self) -> bool {
        self.request.member_epoch == 0
    }
}

/// Checks that streams groups are enabled.
pub(crate) fn check_enabled(op: &Operation<'_>) -> Result<(), GroupError> {
    match op.settings.streams.is_enabled && op.cluster.has_streams_groups() {
        true => Ok(()),
        false => Err(GroupError::StreamsGroupsDisabled),
    }
}

/// Returns the error message for a response. Like Kafka, it has none if streams groups are disabled.
pub(crate) fn error_message(error: &GroupError) -> Option<StrBytes> {
    (*error != GroupError::StreamsGroupsDisabled).then(|| text(&error.to_string()))
}
