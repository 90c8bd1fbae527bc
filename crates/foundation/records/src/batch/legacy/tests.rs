//! Tests of message formats 0 and 1, on a segment that a Kafka 2.8.2 broker wrote.
//!
//! `kafka_mixed.hex` is a topic whose configs were changed before each produce request of five records:
//! format 2; formats 0 and 1, each uncompressed and with gzip, snappy and lz4; format 1 with gzip and
//! LogAppendTime; format 2. A record's value is its offset, and its create time is 1000 plus its offset. The
//! second and fourth record of a request have the key `k<offset>`, and the others `dup`. `kafka_compacted.hex`
//! is the same segment after that broker compacted it.

use model::{ErrorCode, LeaderEpoch, Offset, Timestamp};

use super::{Message, write_message};
use crate::batch::{BatchBuilder, BatchError, BatchHeader, BatchRef, Batches, NewRecord};
use crate::codec::{self, Codec, CodecError};

fn decode_hex(hex: &str) -> Vec<u8> {
    let digits = hex.trim().as_bytes().chunks(2);
    digits.map(|pair| u8::from_str_radix(str::from_utf8(pair).expect("hex"), 16).expect("hex")).collect()
}

fn mixed() -> Vec<u8> {
    decode_hex(include_str!("../golden/kafka_mixed.hex"))
}

fn compacted() -> Vec<u8> {
    decode_hex(include_str!("../golden/kafka_compacted.hex"))
}

fn batches(bytes: &[u8]) -> Vec<BatchRef<'_>> {
    let parsed = Batches::new(bytes).map(|batch| batch.expect("a complete batch"));
    parsed.inspect(|batch| batch.check_crc().expect("a valid CRC")).collect()
}

/// Renders each record as `offset key=value@timestamp`.
fn render(batch: &BatchRef<'_>) -> Vec<String> {
    let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or(b"null")).into_owned();
    let records = batch.records(1 << 20).expect("valid records");
    let records = records.iter().map(|record| record.expect("a valid record"));
    records.map(|it| format!("{} {}={}@{}", it.offset, text(it.key), text(it.value), it.timestamp)).collect()
}

/// Builds a gzip wrapper at `offset` around messages with the given formats and offsets.
fn wrapper(magic: i8, offset: i64, inner: &[(i8, i64)]) -> Vec<u8> {
    let message = Message { offset, attributes: 0, timestamp: Timestamp::new(7), key: None, value: None };
    let mut set = Vec::new();
    inner.iter().for_each(|&(magic, offset)| write_message(magic, Message { offset, ..message }, &mut set));
    let (value, mut out) =
        (codec::compress_legacy(Codec::Gzip, magic, &set).expect("compresses"), Vec::new());
    write_message(magic, Message { attributes: 1, value: Some(&value), ..message }, &mut out);
    out
}

fn check_offsets(bytes: &[u8], expected: Option<&[i64]>) {
    let records = BatchRef::parse(bytes).expect("complete").records(1 << 20).ok();
    let offsets = records.map(|it| it.iter().map(|it| it.expect("valid").offset.get()).collect::<Vec<_>>());
    assert_eq!(offsets.as_deref(), expected);
}

#[test]
fn every_format_and_codec_yields_the_records_that_were_produced() {
    for (bytes, is_compacted) in [(mixed(), false), (compacted(), true)] {
        let batches = batches(&bytes);
        let appended = batches.iter().find(|it| it.header.last_offset().get() >= 45).expect("it exists");
        let offsets = (0..55).filter(|offset| !is_compacted || offset % 5 % 2 == 1 || *offset == 54);
        let expected = offsets.map(|offset: i64| {
            let key = if offset % 5 % 2 == 1 { format!("k{offset}") } else { "dup".to_owned() };
            let timestamp = match offset {
                5..25 => -1,
                45..50 => appended.header.max_timestamp.get(),
                _ => 1_000 + offset,
            };
            format!("{offset} {key}={offset}@{timestamp}")
        });
        assert_eq!(batches.iter().flat_map(render).collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    }
}

#[test]
fn wrapper_has_its_last_offset_in_the_header_and_its_first_inside() {
    let bytes = compacted();
    let wrappers = batches(&bytes).into_iter().filter(|it| it.header.is_legacy_wrapper()).map(|it| {
        let codec = it.header.codec().expect("known");
        format!("v{} {codec} {}-{}", it.header.magic, it.first_offset(), it.header.last_offset())
    });
    assert_eq!(
        wrappers.collect::<Vec<_>>().join(", "),
        "v0 gzip 11-13, v0 snappy 16-18, v0 lz4 21-23, v1 gzip 31-33, v1 snappy 36-38, v1 lz4 41-43, \
         v1 gzip 46-48"
    );
}

#[test]
fn retained_wrapper_has_the_same_content_as_after_kafkas_cleaner() {
    let (before, after) = (mixed(), compacted());
    let wrappers = |bytes| batches(bytes).into_iter().filter(|it| it.header.is_legacy_wrapper());
    let value = |batch: &BatchRef<'_>| {
        super::read_message(batch.bytes()).expect("valid").value.expect("a value").to_vec()
    };
    for (original, theirs) in wrappers(&before).zip(wrappers(&after)) {
        let (records, mut out) = (original.records(1 << 20).expect("valid"), Vec::new());
        records.retain(&[false, true, false, true, false], None, &mut out).expect("valid");
        let ours = batches(&out)[0];
        let fields = |header: BatchHeader| BatchHeader { size_bytes: 0, crc: 0, ..header };
        assert_eq!(fields(ours.header), fields(theirs.header));
        let codec = ours.header.codec().expect("known");
        let inner = |batch| codec::decompress_legacy(codec, &value(batch), 1 << 20).expect("valid");
        assert_eq!(inner(&ours), inner(&theirs), "{:?}", ours.header);
        if codec == Codec::Lz4 {
            // The frame header, with the checksum that is wrong in format 0.
            assert_eq!(value(&ours)[..7], value(&theirs)[..7]);
        }
    }
}

#[test]
fn segment_truncated_at_any_byte_ends_in_a_partial_batch() {
    let bytes = mixed();
    for length in 0..bytes.len() {
        let error = Batches::new(&bytes[..length]).find_map(Result::err);
        assert!(matches!(error, None | Some(BatchError::Partial { .. })), "{length}: {error:?}");
    }
}

#[test]
fn changed_byte_is_detected_unless_it_is_in_the_offset_and_never_panics() {
    let bytes = mixed();
    for batch in batches(&bytes).iter().filter(|it| it.header.is_legacy()) {
        for (position, bits) in (0..batch.bytes().len()).flat_map(|at| [(at, 1), (at, 0x80)]) {
            let mut changed = batch.bytes().to_vec();
            changed[position] ^= bits;
            let Ok(parsed) = BatchRef::parse(&changed) else { continue };
            assert!(position < 8 || parsed.check_crc().is_err(), "byte {position} of {:?}", batch.header);
            assert!(parsed.first_offset() <= parsed.header.last_offset());
        }
    }
}

#[test]
fn format_2_with_a_changed_magic_byte_is_no_valid_old_message() {
    for number in 0..200 {
        let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0));
        builder.push(&NewRecord { timestamp: Timestamp::new(number), ..NewRecord::default() });
        let mut bytes = Vec::new();
        builder.finish(&mut bytes).expect("no codec");
        bytes[16] = 0;
        assert!(matches!(BatchHeader::parse(&bytes), Err(BatchError::LegacyHeader { .. })));
    }
}

#[test]
fn unusual_wrappers_are_read_as_in_kafka() {
    // Inner messages of another format (KAFKA-4298).
    check_offsets(&wrapper(1, 12, &[(0, 0), (0, 2)]), Some(&[10, 12]));
    check_offsets(&wrapper(0, 12, &[(1, 10), (1, 12)]), Some(&[10, 12]));
    // A wrapper at offset 0 (KAFKA-5365), and relative offsets that do not start at 0 (KAFKA-9669).
    check_offsets(&wrapper(1, 0, &[(1, 0), (1, 1)]), Some(&[0, 1]));
    check_offsets(&wrapper(1, 12, &[(1, 3), (1, 7)]), Some(&[8, 12]));
    check_offsets(&wrapper(1, 5, &[(1, 3), (1, 7)]), None);
    check_offsets(&wrapper(1, 5, &[(1, i64::MAX), (1, i64::MIN)]), None);
    check_offsets(&wrapper(1, 5, &[(2, 0)]), None);
    check_offsets(&wrapper(1, 5, &[]), None);
}

#[test]
fn decompression_is_bounded() {
    let bytes = wrapper(1, 0, &[(1, 0); 1_000]);
    let error = BatchRef::parse(&bytes).expect("complete").records(10_000).expect_err("34,000 bytes");
    assert_eq!(error, CodecError::TooLarge { codec: Codec::Gzip, output_max: 10_000 });
}

#[test]
fn producers_cannot_write_old_formats() {
    let bytes = mixed();
    for batch in batches(&bytes).iter().filter(|it| it.header.is_legacy()) {
        let error = BatchRef::parse_unchecked(batch.bytes()).expect_err("rejected");
        assert_eq!(error.code(), ErrorCode::InvalidRecord);
    }
}
