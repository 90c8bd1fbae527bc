//! Round trips, bytes written by Kafka, and invalid input.

use proptest::prelude::*;

use super::*;
use crate::codec::tests::{arbitrary, check_golden, reread};

/// Samples written by Kafka's serializers: record, version, bytes, fields.
const GOLDEN: &str = include_str!("../../tests/golden/shares.txt");

/// Calls `reread` for the record type with this name.
fn reread_any(name: &str, version: i16, bytes: &[u8]) -> (Vec<u8>, String) {
    match name {
        "ShareStateKey" => reread::<ShareStateKey>(version, bytes),
        "ShareSnapshotValue" => reread::<ShareSnapshotValue>(version, bytes),
        "ShareUpdateValue" => reread::<ShareUpdateValue>(version, bytes),
        other => panic!("no such record: {other}"),
    }
}

#[test]
fn records_are_read_and_written_as_kafka_does() {
    let lines: Vec<&str> = GOLDEN.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(lines.len(), 10 + 20 + 20, "ten keys, twenty values of each type");
    lines.into_iter().for_each(|line| check_golden(line, reread_any));
}

#[test]
fn keys_round_trip_and_truncated_or_unknown_ones_are_rejected() {
    let key = ShareStateKey { group_id: "g".to_owned(), topic_id: Uuid::from_u128(7), partition: 3 };
    for (kind, number) in [(Kind::Snapshot, 0), (Kind::Update, 1)] {
        let bytes = key.to_bytes(kind).expect("the value is valid");
        assert_eq!(bytes[..5], [0, number, 0, 1, b'g']);
        assert_eq!(ShareStateKey::from_bytes(&bytes), Ok((kind, key.clone())));
        for end in 0..bytes.len() {
            assert!(ShareStateKey::from_bytes(&bytes[..end]).is_err());
        }
    }
    assert_eq!(ShareStateKey::from_bytes(&[0, 2, 0, 0]), Err(DecodeError::Type { key: 2 }));
}

proptest! {
    #[test]
    fn values_round_trip_and_truncated_ones_are_rejected(seed in any::<u64>()) {
        let snapshot: ShareSnapshotValue = arbitrary::record(0, seed);
        let update: ShareUpdateValue = arbitrary::record(0, seed);
        let (of_snapshot, of_update) = (value(0, &snapshot), value(0, &update));
        let (of_snapshot, of_update) = (of_snapshot.expect("valid value"), of_update.expect("valid value"));
        assert_eq!(from_value(&of_snapshot), Ok(snapshot));
        assert_eq!(from_value(&of_update), Ok(update));
        assert!(from_value::<ShareSnapshotValue>(&of_snapshot[..of_snapshot.len() - 1]).is_err());
        assert!(from_value::<ShareUpdateValue>(&of_update[..of_update.len() - 1]).is_err());
    }
}
