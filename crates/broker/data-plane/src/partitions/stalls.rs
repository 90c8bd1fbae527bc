//! Tracks why uploads to the remote storage are stalled, for the log, the metrics and `kastle cluster check`.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use locks::{Mutex, MutexGuard};
use metrics::Counter;
use model::{LeaderEpoch, Offset, TopicPartition};

use crate::partitions::partition::PartitionKey;

/// Partitions that one report names. An outage stalls all of them for the same reason.
pub const REPORTED_MAX: usize = 20;

/// A partition whose leader cannot upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stall {
    /// The partition.
    pub partition: TopicPartition,
    /// The epoch in which this broker leads it.
    pub epoch: LeaderEpoch,
    /// The kind of cause.
    pub cause: StallCause,
    /// The error, and what to do.
    pub reason: String,
}

/// The kinds of stalls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StallCause {
    /// The remote storage fails, or is not the cluster's.
    Storage,
    /// The manifest does not account for the records below this offset.
    Gap(Offset),
    /// Another leader writes to the partition's folder.
    Fenced,
    /// Tiering is disabled, but the remote segments may be newer than that config.
    Disabled,
    /// The local log cannot be read.
    LocalLog,
    /// The last stable offset does not advance.
    Unstable,
    /// This broker has no tiered storage.
    Unconfigured,
}

/// The stalls of one broker.
#[derive(Default)]
pub struct Stalls {
    partitions: Mutex<BTreeMap<PartitionKey, Stall>>,
    location: Mutex<Option<String>>,
    location_warning: Mutex<Option<String>>,
    /// Failed attempts to upload, delete or check the location.
    pub errors: Counter,
}

impl Stalls {
    /// Counts a failed attempt. Returns whether to log it: the stall or its cause is new, and it is not one of very
    /// many with the same cause.
    pub fn report(&self, key: PartitionKey, stall: Stall) -> bool {
        self.errors.add(1);
        let (mut partitions, cause) = (lock(&self.partitions), stall.cause);
        let is_new = partitions.insert(key, stall).is_none_or(|old| old.cause != cause);
        is_new && partitions.values().filter(|it| it.cause == cause).nth(REPORTED_MAX).is_none()
    }

    /// Ends a partition's stall. Returns whether it was the last one.
    pub fn clear(&self, key: PartitionKey) -> bool {
        let mut partitions = lock(&self.partitions);
        partitions.remove(&key).is_some() && partitions.is_empty()
    }

    /// All stalls, including those of leaderships that have ended since the last attempt.
    pub fn all(&self) -> BTreeMap<PartitionKey, Stall> {
        lock(&self.partitions).clone()
    }

    /// Records the result of a location check, and returns the previous one.
    pub fn set_location_error(&self, error: Option<String>) -> Option<String> {
        self.errors.add(u64::from(error.is_some()));
        std::mem::replace(&mut lock(&self.location), error)
    }

    /// The error of the last location check.
    pub fn location_error(&self) -> Option<String> {
        lock(&self.location).clone()
    }

    /// Records a finding of a location check that does not stop uploads, and returns the previous one.
    pub fn set_location_warning(&self, warning: Option<String>) -> Option<String> {
        std::mem::replace(&mut lock(&self.location_warning), warning)
    }

    /// The warning of the last location check.
    pub fn location_warning(&self) -> Option<String> {
        lock(&self.location_warning).clone()
    }

    /// Whether the last attempt for the partition, or the last location check, found the remote storage unusable.
    pub fn is_storage_failing(&self, key: PartitionKey) -> bool {
        let is_stalled = lock(&self.partitions).get(&key).is_some_and(|it| it.cause == StallCause::Storage);
        is_stalled || lock(&self.location).is_some()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
