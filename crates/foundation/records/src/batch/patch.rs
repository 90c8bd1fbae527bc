//! In-place updates of the batch header fields that the leader assigns.

use model::{LeaderEpoch, Offset, Timestamp};

use crate::batch::header::{BatchHeader, CONTROL, CRC_START, HEADER_BYTES, TRANSACTIONAL, TimestampType};

/// Sets the base offset and the leader epoch, which the CRC does not cover. `batch` must start with a full
/// header.
pub fn set_offset_and_epoch(batch: &mut [u8], base_offset: Offset, leader_epoch: LeaderEpoch) {
    assert!(batch.len() >= HEADER_BYTES, "the batch has a full header");
    batch[0..8].copy_from_slice(&base_offset.get().to_be_bytes());
    batch[12..16].copy_from_slice(&leader_epoch.get().to_be_bytes());
}

/// Sets the timestamp of all records to `now` (`message.timestamp.type=LogAppendTime`) and recomputes the
/// CRC. `batch` must be exactly one batch.
pub fn set_log_append_time(batch: &mut [u8], now: Timestamp) {
    assert!(batch.len() >= HEADER_BYTES, "the batch has a full header");
    set_time(batch, TimestampType::LogAppendTime, now);
}

/// Sets the max timestamp, sets the timestamp type to CreateTime and recomputes the CRC. A producer may send
/// a wrong max timestamp, and the time index relies on it. `batch` must be exactly one batch.
pub fn set_max_timestamp(batch: &mut [u8], max_timestamp: Timestamp) {
    assert!(batch.len() >= HEADER_BYTES, "the batch has a full header");
    set_time(batch, TimestampType::CreateTime, max_timestamp);
}

/// Removes the producer fields and the transactional and control flags, and recomputes the CRC. `batch` must be exactly
/// one batch, without control records.
pub fn remove_producer(batch: &mut [u8]) {
    let attributes = i16::from_be_bytes([batch[21], batch[22]]) & !(TRANSACTIONAL | CONTROL);
    batch[21..23].copy_from_slice(&attributes.to_be_bytes());
    batch[43..57].fill(0xff);
    update_crc(batch);
}

/// Sets the last offset delta, and recomputes the CRC. `batch` must be exactly one batch, without a producer, whose
/// last sequence number would change too.
pub fn set_last_offset_delta(batch: &mut [u8], delta: i32) {
    batch[23..27].copy_from_slice(&delta.to_be_bytes());
    update_crc(batch);
}

fn set_time(batch: &mut [u8], kind: TimestampType, max_timestamp: Timestamp) {
    let attributes = i16::from_be_bytes([batch[21], batch[22]]);
    batch[21..23].copy_from_slice(&BatchHeader::with_timestamp_type(attributes, kind).to_be_bytes());
    batch[35..43].copy_from_slice(&max_timestamp.get().to_be_bytes());
    update_crc(batch);
}

/// Recomputes the CRC. `batch` must be exactly one batch.
pub(super) fn update_crc(batch: &mut [u8]) {
    let crc = crc_fast::crc32_iscsi(&batch[CRC_START..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}
