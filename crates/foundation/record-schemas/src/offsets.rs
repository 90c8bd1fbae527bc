//! The records of `__consumer_offsets`: the state of the group coordinator, in Kafka's format.
//!
//! ```text
//! key   = type (int16) | body        value = version (int16) | body, or null: a tombstone
//! ```
//!
//! An unknown record type has its own error, because Kafka skips such a record (KIP-915). A known type in an unknown
//! version stops loading.

use std::ops::RangeInclusive;

#[cfg(test)]
use crate::codec::tests::arbitrary::{Arbitrary, Random};
#[allow(unused_imports, reason = "each generated file uses a different subset")]
use crate::codec::{
    DecodeError, EncodeError, Form, Message, NullableStruct, Reader, Tags, Wire, get_null_from, put_null_from,
};
use model::Uuid;

include!("generated/offsets.rs");

/// The only version that each key has had.
const KEY_BODY_VERSION: i16 = 0;

/// The key of a record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the variants are named after Kafka's keys")]
pub enum Key {
    OffsetCommit { group: String, topic: String, partition: i32 },
    GroupMetadata { group: String },
    ConsumerGroupMetadata { group: String },
    ConsumerGroupPartitionMetadata { group: String },
    ConsumerGroupMemberMetadata { group: String, member: String },
    ConsumerGroupTargetAssignmentMetadata { group: String },
    ConsumerGroupTargetAssignmentMember { group: String, member: String },
    ConsumerGroupCurrentMemberAssignment { group: String, member: String },
    ShareGroupMemberMetadata { group: String, member: String },
    ShareGroupMetadata { group: String },
    ShareGroupTargetAssignmentMetadata { group: String },
    ShareGroupTargetAssignmentMember { group: String, member: String },
    ShareGroupCurrentMemberAssignment { group: String, member: String },
    ShareGroupStatePartitionMetadata { group: String },
    ConsumerGroupRegularExpression { group: String, expression: String },
    StreamsGroupMetadata { group: String },
    StreamsGroupMemberMetadata { group: String, member: String },
    StreamsGroupTargetAssignmentMetadata { group: String },
    StreamsGroupTargetAssignmentMember { group: String, member: String },
    StreamsGroupCurrentMemberAssignment { group: String, member: String },
    StreamsGroupTopology { group: String },
}

impl Key {
    /// The record type with which the key starts, as currently written.
    pub fn kind(&self) -> i16 {
        match self {
            Self::OffsetCommit { .. } => 1,
            Self::GroupMetadata { .. } => 2,
            Self::ConsumerGroupMetadata { .. } => 3,
            Self::ConsumerGroupPartitionMetadata { .. } => 4,
            Self::ConsumerGroupMemberMetadata { .. } => 5,
            Self::ConsumerGroupTargetAssignmentMetadata { .. } => 6,
            Self::ConsumerGroupTargetAssignmentMember { .. } => 7,
            Self::ConsumerGroupCurrentMemberAssignment { .. } => 8,
            Self::ShareGroupMemberMetadata { .. } => 10,
            Self::ShareGroupMetadata { .. } => 11,
            Self::ShareGroupTargetAssignmentMetadata { .. } => 12,
            Self::ShareGroupTargetAssignmentMember { .. } => 13,
            Self::ShareGroupCurrentMemberAssignment { .. } => 14,
            Self::ShareGroupStatePartitionMetadata { .. } => 15,
            Self::ConsumerGroupRegularExpression { .. } => 16,
            Self::StreamsGroupMetadata { .. } => 17,
            Self::StreamsGroupMemberMetadata { .. } => 19,
            Self::StreamsGroupTargetAssignmentMetadata { .. } => 20,
            Self::StreamsGroupTargetAssignmentMember { .. } => 21,
            Self::StreamsGroupCurrentMemberAssignment { .. } => 22,
            Self::StreamsGroupTopology { .. } => 23,
        }
    }

    /// The record's key.
    pub fn to_bytes(&self) -> Result<Vec<u8>, EncodeError> {
        let form = Form { version: KEY_BODY_VERSION, flexible: false };
        let mut out = self.kind().to_be_bytes().to_vec();
        let mut text = |text: &String| text.put(form, &mut out);
        match self {
            Self::OffsetCommit { group, topic, partition } => {
                text(group)?;
                text(topic)?;
                partition.put(form, &mut out)?;
            }
            Self::GroupMetadata { group }
            | Self::ConsumerGroupMetadata { group }
            | Self::ConsumerGroupPartitionMetadata { group }
            | Self::ConsumerGroupTargetAssignmentMetadata { group }
            | Self::ShareGroupMetadata { group }
            | Self::ShareGroupTargetAssignmentMetadata { group }
            | Self::ShareGroupStatePartitionMetadata { group }
            | Self::StreamsGroupMetadata { group }
            | Self::StreamsGroupTargetAssignmentMetadata { group }
            | Self::StreamsGroupTopology { group } => text(group)?,
            Self::ConsumerGroupMemberMetadata { group, member }
            | Self::ConsumerGroupTargetAssignmentMember { group, member }
            | Self::ConsumerGroupCurrentMemberAssignment { group, member }
            | Self::ShareGroupMemberMetadata { group, member }
            | Self::ShareGroupTargetAssignmentMember { group, member }
            | Self::ShareGroupCurrentMemberAssignment { group, member }
            | Self::StreamsGroupMemberMetadata { group, member }
            | Self::StreamsGroupTargetAssignmentMember { group, member }
            | Self::StreamsGroupCurrentMemberAssignment { group, member } => {
                text(group)?;
                text(member)?;
            }
            Self::ConsumerGroupRegularExpression { group, expression } => {
                text(group)?;
                text(expression)?;
            }
        }
        Ok(out)
    }

    /// Reads a record's key. An unknown type is [`DecodeError::Type`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let kind = i16::from_be_bytes(reader.take_array()?);
        let body = reader.rest();
        Ok(match kind {
            // Before Kafka 0.9, this key had type 0.
            0 | 1 => {
                let key = OffsetCommitKey::decode(KEY_BODY_VERSION, body)?;
                Self::OffsetCommit { group: key.group, topic: key.topic, partition: key.partition }
            }
            2 => Self::GroupMetadata { group: GroupMetadataKey::decode(KEY_BODY_VERSION, body)?.group },
            3 => {
                let key = ConsumerGroupMetadataKey::decode(KEY_BODY_VERSION, body)?;
                Self::ConsumerGroupMetadata { group: key.group_id }
            }
            4 => {
                let key = ConsumerGroupPartitionMetadataKey::decode(KEY_BODY_VERSION, body)?;
                Self::ConsumerGroupPartitionMetadata { group: key.group_id }
            }
            5 => {
                let key = ConsumerGroupMemberMetadataKey::decode(KEY_BODY_VERSION, body)?;
                Self::ConsumerGroupMemberMetadata { group: key.group_id, member: key.member_id }
            }
            6 => {
                let key = ConsumerGroupTargetAssignmentMetadataKey::decode(KEY_BODY_VERSION, body)?;
                Self::ConsumerGroupTargetAssignmentMetadata { group: key.group_id }
            }
            7 => {
                let key = ConsumerGroupTargetAssignmentMemberKey::decode(KEY_BODY_VERSION, body)?;
                Self::ConsumerGroupTargetAssignmentMember { group: key.group_id, member: key.member_id }
            }
            8 => {
                let key = ConsumerGroupCurrentMemberAssignmentKey::decode(KEY_BODY_VERSION, body)?;
                Self::ConsumerGroupCurrentMemberAssignment { group: key.group_id, member: key.member_id }
            }
            10 => {
                let key = ShareGroupMemberMetadataKey::decode(KEY_BODY_VERSION, body)?;
                Self::ShareGroupMemberMetadata { group: key.group_id, member: key.member_id }
            }
            11 => Self::ShareGroupMetadata {
                group: ShareGroupMetadataKey::decode(KEY_BODY_VERSION, body)?.group_id,
            },
            12 => {
                let key = ShareGroupTargetAssignmentMetadataKey::decode(KEY_BODY_VERSION, body)?;
                Self::ShareGroupTargetAssignmentMetadata { group: key.group_id }
            }
            13 => {
                let key = ShareGroupTargetAssignmentMemberKey::decode(KEY_BODY_VERSION, body)?;
                Self::ShareGroupTargetAssignmentMember { group: key.group_id, member: key.member_id }
            }
            14 => {
                let key = ShareGroupCurrentMemberAssignmentKey::decode(KEY_BODY_VERSION, body)?;
                Self::ShareGroupCurrentMemberAssignment { group: key.group_id, member: key.member_id }
            }
            15 => {
                let key = ShareGroupStatePartitionMetadataKey::decode(KEY_BODY_VERSION, body)?;
                Self::ShareGroupStatePartitionMetadata { group: key.group_id }
            }
            16 => {
                let key = ConsumerGroupRegularExpressionKey::decode(KEY_BODY_VERSION, body)?;
                Self::ConsumerGroupRegularExpression {
                    group: key.group_id,
                    expression: key.regular_expression,
                }
            }
            17 => {
                let key = StreamsGroupMetadataKey::decode(KEY_BODY_VERSION, body)?;
                Self::StreamsGroupMetadata { group: key.group_id }
            }
            19 => {
                let key = StreamsGroupMemberMetadataKey::decode(KEY_BODY_VERSION, body)?;
                Self::StreamsGroupMemberMetadata { group: key.group_id, member: key.member_id }
            }
            20 => {
                let key = StreamsGroupTargetAssignmentMetadataKey::decode(KEY_BODY_VERSION, body)?;
                Self::StreamsGroupTargetAssignmentMetadata { group: key.group_id }
            }
            21 => {
                let key = StreamsGroupTargetAssignmentMemberKey::decode(KEY_BODY_VERSION, body)?;
                Self::StreamsGroupTargetAssignmentMember { group: key.group_id, member: key.member_id }
            }
            22 => {
                let key = StreamsGroupCurrentMemberAssignmentKey::decode(KEY_BODY_VERSION, body)?;
                Self::StreamsGroupCurrentMemberAssignment { group: key.group_id, member: key.member_id }
            }
            23 => {
                let key = StreamsGroupTopologyKey::decode(KEY_BODY_VERSION, body)?;
                Self::StreamsGroupTopology { group: key.group_id }
            }
            key => return Err(DecodeError::Type { key }),
        })
    }
}

/// Decodes the key of a committed offset without copying its names, which is the hot path of loading. Returns `None`
/// for any other or invalid key; [`Key::from_bytes`] distinguishes the two.
pub fn offset_key(bytes: &[u8]) -> Option<(&str, &str, i32)> {
    let mut reader = Reader::new(bytes);
    let kind = i16::from_be_bytes(reader.take_array().ok()?);
    if !(0..=1).contains(&kind) {
        return None;
    }
    let group = name(&mut reader)?;
    let topic = name(&mut reader)?;
    let partition = i32::from_be_bytes(reader.take_array().ok()?);
    reader.rest().is_empty().then_some((group, topic, partition))
}

fn name<'a>(reader: &mut Reader<'a>) -> Option<&'a str> {
    let length = i16::from_be_bytes(reader.take_array().ok()?);
    std::str::from_utf8(reader.take(usize::try_from(length).ok()?).ok()?).ok()
}

/// Encodes the key of a committed offset.
pub fn offset_key_bytes(group: &str, topic: &str, partition: i32) -> Result<Vec<u8>, EncodeError> {
    let mut out = Vec::with_capacity(10 + group.len() + topic.len());
    out.extend_from_slice(&1_i16.to_be_bytes());
    for name in [group, topic] {
        let max = i16::MAX as usize;
        let length = i16::try_from(name.len()).map_err(|_| EncodeError::Long { length: name.len(), max })?;
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(name.as_bytes());
    }
    out.extend_from_slice(&partition.to_be_bytes());
    Ok(out)
}

/// Encodes a record value: `version`, followed by `message` in that version.
pub fn value<T: Message>(version: i16, message: &T) -> Result<Vec<u8>, EncodeError> {
    let mut out = version.to_be_bytes().to_vec();
    message.encode(version, &mut out)?;
    Ok(out)
}

/// Decodes a complete record value.
pub fn from_value<T: Message>(bytes: &[u8]) -> Result<T, DecodeError> {
    let mut reader = Reader::new(bytes);
    let version = i16::from_be_bytes(reader.take_array()?);
    T::decode(version, reader.rest())
}

#[cfg(test)]
mod tests;
