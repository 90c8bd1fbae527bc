//! Models for which unsynced changes of an in-memory disk survive a power loss.

/// Decides which unsynced changes survive a power loss.
///
/// Files and directories are visited in path order, and their changes in the order they were made. By default
/// nothing survives.
pub trait PowerLossModel {
    /// Announces the next file, whose unsynced writes total `bytes`.
    fn begin_file(&mut self, _bytes: usize) {}

    /// Returns the length of the surviving prefix of a write of `len` bytes. `later` more changes to the file
    /// follow it.
    fn surviving_bytes(&mut self, _len: usize, _later: usize) -> usize {
        0
    }

    /// Whether a change of length survives. If not, no later change to the file survives either.
    fn resize_survives(&mut self) -> bool {
        false
    }

    /// Returns how many of a directory's `changes` survive, counted from the oldest.
    fn surviving_dir_changes(&mut self, _changes: usize) -> usize {
        0
    }
}

/// Statistics of a simulated power loss.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PowerLossStats {
    /// Unsynced bytes that were lost.
    pub bytes_lost: u64,
    /// Unsynced bytes that survived.
    pub bytes_survived: u64,
    /// Writes that survived partially.
    pub writes_torn: u64,
    /// Directory changes that were lost.
    pub names_lost: u64,
}

/// No unsynced change survives.
pub(crate) struct LoseAll;

impl PowerLossModel for LoseAll {}

/// A prefix of the last write to each file survives.
pub(crate) struct TearLastWrite {
    pub(crate) keep: usize,
}

impl PowerLossModel for TearLastWrite {
    fn surviving_bytes(&mut self, len: usize, later: usize) -> usize {
        if later == 0 { self.keep.min(len) } else { 0 }
    }
}
