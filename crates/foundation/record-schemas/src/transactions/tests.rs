//! Round trips, bytes written by Kafka, and invalid input.

use proptest::prelude::*;

use super::*;
use crate::codec::tests::{arbitrary, check_golden, reread};

/// Samples written by Kafka's serializers: record, version, bytes, fields.
const GOLDEN: &str = include_str!("../../tests/golden/transactions.txt");

/// Calls `reread` for the record type with this name.
fn reread_any(name: &str, version: i16, bytes: &[u8]) -> (Vec<u8>, String) {
    match name {
        "TransactionLogKey" => reread::<TransactionLogKey>(version, bytes),
        "TransactionLogValue" => reread::<TransactionLogValue>(version, bytes),
        other => panic!("no such record: {other}"),
    }
}

#[test]
fn records_are_read_and_written_as_kafka_does() {
    let lines: Vec<&str> = GOLDEN.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(lines.len(), 40 + 40 + 5, "forty values of each version, five keys");
    lines.into_iter().for_each(|line| check_golden(line, reread_any));
}

#[test]
fn keys_round_trip_and_truncated_or_unknown_ones_are_rejected() {
    let key = TransactionLogKey { transactional_id: "t".to_owned() };
    let bytes = key.to_bytes().expect("the value is valid");
    assert_eq!(bytes, [0, 0, 0, 1, b't']);
    assert_eq!(TransactionLogKey::from_bytes(&bytes), Ok(key));
    for end in 0..bytes.len() {
        assert!(TransactionLogKey::from_bytes(&bytes[..end]).is_err());
    }
    assert_eq!(TransactionLogKey::from_bytes(&[0, 1, 0, 0]), Err(DecodeError::Type { key: 1 }));
}

proptest! {
    #[test]
    fn values_round_trip_and_truncated_ones_are_rejected(seed in any::<u64>()) {
        for version in TransactionLogValue::VERSIONS {
            let message: TransactionLogValue = arbitrary::record(version, seed);
            let bytes = value(version, &message).expect("valid in this version");
            assert_eq!(from_value(&bytes), Ok(message));
            assert!(from_value::<TransactionLogValue>(&bytes[..bytes.len() - 1]).is_err());
        }
    }
}
