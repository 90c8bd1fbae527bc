//! The committed offsets of deleted topics that can still be restored.
//!
//! Kafka before 3.5 stops loading a partition at an unknown record type (KIP-915), so these are ordinary offset
//! records with a key that no client can commit to:
//!
//! ```text
//!   group = __kastle_trash-ckkxahz:GROUP      topic = id:TOPIC_ID      partition
//! ```
//!
//! After a rollback, Kafka loads them as a separate group without members, whose offsets expire. The Java hash of the
//! prefix is 0, so that group maps to the same partition of `__consumer_offsets` as the real one. Earlier releases of
//! Kastle delete them as offsets of an unknown topic.

use std::sync::Arc;

use imbl::OrdMap;
use model::TopicId;

use crate::groups::offsets::{CommittedOffset, OffsetKey};

const GROUP_PREFIX: &str = "__kastle_trash-ckkxahz:";
/// A topic name cannot contain a colon.
const TOPIC_PREFIX: &str = "id:";

/// The offsets in the trash. Cloning is O(1).
pub type TrashedOffsets = OrdMap<TrashKey, CommittedOffset>;

/// The key of an offset in the trash.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TrashKey {
    /// The group ID.
    pub group: Arc<str>,
    /// The ID of the deleted topic.
    pub topic: TopicId,
    /// The partition index.
    pub partition: i32,
}

impl TrashKey {
    /// The partition index of a share marker.
    const SHARE_MARKER: i32 = -1;

    /// Returns the key that says that a share group consumed a topic before its deletion. After a restore, the marker
    /// has the ID of the restored topic, until the group has a state for it.
    pub(crate) fn share_marker(group: &Arc<str>, topic: TopicId) -> Self {
        Self { group: group.clone(), topic, partition: Self::SHARE_MARKER }
    }

    /// Whether this is the key of a share marker.
    pub(crate) fn is_share_marker(&self) -> bool {
        self.partition == Self::SHARE_MARKER
    }

    /// Returns the lowest key of a group.
    pub(crate) fn first_of(group: &Arc<str>) -> Self {
        Self { group: group.clone(), topic: TopicId::ZERO, partition: i32::MIN }
    }

    /// Parses the fields of a record key. Returns `None` for an ordinary offset.
    pub(crate) fn parse(group: &str, topic: &str, partition: i32) -> Option<Self> {
        let topic = topic.strip_prefix(TOPIC_PREFIX)?.parse().ok()?;
        Some(Self { group: group.strip_prefix(GROUP_PREFIX)?.into(), topic, partition })
    }

    /// Returns the key of the record.
    pub(crate) fn to_offset_key(&self) -> OffsetKey {
        let group = format!("{GROUP_PREFIX}{}", self.group).into();
        OffsetKey::new(&group, &format!("{TOPIC_PREFIX}{}", self.topic), self.partition)
    }
}
