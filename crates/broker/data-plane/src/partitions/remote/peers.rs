//! The evidence that other brokers use the same remote storage as this process.

use std::collections::BTreeMap;

use model::{IncarnationId, NodeId};
use tokio::time::Instant;

/// The results of the exchange of presence objects.
#[derive(Default)]
pub struct PresenceState {
    /// The evidence for each peer.
    pub peers: BTreeMap<NodeId, PeerEvidence>,
    /// The name of the last presence object that this process wrote and read back.
    pub own_object: Option<String>,
    /// Whether the storage lacks that object, which invalidates all evidence.
    pub is_replaced: bool,
    /// The last time that a copy of this cluster was found to use the storage.
    pub copy_seen_at: Option<Instant>,
    /// The relation of this process to those that are not registered.
    pub ownership: Ownership,
    /// The ID of the location to which that relation applies.
    pub location: Option<String>,
}

/// The right of a process to write to the partitions' folders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Ownership {
    /// A process of another cluster may be running.
    #[default]
    Unknown,
    /// It has ruled that out.
    Established,
    /// It has started while another one kept running, so it belongs to a copy of the cluster until it restarts.
    Denied,
}

/// The evidence for one peer.
#[derive(Clone, Copy, Default)]
pub struct PeerEvidence {
    /// The incarnation that last confirmed the storage, and a time before the write that it saw.
    pub confirmation: Option<(IncarnationId, Instant)>,
    /// The live incarnation without a valid confirmation, and the end of the wait for one.
    pub deadline: Option<(IncarnationId, Instant)>,
    /// Whether it has missed a deadline while the storage worked, and has not confirmed since.
    pub is_unshared: bool,
}
