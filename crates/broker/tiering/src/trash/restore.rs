//! Returns trashed segments to the remote log.
//!
//! ```text
//!   trash            never uploaded   uploaded since
//!   +-------+-------+. . . . . . . . +-------+
//!               +--------------------------------------+
//!               | the local log, after its own restore |
//! ```
//!
//! The remote log then ends at the hole, and the leader uploads the rest again.
//!
//! The metadata keeps a restore for good, and every leader applies it. It takes effect once, because it covers only the
//! entries of earlier leader epochs, and none that a later deletion follows.

use model::{LeaderEpoch, Offset};

use crate::manifest::{Manifest, RemoteEpochs, RemoteSegment, RemoteTrashEntry};

/// A restore in place, as the metadata has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteRestore {
    /// The leader epoch in which it took effect.
    pub epoch: LeaderEpoch,
    /// The entries with records from this offset on return. `None` if the plan has only local entries.
    pub start: Option<Offset>,
    /// The start of the local logs according to the plan. The plan has accepted any hole below it.
    pub local: Offset,
}

impl Manifest {
    /// Applies `restore` for a leader whose local log starts at `local`. Returns whether entries have returned.
    ///
    /// If the plan relies on local records that this leader lacks, nothing changes, and the error is the first of them.
    pub fn restore(&mut self, restore: &RemoteRestore, local: Offset) -> Result<bool, Offset> {
        let is_covered = |it: &&RemoteTrashEntry| {
            it.note.epoch < restore.epoch
                && it.offsets.end > restore.start.unwrap_or(restore.local)
                && (restore.start.is_some() || it.note.cause.advances_start())
        };
        let entries: Vec<_> =
            self.trash.iter().rev().filter(|it| !it.is_diverged()).take_while(is_covered).collect();
        let Some(start) = entries.last().map(|oldest| oldest.offsets.start.min(self.start)) else {
            return Ok(false);
        };
        let mut segments =
            chain(self.segments.iter().rev().chain(entries.iter().flat_map(|it| it.segments.iter().rev())));
        segments.retain(|it| it.end > start);
        let first = segments.first().map_or(local, |it| it.base().min(local)).max(start);
        let (mut end, mut count) = (first, 0);
        for segment in &segments {
            match segment.base() > end {
                true if end >= local => break,
                true if end >= restore.local => return Err(end),
                _ => (end, count) = (segment.end, count + 1),
            }
        }
        if end < local {
            return Err(end);
        }
        segments.truncate(count);
        let epochs = entries.iter().rev().map(|it| &it.epochs).chain([&self.epochs]);
        let mut epochs = RemoteEpochs::new(epochs.flat_map(|it| it.starts()).copied());
        epochs.truncate(end);
        let mut kept = self.trash.iter().filter(|it| !it.is_diverged()).count() - entries.len();
        self.trash
            .retain(|it| it.is_diverged() || kept.checked_sub(1).inspect(|&rest| kept = rest).is_some());
        (self.start, self.segments, self.epochs) = (first, segments, epochs);
        self.assert_invariants();
        Ok(true)
    }

    /// Lowers the start to that of a restored local log, which has all remote records. They are uploaded again.
    pub fn lower_start(&mut self, local: Offset) {
        if local < self.start {
            (self.start, self.segments, self.epochs) = (local, Vec::new(), RemoteEpochs::default());
            for entry in self.trash.iter_mut().filter(|it| !it.is_diverged()) {
                entry.offsets = entry.offsets.start.min(local)..entry.offsets.end.min(local);
            }
        }
    }
}

/// Orders segments that are given newest first. Where two overlap, the newer one serves the records.
fn chain<'a>(newest_first: impl Iterator<Item = &'a RemoteSegment>) -> Vec<RemoteSegment> {
    let mut segments: Vec<RemoteSegment> = Vec::new();
    for segment in newest_first {
        let end = segments.last().map_or(segment.end, |later| later.base().min(segment.end));
        if segment.base() < end {
            segments.push(RemoteSegment { end, ..*segment });
        }
    }
    segments.reverse();
    segments
}
