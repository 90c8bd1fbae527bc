//! Tracks the replicas that the metadata assigns to a log directory that this broker no longer has.
//!
//! The directory may be lost, or only unmounted or left out of `log.dirs`, and may hold the only copy. Such a
//! replica has no log, and the controller does not elect it. Its log is created only after the controller has
//! assigned it to another directory (`maintenance::dir_reports`), and so knows that it is empty.

use std::collections::BTreeSet;
use std::sync::PoisonError;

use locks::{Mutex, MutexGuard};
use model::{PartitionIndex, TopicId};

/// The topic and index of a replica's partition.
pub type Replica = (TopicId, PartitionIndex);

/// The replicas whose directory is missing.
#[derive(Default)]
pub struct MissingReplicas(Mutex<BTreeSet<Replica>>);

impl MissingReplicas {
    /// Adds a replica.
    pub fn insert(&self, replica: Replica) {
        self.lock().insert(replica);
    }

    /// Removes a replica that is deleted, or about to get a log.
    pub fn remove(&self, replica: Replica) {
        self.lock().remove(&replica);
    }

    /// Whether the directory of `replica` is missing.
    pub fn contains(&self, replica: Replica) -> bool {
        self.lock().contains(&replica)
    }

    /// Whether no replica's directory is missing.
    pub fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<Replica>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
