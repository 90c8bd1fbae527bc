//! The knowledge on which a node bases a removal: the time, and the state of its metadata.

use crate::Timestamp;

/// The wall-clock time, as far as a node can confirm it. The fields are nearly equal while the clocks agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AgreedTime {
    /// The earlier of the node's clock and the cluster's time. Only this time erases anything. Like `presumed`, it
    /// is zero until a node that starts has compared its clock, so neither may be stored.
    pub confirmed: Timestamp,
    /// The most likely time. It exceeds `confirmed` only while the node's clock is in doubt. Records that only this time
    /// expires go to the trash.
    pub presumed: Timestamp,
    /// The time to store with anything that expires later, so that a clock that is behind does not shorten its life.
    pub stamp: Timestamp,
}

impl AgreedTime {
    /// The difference up to which two clocks agree. It never makes anything expire earlier, but a stamp may be off by it.
    pub const TOLERANCE_MS: i64 = 5_000;

    /// Returns the time of a clock that is not in doubt.
    pub const fn exact(time: Timestamp) -> Self {
        Self { confirmed: time, presumed: time, stamp: time }
    }

    /// Whether the node has compared its clock since it started.
    pub fn is_known(self) -> bool {
        self.presumed.get() != 0
    }
}

/// Whether a broker may act on the metadata that it has applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetadataStatus {
    /// A controller has recently confirmed it.
    Current,
    /// The broker has applied all that it knows of, but reaches no controller.
    Unconfirmed,
    /// The broker knows of changes that it has not applied.
    Stale,
}
