//! Decides which requests may start while earlier ones of their connection still wait.
//!
//! Kafka handles one request per connection at a time, and clients rely on that. So a request waits for all earlier
//! responses, unless they belong to the same [`OverlapClass`]. The requests of a class take effect in their first
//! stage, in order, and no response depends on whether an earlier one is complete.

use wire::api::{Api, ApiKey, Listeners, quorum};

/// The first AddPartitionsToTxn version that only brokers send (KIP-890).
const VERIFICATION_FROM: i16 = 4;

/// A set of requests that may overlap each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OverlapClass {
    /// The requests of one API that append to a log and then wait for replication.
    Appends(ApiKey),
    /// The requests that only nodes send to a controller. A node multiplexes independent callers on one connection.
    ToController,
}

impl OverlapClass {
    /// Returns the class of a request frame, or `None` if the request runs alone.
    pub(super) fn of(frame: &[u8]) -> Option<Self> {
        let &[key_high, key_low, version_high, version_low] = frame.first_chunk()?;
        let key = i16::from_be_bytes([key_high, key_low]);
        if quorum::is_private(key) {
            return Some(Self::ToController);
        }
        let api = Api::of_number(key)?;
        match api.key {
            ApiKey::Produce
            | ApiKey::OffsetCommit
            | ApiKey::WriteTxnMarkers
            | ApiKey::WriteShareGroupState => Some(Self::Appends(api.key)),
            ApiKey::AddPartitionsToTxn
                if i16::from_be_bytes([version_high, version_low]) >= VERIFICATION_FROM =>
            {
                Some(Self::Appends(api.key))
            }
            _ => (api.listeners == Listeners::Controller).then_some(Self::ToController),
        }
    }
}
