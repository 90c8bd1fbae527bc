//! A set of offsets.

use std::fmt;
use std::ops::Range;

use model::Offset;

/// Bounds the length of a message.
const SHOWN_RANGES_MAX: usize = 64;

/// Ascending, non-empty ranges with gaps between them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetSet(Vec<Range<Offset>>);

impl OffsetSet {
    /// Returns the ranges.
    pub fn ranges(&self) -> &[Range<Offset>] {
        &self.0
    }

    /// Whether it has no offset.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether it has `offset`.
    pub fn contains(&self, offset: Offset) -> bool {
        self.0.iter().any(|it| it.contains(&offset))
    }

    /// Whether it has any of `offsets`.
    pub fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        self.0.iter().any(|it| it.start.max(offsets.start) < it.end.min(offsets.end))
    }

    /// Returns the offsets that `other` lacks.
    pub fn difference(&self, other: &Self) -> Self {
        let mut remaining = Vec::new();
        for &Range { mut start, end } in &self.0 {
            let first = other.0.partition_point(|it| it.end <= start);
            for removed in other.0[first..].iter().take_while(|it| it.start < end) {
                remaining.push(start..removed.start);
                start = removed.end;
            }
            remaining.push(start..end);
        }
        remaining.into_iter().collect()
    }

    /// Returns the offsets that `other` has too.
    pub fn intersection(&self, other: &Self) -> Self {
        self.difference(&self.difference(other))
    }
}

impl From<Range<Offset>> for OffsetSet {
    fn from(offsets: Range<Offset>) -> Self {
        std::iter::once(offsets).collect()
    }
}

impl FromIterator<Range<Offset>> for OffsetSet {
    fn from_iter<I: IntoIterator<Item = Range<Offset>>>(ranges: I) -> Self {
        let mut ranges: Vec<_> = ranges.into_iter().filter(|it| !it.is_empty()).collect();
        ranges.sort_by_key(|it| it.start);
        ranges.dedup_by(|next, last| {
            let is_joined = next.start <= last.end;
            if is_joined {
                last.end = last.end.max(next.end);
            }
            is_joined
        });
        Self(ranges)
    }
}

/// Writes the first and the last offset of each range.
impl fmt::Display for OffsetSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges: Vec<_> = self
            .0
            .iter()
            .take(SHOWN_RANGES_MAX)
            .map(|it| format!("{}-{}", it.start, it.end.plus(-1)))
            .collect();
        write!(f, "{}{}", ranges.join(", "), if self.0.len() > ranges.len() { " and more" } else { "" })
    }
}
