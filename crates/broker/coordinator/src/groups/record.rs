//! The records of `__consumer_offsets`, and their serialization.

use std::sync::Arc;

use record_schemas::offsets::*;
use record_schemas::{DecodeError, EncodeError};

use crate::groups::offsets::{CommittedOffset, CommittedOffsets, OffsetKey};
use crate::groups::trash::TrashKey;
use crate::record::Record;

/// The version of classic group records, as in Kafka 4.3.
const GROUP_VERSION: i16 = 3;
/// The only version of consumer, share and streams group records.
const CONSUMER_VERSION: i16 = 0;

/// The reason why a record cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupReplayError {
    /// The record type is unknown to this build. Kafka skips such records (KIP-915), and the loader may too.
    #[error(
        "the record at offset {offset} of __consumer_offsets has the unknown type {kind}: run the release that wrote it"
    )]
    UnknownType {
        /// The offset of the record.
        offset: i64,
        /// The type in the record's key.
        kind: i16,
    },
    /// The record is truncated, or has a version from a later release.
    #[error("the record at offset {offset} of __consumer_offsets cannot be read: {cause}")]
    Unreadable {
        /// The offset of the record.
        offset: i64,
        /// The decoding error.
        cause: DecodeError,
    },
}

/// A decoded record. `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum GroupRecord {
    /// A committed offset.
    Offset(OffsetKey, Option<CommittedOffset>),
    /// A committed offset of a deleted topic.
    Trashed(TrashKey, Option<CommittedOffset>),
    /// The metadata of a classic group.
    Classic(Arc<str>, Option<GroupMetadataValue>),
    /// A record of a consumer group.
    Consumer(Arc<str>, ConsumerGroupRecord),
    /// A record of a share group.
    Share(Arc<str>, ShareGroupRecord),
    /// A record of a streams group.
    Streams(Arc<str>, StreamsGroupRecord),
}

/// A record of a consumer group (KIP-848).
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "each variant is named after its record")]
pub enum ConsumerGroupRecord {
    Group(Option<ConsumerGroupMetadataValue>),
    Partitions(Option<ConsumerGroupPartitionMetadataValue>),
    Member(String, Option<ConsumerGroupMemberMetadataValue>),
    Target(Option<ConsumerGroupTargetAssignmentMetadataValue>),
    TargetMember(String, Option<ConsumerGroupTargetAssignmentMemberValue>),
    Current(String, Option<ConsumerGroupCurrentMemberAssignmentValue>),
    Regex(String, Option<ConsumerGroupRegularExpressionValue>),
}

/// A record of a share group (KIP-932).
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "each variant is named after its record")]
pub enum ShareGroupRecord {
    Group(Option<ShareGroupMetadataValue>),
    Member(String, Option<ShareGroupMemberMetadataValue>),
    Target(Option<ShareGroupTargetAssignmentMetadataValue>),
    TargetMember(String, Option<ShareGroupTargetAssignmentMemberValue>),
    Current(String, Option<ShareGroupCurrentMemberAssignmentValue>),
    States(Option<ShareGroupStatePartitionMetadataValue>),
}

/// A record of a streams group (KIP-1071).
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "each variant is named after its record")]
pub enum StreamsGroupRecord {
    Group(Option<StreamsGroupMetadataValue>),
    Member(String, Option<StreamsGroupMemberMetadataValue>),
    Target(Option<StreamsGroupTargetAssignmentMetadataValue>),
    TargetMember(String, Option<StreamsGroupTargetAssignmentMemberValue>),
    Current(String, Option<StreamsGroupCurrentMemberAssignmentValue>),
    Topology(Option<StreamsGroupTopologyValue>),
}

impl GroupRecord {
    /// Decodes the record at `offset`. Reuses the group and topic names in `existing` to save memory.
    pub fn decode(
        key: &[u8],
        bytes: Option<&[u8]>,
        offset: i64,
        existing: &CommittedOffsets,
    ) -> Result<Self, GroupReplayError> {
        let unreadable = |cause| match cause {
            DecodeError::Type { key } => GroupReplayError::UnknownType { offset, kind: key },
            cause => GroupReplayError::Unreadable { offset, cause },
        };
        if let Some((group, topic, partition)) = offset_key(key) {
            let value = bytes.map(from_value).transpose().map_err(unreadable)?;
            let committed = value.map(CommittedOffset::from_value);
            return Ok(match TrashKey::parse(group, topic, partition) {
                Some(key) => Self::Trashed(key, committed),
                None => Self::Offset(existing.key(group, topic, partition), committed),
            });
        }
        let key = Key::from_bytes(key).map_err(unreadable)?;
        Self::decode_value(key, bytes).map_err(unreadable)
    }

    fn decode_value(key: Key, bytes: Option<&[u8]>) -> Result<Self, DecodeError> {
        use {ConsumerGroupRecord as E, ShareGroupRecord as S, StreamsGroupRecord as T};
        Ok(match key {
            Key::OffsetCommit { group, topic, partition } => {
                let key = OffsetKey { group: group.into(), topic: topic.into(), partition };
                Self::Offset(key, bytes.map(from_value).transpose()?.map(CommittedOffset::from_value))
            }
            Key::GroupMetadata { group } => Self::Classic(group.into(), bytes.map(from_value).transpose()?),
            Key::ConsumerGroupMetadata { group } => {
                Self::Consumer(group.into(), E::Group(bytes.map(from_value).transpose()?))
            }
            Key::ConsumerGroupPartitionMetadata { group } => {
                Self::Consumer(group.into(), E::Partitions(bytes.map(from_value).transpose()?))
            }
            Key::ConsumerGroupMemberMetadata { group, member } => {
                Self::Consumer(group.into(), E::Member(member, bytes.map(from_value).transpose()?))
            }
            Key::ConsumerGroupTargetAssignmentMetadata { group } => {
                Self::Consumer(group.into(), E::Target(bytes.map(from_value).transpose()?))
            }
            Key::ConsumerGroupTargetAssignmentMember { group, member } => {
                Self::Consumer(group.into(), E::TargetMember(member, bytes.map(from_value).transpose()?))
            }
            Key::ConsumerGroupCurrentMemberAssignment { group, member } => {
                Self::Consumer(group.into(), E::Current(member, bytes.map(from_value).transpose()?))
            }
            Key::ConsumerGroupRegularExpression { group, expression } => {
                Self::Consumer(group.into(), E::Regex(expression, bytes.map(from_value).transpose()?))
            }
            Key::ShareGroupMetadata { group } => {
                Self::Share(group.into(), S::Group(bytes.map(from_value).transpose()?))
            }
            Key::ShareGroupMemberMetadata { group, member } => {
                Self::Share(group.into(), S::Member(member, bytes.map(from_value).transpose()?))
            }
            Key::ShareGroupTargetAssignmentMetadata { group } => {
                Self::Share(group.into(), S::Target(bytes.map(from_value).transpose()?))
            }
            Key::ShareGroupTargetAssignmentMember { group, member } => {
                Self::Share(group.into(), S::TargetMember(member, bytes.map(from_value).transpose()?))
            }
            Key::ShareGroupCurrentMemberAssignment { group, member } => {
                Self::Share(group.into(), S::Current(member, bytes.map(from_value).transpose()?))
            }
            Key::ShareGroupStatePartitionMetadata { group } => {
                Self::Share(group.into(), S::States(bytes.map(from_value).transpose()?))
            }
            Key::StreamsGroupMetadata { group } => {
                Self::Streams(group.into(), T::Group(bytes.map(from_value).transpose()?))
            }
            Key::StreamsGroupMemberMetadata { group, member } => {
                Self::Streams(group.into(), T::Member(member, bytes.map(from_value).transpose()?))
            }
            Key::StreamsGroupTargetAssignmentMetadata { group } => {
                Self::Streams(group.into(), T::Target(bytes.map(from_value).transpose()?))
            }
            Key::StreamsGroupTargetAssignmentMember { group, member } => {
                Self::Streams(group.into(), T::TargetMember(member, bytes.map(from_value).transpose()?))
            }
            Key::StreamsGroupCurrentMemberAssignment { group, member } => {
                Self::Streams(group.into(), T::Current(member, bytes.map(from_value).transpose()?))
            }
            Key::StreamsGroupTopology { group } => {
                Self::Streams(group.into(), T::Topology(bytes.map(from_value).transpose()?))
            }
        })
    }

    /// Encodes the record.
    pub fn to_record(&self) -> Result<Record, EncodeError> {
        let (key, value) = match self {
            Self::Offset(key, committed) => {
                let write = |committed: &CommittedOffset| value(committed.version(), &committed.to_value());
                let value = committed.as_ref().map(write).transpose()?;
                return Ok(Record { key: key.to_bytes()?, value });
            }
            Self::Trashed(key, committed) => {
                return Self::Offset(key.to_offset_key(), committed.clone()).to_record();
            }
            Self::Classic(group, group_value) => {
                let write = |group_value| value(GROUP_VERSION, group_value);
                (
                    Key::GroupMetadata { group: group.to_string() },
                    group_value.as_ref().map(write).transpose()?,
                )
            }
            Self::Consumer(group, entry) => entry.to_key_value(group.to_string())?,
            Self::Share(group, entry) => entry.to_key_value(group.to_string())?,
            Self::Streams(group, entry) => entry.to_key_value(group.to_string())?,
        };
        Ok(Record { key: key.to_bytes()?, value })
    }
}

/// Encodes the value of a consumer, share or streams group record.
fn encode_value<T: record_schemas::Message>(message: &Option<T>) -> Result<Option<Vec<u8>>, EncodeError> {
    message.as_ref().map(|message| value(CONSUMER_VERSION, message)).transpose()
}

impl ConsumerGroupRecord {
    fn to_key_value(&self, group: String) -> Result<(Key, Option<Vec<u8>>), EncodeError> {
        Ok(match self {
            Self::Group(message) => (Key::ConsumerGroupMetadata { group }, encode_value(message)?),
            Self::Partitions(message) => {
                (Key::ConsumerGroupPartitionMetadata { group }, encode_value(message)?)
            }
            Self::Member(member, message) => {
                (Key::ConsumerGroupMemberMetadata { group, member: member.clone() }, encode_value(message)?)
            }
            Self::Target(message) => {
                (Key::ConsumerGroupTargetAssignmentMetadata { group }, encode_value(message)?)
            }
            Self::TargetMember(member, message) => (
                Key::ConsumerGroupTargetAssignmentMember { group, member: member.clone() },
                encode_value(message)?,
            ),
            Self::Current(member, message) => (
                Key::ConsumerGroupCurrentMemberAssignment { group, member: member.clone() },
                encode_value(message)?,
            ),
            Self::Regex(expression, message) => {
                let expression = expression.clone();
                (Key::ConsumerGroupRegularExpression { group, expression }, encode_value(message)?)
            }
        })
    }
}

impl ShareGroupRecord {
    fn to_key_value(&self, group: String) -> Result<(Key, Option<Vec<u8>>), EncodeError> {
        Ok(match self {
            Self::Group(message) => (Key::ShareGroupMetadata { group }, encode_value(message)?),
            Self::Member(member, message) => {
                (Key::ShareGroupMemberMetadata { group, member: member.clone() }, encode_value(message)?)
            }
            Self::Target(message) => {
                (Key::ShareGroupTargetAssignmentMetadata { group }, encode_value(message)?)
            }
            Self::TargetMember(member, message) => (
                Key::ShareGroupTargetAssignmentMember { group, member: member.clone() },
                encode_value(message)?,
            ),
            Self::Current(member, message) => (
                Key::ShareGroupCurrentMemberAssignment { group, member: member.clone() },
                encode_value(message)?,
            ),
            Self::States(message) => {
                (Key::ShareGroupStatePartitionMetadata { group }, encode_value(message)?)
            }
        })
    }
}

impl StreamsGroupRecord {
    fn to_key_value(&self, group: String) -> Result<(Key, Option<Vec<u8>>), EncodeError> {
        Ok(match self {
            Self::Group(message) => (Key::StreamsGroupMetadata { group }, encode_value(message)?),
            Self::Member(member, message) => {
                (Key::StreamsGroupMemberMetadata { group, member: member.clone() }, encode_value(message)?)
            }
            Self::Target(message) => {
                (Key::StreamsGroupTargetAssignmentMetadata { group }, encode_value(message)?)
            }
            Self::TargetMember(member, message) => (
                Key::StreamsGroupTargetAssignmentMember { group, member: member.clone() },
                encode_value(message)?,
            ),
            Self::Current(member, message) => (
                Key::StreamsGroupCurrentMemberAssignment { group, member: member.clone() },
                encode_value(message)?,
            ),
            Self::Topology(message) => (Key::StreamsGroupTopology { group }, encode_value(message)?),
        })
    }
}
