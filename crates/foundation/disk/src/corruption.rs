//! Simulates torn writes and bit rot in a file of a [`MemDisk`], for tests that try corruption at every
//! position.

use std::path::Path;

use crate::{Disk, MemDisk, OpenMode};

/// The environment variable that sets the number of bit flips and enables truncation at every byte.
const FLIPS_ENV: &str = "KASTLE_FLIPS";
/// The default number of bit flips, and the default distance between truncation points.
const FLIPS: u64 = 150;
const TRUNCATE_STEP: usize = 7;

/// One way to corrupt a file.
#[derive(Clone, Copy, Debug)]
pub enum Corruption {
    /// Truncates the file to this length.
    Truncate(u64),
    /// XORs the byte at this position with a mask.
    Flip(u64, u8),
}

impl Corruption {
    /// Returns truncations and bit flips spread across a file of `len` bytes.
    pub fn all(len: u64) -> impl Iterator<Item = Self> {
        let requested = std::env::var(FLIPS_ENV).ok().map(|text| text.parse().expect("a number of flips"));
        let truncate_step = if requested.is_some() { 1 } else { TRUNCATE_STEP };
        // An odd step reaches every bit position within a byte.
        let flip_step = (8 * len / requested.unwrap_or(FLIPS)).max(1) | 1;
        let flips = (0..8 * len).step_by(usize::try_from(flip_step).expect("the file fits in memory"));
        (0..len)
            .step_by(truncate_step)
            .map(Self::Truncate)
            .chain(flips.map(|position| Self::Flip(position / 8, 1 << (position % 8))))
    }

    /// Applies the corruption to the file at `path`.
    pub fn apply(self, disk: &MemDisk, path: &Path) {
        let result = match self {
            Self::Truncate(len) => {
                disk.open(path, OpenMode::WriteExisting).and_then(|file| file.truncate(len))
            }
            Self::Flip(position, bits) => disk.flip(path, position, bits),
        };
        result.expect("the file exists");
    }
}
