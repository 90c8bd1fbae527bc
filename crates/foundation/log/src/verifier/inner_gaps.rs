//! Collects the gaps before the batches of an unlisted segment.
//!
//! Kafka and release 0.4 copy a leader's lost segment into a follower's segment as such a gap. Compaction leaves them too,
//! but usually many, and beside batches that lack records.

use std::ops::Range;

use model::Offset;

use crate::damage::{Damage, DamageCause};
use crate::segment::FileBatch;
use crate::summary::{shows_compaction, skips_offsets};

/// More gaps in one segment are a sign of compaction.
const GAPS_MAX: usize = 64;

/// The gaps between the intact batches of one segment.
pub(crate) struct InnerGaps {
    /// The offset up to which gaps are legitimate, or `None` if all are.
    compacted_end: Option<Offset>,
    /// The gaps that are known to be damage.
    known: Vec<Range<Offset>>,
    /// Each gap, and the position of the batch after it.
    found: Vec<(Range<Offset>, u32)>,
}

impl InnerGaps {
    pub fn new(compacted_end: Option<Offset>, known: Vec<Range<Offset>>) -> Self {
        Self { compacted_end, known, found: Vec::new() }
    }

    /// Adds an intact batch that follows one that ends at `next`.
    pub fn push(&mut self, batch: &FileBatch, next: Offset) {
        let (header, gap) = (&batch.header, next..batch.header.base_offset);
        let is_suspect = self.compacted_end.is_some_and(|it| skips_offsets(header, next.max(it)));
        if is_suspect || self.known.contains(&gap) {
            self.found.push((gap, batch.position));
        }
        if self.compacted_end.is_some() && (shows_compaction(header) || self.found.len() > GAPS_MAX) {
            self.compacted_end = None;
            self.found.retain(|(gap, _)| self.known.contains(gap));
        }
    }

    /// Returns the gaps as damage of the segment at `base`.
    pub fn damage(&self, base: Offset) -> impl Iterator<Item = Damage> {
        self.found.iter().map(move |(offsets, position)| Damage {
            offsets: offsets.clone(),
            segment: base,
            cause: DamageCause::Missing,
            span: *position..*position,
            unstable_from: None,
        })
    }
}
