//! Preallocates the active segment: all of it with `preallocate=true`, and otherwise what a busy log will write soon.
//!
//! An append to preallocated space does not wait for the file system's allocator. The file's length and contents do not
//! change, so readers and recovery are not affected. Unused space is released when the segment is closed, or when the log
//! has slowed down.

use disk::{DiskFile, Preallocation};
use model::Timestamp;

use crate::error::LogError;
use crate::partition::Log;

/// The bytes over which the rate is measured at least. The same amount at the end of a segment is not preallocated, so
/// that a roll has nothing to release.
const SAMPLE_BYTES: u64 = 1 << 20;
/// The time for which the preallocated space should last, in milliseconds.
const HORIZON_MS: u64 = 30_000;
/// The limit on the space as a multiple of the measured bytes, since a burst says little about the future.
const GROWTH_MAX: u64 = 16;
/// Less space is not worth a call.
const BYTES_MIN: u64 = 8 << 20;

/// The write rate of a log, and the space that it has preallocated.
#[derive(Debug, Default)]
pub(super) struct Preallocator {
    /// The start of the measurement, and the bytes written since.
    since: Option<Timestamp>,
    written: u64,
    /// The next decision is due when this space is used up.
    held: Option<Preallocation>,
    /// Whether the active segment is known to have no space beyond its end. A crash leaves such space behind.
    is_released: bool,
}

impl Preallocator {
    /// Records a write of `bytes`. Returns the number of bytes to preallocate, if a decision is due.
    fn record(&mut self, bytes: u64, now: Timestamp) -> Option<u64> {
        let since = *self.since.get_or_insert(now);
        self.written += bytes;
        if self.written < self.held.as_ref().map_or(SAMPLE_BYTES, Preallocation::bytes) {
            return None;
        }
        let written = std::mem::take(&mut self.written);
        (self.since, self.held) = (Some(now), None);
        Some((written * HORIZON_MS / now.get().abs_diff(since.get()).max(1)).min(written * GROWTH_MAX))
    }

    /// Whether the space has lasted much longer than expected.
    fn is_stale(&self, now: Timestamp) -> bool {
        self.held.is_none() || self.since.is_none_or(|since| now.get().abs_diff(since.get()) > 2 * HORIZON_MS)
    }
}

impl Log {
    /// Preallocates space in `file`, which belongs to the active segment, before `bytes` are appended to it.
    pub(super) fn preallocate(&mut self, file: &dyn DiskFile, bytes: usize, now: Timestamp) {
        let (size, size_max) = (u64::from(self.active_segment().size), u64::from(self.config.segment_bytes));
        let state = &mut self.preallocator;
        if self.config.preallocates {
            if size == 0 {
                file.reserve(size_max);
                state.is_released = false;
            }
        } else if let Some(wanted) = state.record(bytes as u64, now) {
            let wanted = wanted.min(size_max.saturating_sub(size + SAMPLE_BYTES));
            state.held =
                (wanted >= BYTES_MIN).then(|| file.reserve_ahead(size, BYTES_MIN..=wanted)).flatten();
            state.is_released &= state.held.is_none();
        }
    }

    /// Releases the space that was preallocated for a write rate that the log no longer has.
    pub fn release_stale_preallocation(&mut self, now: Timestamp) -> Result<(), LogError> {
        if self.config.preallocates || !self.preallocator.is_stale(now) {
            return Ok(());
        }
        self.release_preallocated()
    }

    /// Releases the unused preallocated space of the active segment.
    pub(super) fn release_preallocated(&mut self) -> Result<(), LogError> {
        self.prepare_write()?;
        let size = u64::from(self.active_segment().size);
        // Most logs never had any, and their files need not be opened.
        let may_have_space = self.config.preallocates || self.size_bytes() >= SAMPLE_BYTES;
        if !self.preallocator.is_released && may_have_space && size > 0 {
            let release = |log: &mut Self| {
                let file = log.active_segment().file(log.disk.as_ref(), &log.dir)?;
                if log.config.preallocates || file.has_reserved_ahead() {
                    file.truncate(size)
                } else {
                    Ok(())
                }
            };
            self.poison_unless_temporary(release, "release preallocated space in")?;
        }
        (self.preallocator.held, self.preallocator.is_released) = (None, true);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use model::Timestamp;

    use super::Preallocator;

    /// Returns the MiB that are requested after 1 MiB was written evenly within `millis`.
    fn wanted_after(millis: i64) -> Option<u64> {
        let mut preallocator = Preallocator::default();
        let mut record = |at| preallocator.record(256 << 10, Timestamp::new(1_000_000 + millis * at / 3));
        assert_eq!([record(0), record(1), record(2)], [None; 3]);
        record(3).map(|bytes| bytes >> 20)
    }

    #[test]
    fn the_space_lasts_30_s_and_a_burst_gets_no_more_than_16_times_its_size() {
        assert_eq!([60_000, 3_000, 300, 0, -3_000].map(wanted_after), [0, 10, 16, 16, 10].map(Some));
    }
}
