//! Round trips and invalid input. `tests/golden.rs` checks bytes written by Kafka.

use proptest::prelude::*;

use super::*;
use crate::codec::tests::arbitrary;

/// A random record of each type and version, with a matching `version` field.
fn random_records(seed: u64) -> Vec<ControlRecord> {
    let mut all = Vec::new();
    for version in LeaderChangeMessage::VERSIONS {
        let record = LeaderChangeMessage { version, ..arbitrary::record(version, seed) };
        all.push(ControlRecord::LeaderChange(record));
    }
    all.push(ControlRecord::SnapshotHeader(SnapshotHeaderRecord {
        version: 0,
        ..arbitrary::record(0, seed)
    }));
    all.push(ControlRecord::SnapshotFooter(SnapshotFooterRecord { version: 0 }));
    all.push(ControlRecord::KRaftVersion(KRaftVersionRecord { version: 0, ..arbitrary::record(0, seed) }));
    all.push(ControlRecord::KRaftVoters(VotersRecord { version: 0, ..arbitrary::record(0, seed) }));
    all
}

fn value(record: &ControlRecord) -> Vec<u8> {
    let mut bytes = Vec::new();
    record.to_value(&mut bytes).expect("valid in this version");
    bytes
}

proptest! {
    #[test]
    fn records_round_trip(seed in any::<u64>()) {
        for record in random_records(seed) {
            assert_eq!(ControlRecord::from_key_value(&record.to_key(), &value(&record)), Ok(record));
        }
    }
}

#[test]
fn truncated_records_are_rejected() {
    for record in random_records(5) {
        let bytes = value(&record);
        for end in 0..bytes.len() {
            assert!(ControlRecord::from_key_value(&record.to_key(), &bytes[..end]).is_err());
        }
        assert!(ControlRecord::from_key_value(&record.to_key()[..3], &bytes).is_err());
    }
}

fn check_error(key: [u8; 4], value: &[u8], message: &str) {
    let error = ControlRecord::from_key_value(&key, value).expect_err(message);
    assert_eq!(error.to_string(), message);
}

#[test]
fn an_unknown_type_or_version_is_named_in_the_error() {
    check_error(
        [0, 0, 0, 9],
        &[0, 0],
        "unknown record type 9; if a newer release wrote it, run that release",
    );
    check_error(
        [0, 0, 0, 2],
        &[0, 2],
        "unsupported LeaderChangeMessage version 2 (supported: 0 to 1); if a newer release wrote it, run that release",
    );
}
