//! Serializes the subscriptions and assignments that consumers embed in the classic protocol.
//!
//! The coordinator needs them only while a group migrates between the protocols. Versions 0 to 3 are
//! supported, and later versions are read as version 3.

use std::collections::BTreeSet;

use record_schemas::DecodeError;
use record_schemas::codec::Reader;
use wire::messages::consumer_group_heartbeat_request::TopicPartitions;
use wire::messages::to_wire_uuid;

use crate::groups::cluster::ClusterView;
use crate::groups::consumer::member::PartitionSet;

/// The latest version, and the first subscription versions with owned partitions, a generation and a rack.
const VERSION_MAX: i16 = 3;
const OWNED_FROM: i16 = 1;
const GENERATION_FROM: i16 = 2;
const RACK_FROM: i16 = 3;
/// The minimum size of any array element here: the length prefix of a string.
const ITEM_BYTES: usize = 2;

/// A classic consumer's topics, owned partitions and rack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassicSubscription {
    pub version: i16,
    pub topics: Vec<String>,
    pub owned: Vec<(String, Vec<i32>)>,
    pub rack: Option<String>,
}

impl ClassicSubscription {
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let version = version(&mut reader)?;
        let topics = list(&mut reader, text)?;
        let _user_data = user_data(&mut reader)?;
        let mut subscription = Self { version, topics, ..Self::default() };
        if version >= OWNED_FROM {
            subscription.owned = list(&mut reader, partitions)?;
        }
        if version >= GENERATION_FROM {
            int32(&mut reader)?;
        }
        if version >= RACK_FROM && reader.left() > 0 {
            subscription.rack = nullable_text(&mut reader)?.filter(|rack| !rack.is_empty());
        }
        Ok(subscription)
    }

    /// Returns the owned partitions in the form of a ConsumerGroupHeartbeat. Deleted topics are omitted.
    pub fn owned_partitions(&self, cluster: &dyn ClusterView) -> Vec<TopicPartitions> {
        let existing = self.owned.iter().filter_map(|(name, partitions)| {
            let id = to_wire_uuid(cluster.topic(name)?.id);
            Some(TopicPartitions::default().with_topic_id(id).with_partitions(partitions.clone()))
        });
        existing.collect()
    }
}

/// Parses an assignment. Returns `None` if it has user data, which only the client's assignor understands.
pub fn parse_assignment(
    cluster: &dyn ClusterView,
    bytes: &[u8],
) -> Result<Option<PartitionSet>, DecodeError> {
    if bytes.is_empty() {
        return Ok(Some(PartitionSet::new()));
    }
    let mut reader = Reader::new(bytes);
    version(&mut reader)?;
    let topics = list(&mut reader, partitions)?;
    if user_data(&mut reader)? {
        return Ok(None);
    }
    let mut parts = PartitionSet::new();
    for (name, partitions) in topics {
        if let Some(topic) = cluster.topic(&name).filter(|_| !partitions.is_empty()) {
            parts.entry(topic.id).or_default().extend(partitions);
        }
    }
    Ok(Some(parts))
}

/// Serializes an assignment. Deleted topics are omitted.
pub fn serialize_assignment<'a>(
    cluster: &dyn ClusterView,
    version: i16,
    topics: impl Iterator<Item = (&'a model::TopicId, BTreeSet<i32>)>,
) -> Vec<u8> {
    let named: Vec<(&str, BTreeSet<i32>)> =
        topics.filter_map(|(id, partitions)| Some((cluster.topic_name(*id)?, partitions))).collect();
    let mut out = version.min(VERSION_MAX).to_be_bytes().to_vec();
    out.extend_from_slice(&length(named.len()).to_be_bytes());
    for (name, partitions) in named {
        let bytes = u16::try_from(name.len()).expect("topic names have at most 249 characters");
        out.extend_from_slice(&bytes.to_be_bytes());
        out.extend_from_slice(name.as_bytes());
        out.extend_from_slice(&length(partitions.len()).to_be_bytes());
        for partition in partitions {
            out.extend_from_slice(&partition.to_be_bytes());
        }
    }
    // No user data.
    out.extend_from_slice(&(-1_i32).to_be_bytes());
    out
}

fn length(count: usize) -> i32 {
    i32::try_from(count).expect("the count fits in an i32")
}

fn version(reader: &mut Reader<'_>) -> Result<i16, DecodeError> {
    let at = reader.at();
    let version = i16::from_be_bytes(reader.take_array()?);
    if version < 0 {
        return Err(DecodeError::Negative { at, length: version.into() });
    }
    Ok(version.min(VERSION_MAX))
}

fn int32(reader: &mut Reader<'_>) -> Result<i32, DecodeError> {
    Ok(i32::from_be_bytes(reader.take_array()?))
}

/// Reads an array. Its length is validated against the remaining bytes before anything is allocated.
fn list<'a, T>(
    reader: &mut Reader<'a>,
    mut item: impl FnMut(&mut Reader<'a>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let at = reader.at();
    let count = int32(reader)?;
    let count = usize::try_from(count).map_err(|_| DecodeError::Negative { at, length: count.into() })?;
    let max = reader.left() / ITEM_BYTES;
    if count > max {
        return Err(DecodeError::Count { at, count, max });
    }
    (0..count).map(|_| item(reader)).collect()
}

fn nullable_text(reader: &mut Reader<'_>) -> Result<Option<String>, DecodeError> {
    let at = reader.at();
    let length = i16::from_be_bytes(reader.take_array()?);
    if length == -1 {
        return Ok(None);
    }
    let length = usize::try_from(length).map_err(|_| DecodeError::Negative { at, length: length.into() })?;
    let text = std::str::from_utf8(reader.take(length)?).map_err(|_| DecodeError::Utf8 { at })?;
    Ok(Some(text.to_owned()))
}

fn text(reader: &mut Reader<'_>) -> Result<String, DecodeError> {
    let at = reader.at();
    nullable_text(reader)?.ok_or(DecodeError::Negative { at, length: -1 })
}

fn partitions(reader: &mut Reader<'_>) -> Result<(String, Vec<i32>), DecodeError> {
    Ok((text(reader)?, list(reader, int32)?))
}

/// Skips the user data and returns whether there was any.
fn user_data(reader: &mut Reader<'_>) -> Result<bool, DecodeError> {
    let at = reader.at();
    let length = int32(reader)?;
    if length == -1 {
        return Ok(false);
    }
    let length = usize::try_from(length).map_err(|_| DecodeError::Negative { at, length: length.into() })?;
    Ok(!reader.take(length)?.is_empty())
}

#[cfg(test)]
mod tests {
    use model::Uuid;

    use super::*;
    use crate::groups::testing::TestCluster;

    fn topics() -> TestCluster {
        let mut topics = TestCluster::default();
        topics.put("t", Uuid::from_u128(1), &["", "", ""]);
        topics
    }

    const VERSION_3: &[u8] = &[
        0, 3, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 9, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0,
        7, 0, 1, b'x',
    ];

    #[test]
    fn subscription_has_topics_owned_partitions_and_rack() {
        let read = ClassicSubscription::from_bytes(VERSION_3).expect("the subscription is valid");
        assert_eq!((read.version, read.topics.join(",")), (3, "t".to_owned()));
        assert_eq!((&read.owned[..], read.rack.as_deref()), (&[("t".to_owned(), vec![2])][..], Some("x")));
        assert_eq!(read.owned_partitions(&topics())[0].partitions, [2]);
        let read = ClassicSubscription::from_bytes(&[0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff])
            .expect("the subscription is valid");
        assert_eq!(read, ClassicSubscription::default());
    }

    #[test]
    fn truncated_subscription_is_rejected() {
        for end in 0..VERSION_3.len() {
            // The bytes may end after the generation, as they do in version 2.
            let whole = end == VERSION_3.len() - 3;
            assert_eq!(ClassicSubscription::from_bytes(&VERSION_3[..end]).is_ok(), whole, "{end}");
        }
        let count = [0, 0, 0x7f, 0xff, 0xff, 0xff, 0, 0];
        assert!(matches!(ClassicSubscription::from_bytes(&count), Err(DecodeError::Count { .. })));
    }

    #[test]
    fn assignment_round_trips() {
        let parts = PartitionSet::from([(Uuid::from_u128(1), BTreeSet::from([0, 2]))]);
        let bytes = serialize_assignment(&topics(), 9, parts.iter().map(|(id, own)| (id, own.clone())));
        assert_eq!(bytes[..2], [0, 3]);
        assert_eq!(parse_assignment(&topics(), &bytes), Ok(Some(parts)));
        for end in 1..bytes.len() {
            assert!(parse_assignment(&topics(), &bytes[..end]).is_err(), "{end}");
        }
        assert_eq!(parse_assignment(&topics(), &[]), Ok(Some(PartitionSet::new())));
        assert_eq!(parse_assignment(&topics(), &[0, 1, 0, 0, 0, 0, 0, 0, 0, 1, 5]), Ok(None));
    }
}
