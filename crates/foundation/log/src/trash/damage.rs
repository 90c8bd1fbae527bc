//! Detects records that an entry has lost.
//!
//! Compaction leaves offset gaps too. A gap is therefore a loss only if the log had a segment there, or the entry's
//! segments are smaller than they were.

use std::io;
use std::ops::Range;

use model::Offset;

use super::{Entry, Trash};
use crate::segment::{LOG_SUFFIX, parse_name};

impl Trash {
    /// Whether records were lost in the `gap` after a segment of `entry`.
    pub(super) fn is_lost(&self, entry: &Entry, gap: Range<Offset>) -> io::Result<bool> {
        Ok(!gap.is_empty() && (entry.next_bases.range(gap).next().is_some() || self.has_shrunk(entry)?))
    }

    fn has_shrunk(&self, entry: &Entry) -> io::Result<bool> {
        let mut bytes = 0;
        for file in self.disk().list(&entry.path)? {
            if parse_name(&file.name, LOG_SUFFIX).is_some() {
                bytes += self.disk().file_len(&entry.path.join(&file.name))?;
            }
        }
        Ok(bytes < entry.bytes)
    }
}
