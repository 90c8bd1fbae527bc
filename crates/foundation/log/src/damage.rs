//! Damage: a range of offsets that a log should have and cannot serve.

use std::fmt;
use std::io;
use std::ops::Range;

use disk::DiskFile;
use model::Offset;

/// A damaged range of one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The offsets. Never empty.
    pub offsets: Range<Offset>,
    /// The base offset of the segment.
    pub segment: Offset,
    /// The kind of fault.
    pub cause: DamageCause,
    /// The bytes that scans skip. They may extend beyond the end of the file.
    pub(crate) span: Range<u32>,
    /// Set once producer state was rebuilt without this range: the start of the first transaction that was open before it,
    /// or its own start. The outcome of the transactions from there up to the range is unknown.
    pub(crate) unstable_from: Option<Offset>,
}

/// The kind of fault behind a [`Damage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageCause {
    /// The segment file does not exist.
    Missing,
    /// The file is shorter than it was.
    Truncated,
    /// The batches have changed.
    Corrupt,
    /// The disk returns an error.
    Unreadable,
}

/// Offsets of an unlisted segment that have no batch. They were compacted or lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The offsets. Never empty.
    pub offsets: Range<Offset>,
    /// Whether the batches of the segment show signs of compaction.
    pub follows_compaction: bool,
}

/// Stops reads at a [`Gap`] of a segment.
#[derive(Clone, Debug, Default)]
pub struct GapHold {
    /// The first gap that a verification has left undecided.
    pub undecided: Option<Gap>,
    /// Whether consumers may cross it.
    pub is_passable: bool,
}

/// Replaces the file of a missing segment, so that reads and syncs do not create an empty one.
pub(crate) struct MissingFile;

impl Damage {
    /// Returns the size of the damaged batches, as far as it is known.
    pub fn bytes(&self) -> u64 {
        u64::from(self.span.end - self.span.start)
    }

    pub(crate) fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        self.offsets.start.max(offsets.start) < self.offsets.end.min(offsets.end)
    }

    /// Whether the transaction index or the producer state may lack the batches of this range.
    pub(crate) fn affects_transactions(&self) -> bool {
        self.unstable_from.is_some() || self.cause == DamageCause::Missing
    }
}

impl DamageCause {
    /// Returns the name in files and output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Truncated => "truncated",
            Self::Corrupt => "corrupt",
            Self::Unreadable => "unreadable",
        }
    }

    /// Returns the cause with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Missing, Self::Truncated, Self::Corrupt, Self::Unreadable]
            .into_iter()
            .find(|it| it.name() == name)
    }
}

impl fmt::Display for DamageCause {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl DiskFile for MissingFile {
    fn read_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
        Ok(0)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::NotFound.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn truncate(&self, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(0)
    }

    fn raw_fd(&self) -> Option<std::os::fd::RawFd> {
        None
    }
}
