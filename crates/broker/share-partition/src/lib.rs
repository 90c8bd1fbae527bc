//! The delivery state of one partition in a share group (KIP-932), as a pure state machine.
//!
//! The consumers of a share group divide a partition record by record. A consumer acquires records for a
//! limited time and acknowledges each of them. Records that it does not acknowledge in time are delivered
//! again.
//!
//! ```text
//!               acquire                   accept
//!   available ------------> acquired ------------------> acknowledged
//!       ^                    |    |
//!       +--------------------+    +--------------------> archived (through the DLQ, if configured)
//!       release, lock timeout,    reject, or delivery count limit reached
//!       end of the share session
//! ```
//!
//! This crate does no IO and reads no clock. It returns the state to persist as one [`StateUpdate`] at a
//! time. An acknowledgement takes effect only when the caller reports that its update is persisted.

mod in_flight;
mod share_partition;

pub use in_flight::{AcquisitionLock, DeliveryState, DlqCause, InFlightState, RecordState};
pub use share_partition::{
    AcknowledgeError, AcknowledgeType, Acknowledgement, AcquireRequest, AcquiredRange, DeliveryCounts,
    DlqBatch, FetchedBatches, InvalidShareState, PersistedBatch, SharePartition, SharePartitionLimits,
    ShareWriteId, StateUpdate,
};
