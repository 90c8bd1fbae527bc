//! Transaction state of a cleaner pass: which batches were aborted and which markers are obsolete.
//!
//! Records of an aborted transaction are removed, and never count as the latest record of their key. A marker
//! becomes obsolete when nothing of its transaction remains, not even an empty batch, and is removed
//! `delete.retention.ms` later. Removing it earlier would leave an open transaction that blocks
//! `read_committed` consumers forever.
//!
//! A restore can bring back batches from the trash that the pass does not read. While the trash has such batches, the
//! first marker of each producer stays, and so does the index entry of an aborted transaction that starts among them.
//!
//! The caller must pass every batch in offset order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::{Offset, ProducerId};
use records::batch::{BatchHeader, BatchRef, EndMarker};

use crate::cleaner::LogView;
use crate::transactions::AbortedTxn;

/// An aborted transaction whose marker the pass has not reached yet.
struct OngoingAbortedTxn {
    transaction: AbortedTxn,
    has_batches: bool,
    /// The offset of its first batch that is retained, without records or in the trash.
    first_retained: Option<Offset>,
}

/// The transactions that are in progress at the current position of a pass.
pub(super) struct CleanedTransactionMetadata {
    /// Aborted transactions that start after the current position.
    upcoming: VecDeque<AbortedTxn>,
    aborted: BTreeMap<ProducerId, OngoingAbortedTxn>,
    /// Producers with batches outside any known aborted transaction and no marker yet.
    ongoing_other: BTreeSet<ProducerId>,
    /// Aborted transactions with a retained batch. They form the new transaction index.
    retained: Vec<AbortedTxn>,
    /// The end of the batches that only the trash has.
    trash_end: Offset,
    /// Producers with a marker before the current position. Tracked only if the trash has records.
    ended: BTreeSet<ProducerId>,
}

impl CleanedTransactionMetadata {
    /// Creates the state from all aborted transactions in the cleaned range.
    pub(super) fn new(view: &LogView) -> Self {
        let trash_end = view.segments.first().map_or(Offset::ZERO, |it| it.base_offset).min(view.trash_end);
        let mut upcoming: Vec<AbortedTxn> = view.aborted.clone();
        upcoming.sort_by_key(|transaction| transaction.first_offset);
        let (aborted, ongoing_other) = (BTreeMap::new(), BTreeSet::new());
        Self {
            upcoming: upcoming.into(),
            aborted,
            ongoing_other,
            retained: Vec::new(),
            trash_end,
            ended: BTreeSet::new(),
        }
    }

    /// Whether a data batch belongs to an aborted transaction.
    pub(super) fn is_aborted(&mut self, header: &BatchHeader) -> bool {
        self.advance_to(header.last_offset());
        let Some(producer) = header.producer().filter(|_| header.is_transactional()) else { return false };
        match self.aborted.get_mut(&producer.id) {
            Some(ongoing) => {
                ongoing.has_batches = true;
                true
            }
            None => {
                self.ongoing_other.insert(producer.id);
                false
            }
        }
    }

    /// Records that a batch is retained. The transaction index needs the first retained batch of each aborted
    /// transaction.
    pub(super) fn on_batch_retained(&mut self, header: &BatchHeader) {
        let producer = header.producer().filter(|_| header.is_transactional() && !header.is_control());
        if let Some(ongoing) = producer.and_then(|producer| self.aborted.get_mut(&producer.id)) {
            ongoing.first_retained.get_or_insert(header.base_offset);
        }
    }

    /// Whether a control batch is obsolete because none of its transaction's batches remain.
    pub(super) fn is_obsolete_marker(&mut self, batch: &BatchRef<'_>) -> bool {
        self.advance_to(batch.header.last_offset());
        if batch.header.count == 0 {
            // An earlier pass removed the marker record.
            return true;
        }
        let (Some(marker), Some(producer)) = (EndMarker::read(batch), batch.header.producer()) else {
            return false;
        };
        let may_start_in_trash = self.trash_end > Offset::ZERO && self.ended.insert(producer.id);
        let had_other_batches = self.ongoing_other.remove(&producer.id) || may_start_in_trash;
        if marker.commit {
            return !had_other_batches;
        }
        let Some(ongoing) = self.aborted.remove(&producer.id) else { return !had_other_batches };
        let retained =
            ongoing.first_retained.map(|first| AbortedTxn { first_offset: first, ..ongoing.transaction });
        self.retained.extend(retained);
        !ongoing.has_batches && !had_other_batches
    }

    /// Takes the aborted transactions with retained batches that have ended so far.
    pub(super) fn take_retained(&mut self) -> Vec<AbortedTxn> {
        std::mem::take(&mut self.retained)
    }

    /// Activates the aborted transactions that span `offset`. Skips those that ended earlier, since a pass
    /// may start after their markers.
    fn advance_to(&mut self, offset: Offset) {
        while let Some(transaction) = self.upcoming.pop_front_if(|next| next.first_offset <= offset) {
            if transaction.last_offset >= offset {
                let has_batches = transaction.first_offset < self.trash_end;
                let first_retained = has_batches.then_some(transaction.first_offset);
                let ongoing = OngoingAbortedTxn { transaction, has_batches, first_retained };
                self.aborted.entry(transaction.producer).or_insert(ongoing);
            }
        }
    }
}
