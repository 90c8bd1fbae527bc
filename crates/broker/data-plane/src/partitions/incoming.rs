//! The checks on a copy that the balancer makes on this broker. No operator watches it, and it ends with a log's deletion.

use std::time::Duration;

use model::{Millis, Offset};
use records::batch::Batches;

use crate::partitions::gaps;

/// The age of the oldest unsynced record with which a copy may join the ISR. With none, it would never catch up under load.
const UNSYNCED_MAX: Duration = Duration::from_secs(1);

/// A copy in progress.
#[derive(Default)]
pub struct IncomingCopy {
    /// The time at which its move started.
    pub started_at: i64,
    /// Whether the log that it replaces is not the one that it is copied from, and is deleted at once.
    pub replaces_follower: bool,
    /// The reason why it cannot complete.
    pub error: Option<String>,
    has_synced: bool,
}

impl IncomingCopy {
    /// Creates the state of the move that started at this time.
    pub fn new(started_at: i64) -> Self {
        Self { started_at, ..Self::default() }
    }

    /// Returns an error if the leader's `records` skip offsets after `end` that the replaced follower may have.
    pub fn check_gaps(&self, mut end: Offset, records: &[u8]) -> Result<(), String> {
        for batch in Batches::new(records).map_while(Result::ok).take_while(|_| self.replaces_follower) {
            if let Some(gap) = gaps::before(&batch.header, end) {
                return Err(format!(
                    "the leader lacks offsets {} to {}, after a lost segment or an earlier compaction",
                    gap.start(),
                    gap.end()
                ));
            }
            end = batch.header.next_offset();
        }
        Ok(())
    }

    /// Whether a copy that has caught up must be synced before its next fetch, which makes it join the ISR.
    pub fn takes_sync(&mut self, now: Millis, dirty_since: Option<Millis>) -> bool {
        !std::mem::replace(&mut self.has_synced, true)
            || dirty_since.is_some_and(|since| now.since(since) > UNSYNCED_MAX)
    }
}
