//! Limits the space that files on ext4 have allocated ahead of their appends.
//!
//! ext4 allocates blocks during writeback, and meanwhile holds a lock that the next append to the file needs. If the
//! allocator has to read from the busy disk, that append waits for up to seconds. Appends to preallocated blocks do not
//! take the lock. XFS preallocates by itself, and on other file systems preallocation disables compression or takes memory.

use std::sync::atomic::{AtomicU64, Ordering};

/// All files together preallocate at most the free space divided by this.
const TOTAL_DIVISOR: u64 = 16;
/// One file gets at most the rest of that divided by this, which leaves some for the others.
const SHARE_DIVISOR: u64 = 8;

/// The sum of the live [`Preallocation`]s of this process.
static TOTAL: AtomicU64 = AtomicU64::new(0);

/// A number of bytes that counts toward the limit until it is dropped.
#[derive(Debug)]
pub struct Preallocation(u64);

impl Preallocation {
    /// Returns up to `wanted` bytes on a disk with `free` bytes, or `None` if fewer than `min` are within the limit.
    pub(crate) fn grant(wanted: u64, min: u64, free: u64) -> Option<Self> {
        let bytes = share(TOTAL.load(Ordering::Relaxed), free).min(wanted);
        (bytes >= min).then(|| {
            TOTAL.fetch_add(bytes, Ordering::Relaxed);
            Self(bytes)
        })
    }

    /// Returns the number of bytes.
    pub fn bytes(&self) -> u64 {
        self.0
    }
}

impl Drop for Preallocation {
    fn drop(&mut self) {
        TOTAL.fetch_sub(self.0, Ordering::Relaxed);
    }
}

fn share(total: u64, free: u64) -> u64 {
    (free / TOTAL_DIVISOR).saturating_sub(total) / SHARE_DIVISOR
}

#[cfg(test)]
mod tests {
    use super::share;

    #[test]
    fn any_number_of_files_takes_at_most_a_sixteenth_of_the_free_space() {
        assert_eq!(share(0, 128_000), 1_000);
        let total = (0..10_000).fold(0, |total, _| total + share(total, 128_000));
        assert!((7_900..=8_000).contains(&total), "{total}");
        assert_eq!(share(total, 64_000), 0, "the disk has filled up since");
    }
}
