//! Remembers the leader epochs of fetched records, so that a consumer notices a truncation (KIP-320).
//!
//! After an unclean election, the new leader reuses offsets that the consumer has passed. Each request therefore names
//! the epoch of the record before its offset, and the leader returns where its own log of that epoch ends.

use wire::messages::fetch_response::PartitionData;

use super::batches::batches;

/// The epochs of the records that one partition has returned.
#[derive(Default)]
pub struct FetchedEpochs {
    /// The first fetched offset of each epoch, in ascending order.
    starts: Vec<(i32, i64)>,
}

impl FetchedEpochs {
    /// Adds the batches of a response for `position`.
    pub fn add(&mut self, data: &PartitionData, position: i64) {
        self.starts.retain(|(_, start)| *start < position);
        for header in batches(data, position).map_while(Result::ok).map(|it| it.batch.header) {
            if self.starts.last().is_none_or(|(epoch, _)| *epoch != header.leader_epoch.get()) {
                self.starts.push((header.leader_epoch.get(), header.base_offset.get().max(position)));
            }
        }
    }

    /// Returns the epoch of the record before `position`, or -1 if it is unknown.
    pub fn before(&self, position: i64) -> i32 {
        self.starts.iter().rfind(|(_, start)| *start < position).map_or(-1, |(epoch, _)| *epoch)
    }

    /// Returns the position up to which the fetched records are those of a leader whose `epoch` ends at `end`.
    pub fn truncate(&mut self, position: i64, epoch: i32, end: i64) -> i64 {
        let own_end = self.starts.iter().find(|(own, _)| *own > epoch).map_or(position, |(_, start)| *start);
        let shared = position.min(end).min(own_end);
        // If the position stays, the next request must not repeat the epoch.
        self.starts.retain(|(_, start)| *start < shared && shared < position);
        shared
    }
}

#[cfg(test)]
mod tests {
    use super::FetchedEpochs;

    #[test]
    fn a_truncation_returns_to_the_last_shared_offset() {
        // The leader's epoch and its end, the new position, and the epoch of the next request.
        for (epoch, end, expected) in
            [(3, 25, (25, 3)), (1, 15, (15, 1)), (2, 28, (20, 1)), (0, 40, (10, -1)), (3, 30, (30, -1))]
        {
            let mut epochs = FetchedEpochs { starts: vec![(1, 10), (3, 20)] };
            assert_eq!([10, 20, 21].map(|position| epochs.before(position)), [-1, 1, 3]);
            let position = epochs.truncate(30, epoch, end);
            assert_eq!((position, epochs.before(position)), expected, "{epoch} {end}");
        }
    }
}
