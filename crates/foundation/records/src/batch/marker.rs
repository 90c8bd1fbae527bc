//! Transaction markers: the control records that commit or abort a transaction in a partition (KIP-98).
//!
//! ```text
//! control batch with one record, the producer's id and epoch, and no sequence
//! key:   version i16 = 0 | type i16: 0 abort, 1 commit
//! value: version i16 = 0 | coordinator epoch i32
//! ```
//!
//! Readers skip other control records, such as those of the metadata log, and batches that compaction has
//! emptied. That includes Kastle's producer reset, which ends the mirrored part of a log.

use model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

use crate::batch::build::{BatchBuilder, NewRecord};
use crate::batch::header::BatchProducer;
use crate::batch::records::{Record, control_key, control_type};
use crate::batch::split::BatchRef;

const ABORT: i16 = 0;
const COMMIT: i16 = 1;
/// Far from Kafka's types, which count from 0.
const PRODUCER_RESET: i16 = 0x4b52;
const VALUE_VERSION: i16 = 0;
/// Markers have no sequence number.
const NO_SEQUENCE: i32 = -1;
/// The decompression limit for a control batch. A marker record is only 17 bytes.
const BYTES_MAX: usize = 64 << 10;

/// A commit or abort marker, like Kafka's `EndTransactionMarker`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndMarker {
    /// Whether the transaction was committed.
    pub commit: bool,
    /// The epoch of the transaction coordinator that wrote the marker.
    pub coordinator_epoch: i32,
}

/// Encodes the control batch after which a log has no producer state. It is the only one without a producer ID.
/// Its value is a version and `cause`.
pub fn producer_reset(now: Timestamp, offset: Offset, epoch: LeaderEpoch, cause: &[u8]) -> Vec<u8> {
    let (mut builder, mut bytes) = (BatchBuilder::new(offset, epoch).control(), Vec::new());
    let (key, value) = (control_key(PRODUCER_RESET), [&VALUE_VERSION.to_be_bytes(), cause].concat());
    builder.push(&NewRecord { timestamp: now, key: Some(&key), value: Some(&value), ..NewRecord::default() });
    builder.finish(&mut bytes).expect("an uncompressed batch always encodes");
    bytes
}

impl EndMarker {
    /// Returns the marker in `batch`, or `None` if it is not a marker batch.
    pub fn read(batch: &BatchRef<'_>) -> Option<Self> {
        if !batch.header.is_control() {
            return None;
        }
        let records = batch.records(BYTES_MAX).ok()?;
        let record = records.iter().next()?.ok()?;
        let commit = Self::is_commit(&record)?;
        let epoch = record.value?.get(2..)?.first_chunk()?;
        Some(Self { commit, coordinator_epoch: i32::from_be_bytes(*epoch) })
    }

    /// Whether a control record is a commit marker or an abort marker. Returns `None` if it is neither.
    pub fn is_commit(record: &Record<'_>) -> Option<bool> {
        match control_type(record.key?)? {
            ABORT => Some(false),
            COMMIT => Some(true),
            _ => None,
        }
    }

    /// Encodes the marker as a control batch for the given producer.
    pub fn to_batch(
        &self,
        id: ProducerId,
        epoch: ProducerEpoch,
        now: Timestamp,
        offset_and_epoch: (Offset, LeaderEpoch),
    ) -> Vec<u8> {
        let producer = BatchProducer { id, epoch, base_sequence: NO_SEQUENCE };
        let mut builder =
            BatchBuilder::new(offset_and_epoch.0, offset_and_epoch.1).producer(producer, true).control();
        let key = control_key(if self.commit { COMMIT } else { ABORT });
        let mut value = VALUE_VERSION.to_be_bytes().to_vec();
        value.extend_from_slice(&self.coordinator_epoch.to_be_bytes());
        builder.push(&NewRecord {
            timestamp: now,
            key: Some(&key),
            value: Some(&value),
            ..NewRecord::default()
        });
        let mut bytes = Vec::new();
        builder.finish(&mut bytes).expect("an uncompressed batch always encodes");
        bytes
    }
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

    use super::EndMarker;
    use crate::batch::{BatchBuilder, BatchRef, NewRecord};

    fn encode(marker: EndMarker) -> Vec<u8> {
        let offset_and_epoch = (Offset::new(7), LeaderEpoch::new(2));
        marker.to_batch(ProducerId::new(9), ProducerEpoch::new(3), Timestamp::new(1_000), offset_and_epoch)
    }

    #[test]
    fn marker_round_trips() {
        for commit in [false, true] {
            let marker = EndMarker { commit, coordinator_epoch: 12 };
            let bytes = encode(marker);
            let batch = BatchRef::parse(&bytes).expect("a batch");
            batch.check_crc().expect("a valid CRC");
            assert_eq!(EndMarker::read(&batch), Some(marker));
            let header = batch.header;
            assert!(header.is_control() && header.is_transactional());
            assert_eq!((header.base_sequence, header.last_sequence(), bytes.len()), (-1, -1, 78));
            assert_eq!((header.base_offset.get(), header.producer_epoch), (7, 3));
        }
    }

    #[test]
    fn corrupt_and_non_marker_batches_are_not_markers() {
        let original = encode(EndMarker { commit: true, coordinator_epoch: 1 });
        for position in 61..original.len() {
            let mut changed = original.clone();
            changed[position] ^= 0x55;
            let batch = BatchRef::parse(&changed).expect("the header is unchanged");
            let _ = EndMarker::read(&batch);
        }
        let mut plain = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0));
        plain.push(&NewRecord { key: Some(&[0, 0, 0, 1]), ..NewRecord::default() });
        let mut control = plain.clone().control();
        let mut bytes = Vec::new();
        plain.finish(&mut bytes).expect("no codec");
        assert_eq!(EndMarker::read(&BatchRef::parse(&bytes).expect("a batch")), None);
        control = control.control();
        bytes.clear();
        control.finish(&mut bytes).expect("no codec");
        assert_eq!(
            EndMarker::read(&BatchRef::parse(&bytes).expect("a batch")),
            None,
            "the record has no value"
        );
    }
}
