//! Tracks the bytes of a segment that may have come from the disk, and that no read has checked since.
//!
//! An earlier process wrote them, or they left the page cache. All other bytes are as this process wrote or checked them.

use std::ops::Range;

/// The data after a miss of the page cache that a read and the kernel's readahead may load.
const READAHEAD_BYTES_MAX: u32 = 64 << 20;
/// The same before it. The kernel loads aligned blocks of this size.
const BLOCK_BYTES: u32 = 2 << 20;

/// One range of positions that includes all such bytes.
#[derive(Clone, Debug)]
pub struct LoadedRange {
    unchecked_start: u32,
    end: u32,
    misses: u32,
}

impl LoadedRange {
    /// Creates the range of a file that has `size` bytes.
    pub fn new(size: u32) -> Self {
        Self { unchecked_start: 0, end: size, misses: 0 }
    }

    /// Returns the end of the bytes that may have come from the disk, checked or not.
    pub fn end(&self) -> u32 {
        self.end
    }

    /// Returns a number that changes whenever checked bytes may be loaded again.
    pub fn misses(&self) -> u32 {
        self.misses
    }

    /// Whether a `read` may have unchecked bytes.
    pub fn needs_check(&self, read: Range<u32>) -> bool {
        read.start.max(self.unchecked_start) < read.end.min(self.end)
    }

    /// Notes that a read at `position` needs the disk, in a file of `size` bytes.
    pub fn record_miss(&mut self, position: u32, size: u32) {
        self.unchecked_start = self.unchecked_start.min(position - position % BLOCK_BYTES);
        self.misses = self.misses.wrapping_add(1);
        self.extend(position, size);
    }

    /// Includes the bytes below `limit` that a read at `position` may load.
    pub fn extend(&mut self, position: u32, limit: u32) {
        self.end = self.end.max(limit.min(position + READAHEAD_BYTES_MAX));
    }

    /// Notes a `read` that has passed its check, which began at that count of `misses`.
    pub fn mark_checked(&mut self, read: Range<u32>, misses: u32) {
        if misses == self.misses && read.contains(&self.unchecked_start) {
            self.unchecked_start = read.end.min(self.end);
        }
    }

    /// Forgets all checks, and ends the range at `size` at the latest.
    pub fn reset(&mut self, size: u32) {
        *self = Self { unchecked_start: 0, end: self.end.min(size), misses: self.misses.wrapping_add(1) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u32 = 1 << 20;

    #[test]
    fn only_consecutive_checks_from_the_start_count() {
        let mut loaded = LoadedRange::new(100);
        loaded.mark_checked(50..60, 0);
        assert!(loaded.needs_check(50..60) && !loaded.needs_check(100..110));
        loaded.mark_checked(0..40, 0);
        assert!(!loaded.needs_check(10..40) && loaded.needs_check(10..41));
        loaded.mark_checked(30..120, 0);
        assert!(!loaded.needs_check(0..120));
        loaded.reset(u32::MAX);
        assert!(loaded.needs_check(0..1));
    }

    #[test]
    fn a_miss_cancels_the_checks_from_its_block_on_including_a_running_one() {
        let mut loaded = LoadedRange::new(10 * MIB);
        loaded.mark_checked(0..10 * MIB, 0);
        loaded.record_miss(5 * MIB, 100 * MIB);
        loaded.mark_checked(4 * MIB..6 * MIB, 0);
        let unchecked: Vec<u32> = (0..100).filter(|it| loaded.needs_check(it * MIB..it * MIB + 1)).collect();
        assert_eq!(unchecked, Vec::from_iter(4..69));
    }
}
