//! Message formats 0 and 1, which logs written before Kafka 0.11 or with `message.format.version` contain.
//!
//! ```text
//!  0  offset      i64
//!  8  length      i32   of what follows: size - 12
//! 12  crc         u32   CRC-32 of everything from 16 on
//! 16  magic       i8    0 or 1
//! 17  attributes  i8    codec and, in format 1, timestamp type
//! 18  timestamp   i64   only in format 1
//!     key length i32 (-1: null) | key | value length i32 (-1: null) | value
//! ```
//!
//! Each message is a batch. A compressed message is a *wrapper*: its value holds uncompressed messages, and
//! its offset is that of the last one. Their offsets are absolute in format 0 and relative in format 1.
//!
//! As in Kafka 4 (KIP-724, KIP-896), these formats are served and replicated without conversion, and producers
//! cannot write them. Kafka 4's cleaner converts them to format 2. Kastle's keeps them, as Kafka 2 and 3 do,
//! because old consumers may read the log again after a rollback.

use model::{Offset, Timestamp};

use crate::batch::build::{NewRecord, write_field, write_length};
use crate::batch::header::{BatchHeader, CODEC_MASK, PREFIX_BYTES, array};
use crate::codec::{self, Codec, CodecError};
use crate::varint;

/// The position of the magic byte, which is also the first byte that the CRC covers.
const MAGIC_POSITION: usize = 16;
const NO_TIMESTAMP: Timestamp = Timestamp::new(-1);

/// One message: a whole batch, or a part of a wrapper's value.
#[derive(Clone, Copy)]
struct Message<'a> {
    offset: i64,
    attributes: i16,
    timestamp: Timestamp,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

/// Computes the CRC of a complete message.
pub(super) fn crc(message: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(&message[MAGIC_POSITION..]);
    crc.sum()
}

/// Decodes a batch into the record encoding of format 2, so that one iterator serves all formats. Returns the
/// records with a header that has their true base offset and count.
pub(super) fn decode(
    header: &BatchHeader,
    bytes: &[u8],
    output_max: usize,
) -> Result<(BatchHeader, Vec<u8>), CodecError> {
    let outer = read_message(bytes)?;
    let codec = header.codec().ok_or(CodecError::Unknown(header.attributes & CODEC_MASK))?;
    if codec == Codec::None {
        return encode_records(header, std::iter::once(Ok(outer)), 0);
    }
    let value = outer.value.ok_or(CodecError::Legacy("the compressed message has no value"))?;
    let inner = codec::decompress_legacy(codec, value, output_max)?;
    let last = split(&inner).last().ok_or(CodecError::Legacy("the compressed message is empty"))??;
    // Some producers left a wrapper's offset at 0, and Kafka then uses the inner offsets as they are.
    let shift = match header.magic == 0 || outer.offset == 0 {
        true => 0,
        false => outer.offset.checked_sub(last.offset).filter(|&shift| shift >= 0).ok_or(OFFSET_INVALID)?,
    };
    encode_records(header, split(&inner), shift)
}

/// Appends `records` to `out` as one batch with the format, codec and timestamp type of `header`. There must
/// be at least one record, and exactly one if the batch is not compressed.
pub(super) fn encode(
    header: &BatchHeader,
    records: &[(Offset, NewRecord<'_>)],
    out: &mut Vec<u8>,
) -> Result<(), CodecError> {
    let ((first, _), (last, _)) =
        records.first().zip(records.last()).expect("at least one record is retained");
    let codec = header.codec().unwrap_or(Codec::None);
    let base = if header.magic == 1 && codec != Codec::None { first.get() } else { 0 };
    let mut inner = Vec::new();
    for &(offset, NewRecord { timestamp, key, value, .. }) in records {
        let (offset, attributes) = (offset.get().wrapping_sub(base), header.attributes & !CODEC_MASK);
        write_message(header.magic, Message { offset, attributes, timestamp, key, value }, &mut inner);
    }
    if codec == Codec::None {
        out.extend_from_slice(&inner);
        return Ok(());
    }
    let value = codec::compress_legacy(codec, header.magic, &inner)?;
    let timestamp = records.iter().map(|(_, record)| record.timestamp).max().unwrap_or(NO_TIMESTAMP);
    let (offset, attributes) = (last.get(), header.attributes);
    write_message(
        header.magic,
        Message { offset, attributes, timestamp, key: None, value: Some(&value) },
        out,
    );
    Ok(())
}

const OFFSET_INVALID: CodecError = CodecError::Legacy("an inner message has an invalid offset");
const MALFORMED: CodecError = CodecError::Legacy("a message's fields do not match its length");

/// Encodes `messages` as records of format 2, with `shift` added to their offsets.
fn encode_records<'a>(
    header: &BatchHeader,
    messages: impl Iterator<Item = Result<Message<'a>, CodecError>>,
    shift: i64,
) -> Result<(BatchHeader, Vec<u8>), CodecError> {
    let mut header = BatchHeader { base_timestamp: Timestamp::new(0), count: 0, ..*header };
    let (mut body, mut record) = (Vec::new(), Vec::new());
    for message in messages {
        let message = message?;
        let offset = message.offset.checked_add(shift).and_then(Offset::from_wire).ok_or(OFFSET_INVALID)?;
        if header.count == 0 {
            header.base_offset = offset;
        }
        header.last_offset_delta =
            i32::try_from(offset.get() - header.base_offset.get()).map_err(|_| OFFSET_INVALID)?;
        header.count += 1;
        record.clear();
        record.push(0);
        varint::write_i64(message.timestamp.get(), &mut record);
        varint::write_i32(header.last_offset_delta, &mut record);
        write_field(message.key, &mut record);
        write_field(message.value, &mut record);
        write_length(0, &mut record);
        write_length(record.len(), &mut body);
        body.extend_from_slice(&record);
    }
    Ok((header, body))
}

/// Iterates over the messages in a wrapper's value. Like Kafka, ignores an incomplete one at the end.
fn split(mut rest: &[u8]) -> impl Iterator<Item = Result<Message<'_>, CodecError>> {
    std::iter::from_fn(move || {
        let length = usize::try_from(i32::from_be_bytes(array(rest, 8)?)).unwrap_or(0);
        let (bytes, after) = rest.split_at_checked(PREFIX_BYTES + length)?;
        let message = read_message(bytes).and_then(|message| match message.attributes & CODEC_MASK {
            0 => Ok(message),
            _ => Err(CodecError::Legacy("an inner message is compressed")),
        });
        rest = if message.is_ok() { after } else { &[] };
        Some(message)
    })
}

/// Parses a message by its own magic byte. The cleaner of Kafka 0.10.0 wrote wrappers whose inner messages
/// have another format (KAFKA-4298).
fn read_message(bytes: &[u8]) -> Result<Message<'_>, CodecError> {
    let [magic, attributes] = array(bytes, MAGIC_POSITION).ok_or(MALFORMED)?;
    let (timestamp, mut rest) = match magic {
        0 => (NO_TIMESTAMP, &bytes[18..]),
        1 => (Timestamp::new(i64::from_be_bytes(array(bytes, 18).ok_or(MALFORMED)?)), &bytes[26..]),
        _ => return Err(CodecError::Legacy("an inner message has neither format 0 nor format 1")),
    };
    let offset = i64::from_be_bytes(array(bytes, 0).ok_or(MALFORMED)?);
    let (key, value) = (read_field(&mut rest)?, read_field(&mut rest)?);
    Ok(Message { offset, attributes: i16::from(attributes), timestamp, key, value })
}

fn read_field<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>, CodecError> {
    let (length, after) = rest.split_first_chunk().ok_or(MALFORMED)?;
    *rest = after;
    let Ok(length) = usize::try_from(i32::from_be_bytes(*length)) else { return Ok(None) };
    let (field, after) = after.split_at_checked(length).ok_or(MALFORMED)?;
    *rest = after;
    Ok(Some(field))
}

fn write_message(magic: i8, message: Message<'_>, out: &mut Vec<u8>) {
    let length = |len: usize| i32::try_from(len).expect("a message is smaller than 2 GiB");
    let start = out.len();
    out.extend_from_slice(&message.offset.to_be_bytes());
    out.resize(start + MAGIC_POSITION, 0);
    out.extend_from_slice(&[magic as u8, message.attributes as u8]);
    if magic == 1 {
        out.extend_from_slice(&message.timestamp.get().to_be_bytes());
    }
    for field in [message.key, message.value] {
        out.extend_from_slice(&field.map_or(-1, |bytes| length(bytes.len())).to_be_bytes());
        out.extend_from_slice(field.unwrap_or_default());
    }
    let written = &mut out[start..];
    let (length, crc) = (length(written.len() - PREFIX_BYTES), crc(written));
    written[8..12].copy_from_slice(&length.to_be_bytes());
    written[12..16].copy_from_slice(&crc.to_be_bytes());
}

#[cfg(test)]
mod tests;
