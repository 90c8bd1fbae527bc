//! Round trips, bytes written by Kafka, and invalid input.

use proptest::prelude::*;

use super::*;
use crate::codec::tests::{arbitrary, check_golden, reread};

/// Samples written by Kafka's serializers: record, version, bytes, fields.
const GOLDEN: &str = include_str!("../../tests/golden/offsets.txt");

/// Calls `reread` for the record type with this name.
fn reread_any(name: &str, version: i16, bytes: &[u8]) -> (Vec<u8>, String) {
    macro_rules! by_name {
        ($($known:ident)*) => {
            match name {
                $(stringify!($known) => reread::<$known>(version, bytes),)*
                other => panic!("no such record: {other}"),
            }
        };
    }
    by_name! {
        OffsetCommitKey OffsetCommitValue GroupMetadataKey GroupMetadataValue
        ConsumerGroupMetadataKey ConsumerGroupMetadataValue
        ConsumerGroupPartitionMetadataKey ConsumerGroupPartitionMetadataValue
        ConsumerGroupMemberMetadataKey ConsumerGroupMemberMetadataValue
        ConsumerGroupTargetAssignmentMetadataKey ConsumerGroupTargetAssignmentMetadataValue
        ConsumerGroupTargetAssignmentMemberKey ConsumerGroupTargetAssignmentMemberValue
        ConsumerGroupCurrentMemberAssignmentKey ConsumerGroupCurrentMemberAssignmentValue
        ConsumerGroupRegularExpressionKey ConsumerGroupRegularExpressionValue
        ShareGroupMemberMetadataKey ShareGroupMemberMetadataValue ShareGroupMetadataKey ShareGroupMetadataValue
        ShareGroupTargetAssignmentMetadataKey ShareGroupTargetAssignmentMetadataValue
        ShareGroupTargetAssignmentMemberKey ShareGroupTargetAssignmentMemberValue
        ShareGroupCurrentMemberAssignmentKey ShareGroupCurrentMemberAssignmentValue
        ShareGroupStatePartitionMetadataKey ShareGroupStatePartitionMetadataValue
        StreamsGroupMetadataKey StreamsGroupMetadataValue
        StreamsGroupMemberMetadataKey StreamsGroupMemberMetadataValue
        StreamsGroupTargetAssignmentMetadataKey StreamsGroupTargetAssignmentMetadataValue
        StreamsGroupTargetAssignmentMemberKey StreamsGroupTargetAssignmentMemberValue
        StreamsGroupCurrentMemberAssignmentKey StreamsGroupCurrentMemberAssignmentValue
        StreamsGroupTopologyKey StreamsGroupTopologyValue
    }
}

#[test]
fn records_are_read_and_written_as_kafka_does() {
    let lines: Vec<&str> = GOLDEN.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(lines.len(), 5 * 50, "five of each record in each version");
    lines.into_iter().for_each(|line| check_golden(line, reread_any));
}

fn keys() -> Vec<Key> {
    let (group, member) = ("g".to_owned(), "m".to_owned());
    vec![
        Key::OffsetCommit { group: group.clone(), topic: "t".to_owned(), partition: 7 },
        Key::GroupMetadata { group: group.clone() },
        Key::ConsumerGroupMetadata { group: group.clone() },
        Key::ConsumerGroupPartitionMetadata { group: group.clone() },
        Key::ConsumerGroupMemberMetadata { group: group.clone(), member: member.clone() },
        Key::ConsumerGroupTargetAssignmentMetadata { group: group.clone() },
        Key::ConsumerGroupTargetAssignmentMember { group: group.clone(), member: member.clone() },
        Key::ConsumerGroupCurrentMemberAssignment { group: group.clone(), member: member.clone() },
        Key::ShareGroupMemberMetadata { group: group.clone(), member: member.clone() },
        Key::ShareGroupMetadata { group: group.clone() },
        Key::ShareGroupTargetAssignmentMetadata { group: group.clone() },
        Key::ShareGroupTargetAssignmentMember { group: group.clone(), member: member.clone() },
        Key::ShareGroupCurrentMemberAssignment { group: group.clone(), member: member.clone() },
        Key::ShareGroupStatePartitionMetadata { group: group.clone() },
        Key::ConsumerGroupRegularExpression { group: group.clone(), expression: "a.*".to_owned() },
        Key::StreamsGroupMetadata { group: group.clone() },
        Key::StreamsGroupMemberMetadata { group: group.clone(), member: member.clone() },
        Key::StreamsGroupTargetAssignmentMetadata { group: group.clone() },
        Key::StreamsGroupTargetAssignmentMember { group: group.clone(), member: member.clone() },
        Key::StreamsGroupCurrentMemberAssignment { group: group.clone(), member },
        Key::StreamsGroupTopology { group },
    ]
}

#[test]
fn keys_round_trip_and_truncated_ones_are_rejected() {
    for key in keys() {
        let bytes = key.to_bytes().expect("the value is valid");
        assert_eq!(i16::from_be_bytes([bytes[0], bytes[1]]), key.kind());
        assert_eq!(Key::from_bytes(&bytes), Ok(key));
        for end in 0..bytes.len() {
            assert!(Key::from_bytes(&bytes[..end]).is_err());
        }
    }
}

#[test]
fn key_type_0_is_also_a_committed_offset() {
    let bytes = [0, 0, 0, 1, b'g', 0, 1, b't', 0, 0, 0, 7];
    assert_eq!(Key::from_bytes(&bytes), Ok(keys().remove(0)));
}

#[test]
fn unknown_types_and_unknown_versions_have_different_errors() {
    assert_eq!(Key::from_bytes(&[0, 99, 0, 0]), Err(DecodeError::Type { key: 99 }));
    let error = from_value::<OffsetCommitValue>(&[0, 5]).expect_err("only versions 0 to 4 exist");
    let text = "unsupported OffsetCommitValue version 5 (supported: 0 to 4); if a newer release wrote it, run that release";
    assert_eq!(error.to_string(), text);
}

proptest! {
    #[test]
    fn values_round_trip_and_truncated_ones_are_rejected(seed in any::<u64>()) {
        for version in GroupMetadataValue::VERSIONS {
            let message: GroupMetadataValue = arbitrary::record(version, seed);
            let bytes = value(version, &message).expect("valid in this version");
            assert_eq!(from_value(&bytes), Ok(message));
            assert!(from_value::<GroupMetadataValue>(&bytes[..bytes.len() - 1]).is_err());
        }
        let message: ConsumerGroupMemberMetadataValue = arbitrary::record(0, seed);
        let bytes = value(0, &message).expect("valid in this version");
        assert_eq!(from_value(&bytes), Ok(message));
        assert!(from_value::<ConsumerGroupMemberMetadataValue>(&bytes[..bytes.len() - 1]).is_err());
    }
}

#[test]
fn the_borrowing_offset_key_functions_agree_with_key() {
    let key = Key::OffsetCommit { group: "g".to_owned(), topic: "topic".to_owned(), partition: 7 };
    let bytes = key.to_bytes().expect("short names");
    assert_eq!(offset_key(&bytes), Some(("g", "topic", 7)));
    assert_eq!(offset_key_bytes("g", "topic", 7).expect("short names"), bytes);
    for end in 0..bytes.len() {
        assert_eq!(offset_key(&bytes[..end]), None, "{end}");
    }
    let longer: Vec<u8> = bytes.iter().copied().chain([0]).collect();
    assert_eq!(offset_key(&longer), None);
    let other = Key::GroupMetadata { group: "g".to_owned() }.to_bytes().expect("a short name");
    assert_eq!(offset_key(&other), None);
    assert!(offset_key_bytes(&"x".repeat(40_000), "t", 0).is_err());
}
