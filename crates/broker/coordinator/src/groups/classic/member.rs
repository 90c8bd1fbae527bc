//! A member of a classic group.

use std::sync::Arc;
use std::time::Duration;

use record_schemas::offsets::MemberMetadata;
use wire::messages::{Bytes, JoinGroupRequest, StrBytes, text};

use crate::call::{Caller, ClientInfo};
use crate::groups::timer::Timer;

/// A protocol that a member supports, with the member's metadata for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberProtocol {
    /// The protocol name, which for consumers is the assignor.
    pub name: StrBytes,
    /// Opaque metadata, which for consumers is the subscription.
    pub metadata: Bytes,
}

/// The request of a member that awaits a response. There is at most one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PendingRequest {
    /// No request is pending.
    #[default]
    None,
    /// A JoinGroup that waits for the other members.
    Join(Caller),
    /// A SyncGroup that waits for the leader's assignment.
    Sync(Caller),
}

/// A member of a classic group.
#[derive(Clone, Debug)]
pub struct ClassicMember {
    /// The member ID.
    pub id: StrBytes,
    /// The instance ID of a static member (KIP-345).
    pub instance: Option<StrBytes>,
    /// The client ID and host.
    pub client: ClientInfo,
    /// The maximum time between heartbeats.
    pub session_timeout_ms: i32,
    /// The maximum time to rejoin in a rebalance.
    pub rebalance_timeout_ms: i32,
    /// The supported protocols, in order of preference.
    pub protocols: Arc<[MemberProtocol]>,
    /// The serialized assignment from the leader.
    pub assignment: Bytes,
    pub(crate) pending_request: PendingRequest,
    /// Whether this is the member's first join. It cannot send heartbeats yet, so it may time out while it
    /// waits.
    pub(crate) is_new: bool,
    pub(crate) timer: Timer,
}

/// Copies a string, so that the request buffer is not retained.
pub(crate) fn copy_str(value: &StrBytes) -> StrBytes {
    text(value.as_str())
}

/// Copies the protocols of a request.
pub(crate) fn protocols(request: &JoinGroupRequest) -> Arc<[MemberProtocol]> {
    let copy = |name: &StrBytes, metadata| MemberProtocol {
        name: copy_str(name),
        metadata: Bytes::copy_from_slice(metadata),
    };
    request.protocols.iter().map(|protocol| copy(&protocol.name, &protocol.metadata)).collect()
}

/// Returns the rebalance timeout of a request. Version 0 has none and uses the session timeout.
pub(crate) fn rebalance_timeout_ms(request: &JoinGroupRequest) -> i32 {
    match request.rebalance_timeout_ms {
        -1 => request.session_timeout_ms,
        timeout => timeout.max(0),
    }
}

impl ClassicMember {
    /// Creates a member whose JoinGroup is pending.
    pub(crate) fn joining(
        id: StrBytes,
        client: &ClientInfo,
        request: &JoinGroupRequest,
        caller: Caller,
    ) -> Self {
        Self {
            id,
            instance: request.group_instance_id.as_ref().map(copy_str),
            client: ClientInfo { id: copy_str(&client.id), host: copy_str(&client.host) },
            session_timeout_ms: request.session_timeout_ms,
            rebalance_timeout_ms: rebalance_timeout_ms(request),
            protocols: protocols(request),
            assignment: Bytes::new(),
            pending_request: PendingRequest::Join(caller),
            is_new: true,
            timer: Timer::default(),
        }
    }

    /// Restores a member from its record, which has only the group's selected protocol.
    pub(crate) fn from_value(value: &MemberMetadata, protocol: &str) -> Self {
        let metadata = Bytes::copy_from_slice(&value.subscription);
        let rebalance_timeout_ms = match value.rebalance_timeout {
            -1 => value.session_timeout,
            timeout => timeout,
        };
        Self {
            id: text(&value.member_id),
            instance: value.group_instance_id.as_deref().map(text),
            client: ClientInfo { id: text(&value.client_id), host: text(&value.client_host) },
            session_timeout_ms: value.session_timeout,
            rebalance_timeout_ms,
            protocols: Arc::new([MemberProtocol { name: text(protocol), metadata }]),
            assignment: Bytes::copy_from_slice(&value.assignment),
            pending_request: PendingRequest::None,
            is_new: false,
            timer: Timer::default(),
        }
    }

    /// Returns the member's metadata for `protocol`, or empty bytes if it does not support it.
    pub fn metadata(&self, protocol: &StrBytes) -> &Bytes {
        static EMPTY: Bytes = Bytes::new();
        let supported = self.protocols.iter().find(|supported| supported.name == *protocol);
        supported.map_or(&EMPTY, |supported| &supported.metadata)
    }

    /// Whether `request` has the same protocols and metadata as the member.
    pub(crate) fn matches(&self, request: &JoinGroupRequest) -> bool {
        let same = |(stored, requested): (
            &MemberProtocol,
            &wire::messages::join_group_request::JoinGroupRequestProtocol,
        )| { stored.name == requested.name && stored.metadata == requested.metadata };
        self.protocols.len() == request.protocols.len()
            && self.protocols.iter().zip(&request.protocols).all(same)
    }

    /// Returns the session timeout.
    pub(crate) fn session_timeout(&self) -> Duration {
        Duration::from_millis(u64::try_from(self.session_timeout_ms).unwrap_or(0))
    }
}
