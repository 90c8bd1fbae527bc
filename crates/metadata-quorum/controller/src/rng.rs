//! A deterministic pseudorandom number generator (SplitMix64).
//!
//! All randomness in a decision comes from the seed in its view, so the same seed yields the same ids and the
//! same replica placement. It is not cryptographically secure.

use model::Uuid;

/// A seeded SplitMix64 generator.
#[derive(Clone, Debug)]
pub struct SplitMix64(u64);

impl SplitMix64 {
    /// Creates a generator from `seed`.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the next 64 bits.
    pub fn next_u64(&mut self) -> u64 {
        // SplitMix64: add an odd constant, then apply two mixing rounds.
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    /// Returns the next 128 bits.
    pub fn next_u128(&mut self) -> u128 {
        u128::from(self.next_u64()) << 64 | u128::from(self.next_u64())
    }

    /// Returns a random UUID.
    pub fn next_id(&mut self) -> Uuid {
        // Retry if the id starts with '-' (1 in 64), which tools would parse as a flag.
        let mut candidates = std::iter::repeat_with(|| Uuid::from_random(self.next_u128().to_be_bytes()));
        candidates.find_map(|id| id).expect("an endless iterator")
    }

    /// Shuffles `items`.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            let bound = u64::try_from(last).expect("a length fits in a u64") + 1;
            let other = usize::try_from(self.next_u64() % bound).expect("an index fits in a usize");
            items.swap(last, other);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::SplitMix64;

    #[test]
    fn output_matches_the_reference_implementation() {
        let mut rng = SplitMix64::new(0);
        // The published first outputs of SplitMix64 for seed 0.
        assert_eq!(rng.next_u64(), 0xe220_a839_7b1d_cdaf);
        assert_eq!(rng.next_u64(), 0x6e78_9e6a_a1b9_65f4);
    }

    #[test]
    fn shuffle_keeps_every_item() {
        let mut items: Vec<u32> = (0..100).collect();
        SplitMix64::new(3).shuffle(&mut items);
        assert_ne!(items, (0..100).collect::<Vec<_>>());
        items.sort_unstable();
        assert_eq!(items, (0..100).collect::<Vec<_>>());
    }
}
