//! Keeps the start that a log has inherited in doubt, until the other replicas have confirmed it.
//!
//! The epoch checkpoint does not cover messages of format 0 or 1. So no file shows that all of them were lost before those
//! of format 2, or that a damaged log start checkpoint hides them.

use model::Offset;

use crate::error::LogError;
use crate::partition::Log;

impl Log {
    /// Whether the log still has the start that Kafka or an earlier release has left, and nothing has confirmed it.
    pub fn has_inherited_start(&self) -> bool {
        self.manifest.inherited_start == Some(self.start_offset)
    }

    /// Whether the other replicas must show where the log starts.
    pub fn is_start_in_doubt(&self) -> bool {
        self.lacks_oldest_segments() || self.has_inherited_start()
    }

    /// Returns the offset below which followers may delete their records.
    pub fn start_for_followers(&self) -> Offset {
        if self.has_inherited_start() { Offset::ZERO } else { self.recorded_start_offset() }
    }

    /// Fails if a consumer below the start would skip records that another replica may have.
    pub fn check_start_confirmed(&self) -> Result<(), LogError> {
        let is_undecided = self.manifest.is_start_undecided && self.is_start_in_doubt();
        if is_undecided { Err(self.gap_error(self.start_offset)) } else { Ok(()) }
    }

    /// Records that no other replica contradicts the inherited start.
    pub fn confirm_inherited_start(&mut self) {
        self.manifest.inherited_start = None;
    }

    /// Replaces the inherited start by the lower `start` of another replica. The records that this log still has are served
    /// again, and the others become [missing oldest segments](Self::lacks_oldest_segments).
    pub fn lower_inherited_start(&mut self, start: Offset) -> Result<(), LogError> {
        if !self.has_inherited_start() || start >= self.start_offset {
            return Ok(());
        }
        self.prepare_write()?;
        self.abandon_swap()?;
        self.confirm_inherited_start();
        self.lower_start_within_segments(start);
        self.set_unexplained_start(start);
        (self.manifest.is_start_unrecorded, self.manifest.is_start_undecided) = (true, true);
        self.check_segments();
        self.store_start()
    }
}
