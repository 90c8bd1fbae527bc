//! The reference with which a node compares its wall clock, and the agreed time that follows from the two.
//!
//! An offset is a wall-clock time minus the node's monotonic time, in milliseconds.

use model::{AgreedTime, Millis, Timestamp};

pub(crate) const TOLERANCE_MS: i64 = AgreedTime::TOLERANCE_MS;
/// The limit for times from outside, over 30,000 years, so that no arithmetic on offsets overflows.
const TIME_MAX: i64 = 1 << 50;
const TRUST_BITS: u32 = 3;

/// Both clocks of a machine at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub(super) wall: Timestamp,
    pub(super) now: Millis,
}

/// The origin of a reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trust {
    /// The node has just started or was paused, and waits for the cluster's time.
    Waiting = 0,
    /// Too few other clocks agree, so the reference is the node's own clock without its recent jumps.
    Standalone = 1,
    /// The two middle clocks disagree, and nothing shows which is right.
    Disputed = 2,
    /// The reference is the cluster's time.
    Cluster = 3,
    /// A dispute in which a controller that exchanges no clocks agrees with the earlier one. They may be on one machine, so
    /// the later clock still sets timestamps, but it removes nothing.
    EarlierSupported = 4,
}

/// The time that a node expects its wall clock to show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Reference {
    pub(super) trust: Trust,
    pub(super) offset: i64,
    /// The offset of the later clock in a dispute, or of a later time without a majority. Otherwise it equals `offset`.
    pub(super) later: i64,
}

impl Reading {
    pub(super) fn offset(self) -> i64 {
        offset_of(self.wall, self.now)
    }
}

impl Trust {
    pub(super) fn is_dispute(self) -> bool {
        matches!(self, Self::Disputed | Self::EarlierSupported)
    }
}

impl Reference {
    pub(super) fn new(trust: Trust, offset: i64) -> Self {
        Self { trust, offset, later: offset }
    }

    pub(super) fn agreed(self, reading: Reading) -> AgreedTime {
        let (wall, expected) = (reading.wall, time_at(self.offset, reading.now));
        let confirmed = wall.min(expected);
        let is_behind = self.later - reading.offset() > TOLERANCE_MS;
        let stamp = if is_behind { time_at(self.later, reading.now) } else { wall };
        match self.trust {
            Trust::Waiting => AgreedTime { stamp, ..AgreedTime::exact(Timestamp::new(0)) },
            Trust::Disputed => AgreedTime { confirmed, presumed: stamp, stamp },
            Trust::EarlierSupported => AgreedTime { confirmed, presumed: confirmed, stamp },
            _ if agree(self.offset, reading.offset()) => AgreedTime { confirmed, presumed: confirmed, stamp },
            Trust::Cluster => AgreedTime { confirmed, presumed: expected, stamp: expected },
            Trust::Standalone => AgreedTime { confirmed, presumed: wall, stamp },
        }
    }

    /// Encodes it for two atomics. Expiry depends only on the first word, so a reader may mix two versions.
    pub(super) fn pack(self) -> [i64; 2] {
        [(self.offset << TRUST_BITS) | (self.trust as i64), self.later]
    }

    pub(super) fn unpack([first, later]: [i64; 2]) -> Self {
        let trust = match first & ((1 << TRUST_BITS) - 1) {
            0 => Trust::Waiting,
            1 => Trust::Standalone,
            2 => Trust::Disputed,
            3 => Trust::Cluster,
            _ => Trust::EarlierSupported,
        };
        Self { trust, offset: first >> TRUST_BITS, later }
    }
}

pub(super) fn offset_of(time: Timestamp, now: Millis) -> i64 {
    time.get().clamp(0, TIME_MAX) - now.get().cast_signed()
}

pub(super) fn time_at(offset: i64, now: Millis) -> Timestamp {
    Timestamp::new(offset.saturating_add_unsigned(now.get()))
}

/// Whether the clocks with these offsets agree.
pub(super) fn agree(one: i64, other: i64) -> bool {
    (one - other).abs() <= TOLERANCE_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_survives_packing() {
        for trust in
            [Trust::Waiting, Trust::Standalone, Trust::Disputed, Trust::Cluster, Trust::EarlierSupported]
        {
            for offset in [-7, 0, TIME_MAX] {
                let reference = Reference { trust, offset, later: offset + 1 };
                assert_eq!(Reference::unpack(reference.pack()), reference);
            }
        }
    }
}
