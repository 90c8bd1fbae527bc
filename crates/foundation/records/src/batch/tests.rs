//! Tests for encoding, parsing and validating well-formed and malformed batches.

use model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

use super::{
    BatchBuilder, BatchError, BatchProducer, BatchRef, Batches, HEADER_BYTES, NewRecord, RecordError,
    ValidationError, ValidationRules, patch, single_batch, validate,
};
use crate::codec::{self, Codec};

const RULES: ValidationRules = ValidationRules {
    batch_bytes_max: 1 << 20,
    decompressed_bytes_max: 8 << 20,
    requires_keys: false,
    timestamps: Some((Timestamp::new(0), Timestamp::new(10_000))),
    is_rewritten: false,
};

type Fields<'a> = (Option<&'a [u8]>, Option<&'a [u8]>, &'a [(&'a [u8], Option<&'a [u8]>)]);

const RECORDS: &[Fields<'static>] = &[
    (Some(b"key"), Some(b"value"), &[(b"h", Some(b"1")), (b"h", None), (b"", Some(b""))]),
    (None, Some(b""), &[]),
    (Some(b""), None, &[]),
];

fn batch(codec: Codec) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(3)).codec(codec, None);
    for (index, &(key, value, headers)) in (0..).zip(RECORDS) {
        builder.push(&NewRecord { timestamp: Timestamp::new(1_000 - index), key, value, headers });
    }
    let mut bytes = Vec::new();
    builder.finish(&mut bytes).expect("compresses");
    bytes
}

/// Overwrites bytes of a batch, repairs the CRC, and checks the error code that validation returns.
fn check_overwritten(position: usize, replacement: &[u8], expected: &str) {
    let mut bytes = batch(Codec::None);
    bytes[position..position + replacement.len()].copy_from_slice(replacement);
    if position >= 21 {
        patch::update_crc(&mut bytes);
    }
    let got = validate(&bytes, &RULES).map_or_else(|error| error.code().name(), |_| "NONE");
    assert_eq!(got, expected, "{replacement:?} at {position}");
}

#[test]
fn records_round_trip_with_every_codec() {
    for codec in Codec::ALL {
        let bytes = batch(codec);
        let batch = BatchRef::parse(&bytes).expect("a batch");
        batch.check_crc().expect("a valid CRC");
        assert_eq!((batch.header.codec(), batch.header.count), (Some(codec), 3));
        let records = batch.records(1 << 20).expect("decompresses");
        let mut seen = 0;
        for (index, record) in (0..).zip(records.iter()) {
            let record = record.expect("a record");
            let (key, value, headers) = RECORDS[index as usize];
            assert_eq!((record.key, record.value), (key, value));
            let actual: Vec<_> = record.headers.map(|header| (header.key, header.value)).collect();
            assert_eq!(actual, headers);
            assert_eq!(record.offset, Offset::new(index));
            assert_eq!(record.timestamp, Timestamp::new(1_000 - index));
            seen += 1;
        }
        assert_eq!(seen, 3);
        assert!(validate(&bytes, &RULES).is_ok(), "{codec}");
    }
}

#[test]
fn buffer_splits_into_batches_and_reports_a_partial_tail() {
    let mut bytes = batch(Codec::None);
    let one = bytes.len();
    bytes.extend(batch(Codec::Zstd));
    for length in 0..=bytes.len() {
        let complete = Batches::new(&bytes[..length]).filter(Result::is_ok).count();
        let torn =
            Batches::new(&bytes[..length]).any(|batch| matches!(batch, Err(BatchError::Partial { .. })));
        let expected = usize::from(length >= one) + usize::from(length == bytes.len());
        assert_eq!(complete, expected, "truncated to {length} bytes");
        assert_eq!(
            torn,
            length != 0 && length != one && length != bytes.len(),
            "truncated to {length} bytes"
        );
    }
}

#[test]
fn offset_and_leader_epoch_are_not_covered_by_the_crc() {
    let mut bytes = batch(Codec::Lz4);
    patch::set_offset_and_epoch(&mut bytes, Offset::new(7_000), LeaderEpoch::new(9));
    let patched = BatchRef::parse(&bytes).expect("a batch");
    patched.check_crc().expect("untouched");
    assert_eq!(
        (patched.header.base_offset, patched.header.next_offset()),
        (Offset::new(7_000), Offset::new(7_003))
    );
    assert_eq!(patched.header.leader_epoch, LeaderEpoch::new(9));
    patch::set_log_append_time(&mut bytes, Timestamp::new(77));
    let stamped = BatchRef::parse(&bytes).expect("a batch");
    stamped.check_crc().expect("the CRC was recomputed");
    let records = stamped.records(1 << 20).expect("decompresses");
    assert!(records.iter().all(|record| record.expect("a record").timestamp == Timestamp::new(77)));
}

#[test]
fn producer_sequence_wraps_around() {
    let producer =
        BatchProducer { id: ProducerId::new(5), epoch: ProducerEpoch::new(0), base_sequence: i32::MAX };
    let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0)).producer(producer, false);
    for _ in 0..3 {
        builder.push(&NewRecord::default());
    }
    let mut bytes = Vec::new();
    builder.finish(&mut bytes).expect("no codec");
    let header = BatchRef::parse(&bytes).expect("a batch").header;
    assert_eq!(header.producer(), Some(producer));
    assert_eq!(header.last_sequence(), 1);
}

#[test]
fn invalid_header_fields_are_rejected_with_kafkas_error_code() {
    for (position, replacement, expected) in [
        (8, &(-1i32).to_be_bytes()[..], "CORRUPT_MESSAGE"),
        (8, &0i32.to_be_bytes(), "CORRUPT_MESSAGE"),
        (8, &48i32.to_be_bytes(), "CORRUPT_MESSAGE"),
        (8, &i32::MAX.to_be_bytes(), "INVALID_RECORD"),
        (16, &[0], "INVALID_RECORD"),
        (16, &[1], "INVALID_RECORD"),
        (16, &[3], "CORRUPT_MESSAGE"),
        (17, &[0, 0, 0, 0], "CORRUPT_MESSAGE"),
        (21, &[0, 5], "UNSUPPORTED_COMPRESSION_TYPE"),
        (21, &[0, 7], "UNSUPPORTED_COMPRESSION_TYPE"),
        (21, &[0, 1], "CORRUPT_MESSAGE"),
        (21, &[0, 2], "CORRUPT_MESSAGE"),
        (21, &[0, 3], "CORRUPT_MESSAGE"),
        (21, &[0, 4], "CORRUPT_MESSAGE"),
        (21, &[0, 8], "NONE"),
        (21, &[0, 16], "NONE"),
        (21, &[0, 32], "INVALID_RECORD"),
        (21, &[0, 64], "NONE"),
        (23, &0i32.to_be_bytes(), "INVALID_RECORD"),
        (23, &1i32.to_be_bytes(), "INVALID_RECORD"),
        (23, &3i32.to_be_bytes(), "INVALID_RECORD"),
        (23, &(-1i32).to_be_bytes(), "INVALID_RECORD"),
        (23, &i32::MAX.to_be_bytes(), "INVALID_RECORD"),
        (43, &5i64.to_be_bytes(), "INVALID_RECORD"),
        (57, &0i32.to_be_bytes(), "INVALID_RECORD"),
        (57, &2i32.to_be_bytes(), "INVALID_RECORD"),
        (57, &4i32.to_be_bytes(), "INVALID_RECORD"),
        (57, &(-1i32).to_be_bytes(), "INVALID_RECORD"),
        (57, &i32::MAX.to_be_bytes(), "INVALID_RECORD"),
        (27, &20_000i64.to_be_bytes(), "INVALID_TIMESTAMP"),
        (27, &(-5i64).to_be_bytes(), "INVALID_TIMESTAMP"),
        (0, &77i64.to_be_bytes(), "INVALID_RECORD"),
        (0, &(-1i64).to_be_bytes(), "INVALID_RECORD"),
        (0, &i64::MAX.to_be_bytes(), "INVALID_RECORD"),
        // A wrong max timestamp is corrected. Epoch and sequence are ignored without a producer id.
        (35, &9_999i64.to_be_bytes(), "NONE"),
        (51, &3i16.to_be_bytes(), "NONE"),
        (53, &3i32.to_be_bytes(), "NONE"),
        (12, &(-1i32).to_be_bytes(), "NONE"),
    ] {
        check_overwritten(position, replacement, expected);
    }
}

#[test]
fn corrupt_record_bytes_are_rejected_or_still_parse() {
    let complete = batch(Codec::None);
    for position in HEADER_BYTES..complete.len() {
        for replacement in [0x00, 0x01, 0x7f, 0x80, 0xff] {
            let mut bytes = complete.clone();
            bytes[position] = replacement;
            patch::update_crc(&mut bytes);
            if validate(&bytes, &RULES).is_ok() {
                let records = BatchRef::parse(&bytes).expect("valid").records(1 << 20).expect("valid");
                assert_eq!(records.iter().filter(Result::is_ok).count(), 3, "{replacement} at {position}");
            }
        }
    }
}

#[test]
fn compacted_topic_reports_records_without_a_key() {
    let rules = ValidationRules { requires_keys: true, ..RULES };
    match validate(&batch(Codec::Gzip), &rules) {
        Err(ValidationError::Records { indexes, .. }) => assert_eq!(indexes, [1]),
        other => panic!("{other:?}"),
    }
}

#[test]
fn batch_above_max_message_bytes_is_rejected() {
    let rules = ValidationRules { batch_bytes_max: 98, ..RULES };
    let error = validate(&batch(Codec::None), &rules).expect_err("one byte over the limit");
    assert_eq!(error.code().name(), "MESSAGE_TOO_LARGE");
}

#[test]
fn record_size_limit_applies_only_to_compressed_batches() {
    // The first record is the largest: 23 bytes without its length prefix.
    let rules = |allowed| ValidationRules { decompressed_bytes_max: allowed, ..RULES };
    for codec in Codec::ALL {
        let bytes = batch(codec);
        assert!(validate(&bytes, &rules(23)).is_ok(), "{codec}");
        let error = validate(&bytes, &rules(22)).err();
        let too_large = ValidationError::RecordTooLarge { index: 0, size: 23, allowed: 22 };
        assert_eq!(error, (codec != Codec::None).then_some(too_large), "as in Kafka");
    }
}

#[test]
fn wrong_max_timestamp_is_detected_and_corrected() {
    for codec in Codec::ALL {
        for wrong_timestamp in [-1, 5, 999, i64::MAX] {
            let mut bytes = batch(codec);
            patch::set_max_timestamp(&mut bytes, Timestamp::new(wrong_timestamp));
            let valid = validate(&bytes, &RULES).expect("accepted, as in Kafka");
            assert_eq!(
                (valid.header.max_timestamp, valid.max_timestamp),
                (Timestamp::new(wrong_timestamp), Timestamp::new(1_000))
            );
            patch::set_max_timestamp(&mut bytes, valid.max_timestamp);
            assert_eq!(bytes, batch(codec), "{codec}");
        }
    }
}

#[test]
fn wrong_offset_delta_is_rejected_only_in_compressed_batches() {
    let mut plain = batch(Codec::None);
    let second = HEADER_BYTES + 1 + usize::from(plain[HEADER_BYTES] >> 1);
    plain[second + 3] = 4;
    patch::update_crc(&mut plain);
    assert!(validate(&plain, &RULES).is_ok(), "as in Kafka");
    let mut zipped = plain[..HEADER_BYTES].to_vec();
    codec::compress(Codec::Gzip, None, &plain[HEADER_BYTES..], &mut zipped).expect("compresses");
    let length = i32::try_from(zipped.len() - 12).expect("short");
    zipped[8..12].copy_from_slice(&length.to_be_bytes());
    zipped[22] = 1;
    patch::update_crc(&mut zipped);
    let error = validate(&zipped, &RULES).expect_err("record 1 has offset delta 2");
    assert_eq!(error, ValidationError::Record(RecordError::OffsetDelta { index: 1, got: 2 }));
    assert!(validate(&zipped, &ValidationRules { is_rewritten: true, ..RULES }).is_ok());
}

#[test]
fn trailing_bytes_are_ignored_unless_they_form_a_batch() {
    let one = batch(Codec::None);
    let two = [one.clone(), one.clone()].concat();
    for length in one.len()..two.len() {
        assert_eq!(single_batch(&two[..length]), Ok(&one[..]), "truncated to {length} bytes");
    }
    assert_eq!(single_batch(&two), Err(ValidationError::NotOneBatch));
}

#[test]
fn truncated_batch_is_rejected() {
    for codec in Codec::ALL {
        let complete = batch(codec);
        for length in 0..complete.len() {
            let error = validate(&complete[..length], &RULES).expect_err("truncated");
            assert_eq!(error.code().name(), "INVALID_RECORD", "{codec} truncated to {length} bytes");
            assert_eq!(
                single_batch(&complete[..length]),
                Err(ValidationError::NotOneBatch),
                "{codec} truncated to {length} bytes"
            );
        }
    }
}

/// The fixtures were written by Kafka 4.3.1's batch builder. They contain `RECORDS` and one large value whose
/// bytes count up modulo 251.
#[test]
fn batches_from_the_java_client_parse_with_every_codec() {
    for (codec, hex, large_value_len) in [
        (Codec::None, include_str!("golden/java_none.hex"), 300),
        (Codec::Gzip, include_str!("golden/java_gzip.hex"), 40_000),
        (Codec::Snappy, include_str!("golden/java_snappy.hex"), 40_000),
        (Codec::Lz4, include_str!("golden/java_lz4.hex"), 40_000),
        (Codec::Zstd, include_str!("golden/java_zstd.hex"), 40_000),
    ] {
        let bytes: Vec<u8> = (0..hex.trim().len() / 2)
            .map(|position| u8::from_str_radix(&hex[2 * position..2 * position + 2], 16).expect("hex"))
            .collect();
        let valid = validate(&bytes, &RULES).expect("written by Kafka");
        assert_eq!((valid.header.codec(), valid.header.producer_id), (Some(codec), 5));
        assert_eq!((valid.max_timestamp, valid.max_timestamp_delta), (Timestamp::new(1_002), 1));
        let large_value: Vec<u8> = (0..large_value_len).map(|position| (position % 251) as u8).collect();
        let last: Fields<'_> = (None, Some(&large_value), &[]);
        let records = BatchRef::parse(&bytes).expect("valid").records(1 << 20).expect("valid");
        for (record, (key, value, headers)) in records.iter().zip(RECORDS.iter().copied().chain([last])) {
            let record = record.expect("valid");
            assert_eq!((record.key, record.value), (key, value), "{codec}");
            let actual: Vec<_> = record.headers.map(|header| (header.key, header.value)).collect();
            assert_eq!(actual, headers, "{codec}");
        }
        assert_eq!(records.iter().count(), 4);
    }
}
