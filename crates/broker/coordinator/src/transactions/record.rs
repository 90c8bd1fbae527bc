//! The records of `__transaction_state`, and their serialization.

use std::sync::Arc;

use model::{ProducerEpoch, ProducerId, Timestamp};
use record_schemas::transactions::{
    PartitionsSchema, TransactionLogKey, TransactionLogValue, from_value, value,
};
use record_schemas::{DecodeError, EncodeError};

use crate::record::Record;
use crate::transactions::state::TxnState;
use crate::transactions::transaction::{TransactionMetadata, TxnPartition};

/// Kafka's value for an absent producer ID or timestamp.
const NONE: i64 = -1;

/// The reason why a record cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionReplayError {
    /// The record type is unknown to this build. Kafka skips such records (KIP-915), and the loader may too.
    #[error(
        "the record at offset {offset} of __transaction_state has the unknown type {kind}: run the release that wrote it"
    )]
    UnknownType {
        /// The offset of the record.
        offset: i64,
        /// The type in the record's key.
        kind: i16,
    },
    /// The record is truncated, or has a version from a later release.
    #[error("the record at offset {offset} of __transaction_state cannot be read: {cause}")]
    Unreadable {
        /// The offset of the record.
        offset: i64,
        /// The decoding error.
        cause: DecodeError,
    },
    /// The record has a state that is never stored.
    #[error("the record at offset {offset} of __transaction_state has the unknown state {state}")]
    UnknownState {
        /// The offset of the record.
        offset: i64,
        /// The state's value in the record.
        state: i8,
    },
}

/// Decodes the record at `offset` into a transactional ID and its transaction, or `None` for a tombstone.
pub fn read(
    key: &[u8],
    bytes: Option<&[u8]>,
    offset: i64,
) -> Result<(Arc<str>, Option<TransactionMetadata>), TransactionReplayError> {
    let unreadable = |cause| match cause {
        DecodeError::Type { key } => TransactionReplayError::UnknownType { offset, kind: key },
        cause => TransactionReplayError::Unreadable { offset, cause },
    };
    let key = TransactionLogKey::from_bytes(key).map_err(unreadable)?;
    let id = key.transactional_id.into();
    let Some(bytes) = bytes else { return Ok((id, None)) };
    let value: TransactionLogValue = from_value(bytes).map_err(unreadable)?;
    let number = value.transaction_status;
    let state = TxnState::from_number(number)
        .ok_or(TransactionReplayError::UnknownState { offset, state: number })?;
    Ok((id, Some(from_log(state, value))))
}

fn from_log(state: TxnState, value: TransactionLogValue) -> TransactionMetadata {
    let partitions = value.transaction_partitions.into_iter().flatten().flat_map(|topic| {
        let name: Arc<str> = topic.topic.into();
        topic.partition_ids.into_iter().map(move |partition| TxnPartition { topic: name.clone(), partition })
    });
    TransactionMetadata {
        state,
        producer_id: ProducerId::new(value.producer_id),
        previous_producer_id: ProducerId::from_wire(value.previous_producer_id),
        next_producer_id: ProducerId::from_wire(value.next_producer_id),
        epoch: ProducerEpoch::new(value.producer_epoch),
        last_epoch: None,
        timeout_ms: value.transaction_timeout_ms,
        partitions: partitions.collect(),
        started_at: Some(value.transaction_start_timestamp_ms).filter(|time| *time >= 0).map(Timestamp::new),
        updated_at: Timestamp::new(value.transaction_last_update_timestamp_ms),
        version: value.client_transaction_version,
    }
}

/// Encodes a record for a cluster whose `transaction.version` is `cluster`.
pub fn write(
    id: &str,
    transaction: Option<&TransactionMetadata>,
    cluster: i16,
) -> Result<Record, EncodeError> {
    let key = TransactionLogKey { transactional_id: id.to_owned() }.to_bytes()?;
    // Record version 1, which has tagged fields, requires `transaction.version` 1.
    let version = cluster.clamp(0, 1);
    let value = transaction.map(|txn| value(version, &to_log(txn, version))).transpose()?;
    Ok(Record { key, value })
}

fn to_log(txn: &TransactionMetadata, version: i16) -> TransactionLogValue {
    let mut topics: Vec<PartitionsSchema> = Vec::new();
    for topic_partition in &txn.partitions {
        match topics.last_mut() {
            Some(last) if *last.topic == *topic_partition.topic => {
                last.partition_ids.push(topic_partition.partition)
            }
            _ => topics.push(PartitionsSchema {
                topic: topic_partition.topic.to_string(),
                partition_ids: vec![topic_partition.partition],
            }),
        }
    }
    let tagged = |id: Option<ProducerId>| id.filter(|_| version > 0).map_or(NONE, ProducerId::get);
    TransactionLogValue {
        producer_id: txn.producer_id.get(),
        previous_producer_id: tagged(txn.previous_producer_id),
        next_producer_id: tagged(txn.next_producer_id),
        producer_epoch: txn.epoch.get(),
        next_producer_epoch: -1,
        transaction_timeout_ms: txn.timeout_ms,
        transaction_status: txn.state.number(),
        transaction_partitions: (txn.state != TxnState::Empty).then_some(topics),
        transaction_last_update_timestamp_ms: txn.updated_at.get(),
        transaction_start_timestamp_ms: txn.started_at.map_or(NONE, Timestamp::get),
        client_transaction_version: if version > 0 { txn.version } else { 0 },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ongoing() -> TransactionMetadata {
        let initial = TransactionMetadata::new(ProducerId::new(7), 60_000, Timestamp::new(1));
        let topic_partitions =
            [TxnPartition::new("t", 1), TxnPartition::new("t", 0), TxnPartition::new("u", 3)];
        initial.with_partitions(topic_partitions, 2, Timestamp::new(5))
    }

    #[test]
    fn records_round_trip() {
        let prepared = ongoing().prepared(true, 2, Some(ProducerId::new(9)), Timestamp::new(6));
        for txn in [ongoing(), prepared.completed(Timestamp::new(8)), prepared] {
            let record = write("x", Some(&txn), 2).expect("the record is small");
            let read = read(&record.key, record.value.as_deref(), 0).expect("the record is valid");
            assert_eq!(read, ("x".into(), Some(TransactionMetadata { last_epoch: None, ..txn })));
        }
    }

    #[test]
    fn transaction_version_0_writes_records_without_tagged_fields() {
        let record = write("x", Some(&ongoing()), 0).expect("the record is small");
        let value = record.value.expect("no tombstone");
        assert_eq!(value[..2], [0, 0]);
        let (_, txn) = read(&record.key, Some(&value), 0).expect("the record is valid");
        let txn = txn.expect("no tombstone");
        assert_eq!((txn.previous_producer_id, txn.version), (None, 0));
    }

    #[test]
    fn decode_errors_include_the_offset() {
        let record = write("x", Some(&ongoing()), 2).expect("the record is small");
        let mut value = record.value.expect("no tombstone");
        value.pop();
        let error = read(&record.key, Some(&value), 5).expect_err("the record is truncated");
        assert!(matches!(error, TransactionReplayError::Unreadable { offset: 5, .. }), "{error}");
        let error = read(&[0, 9], None, 6).expect_err("another type");
        assert_eq!(error, TransactionReplayError::UnknownType { offset: 6, kind: 9 });
        // The state is the byte after id, epoch and timeout.
        let mut value =
            write("x", Some(&ongoing()), 2).expect("the record is small").value.expect("no tombstone");
        value[2 + 8 + 2 + 4] = 6;
        let error = read(&record.key, Some(&value), 7).expect_err("the Dead state is never stored");
        assert_eq!(error, TransactionReplayError::UnknownState { offset: 7, state: 6 });
    }
}
