//! The boundaries of the last writes to a segment.
//!
//! Followers and caught-up consumers read from one such boundary to another, because fetch offsets and the high
//! watermark advance by whole writes. Their reads then need no index lookup and no file access.

use std::collections::VecDeque;

use model::Offset;

/// The number of writes to remember: those of several producers during one replication round trip.
const WRITES_MAX: usize = 16;

/// The log end offset and the file position before each of the last writes, oldest first.
#[derive(Clone, Debug, Default)]
pub struct RecentWrites(VecDeque<(Offset, u32)>);

impl RecentWrites {
    /// Records a write that starts at `offset` and `position`.
    pub fn push(&mut self, offset: Offset, position: u32) {
        if self.0.len() == WRITES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((offset, position));
    }

    /// Returns the position of the write that started at `offset`.
    pub fn position_of(&self, offset: Offset) -> Option<u32> {
        let &(start, position) = self.0.iter().rfind(|&&(start, _)| start <= offset)?;
        (start == offset).then_some(position)
    }
}
