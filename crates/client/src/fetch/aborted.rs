//! Filters aborted transactions out of a `read_committed` fetch response.
//!
//! The broker returns aborted records, together with the producer ID and first offset of each aborted transaction. The
//! consumer skips that producer's batches from there until its next marker.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use wire::messages::fetch_response::PartitionData;

/// The aborted transactions of one partition's response.
pub struct AbortedTransactions {
    /// First offset and producer ID of the transactions not reached yet, the earliest last.
    ahead: Vec<(i64, i64)>,
    /// The producers whose aborted transaction is open at the current offset.
    open: BTreeSet<i64>,
}

impl AbortedTransactions {
    pub fn new(response: &PartitionData) -> Self {
        let listed = response.aborted_transactions.iter().flatten();
        Self::from_pairs(listed.map(|aborted| (aborted.first_offset, aborted.producer_id.0)).collect())
    }

    fn from_pairs(mut ahead: Vec<(i64, i64)>) -> Self {
        ahead.sort_unstable_by_key(|&pair| Reverse(pair));
        Self { ahead, open: BTreeSet::new() }
    }

    /// Returns whether a transactional batch was aborted. Must be called for each such batch, in offset order.
    pub fn is_aborted(&mut self, producer_id: i64, next_offset: i64, is_marker: bool) -> bool {
        while let Some((_, producer_id)) = self.ahead.pop_if(|(first, _)| *first < next_offset) {
            self.open.insert(producer_id);
        }
        if is_marker { self.open.remove(&producer_id) } else { self.open.contains(&producer_id) }
    }
}

#[cfg(test)]
mod tests {
    use super::AbortedTransactions;

    #[test]
    fn only_batches_between_the_first_offset_and_the_marker_are_aborted() {
        let mut aborted = AbortedTransactions::from_pairs(vec![(8, 1), (2, 1)]);
        // One batch per offset. Producer 1 commits, aborts, commits and aborts; producer 2 commits in between.
        let batches = [
            (1, false),
            (1, true),
            (1, false),
            (2, false),
            (1, true),
            (2, true),
            (1, false),
            (1, true),
            (1, false),
        ];
        let skipped = (0..).zip(batches).filter(|&(offset, (producer_id, is_marker))| {
            aborted.is_aborted(producer_id, offset + 1, is_marker) && !is_marker
        });
        assert_eq!(skipped.map(|(offset, _)| offset).collect::<Vec<_>>(), [2, 8]);
    }
}
