//! Control records, in which the quorum stores its own state in the metadata log (KIP-595, KIP-630, KIP-853).
//!
//! The key is a version and a type, both `int16`. The value starts with its own version. Control records occupy
//! offsets, but are never applied to the metadata image.

use std::ops::RangeInclusive;

#[cfg(test)]
use crate::codec::tests::arbitrary::{Arbitrary, Random};
#[allow(unused_imports, reason = "each generated file uses a different subset")]
use crate::codec::{
    DecodeError, EncodeError, Form, Message, Reader, Tags, Wire, get_null_from, put_null_from,
};
use model::Uuid;

include!("generated/control.rs");

/// The version that control record keys are written in.
const KEY_VERSION: i16 = 0;

/// A control record of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(untagged)]
pub enum ControlRecord {
    /// A new leader was elected. This is the first record of its epoch.
    LeaderChange(LeaderChangeMessage),
    /// The first record of a snapshot.
    SnapshotHeader(SnapshotHeaderRecord),
    /// The last record of a snapshot.
    SnapshotFooter(SnapshotFooterRecord),
    /// The level of the feature `kraft.version`.
    KRaftVersion(KRaftVersionRecord),
    /// The voter set from this offset on.
    KRaftVoters(VotersRecord),
}

impl ControlRecord {
    /// The type in its key.
    pub fn key_type(&self) -> i16 {
        match self {
            Self::LeaderChange(_) => 2,
            Self::SnapshotHeader(_) => 3,
            Self::SnapshotFooter(_) => 4,
            Self::KRaftVersion(_) => 5,
            Self::KRaftVoters(_) => 6,
        }
    }

    /// The name of the record's type.
    pub fn name(&self) -> &'static str {
        match self {
            Self::LeaderChange(_) => LeaderChangeMessage::NAME,
            Self::SnapshotHeader(_) => SnapshotHeaderRecord::NAME,
            Self::SnapshotFooter(_) => SnapshotFooterRecord::NAME,
            Self::KRaftVersion(_) => KRaftVersionRecord::NAME,
            Self::KRaftVoters(_) => VotersRecord::NAME,
        }
    }

    /// The record's key: its version and type.
    pub fn to_key(&self) -> [u8; 4] {
        let [a, b] = KEY_VERSION.to_be_bytes();
        let [c, d] = self.key_type().to_be_bytes();
        [a, b, c, d]
    }

    /// Appends the record's value, in the version given by its `version` field.
    pub fn to_value(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        match self {
            Self::LeaderChange(record) => record.encode(record.version, out),
            Self::SnapshotHeader(record) => record.encode(record.version, out),
            Self::SnapshotFooter(record) => record.encode(record.version, out),
            Self::KRaftVersion(record) => record.encode(record.version, out),
            Self::KRaftVoters(record) => record.encode(record.version, out),
        }
    }

    /// Reads a record from its key and value.
    pub fn from_key_value(key: &[u8], value: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(key);
        // Later key versions may append fields, but never change these.
        let _version = i16::from_be_bytes(reader.take_array()?);
        let kind = i16::from_be_bytes(reader.take_array()?);
        let version = i16::from_be_bytes(Reader::new(value).take_array()?);
        match kind {
            2 => Ok(Self::LeaderChange(Message::decode(version, value)?)),
            3 => Ok(Self::SnapshotHeader(Message::decode(version, value)?)),
            4 => Ok(Self::SnapshotFooter(Message::decode(version, value)?)),
            5 => Ok(Self::KRaftVersion(Message::decode(version, value)?)),
            6 => Ok(Self::KRaftVoters(Message::decode(version, value)?)),
            key => Err(DecodeError::Type { key }),
        }
    }
}

#[cfg(test)]
mod tests;
