//! The digest of batches, and the summary of a segment that a manifest stores.
//!
//! A digest is the wrapping sum of a hash of each batch header. The header has the CRC of the records, and the fields that
//! the CRC omits. A sum does not depend on segment boundaries, so it compares replicas by offset range.

use std::fmt;
use std::ops::{Add, AddAssign};
use std::str::{FromStr, Split};

use model::{LeaderEpoch, Offset, Timestamp};
use records::batch::BatchHeader;

/// The digest of a set of batches. It is stored and exchanged, so the hash must never change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest(pub u64);

/// The first `size` bytes of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentSummary {
    pub base: Offset,
    /// The offset after the last batch, or the base offset of the next segment if this one is closed.
    pub end: Offset,
    pub size: u32,
    /// Negative if no batch has a timestamp.
    pub max_timestamp: Timestamp,
    pub digest: Digest,
    /// The end of the last gap or batch that compaction may have left, or 0. Later offsets are contiguous.
    pub gaps_end: Offset,
    pub is_closed: bool,
    /// The CRC of the first batch, by which one read recognizes the file.
    pub first_crc: u32,
}

/// Summarizes the batches of a segment as they are read, and compares them with a stored summary.
pub(crate) struct SummaryCheck {
    pub actual: SegmentSummary,
    pub expected: Option<SegmentSummary>,
    /// Whether the digests are equal, once the expected size is reached.
    pub matches: Option<bool>,
    pub has_decreasing_epochs: bool,
    epoch: Option<LeaderEpoch>,
}

/// The remaining fields of a stored line.
pub(crate) struct Fields<'a>(Split<'a, char>);

/// Whether compaction has removed records from a batch, or has marked its tombstones.
#[inline]
pub(crate) fn shows_compaction(header: &BatchHeader) -> bool {
    header.count <= header.last_offset_delta || header.has_delete_horizon()
}

/// Whether a batch starts above `next`. The header of a compressed message of format 0 or 1 has only its last offset.
#[inline]
pub(crate) fn skips_offsets(header: &BatchHeader, next: Offset) -> bool {
    header.base_offset > next && !header.is_legacy_wrapper()
}

impl Digest {
    /// Returns the digest of one batch. Fields under the CRC are included, so that a scan of headers detects their change.
    #[inline]
    pub fn of(header: &BatchHeader) -> Self {
        let pair = |high: i32, low: u32| i64::from(high) << 32 | i64::from(low);
        let words = [
            header.base_offset.get(),
            pair(header.leader_epoch.get(), header.size_bytes as u32),
            pair(header.last_offset_delta, header.crc),
            pair(header.base_sequence, header.attributes.cast_unsigned().into()),
            pair(header.magic.into(), header.producer_epoch.cast_unsigned().into()),
            header.max_timestamp.get(),
            header.producer_id,
        ];
        // Each round is a bijection, so a change of one word always changes the hash.
        Self(words.into_iter().fold(1, |hash: u64, word| {
            let mixed = (hash ^ word.cast_unsigned()).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            mixed ^ (mixed >> 29)
        }))
    }
}

impl Add for Digest {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0.wrapping_add(other.0))
    }
}

impl AddAssign for Digest {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl SegmentSummary {
    /// Returns the summary of an empty segment.
    pub fn new(base: Offset) -> Self {
        let (max_timestamp, digest) = (Timestamp::new(-1), Digest::default());
        Self {
            base,
            end: base,
            size: 0,
            max_timestamp,
            digest,
            gaps_end: Offset::ZERO,
            is_closed: false,
            first_crc: 0,
        }
    }

    /// Adds the next batch.
    #[inline]
    pub fn push(&mut self, header: &BatchHeader) {
        if shows_compaction(header) {
            self.gaps_end = header.next_offset();
        } else if skips_offsets(header, self.end) {
            self.gaps_end = header.base_offset;
        }
        if self.size == 0 {
            self.first_crc = header.crc;
        }
        self.end = header.next_offset();
        self.size += header.size_bytes as u32;
        self.max_timestamp = self.max_timestamp.max(header.max_timestamp);
        self.digest += Digest::of(header);
    }

    /// Returns the summary of the closed segment that is followed by one at `next`.
    pub fn closed_at(self, next: Offset) -> Self {
        let gaps_end = if self.end < next { next } else { self.gaps_end };
        Self { end: next, gaps_end, is_closed: true, ..self }
    }

    pub(crate) fn parse(fields: &mut Fields<'_>) -> Option<Self> {
        Some(Self {
            base: fields.offset()?,
            end: fields.offset()?,
            size: fields.parse()?,
            max_timestamp: Timestamp::new(fields.parse()?),
            digest: Digest(fields.parse()?),
            gaps_end: fields.offset()?,
            is_closed: fields.parse()?,
            first_crc: fields.parse()?,
        })
    }
}

impl fmt::Display for SegmentSummary {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { base, end, size, max_timestamp, digest: Digest(digest), gaps_end, is_closed, first_crc } =
            self;
        write!(
            formatter,
            "{base} {end} {size} {} {digest} {gaps_end} {is_closed} {first_crc}",
            max_timestamp.get()
        )
    }
}

impl SummaryCheck {
    pub fn new(base: Offset, expected: Option<SegmentSummary>) -> Self {
        Self {
            actual: SegmentSummary::new(base),
            expected: expected.filter(|it| it.size > 0),
            matches: None,
            has_decreasing_epochs: false,
            epoch: None,
        }
    }

    /// Adds the next batch.
    pub fn push(&mut self, header: &BatchHeader) {
        self.actual.push(header);
        if !header.is_legacy() {
            self.has_decreasing_epochs |= self.epoch.replace(header.leader_epoch) > Some(header.leader_epoch);
        }
        if let Some(expected) = self.expected.filter(|it| it.size <= self.actual.size) {
            self.matches.get_or_insert(expected.digest == self.actual.digest);
        }
    }

    /// Whether the batches so far start with the expected ones, or none are expected.
    pub fn has_passed(&self) -> bool {
        self.expected.is_none() || self.matches == Some(true)
    }

    /// Returns the offset below which the expected digest covers the batches.
    pub fn covered_end(&self) -> Offset {
        self.expected.map_or(self.actual.base, |it| it.end)
    }
}

impl<'a> Fields<'a> {
    pub fn of(line: &'a str) -> Self {
        Self(line.split(' '))
    }

    pub fn word(&mut self) -> Option<&'a str> {
        self.0.next()
    }

    pub fn parse<T: FromStr>(&mut self) -> Option<T> {
        self.word()?.parse().ok()
    }

    pub fn offset(&mut self) -> Option<Offset> {
        Offset::from_wire(self.parse()?)
    }
}
