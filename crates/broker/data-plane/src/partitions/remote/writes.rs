//! Tracks a replica's writes to the remote storage whose outcome is unknown.
//!
//! Invariants: no name is used for two contents, and retries do not add objects. A manifest is retried under its own
//! name, and a segment is deleted before it is uploaded again.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use model::{LeaderEpoch, Millis, Offset};
use tiering::Manifest;
use tiering::names::{ManifestGeneration, SegmentId};

/// Discarded uploads to remember. A request that timed out can still create its object after the deletion.
const DISCARDED_MAX: usize = 64;

/// A manifest that may be in the remote storage, but is not committed yet.
#[derive(Clone)]
pub struct PendingManifest {
    /// Its name.
    pub generation: ManifestGeneration,
    /// Its content.
    pub manifest: Arc<Manifest>,
}

/// The writes of one replica.
#[derive(Default)]
pub struct RemoteWrites {
    last: Option<ManifestGeneration>,
    committed: Option<ManifestGeneration>,
    pending: Option<PendingManifest>,
    /// Uploads that no manifest names and that may exist.
    unfinished: Vec<SegmentId>,
    discarded: VecDeque<SegmentId>,
    /// The stored segments that were in a manifest which the leader of this epoch has read or committed.
    known: (LeaderEpoch, BTreeSet<SegmentId>),
    /// The uploads of records whose remote copy was invalid.
    pub replacements: AttemptCounter,
    /// The failed downloads of a verification.
    pub failed_downloads: AttemptCounter,
    /// The time of the next attempt to read unlisted segments after a failure, and the backoff before it.
    pub adoption_retry: Option<(Millis, Duration)>,
}

/// Counts a leader's consecutive attempts at one offset.
#[derive(Default)]
pub struct AttemptCounter {
    position: (LeaderEpoch, Offset),
    count: u32,
}

impl AttemptCounter {
    /// Adds an attempt, and returns its number.
    pub fn add(&mut self, epoch: LeaderEpoch, offset: Offset) -> u32 {
        let earlier = if self.position == (epoch, offset) { self.count } else { 0 };
        *self = Self { position: (epoch, offset), count: earlier.saturating_add(1) };
        self.count
    }
}

impl RemoteWrites {
    /// Names the next manifest of the leader of `epoch`. `found` is the newest one in the remote storage.
    pub fn prepare(
        &mut self,
        epoch: LeaderEpoch,
        found: Option<ManifestGeneration>,
        manifest: Manifest,
    ) -> PendingManifest {
        let last = self.last.max(found).filter(|last| last.epoch == epoch);
        let generation = last.unwrap_or_else(|| ManifestGeneration::announcement(epoch)).next();
        self.last = Some(generation);
        self.pending.insert(PendingManifest { generation, manifest: Arc::new(manifest) }).clone()
    }

    /// The manifest that the leader of `epoch` must commit before it does anything else.
    pub fn pending(&self, epoch: LeaderEpoch) -> Option<PendingManifest> {
        self.pending.clone().filter(|pending| pending.generation.epoch == epoch)
    }

    /// The segments that the leader of `epoch` has seen listed. If its manifest lacks one, it has removed it itself.
    pub fn known(&mut self, epoch: LeaderEpoch) -> &mut BTreeSet<SegmentId> {
        if self.known.0 != epoch {
            self.known = (epoch, BTreeSet::new());
        }
        &mut self.known.1
    }

    /// Records that a manifest is committed.
    pub fn commit(&mut self, generation: ManifestGeneration) {
        (self.pending, self.committed) = (None, Some(generation));
    }

    /// Stops retrying the pending manifest. The next one supersedes it.
    pub fn abandon(&mut self) {
        self.pending = None;
    }

    /// The last manifest that was attempted.
    pub fn last(&self) -> Option<ManifestGeneration> {
        self.last
    }

    /// The last manifest that was committed.
    pub fn committed(&self) -> Option<ManifestGeneration> {
        self.committed
    }

    /// Records that an upload starts.
    pub fn start_upload(&mut self, id: SegmentId) {
        self.unfinished.push(id);
    }

    /// Records that a manifest is about to name `id`, which replaces all earlier attempts.
    pub fn finish_upload(&mut self, id: SegmentId) {
        for other in std::mem::take(&mut self.unfinished) {
            self.discard(other);
        }
        self.discarded.retain(|other| *other != id);
    }

    /// Failed uploads that were not deleted yet.
    pub fn unfinished(&self) -> &[SegmentId] {
        &self.unfinished
    }

    /// Records that no manifest will ever name `id`.
    pub fn discard(&mut self, id: SegmentId) {
        self.unfinished.retain(|other| *other != id);
        if !self.discarded.contains(&id) {
            self.discarded.push_front(id);
            self.discarded.truncate(DISCARDED_MAX);
        }
    }

    /// Whether `id` is a failed upload of this replica.
    pub fn has_failed(&self, id: SegmentId) -> bool {
        self.unfinished.contains(&id) || self.discarded.contains(&id)
    }
}
