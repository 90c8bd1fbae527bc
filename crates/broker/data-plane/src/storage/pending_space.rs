//! Decides how much the trash must erase on a file system that frees space late. Does no IO.
//!
//! XFS frees the blocks of a deleted file in the background, and btrfs at its next commit. Until the free space rises,
//! those bytes are *pending* and count as free, so that one shortage is not erased several times.
//!
//! A snapshot or an open file can hold them forever. They therefore count only for [`TIMEOUT`], and not on a disk that is
//! so full that writes are about to be rejected.

use std::time::Duration;

use model::Millis;

/// Twice the default commit interval of btrfs.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout on a nearly full disk, where followers may be paused. It is meant for the background work of XFS.
const NEARLY_FULL_TIMEOUT: Duration = Duration::from_secs(2);

/// A measurement of one log directory, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct SpaceSample {
    /// The free space that the file system reports.
    pub free: u64,
    /// The appends since the previous sample, which can hide a rise of the free space.
    pub appended: u64,
    /// The free space below which the trash is evicted.
    pub min_free: u64,
    /// `log.dir.reserve.bytes`.
    pub reserve: u64,
}

/// The space of deleted files that the file system of one log directory does not report as free yet.
#[derive(Clone, Debug, Default)]
pub struct PendingSpace {
    /// The time and the pending bytes of each deletion within [`TIMEOUT`], oldest first.
    deletions: Vec<(Millis, u64)>,
    last_free: u64,
}

/// Returns the space that is compared with the reserve.
///
/// Pending space counts down to 5/8 of the reserve. That is above the half at which followers pause, and below the 3/4
/// at which the eviction stops waiting for it, so a producer is rejected only once the trash is empty.
pub fn usable_bytes(free: i64, pending: u64, reserve: i64) -> i64 {
    if free >= reserve / 8 * 5 { free.saturating_add_unsigned(pending) } else { free }
}

impl SpaceSample {
    fn is_nearly_full(self) -> bool {
        let threshold = if self.reserve > 0 { self.reserve / 4 * 3 } else { self.min_free / 4 };
        self.free < threshold
    }
}

impl PendingSpace {
    /// Adds the bytes that were `deleted` since the previous sample, and drops those that were freed or timed out.
    pub fn update(&mut self, now: Millis, sample: SpaceSample, deleted: u64) {
        self.deletions.push((now, deleted));
        let mut freed = sample.free.saturating_add(sample.appended).saturating_sub(self.last_free);
        self.last_free = sample.free;
        // Newest first. Otherwise space that is never freed would pass from one deletion to the next, and not time out.
        for (_, bytes) in self.deletions.iter_mut().rev() {
            let part = freed.min(*bytes);
            *bytes -= part;
            freed -= part;
        }
        self.deletions.retain(|(time, bytes)| *bytes > 0 && now.since(*time) < TIMEOUT);
    }

    /// Returns the bytes that the trash must erase. `is_write_waiting` says that a write is about to be rejected.
    pub fn shortage(&self, now: Millis, sample: SpaceSample, is_write_waiting: bool) -> u64 {
        let is_overdue =
            self.deletions.first().is_some_and(|(time, _)| now.since(*time) >= NEARLY_FULL_TIMEOUT);
        let is_urgent = sample.is_nearly_full() && (is_write_waiting || is_overdue);
        let pending = if is_urgent { 0 } else { self.bytes() };
        sample.min_free.saturating_sub(sample.free).saturating_sub(pending)
    }

    /// Returns the pending bytes.
    pub fn bytes(&self) -> u64 {
        self.deletions.iter().map(|(_, bytes)| *bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use model::Millis;

    use super::{PendingSpace, SpaceSample, usable_bytes};

    /// Each step has the second, the free, appended and deleted bytes, and the expected shortage below 1,000 bytes.
    #[track_caller]
    fn check(reserve: u64, steps: &[[u64; 5]]) -> PendingSpace {
        let mut pending = PendingSpace::default();
        for step in steps {
            let [second, free, appended, deleted, expected] = *step;
            let now = Millis::new(second * 1_000);
            let sample = SpaceSample { free, appended, min_free: 1_000, reserve };
            pending.update(now, sample, deleted);
            assert_eq!(pending.shortage(now, sample, false), expected, "{step:?}");
        }
        pending
    }

    #[test]
    fn deleted_bytes_count_once_whenever_they_are_freed() {
        let (short, filled) = ([0, 950, 0, 0, 50], [31, 990, 0, 0, 10]);
        check(400, &[short, [0, 1_150, 0, 200, 0], filled]);
        check(400, &[short, [0, 950, 0, 200, 0], [9, 980, 0, 0, 0], [30, 1_150, 0, 0, 0], filled]);
    }

    #[test]
    fn writes_use_up_pending_space_and_do_not_hide_that_it_was_freed() {
        for next in [[1, 700, 250, 0, 100], [1, 700, 0, 0, 100], [1, 900, 250, 0, 100]] {
            check(400, &[[0, 950, 0, 0, 50], [0, 950, 0, 200, 0], next]);
        }
    }

    #[test]
    fn space_that_is_never_freed_times_out_despite_later_deletions() {
        check(400, &[[0, 950, 0, 0, 50], [0, 950, 0, 200, 0], [59, 950, 300, 300, 0], [60, 950, 0, 0, 50]]);
    }

    #[test]
    fn a_nearly_full_disk_waits_only_briefly() {
        for reserve in [400, 0] {
            check(reserve, &[[0, 99, 0, 0, 901], [0, 99, 0, 950, 0], [1, 99, 0, 0, 0], [2, 99, 0, 0, 901]]);
        }
    }

    #[test]
    fn a_waiting_write_is_accepted_or_the_eviction_continues() {
        for free in 0..1_000_u16 {
            let sample = SpaceSample { free: free.into(), appended: 0, min_free: 1_000, reserve: 400 };
            let needed = 1_000 - sample.free;
            let pending = check(400, &[[0, sample.free, 0, 0, needed], [0, sample.free, 0, needed, 0]]);
            let continues = pending.shortage(Millis::new(0), sample, true) > 0;
            let is_accepted = usable_bytes(free.into(), pending.bytes(), 400) >= 400;
            assert_eq!((continues, is_accepted), (free < 300, free >= 250), "{free} bytes are free");
        }
    }
}
