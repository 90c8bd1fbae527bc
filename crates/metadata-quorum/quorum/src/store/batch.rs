//! Record batches of the metadata log, with the additional validation that this log requires.
//!
//! Every batch from a disk or a peer passes [`check`]: size, checksum, no compression and consecutive
//! offsets. It is trusted after that.

use bytes::Bytes;
use model::{LeaderEpoch, Offset, Timestamp};
pub(crate) use records::batch::HEADER_BYTES;
use records::batch::{BatchBuilder, BatchHeader, BatchRef, NewRecord, RecordError};
use records::codec::Codec;

/// The maximum batch size. `Quorum::append` limits the values to 8 MiB, Kafka's limit for metadata batches;
/// the rest is for framing.
pub(crate) const BATCH_BYTES_MAX: usize = 10 << 20;

/// The reason that a batch is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BatchError {
    #[error(transparent)]
    Batch(#[from] records::batch::BatchError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error("{0} bytes follow the batch")]
    Trailing(usize),
    #[error("the batch is compressed, which the metadata log does not allow")]
    Compressed,
    #[error("{records} records, but a last offset delta of {last_delta}")]
    Count { records: i32, last_delta: i32 },
    #[error("a negative leader epoch, {0}")]
    Epoch(LeaderEpoch),
    #[error("a record that cannot be read: {0}")]
    Value(String),
}

/// The batch header fields that the metadata log uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MetadataBatchHeader {
    pub(crate) base_offset: Offset,
    /// Bytes of the whole batch.
    pub(crate) length: usize,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) is_control: bool,
    pub(crate) timestamp: Timestamp,
    pub(crate) records: i32,
}

/// Returns the size of the first batch in `bytes`, including its header.
pub(crate) fn total_length(bytes: &[u8]) -> Result<usize, BatchError> {
    Ok(BatchHeader::parse(bytes)?.size_bytes)
}

/// Validates `bytes`, which must be exactly one batch.
pub(crate) fn check(bytes: &[u8]) -> Result<MetadataBatchHeader, BatchError> {
    let batch = BatchRef::parse(bytes)?;
    if batch.bytes().len() != bytes.len() {
        return Err(BatchError::Trailing(bytes.len() - batch.bytes().len()));
    }
    batch.check_crc()?;
    let header = batch.header;
    if header.codec() != Some(Codec::None) {
        return Err(BatchError::Compressed);
    }
    let (records, last_delta) = (header.count, header.last_offset_delta);
    if records < 1 || last_delta != records - 1 {
        return Err(BatchError::Count { records, last_delta });
    }
    if header.leader_epoch < LeaderEpoch::new(0) {
        return Err(BatchError::Epoch(header.leader_epoch));
    }
    Ok(MetadataBatchHeader {
        base_offset: header.base_offset,
        length: header.size_bytes,
        epoch: header.leader_epoch,
        is_control: header.is_control(),
        timestamp: header.max_timestamp,
        records,
    })
}

/// Validates `bytes`, which must be exactly one batch, and calls `each` with the key and value of every
/// record.
pub(crate) fn read(
    bytes: &[u8],
    mut each: impl FnMut(Option<&[u8]>, &[u8]) -> Result<(), BatchError>,
) -> Result<MetadataBatchHeader, BatchError> {
    let header = check(bytes)?;
    let records = BatchRef::parse(bytes)?.records(0).map_err(|_| BatchError::Compressed)?;
    for record in records.iter() {
        let record = record?;
        each(record.key, record.value.unwrap_or_default())?;
    }
    Ok(header)
}

/// The base offset, epoch and timestamp of a new batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchStamp {
    pub(crate) base_offset: Offset,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) timestamp: Timestamp,
}

/// Encodes a batch from at least one key-value pair.
pub(crate) fn build<'a>(
    stamp: &BatchStamp,
    is_control: bool,
    records: impl Iterator<Item = (Option<&'a [u8]>, &'a [u8])>,
) -> Bytes {
    let mut builder = BatchBuilder::new(stamp.base_offset, stamp.epoch);
    if is_control {
        builder = builder.control();
    }
    for (key, value) in records {
        builder.push(&NewRecord { timestamp: stamp.timestamp, key, value: Some(value), headers: &[] });
    }
    let mut out = Vec::with_capacity(builder.size_bytes());
    builder.finish(&mut out).expect("nothing is compressed");
    out.into()
}
