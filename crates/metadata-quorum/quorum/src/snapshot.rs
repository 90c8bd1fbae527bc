//! Snapshots: `<end offset, 20 digits>-<epoch, 10 digits>.checkpoint` (KIP-630).
//!
//! A snapshot is a file of record batches with its own offsets: a header, the voters, the state's records and
//! a footer. Kafka's tools can read it. The header has the snapshot's Raft position in a tagged field that
//! Kafka ignores.

mod directory;
mod file;
mod schedule;

pub(crate) use directory::{SnapshotDirectory, SnapshotFile};
pub(crate) use file::{
    SnapshotContent, SnapshotError, SnapshotHead, SnapshotPosition, read as read_snapshot,
    verify as verify_snapshot, write as write_snapshot,
};
pub(crate) use schedule::SnapshotSchedule;
