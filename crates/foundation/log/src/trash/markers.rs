//! Finds the markers of the transactions that are open at the end of an entry, in the later entries and in the log.
//!
//! The search stops at the first missing offset, because a marker after it may be that of a later transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::Path;

use disk::{Disk, OpenMode};
use model::{Offset, ProducerId};
use records::batch::{BatchRef, EndMarker};

use super::{Entry, Trash};
use crate::segment::{BatchCursor, LOG_SUFFIX, ScanError, file_name};

struct MarkerSearch {
    /// The offset of the next batch.
    next: Offset,
    open: BTreeSet<ProducerId>,
    outcomes: BTreeMap<ProducerId, bool>,
}

impl Trash {
    /// Returns whether the first marker from `end` on commits, for the `open` producers that have one. `live` is the
    /// directory of the log from which `entry` was removed.
    pub(crate) fn outcomes_after(
        &self,
        (entry, live): (&Entry, Option<&Path>),
        end: Offset,
        open: BTreeSet<ProducerId>,
    ) -> io::Result<BTreeMap<ProducerId, bool>> {
        if open.is_empty() || !entry.reason.cause.advances_start() {
            return Ok(BTreeMap::new());
        }
        let entries = self.related_entries(entry);
        let mut search = MarkerSearch { next: end, open, outcomes: BTreeMap::new() };
        for (base, dir) in self.segments_from((entry, live), &entries, end)? {
            if search.open.is_empty() || base > search.next {
                break;
            }
            search.scan(self.disk(), &dir.join(file_name(base, LOG_SUFFIX)))?;
        }
        // The remaining transactions were still open at the end of each entry that the search has reached.
        for later in entries.iter().filter(|it| (end..=search.next).contains(&it.end)) {
            for (id, commit) in later.outcomes.iter().filter(|it| search.open.contains(it.0)) {
                *search.outcomes.entry(*id).or_insert(true) &= *commit;
            }
        }
        Ok(search.outcomes)
    }

    /// Returns the outcome that `entry` records for a transaction that is open at these `offsets`. A commit counts only
    /// if the last entry that lists the transaction confirms it, because a log without its first snapshot omits it too.
    pub(crate) fn proven_outcome(
        &self,
        entry: &Entry,
        producer: ProducerId,
        offsets: Range<Offset>,
    ) -> Option<bool> {
        let commit = entry.recorded_outcome(producer, offsets.end)?;
        if !commit || entry.outcomes.contains_key(&producer) {
            return Some(commit);
        }
        let mut earlier = self.related_entries(entry);
        earlier.retain(|it| offsets.start < it.end && it.end < entry.end);
        earlier.retain(|it| it.uncommitted.as_ref().is_some_and(|ids| ids.contains(&producer)));
        let last = earlier.iter().max_by_key(|it| it.end);
        last.is_none_or(|it| it.outcomes.get(&producer) == Some(&true)).then_some(true)
    }
}

impl MarkerSearch {
    /// Advances over the batches of one segment, as far as they are contiguous and valid.
    fn scan(&mut self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        let file = match disk.open(path, OpenMode::Read) {
            // Retention has just removed it from the log.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened?,
        };
        let mut cursor = BatchCursor::new(file.clone(), 0, u32::try_from(file.len()?).unwrap_or(u32::MAX));
        while !self.open.is_empty() {
            let batch = match cursor.next() {
                Ok(Some(batch)) if batch.header.base_offset < self.next => continue,
                Ok(Some(batch)) if batch.header.base_offset == self.next => batch,
                Ok(_) | Err(ScanError::Batch { .. }) => break,
                Err(ScanError::Io(error)) => return Err(error),
            };
            self.next = batch.header.next_offset();
            let Some(producer) = batch.header.producer().filter(|_| batch.header.is_control()) else {
                continue;
            };
            if self.open.remove(&producer.id) {
                let mut bytes = vec![0; batch.header.size_bytes];
                file.read_at(&mut bytes, batch.position.into())?;
                let valid = BatchRef::parse(&bytes).ok().filter(|it| it.check_crc().is_ok());
                if let Some(marker) = valid.and_then(|it| EndMarker::read(&it)) {
                    self.outcomes.insert(producer.id, marker.commit);
                }
            }
        }
        Ok(())
    }
}
