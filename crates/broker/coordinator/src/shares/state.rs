//! The persisted state of one group on one partition, and its updates.
//!
//! Handling a request and replaying its record apply an update with the same function, so that every
//! coordinator reaches the same state.

use model::{LeaderEpoch, Offset, Timestamp};

use crate::shares::batches::{PersistedStateBatch, merge};

/// The persisted delivery state of one group on one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PersistedShareState {
    /// Incremented with each snapshot.
    pub snapshot_epoch: i32,
    /// The epoch that the group coordinator sent with the last initialization.
    pub state_epoch: i32,
    /// The epoch of the last leader that read the state. Earlier leaders are fenced.
    pub leader_epoch: LeaderEpoch,
    /// The start offset, below which all records are completed. `None` until the group starts consuming.
    pub start: Option<Offset>,
    /// The number of completed records from the start offset on, if the leader reported it.
    pub complete_count: Option<i32>,
    /// The state of the records from the start offset on.
    pub batches: Vec<PersistedStateBatch>,
    /// The time of the last snapshot that a change caused.
    pub created_at: Timestamp,
    /// The time of the last snapshot.
    pub written_at: Timestamp,
    /// The number of updates since the last snapshot.
    pub updates: u32,
}

/// The content of an update record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareStateUpdate {
    /// The new leader epoch, or `None` if it is unchanged.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The new start offset, or `None` if it is unchanged.
    pub start: Option<Offset>,
    /// The number of completed records, or `None` if it is unknown.
    pub complete_count: Option<i32>,
    /// The batches that changed.
    pub batches: Vec<PersistedStateBatch>,
}

impl PersistedShareState {
    /// Creates an initialized state. After a reset, only the leader epoch and the snapshot counter carry
    /// over.
    pub fn initialize(
        before: Option<&Self>,
        state_epoch: i32,
        start: Option<Offset>,
        now: Timestamp,
    ) -> Self {
        Self {
            snapshot_epoch: before.map_or(0, |before| before.snapshot_epoch.wrapping_add(1)),
            state_epoch,
            leader_epoch: before.map(|before| before.leader_epoch).unwrap_or_default(),
            start,
            complete_count: start.map(|_| 0),
            batches: Vec::new(),
            created_at: now,
            written_at: now,
            updates: 0,
        }
    }

    /// Returns the update for a leader's write. The start offset and the count of completed records never go
    /// back, because a write may be repeated or delayed.
    pub fn update_for_write(
        &self,
        start: Option<Offset>,
        complete_count: Option<i32>,
        batches: &[PersistedStateBatch],
    ) -> ShareStateUpdate {
        let written = start.or(self.start);
        let complete_count = match written.cmp(&self.start) {
            std::cmp::Ordering::Less => self.complete_count,
            std::cmp::Ordering::Equal => complete_count.max(self.complete_count),
            std::cmp::Ordering::Greater => complete_count,
        };
        let start = written.max(self.start);
        let batches = merge(&[], batches, first_stored(start));
        ShareStateUpdate { leader_epoch: Some(self.leader_epoch), start, complete_count, batches }
    }

    /// Returns the update for the first read by a new leader.
    pub fn update_for_leader(&self, epoch: LeaderEpoch) -> ShareStateUpdate {
        let Self { start, complete_count, .. } = *self;
        ShareStateUpdate { leader_epoch: Some(epoch), start, complete_count, batches: Vec::new() }
    }

    /// Returns the state after applying an update.
    pub fn apply(&self, update: &ShareStateUpdate) -> Self {
        let start = update.start.or(self.start);
        Self {
            leader_epoch: update.leader_epoch.map_or(self.leader_epoch, |epoch| epoch.max(self.leader_epoch)),
            start,
            complete_count: update.complete_count,
            batches: merge(&self.batches, &update.batches, first_stored(start)),
            updates: self.updates + 1,
            ..*self
        }
    }

    /// Returns the state as its next snapshot. `has_changed` is false if the snapshot only refreshes an old
    /// one.
    pub fn snapshot(mut self, has_changed: bool, now: Timestamp) -> Self {
        self.snapshot_epoch = self.snapshot_epoch.wrapping_add(1);
        self.written_at = now;
        self.updates = 0;
        if has_changed {
            self.created_at = now;
        }
        self
    }

    /// Whether the last snapshot was only a refresh and no update has followed.
    pub fn is_idle(&self) -> bool {
        self.updates == 0 && self.created_at != self.written_at
    }
}

/// Returns the first offset whose state is stored.
fn first_stored(start: Option<Offset>) -> i64 {
    start.unwrap_or(Offset::ZERO).get()
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Offset, Timestamp};

    use super::{PersistedShareState, PersistedStateBatch};

    fn at(offset: i64) -> Option<Offset> {
        Some(Offset::new(offset))
    }

    #[test]
    fn delayed_write_does_not_undo_progress() {
        let now = Timestamp::new(1);
        let initial = PersistedShareState::initialize(None, 1, at(5), now);
        let batch = PersistedStateBatch::new(5, 9, 2, 1).expect("valid offsets");
        let (early, late) = (
            initial.update_for_write(at(5), Some(5), &[batch]),
            initial.update_for_write(at(10), Some(0), &[]),
        );
        let moved = initial.apply(&early).apply(&late);
        assert_eq!((moved.start, moved.complete_count, moved.batches.len()), (at(10), Some(0), 0));
        let again = moved.apply(&moved.update_for_write(at(5), Some(5), &[batch]));
        assert_eq!(again, PersistedShareState { updates: 3, ..moved });
    }

    #[test]
    fn reset_state_keeps_fencing_leaders() {
        let initial = PersistedShareState::initialize(None, 1, None, Timestamp::new(1));
        let after_read = initial.apply(&initial.update_for_leader(LeaderEpoch::new(7)));
        let reset = PersistedShareState::initialize(Some(&after_read), 2, at(3), Timestamp::new(2));
        assert_eq!((reset.leader_epoch, reset.snapshot_epoch), (LeaderEpoch::new(7), 1));
        assert_eq!((reset.complete_count, after_read.complete_count), (Some(0), None));
    }
}
