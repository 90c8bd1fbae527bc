//! Exact percentiles of a run's latencies.

use std::time::Duration;

/// Sorted latencies.
pub struct Latencies(Vec<Duration>);

impl Latencies {
    /// Sorts the latencies.
    pub fn new(mut latencies: Vec<Duration>) -> Self {
        latencies.sort_unstable();
        Self(latencies)
    }

    /// Returns the nearest-rank latency at quantile `share` in milliseconds, or 0 if there is none.
    pub fn percentile_ms(&self, share: f64) -> f64 {
        let rank = (self.0.len() as f64 * share).ceil() as usize;
        let latency = self.0.get(rank.saturating_sub(1)).or(self.0.last());
        latency.map_or(0.0, Duration::as_secs_f64) * 1e3
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::Latencies;

    fn check(seconds: impl Iterator<Item = u64>, expected: [f64; 3]) {
        let latencies = Latencies::new(seconds.map(Duration::from_secs).collect());
        assert_eq!([0.5, 0.99, 0.999].map(|share| latencies.percentile_ms(share) / 1e3), expected);
    }

    #[test]
    fn percentiles_use_the_nearest_rank() {
        check((1..=1_000).rev(), [500.0, 990.0, 999.0]);
    }

    #[test]
    fn the_tail_of_few_latencies_is_their_maximum() {
        check(1..=3, [2.0, 3.0, 3.0]);
        check(0..0, [0.0; 3]);
    }
}
