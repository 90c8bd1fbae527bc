//! ShareFetch and ShareAcknowledge (KIP-932).
//!
//! Both requests can carry acknowledgements, and both belong to the member's share session.

mod acknowledge;
mod acknowledgements;
mod fetch;

use std::collections::BTreeSet;
use std::sync::Arc;

use auth::{Operation, RequestContext, Resource};
use metadata::Image;
use model::{ErrorCode, NodeId};
use wire::messages::{GroupId, StrBytes, from_wire_uuid};

use crate::partitions::plane::{CurrentLeader, PlaneState};
use crate::requests::hints::{self, LeaderEndpoint};
use crate::share::sessions::{RequestedPartition, ShareSessionKey};
pub use acknowledge::handle as acknowledge;
pub use fetch::handle as fetch;

/// Maximum length of a member ID.
const MEMBER_ID_MAX: usize = 36;

/// Checks that share groups are enabled and that the principal may read the group, and returns the member.
fn authorize_member(
    image: &Image,
    ctx: &RequestContext,
    group: Option<GroupId>,
    member: Option<StrBytes>,
) -> Result<ShareSessionKey, ErrorCode> {
    if !image.has_share_groups() {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let (group, member) = (group.unwrap_or_default(), member.unwrap_or_default());
    ctx.check(Operation::Read, Resource::group(&group))?;
    if member.is_empty() || member.len() > MEMBER_ID_MAX {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(ShareSessionKey { group: group.to_string(), member: Arc::from(member.as_str()) })
}

/// Checks that the partition exists and that the principal may read it.
fn authorize_partition(
    image: &Image,
    ctx: &RequestContext,
    (topic, index): RequestedPartition,
) -> Result<(), ErrorCode> {
    let registered = image.topic_by_id(from_wire_uuid(topic)).ok_or(ErrorCode::UnknownTopicId)?;
    ctx.check(Operation::Read, Resource::topic(registered.name.as_str()))?;
    let exists = image.partition(registered.id, model::PartitionIndex::new(index)).is_some();
    if exists { Ok(()) } else { Err(ErrorCode::UnknownTopicOrPartition) }
}

/// The leaders whose endpoints the response includes.
#[derive(Default)]
struct LeaderHints(BTreeSet<NodeId>);

impl LeaderHints {
    /// Returns the current leader if `error` means that this broker is not it.
    fn hint(
        &mut self,
        image: &Image,
        (topic, index): RequestedPartition,
        error: ErrorCode,
    ) -> Option<CurrentLeader> {
        let is_elsewhere = matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch);
        let leader =
            PlaneState::current_leader(image, from_wire_uuid(topic), index).filter(|_| is_elsewhere)?;
        self.0.insert(leader.node);
        Some(leader)
    }

    fn endpoints<'a>(
        &'a self,
        image: &'a Image,
        ctx: &'a RequestContext,
    ) -> impl Iterator<Item = LeaderEndpoint<'a>> {
        hints::endpoints(image, &ctx.peer.listener.name, &self.0)
    }
}

#[cfg(test)]
mod tests;
