//! A group of any type, with its hard and soft state.
//!
//! Code that applies to all group types dispatches through this enum.

use std::sync::Arc;

use crate::groups::rebalance_cause::RebalanceCause;
use crate::groups::{classic, consumer, share, streams};

/// The type of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    /// Uses JoinGroup and SyncGroup, or only stores offsets.
    Classic,
    /// KIP-848.
    Consumer,
    /// KIP-932.
    Share,
    /// KIP-1071.
    Streams,
}

impl GroupKind {
    /// Returns Kafka's name for the type.
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

/// A group of any type.
#[derive(Clone, Debug)]
pub enum Group {
    /// A classic group.
    Classic(Arc<classic::ClassicGroup>),
    /// A consumer group (KIP-848).
    Consumer(Arc<consumer::LiveConsumerGroup>),
    /// A share group (KIP-932).
    Share(Arc<share::LiveShareGroup>),
    /// A streams group (KIP-1071).
    Streams(Arc<streams::LiveStreamsGroup>),
}

impl Group {
    /// Returns the group's type.
    pub fn kind(&self) -> GroupKind {
        match self {
            Self::Classic(_) => GroupKind::Classic,
            Self::Consumer(_) => GroupKind::Consumer,
            Self::Share(_) => GroupKind::Share,
            Self::Streams(_) => GroupKind::Streams,
        }
    }

    /// Returns Kafka's name for the group's state.
    pub fn state(&self) -> &'static str {
        match self {
            Self::Classic(group) => group.phase().name(),
            Self::Consumer(live) => live.group().state(),
            Self::Share(live) => live.group().state(),
            Self::Streams(live) => live.group().state(),
        }
    }

    /// Returns the protocol type, such as `consumer` or `connect`. It is empty for a group that only stores
    /// offsets.
    pub fn protocol_type(&self) -> &str {
        match self {
            Self::Classic(group) => group.protocol_type().map_or("", |text| text.as_str()),
            Self::Consumer(_) => classic::CONSUMER,
            Self::Share(_) => share::PROTOCOL_TYPE,
            Self::Streams(_) => streams::PROTOCOL_TYPE,
        }
    }

    /// Whether the group is empty, and so can be deleted.
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_empty(),
            Self::Consumer(live) => live.group().is_empty(),
            Self::Share(live) => live.group().is_empty(),
            Self::Streams(live) => live.group().is_empty(),
        }
    }

    /// Returns the causes of recent rebalances, oldest first.
    pub fn causes(&self) -> Vec<&RebalanceCause> {
        match self {
            Self::Classic(group) => group.causes.iter().collect(),
            Self::Consumer(live) => live.causes.iter().collect(),
            Self::Share(live) => live.causes.iter().collect(),
            Self::Streams(live) => live.causes.iter().collect(),
        }
    }

    /// Whether a member subscribes to `topic`, as far as the coordinator can determine.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        match self {
            Self::Classic(group) => group.is_subscribed_to(topic),
            Self::Consumer(live) => live.group().is_subscribed_to(topic),
            Self::Share(live) => live.group().is_subscribed_to(topic),
            Self::Streams(live) => live.group().is_subscribed_to(topic),
        }
    }
}
