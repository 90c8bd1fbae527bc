//! What the objects of a partition are called.
//!
//! ```text
//! 0000000005-0000000000.manifest                             the leader of epoch 5 begins: empty
//! 0000000005-0000000003.manifest                             its third write
//! 00000000000000004711-0000000005-1700000000000.segment      records from offset 4711 on, copied in epoch 5
//! ```
//!
//! A leader first says that it is there, and looks at what others wrote then. Whoever writes looks for a leader
//! after it, and counts nothing where there is one. In whatever order the two meet, one sees the other: so a
//! leader that was deposed and does not know adds nothing that its successor has not read, and removes nothing.
//!
//! No name is ever used for two contents. A write that hung, was given up and arrives an hour later is an older one.

use std::fmt;
use std::str::FromStr;

use model::{LeaderEpoch, Offset};

const MANIFEST_SUFFIX: &str = ".manifest";
const SEGMENT_SUFFIX: &str = ".segment";

/// A write of the manifest: by leaders' epochs, and one after another within each. The first says only that its
/// leader has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generation {
    /// The epoch of the leader.
    pub epoch: LeaderEpoch,
    /// Counts its writes.
    pub write: u32,
}

/// One copy of a piece of log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentId {
    /// Its first offset.
    pub base: Offset,
    /// The epoch of the leader that copied it.
    pub epoch: LeaderEpoch,
    /// Tells its attempts apart: the time at which this one began.
    pub attempt: u64,
}

/// An object of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Name {
    /// A manifest.
    Manifest(Generation),
    /// Records.
    Segment(SegmentId),
}

impl Generation {
    /// With which a leader begins.
    pub fn beginning(epoch: LeaderEpoch) -> Self {
        Self { epoch, write: 0 }
    }

    /// The next write of the same leader.
    pub fn next(self) -> Self {
        Self { write: self.write.checked_add(1).expect("2^32 segments of one leader"), ..self }
    }

    /// Whether it says no more than that its leader has begun.
    pub fn is_beginning(self) -> bool {
        self.write == 0
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:010}-{:010}{MANIFEST_SUFFIX}", self.epoch.get(), self.write)
    }
}

impl fmt::Display for SegmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { base, epoch, attempt } = self;
        write!(f, "{:020}-{:010}-{attempt:013}{SEGMENT_SUFFIX}", base.get(), epoch.get())
    }
}

/// It is no object of ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Foreign;

impl FromStr for Name {
    type Err = Foreign;

    fn from_str(name: &str) -> Result<Self, Foreign> {
        if let Some(numbers) = name.strip_suffix(MANIFEST_SUFFIX) {
            let (epoch, write) = numbers.split_once('-').ok_or(Foreign)?;
            return Ok(Self::Manifest(Generation { epoch: read_epoch(epoch)?, write: read(write)? }));
        }
        let numbers = name.strip_suffix(SEGMENT_SUFFIX).ok_or(Foreign)?;
        let (base, rest) = numbers.split_once('-').ok_or(Foreign)?;
        let (epoch, attempt) = rest.split_once('-').ok_or(Foreign)?;
        let base = Offset::new(read(base)?);
        Ok(Self::Segment(SegmentId { base, epoch: read_epoch(epoch)?, attempt: read(attempt)? }))
    }
}

fn read_epoch(text: &str) -> Result<LeaderEpoch, Foreign> {
    read(text).map(LeaderEpoch::new)
}

/// A number without a sign.
pub(crate) fn read<T: FromStr>(text: &str) -> Result<T, Foreign> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    if is_number { text.parse().map_err(|_| Foreign) } else { Err(Foreign) }
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Offset};

    use super::{Generation, Name, SegmentId};

    #[test]
    fn names_stand_in_the_order_of_what_they_name_and_come_back() {
        let generation = |epoch, write| Generation { epoch: LeaderEpoch::new(epoch), write };
        let generations = [generation(2, 0), generation(2, 9), generation(2, 10), generation(11, 0)];
        let names = generations.map(|generation| generation.to_string());
        assert!(names.is_sorted(), "{names:?}");
        for (generation, name) in generations.iter().zip(&names) {
            assert_eq!(name.parse(), Ok(Name::Manifest(*generation)));
        }
        assert!(generation(2, 0).is_beginning() && !generation(2, 0).next().is_beginning());
        let id =
            SegmentId { base: Offset::new(4711), epoch: LeaderEpoch::new(5), attempt: 1_700_000_000_000 };
        assert_eq!(id.to_string(), "00000000000000004711-0000000005-1700000000000.segment");
        assert_eq!(id.to_string().parse(), Ok(Name::Segment(id)));
    }

    #[test]
    fn what_others_put_there_is_left_alone() {
        for name in
            ["", "notes.txt", "1.manifest", "a-1.manifest", "-1-1.manifest", "1-2.segment", "+1-2-3.segment"]
        {
            assert!(name.parse::<Name>().is_err(), "{name}");
        }
        for name in ["5-3.manifest.tmp", "99999999999-1.manifest"] {
            assert!(name.parse::<Name>().is_err(), "{name}");
        }
    }
}
