//! Tests of the frame, record versions and levels. `tests/golden.rs` checks bytes written by Kafka.

use proptest::prelude::*;

use super::*;
use crate::codec::tests::arbitrary;

/// Calls `check` with a random record of each type and version.
fn each_random_record(seed: u64, mut check: impl FnMut(MetadataRecord, i16)) {
    macro_rules! generate {
        ($($type:ident)*) => {$(
            for version in $type::VERSIONS {
                check(MetadataRecord::from(arbitrary::record::<$type>(version, seed)), version);
            }
        )*};
    }
    generate!(RegisterBrokerRecord UnregisterBrokerRecord TopicRecord PartitionRecord ConfigRecord
        PartitionChangeRecord FenceBrokerRecord UnfenceBrokerRecord RemoveTopicRecord DelegationTokenRecord
        UserScramCredentialRecord FeatureLevelRecord ClientQuotaRecord ProducerIdsRecord
        BrokerRegistrationChangeRecord AccessControlEntryRecord RemoveAccessControlEntryRecord NoOpRecord
        ZkMigrationStateRecord RemoveUserScramCredentialRecord BeginTransactionRecord EndTransactionRecord
        AbortTransactionRecord RemoveDelegationTokenRecord RegisterControllerRecord ClearElrRecord
        UnregisterControllerRecord);
}

fn value(record: &MetadataRecord, version: i16) -> Vec<u8> {
    let mut bytes = Vec::new();
    record.to_value_in(version, &mut bytes).expect("valid in this version");
    bytes
}

#[test]
fn the_tests_cover_every_type_in_every_version() {
    let mut covered = Vec::new();
    each_random_record(1, |record, version| covered.push((record.key(), version)));
    let all = MetadataRecord::TYPES.iter();
    let known: Vec<(i16, i16)> =
        all.flat_map(|(key, _, versions)| versions.clone().map(|version| (*key, version))).collect();
    assert_eq!(covered, known);
}

proptest! {
    #[test]
    fn records_round_trip(seed in any::<u64>()) {
        each_random_record(seed, |record, version| {
            let bytes = value(&record, version);
            assert_eq!(MetadataRecord::from_value(&bytes), Ok(record));
        });
    }
}

#[test]
fn truncated_records_are_rejected() {
    each_random_record(2, |record, version| {
        let bytes = value(&record, version);
        for end in 0..bytes.len() {
            assert!(MetadataRecord::from_value(&bytes[..end]).is_err(), "{record:?} truncated at {end}");
        }
    });
}

#[test]
fn tagged_fields_of_a_newer_writer_are_skipped() {
    each_random_record(3, |record, version| {
        let mut bytes = value(&record, version);
        if bytes.last() != Some(&0) || !tags_are_empty(&record) {
            return;
        }
        bytes.pop();
        bytes.extend_from_slice(&[1, 99, 3, 7, 7, 7]);
        assert_eq!(MetadataRecord::from_value(&bytes), Ok(record));
    });
}

/// Whether the last byte is known to be the count of tagged fields.
fn tags_are_empty(record: &MetadataRecord) -> bool {
    use MetadataRecord as R;
    matches!(record, R::FenceBroker(_) | R::UnfenceBroker(_) | R::Config(_) | R::EndTransaction(_))
}

/// Checks the error from decoding `bytes`.
fn check_error(bytes: &[u8], message: &str) {
    let error = MetadataRecord::from_value(bytes).expect_err(message);
    assert_eq!(error.to_string(), message);
}

#[test]
fn an_unknown_frame_type_or_version_is_named_in_the_error() {
    check_error(&[2, 20, 0, 0], "unsupported record frame version 2; expected 1");
    check_error(&[1, 13, 0, 0], "unknown record type 13; if a newer release wrote it, run that release");
    check_error(
        &[1, 3, 9, 0],
        "unsupported PartitionRecord version 9 (supported: 0 to 2); if a newer release wrote it, run that release",
    );
}

#[test]
fn a_decoding_error_names_the_record_and_position() {
    let topic = |body: &[u8]| [&[1, 2, 0], body].concat();
    check_error(&topic(&[]), "TopicRecord in version 0: at byte 0: needs 1 more bytes, 0 are left");
    check_error(&topic(&[0]), "TopicRecord in version 0: at byte 0: a non-nullable field is null");
    check_error(&topic(&[3, b'a']), "TopicRecord in version 0: at byte 1: needs 2 more bytes, 1 are left");
    check_error(&topic(&[2, 0xff]), "TopicRecord in version 0: at byte 0: a string is not UTF-8");
    check_error(&topic(&[0xff; 6]), "TopicRecord in version 0: at byte 0: a varint exceeds 32 bits");
    check_error(
        &topic(&[&[1][..], &[0; 16], &[5, 0, 0]].concat()),
        "TopicRecord in version 0: at byte 17: a count of 5 where at most 1 fit",
    );
    check_error(
        &[1, 25, 0, 1, 0, 3, 2, b'a', b'b'],
        "AbortTransactionRecord in version 0: at byte 5: 1 bytes are left over",
    );
}

/// Checks the version in which `level` writes `record`, or the error.
fn check_level(record: impl Into<MetadataRecord>, level: i16, outcome: Result<i16, &str>) {
    let mut bytes = vec![0xaa];
    let written = record.into().to_value(level, &mut bytes).map_err(|error| error.to_string());
    let version = written.map(|()| MetadataRecord::version_of(&bytes[1..]).expect("just written"));
    assert_eq!(version, outcome.map_err(str::to_owned));
    assert!(outcome.is_ok() || bytes == [0xaa], "an error leaves the buffer unchanged");
}

#[test]
fn the_level_determines_the_record_version() {
    for (level, version) in [(7, 1), (8, 2), (16, 2), (17, 3), (29, 3), (30, 4)] {
        check_level(RegisterBrokerRecord::default(), level, Ok(version));
    }
    for (level, version) in [(7, 0), (16, 0), (17, 1), (22, 1), (23, 2), (30, 2)] {
        check_level(PartitionRecord::default(), level, Ok(version));
        check_level(PartitionChangeRecord::default(), level, Ok(version));
    }
    check_level(TopicRecord::default(), 30, Ok(0));
    let change = BrokerRegistrationChangeRecord::default;
    check_level(change(), 30, Ok(0));
    check_level(BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..change() }, 7, Ok(1));
    check_level(BrokerRegistrationChangeRecord { log_dirs: vec![Uuid::ZERO], ..change() }, 17, Ok(2));
    check_level(BrokerRegistrationChangeRecord { cordoned_log_dirs: Some(vec![]), ..change() }, 30, Ok(3));
}

#[test]
fn a_record_that_the_level_cannot_represent_is_rejected() {
    let elr = PartitionRecord { eligible_leader_replicas: Some(vec![1]), ..PartitionRecord::default() };
    check_level(
        elr,
        22,
        Err("PartitionRecord.eligible_leader_replicas is set, but version 1 does not have it"),
    );
    let directories = PartitionChangeRecord { directories: Some(vec![]), ..PartitionChangeRecord::default() };
    check_level(
        directories,
        16,
        Err("PartitionChangeRecord.directories is set, but version 0 does not have it"),
    );
    check_level(
        NoOpRecord::default(),
        34,
        Err("unsupported metadata.version 34 (supported: 3.3-IV3 to 4.4-IV2)"),
    );
    check_level(
        TopicRecord { name: "a".repeat(40_000), topic_id: Uuid::ZERO, origin: None },
        30,
        Err("the length 40000 exceeds the limit of 32767"),
    );
}

#[test]
fn defaults_match_kafka() {
    let change = PartitionChangeRecord::default();
    assert_eq!((change.leader, change.leader_recovery_state, change.isr), (-2, -1, None));
    let partition = PartitionRecord::default();
    assert_eq!((partition.leader, partition.leader_epoch, partition.partition_epoch), (-1, -1, -1));
    assert!(RegisterBrokerRecord::default().fenced);
    assert_eq!(ProducerIdsRecord::default().broker_epoch, -1);
    assert_eq!(ConfigRecord::default().value.as_deref(), Some(""));
}
