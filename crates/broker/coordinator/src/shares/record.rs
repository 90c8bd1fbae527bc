//! The records of `__share_group_state`, and their serialization.

use model::{LeaderEpoch, Offset, Timestamp};
use record_schemas::shares::{
    Kind, ShareSnapshotValue, ShareStateKey, ShareUpdateValue, StateBatch, from_value, value,
};
use record_schemas::{DecodeError, EncodeError};

use crate::record::Record;
use crate::shares::batches::{PersistedStateBatch, merge};
use crate::shares::key::ShareCoordinatorKey;
use crate::shares::state::{PersistedShareState, ShareStateUpdate};

/// Kafka's value for an absent offset.
const NO_OFFSET: i64 = -1;
/// The only version of the record values.
const VERSION: i16 = 0;

/// The reason why a record cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareReplayError {
    /// The record type is unknown to this build. Kafka skips such records (KIP-915), and the loader may too.
    #[error(
        "the record at offset {offset} of __share_group_state has the unknown type {kind}: run the release that wrote it"
    )]
    UnknownType {
        /// The offset of the record.
        offset: i64,
        /// The type in the record's key.
        kind: i16,
    },
    /// The record is truncated, or has a version from a later release.
    #[error("the record at offset {offset} of __share_group_state cannot be read: {cause}")]
    Unreadable {
        /// The offset of the record.
        offset: i64,
        /// The decoding error.
        cause: DecodeError,
    },
}

/// A decoded record value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareRecordValue {
    /// The complete state.
    Snapshot(PersistedShareState),
    /// A change since the previous record.
    Update(ShareStateUpdate),
    /// The state was deleted.
    Tombstone,
}

/// Decodes the record at `offset`.
pub fn read(
    key: &[u8],
    bytes: Option<&[u8]>,
    offset: i64,
) -> Result<(ShareCoordinatorKey, ShareRecordValue), ShareReplayError> {
    let unreadable = |cause| match cause {
        DecodeError::Type { key } => ShareReplayError::UnknownType { offset, kind: key },
        cause => ShareReplayError::Unreadable { offset, cause },
    };
    let (kind, key) = ShareStateKey::from_bytes(key).map_err(unreadable)?;
    let key =
        ShareCoordinatorKey { group: key.group_id.into(), topic: key.topic_id, partition: key.partition };
    let decoded = match (kind, bytes) {
        (_, None) => ShareRecordValue::Tombstone,
        (Kind::Snapshot, Some(bytes)) => {
            ShareRecordValue::Snapshot(snapshot(from_value(bytes).map_err(unreadable)?))
        }
        (Kind::Update, Some(bytes)) => {
            ShareRecordValue::Update(update(from_value(bytes).map_err(unreadable)?))
        }
    };
    Ok((key, decoded))
}

fn snapshot(value: ShareSnapshotValue) -> PersistedShareState {
    PersistedShareState {
        snapshot_epoch: value.snapshot_epoch,
        state_epoch: value.state_epoch,
        leader_epoch: LeaderEpoch::new(value.leader_epoch),
        start: Offset::from_wire(value.start_offset),
        complete_count: count(value.delivery_complete_count),
        batches: merge(&[], &batches(value.state_batches), 0),
        created_at: Timestamp::new(value.create_timestamp),
        written_at: Timestamp::new(value.write_timestamp),
        updates: 0,
    }
}

fn update(value: ShareUpdateValue) -> ShareStateUpdate {
    ShareStateUpdate {
        leader_epoch: LeaderEpoch::from_wire(value.leader_epoch),
        start: Offset::from_wire(value.start_offset),
        complete_count: count(value.delivery_complete_count),
        batches: batches(value.state_batches),
    }
}

fn count(count: i32) -> Option<i32> {
    (count >= 0).then_some(count)
}

/// Converts the batches with valid offsets. Kafka stores batches without validating them.
fn batches(batches: Vec<StateBatch>) -> Vec<PersistedStateBatch> {
    let read = |it: StateBatch| {
        PersistedStateBatch::new(it.first_offset, it.last_offset, it.delivery_state, it.delivery_count)
    };
    batches.into_iter().filter_map(read).collect()
}

/// Encodes a snapshot record.
pub fn write_snapshot(key: &ShareCoordinatorKey, state: &PersistedShareState) -> Result<Record, EncodeError> {
    let value = value(
        VERSION,
        &ShareSnapshotValue {
            snapshot_epoch: state.snapshot_epoch,
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch.get(),
            start_offset: state.start.map_or(NO_OFFSET, Offset::get),
            delivery_complete_count: state.complete_count.unwrap_or(-1),
            create_timestamp: state.created_at.get(),
            write_timestamp: state.written_at.get(),
            state_batches: to_log(&state.batches),
        },
    )?;
    Ok(Record { key: key_bytes(key, Kind::Snapshot)?, value: Some(value) })
}

/// Encodes an update record that follows the snapshot with `snapshot_epoch`.
pub fn write_update(
    key: &ShareCoordinatorKey,
    snapshot_epoch: i32,
    change: &ShareStateUpdate,
) -> Result<Record, EncodeError> {
    let value = value(
        VERSION,
        &ShareUpdateValue {
            snapshot_epoch,
            leader_epoch: change.leader_epoch.map_or(-1, LeaderEpoch::get),
            start_offset: change.start.map_or(NO_OFFSET, Offset::get),
            delivery_complete_count: change.complete_count.unwrap_or(-1),
            state_batches: to_log(&change.batches),
        },
    )?;
    Ok(Record { key: key_bytes(key, Kind::Update)?, value: Some(value) })
}

/// Encodes a tombstone.
pub fn write_tombstone(key: &ShareCoordinatorKey) -> Result<Record, EncodeError> {
    Ok(Record { key: key_bytes(key, Kind::Snapshot)?, value: None })
}

fn key_bytes(key: &ShareCoordinatorKey, kind: Kind) -> Result<Vec<u8>, EncodeError> {
    let ShareCoordinatorKey { group, topic, partition } = key;
    ShareStateKey { group_id: group.to_string(), topic_id: *topic, partition: *partition }.to_bytes(kind)
}

fn to_log(batches: &[PersistedStateBatch]) -> Vec<StateBatch> {
    let written = batches.iter().map(|batch| StateBatch {
        first_offset: batch.first,
        last_offset: batch.last,
        delivery_state: batch.progress.delivery_state,
        delivery_count: batch.progress.delivery_count,
    });
    written.collect()
}

#[cfg(test)]
mod tests {
    use model::Uuid;

    use super::*;

    fn key() -> ShareCoordinatorKey {
        ShareCoordinatorKey { group: "g".into(), topic: Uuid::from_u128(7), partition: 3 }
    }

    #[test]
    fn records_round_trip() {
        let batch = PersistedStateBatch::new(12, 14, 2, 1).expect("valid offsets");
        let initial = PersistedShareState::initialize(None, 4, Some(Offset::new(10)), Timestamp::new(5));
        let change = initial.update_for_write(Some(Offset::new(11)), Some(3), &[batch]);
        let update = write_update(&key(), initial.snapshot_epoch, &change).expect("the record is small");
        assert_eq!(
            read(&update.key, update.value.as_deref(), 0),
            Ok((key(), ShareRecordValue::Update(change.clone())))
        );
        let state = initial.apply(&change).snapshot(true, Timestamp::new(9));
        let snapshot = write_snapshot(&key(), &state).expect("the record is small");
        assert_eq!(
            read(&snapshot.key, snapshot.value.as_deref(), 0),
            Ok((key(), ShareRecordValue::Snapshot(state)))
        );
        let tombstone = write_tombstone(&key()).expect("the record is small");
        assert_eq!(read(&tombstone.key, None, 0), Ok((key(), ShareRecordValue::Tombstone)));
    }

    #[test]
    fn decode_errors_include_the_offset() {
        let snapshot = write_snapshot(&key(), &PersistedShareState::default()).expect("the record is small");
        let value = snapshot.value.expect("no tombstone");
        let error = read(&snapshot.key, Some(&value[..9]), 5).expect_err("the record is truncated");
        assert!(matches!(error, ShareReplayError::Unreadable { offset: 5, .. }), "{error}");
        let error = read(&[0, 2], None, 6).expect_err("another type");
        assert_eq!(error, ShareReplayError::UnknownType { offset: 6, kind: 2 });
    }
}
