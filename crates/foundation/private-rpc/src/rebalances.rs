//! The causes of a group's recent rebalances, in a Kastle-specific tagged field of describe responses.
//!
//! Kafka has no API for them. A client adds the empty tag to its request to describe groups. Kafka ignores it, and
//! Kastle adds the tag with [`Rebalances`] to each group in the response. Without the tag in the request, the response
//! is identical to Kafka's.

use std::ops::RangeInclusive;

use record_schemas::codec::{DecodeError, EncodeError, Form, Message, Reader, Tags, Wire};

include!("generated/rebalances.rs");

model::private_tags! {
    /// The causes of a group's rebalances.
    pub REBALANCES: i32 = 0x4b53 in [
        "DescribeGroupsRequest",
        "DescribeGroupsResponse.DescribedGroup",
        "ConsumerGroupDescribeRequest",
        "ConsumerGroupDescribeResponse.DescribedGroup",
        "ShareGroupDescribeRequest",
        "ShareGroupDescribeResponse.DescribedGroup",
        "StreamsGroupDescribeRequest",
        "StreamsGroupDescribeResponse.DescribedGroup",
    ];
}

/// The only version.
const VERSION: i16 = 0;

impl Rebalances {
    /// Encodes the tagged field of a response.
    pub fn to_bytes(&self) -> Result<Vec<u8>, EncodeError> {
        let mut out = Vec::new();
        self.encode(VERSION, &mut out)?;
        Ok(out)
    }

    /// Decodes the tagged field of a response.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode(VERSION, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::{Rebalance, Rebalances};

    #[test]
    fn rebalances_round_trip_and_truncated_ones_are_rejected() {
        let one = Rebalance {
            at: 7,
            epoch: 3,
            member: "m".to_owned(),
            client_id: "c".to_owned(),
            client_host: "/127.0.0.1".to_owned(),
            reason: "a member left".repeat(100),
        };
        let history = Rebalances { rebalances: vec![one.clone(), one] };
        let bytes = history.to_bytes().expect("it has bytes");
        assert_eq!(Rebalances::from_bytes(&bytes), Ok(history));
        for end in 0..bytes.len() {
            assert!(Rebalances::from_bytes(&bytes[..end]).is_err(), "{end}");
        }
    }
}
