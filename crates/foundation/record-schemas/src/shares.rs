//! The records of `__share_group_state`: the state of the share coordinator, in Kafka's format.
//!
//! ```text
//! key   = type (int16) | group, topic, partition     value = version (int16) | body, or null: a tombstone
//! ```
//!
//! Both key types have the same body. An unknown type has its own error, as in [`crate::offsets`].

use std::ops::RangeInclusive;

#[cfg(test)]
use crate::codec::tests::arbitrary::{Arbitrary, Random};
#[allow(unused_imports, reason = "each generated file uses a different subset")]
use crate::codec::{
    DecodeError, EncodeError, Form, Message, Reader, Tags, Wire, get_null_from, put_null_from,
};
pub use crate::offsets::{from_value, value};
use model::Uuid;

include!("generated/shares.rs");

/// The only version that the key's body has had.
const KEY_BODY_VERSION: i16 = 0;

/// The record type with which a key starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Its value is a [`ShareSnapshotValue`]. A tombstone deletes the partition's state.
    Snapshot,
    /// Its value is a [`ShareUpdateValue`].
    Update,
}

impl ShareStateKey {
    /// The record's key.
    pub fn to_bytes(&self, kind: Kind) -> Result<Vec<u8>, EncodeError> {
        let mut out = (kind as i16).to_be_bytes().to_vec();
        self.encode(KEY_BODY_VERSION, &mut out)?;
        Ok(out)
    }

    /// Reads a record's key. An unknown type is [`DecodeError::Type`].
    pub fn from_bytes(bytes: &[u8]) -> Result<(Kind, Self), DecodeError> {
        let mut reader = Reader::new(bytes);
        let kind = match i16::from_be_bytes(reader.take_array()?) {
            0 => Kind::Snapshot,
            1 => Kind::Update,
            key => return Err(DecodeError::Type { key }),
        };
        Ok((kind, Self::decode(KEY_BODY_VERSION, reader.rest())?))
    }
}

#[cfg(test)]
mod tests;
