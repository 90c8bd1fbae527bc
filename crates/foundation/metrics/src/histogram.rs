//! A lock-free histogram of durations.
//!
//! Buckets are log-linear: from 4 µs upward, each power of two is divided into [`STEPS`] equal buckets, so
//! the relative error is at most 25%.
//!
//! ```text
//! bucket  0  1  2  3 |  4  5  6  7 |  8   9  10  11 | 12 ..  103
//! µs      0  1  2  3 |  4  5  6  7 |  8- 10- 12- 14 | 16 ..  two minutes and longer
//! ```

use std::time::Duration;

use crate::Counter;

/// Buckets per power of two.
const STEPS: usize = 4;
/// The last bucket starts at 117 s.
const BUCKETS: usize = 104;

/// A histogram of durations that many threads can record into.
#[derive(Debug)]
pub struct Histogram {
    buckets: [Counter; BUCKETS],
    micros: Counter,
}

impl Default for Histogram {
    fn default() -> Self {
        Self { buckets: std::array::from_fn(|_| Counter::default()), micros: Counter::default() }
    }
}

impl Histogram {
    /// Records one duration.
    pub fn record(&self, time: Duration) {
        let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.buckets[bucket(micros)].add(1);
        self.micros.add(micros);
    }

    /// Returns a snapshot. It is not atomic: a concurrent sample may be in the buckets but not in the sum, or
    /// the reverse.
    pub fn snapshot(&self) -> HistogramSnapshot {
        HistogramSnapshot { buckets: self.buckets.each_ref().map(Counter::get), micros: self.micros.get() }
    }
}

/// A point-in-time copy of a [`Histogram`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistogramSnapshot {
    buckets: [u64; BUCKETS],
    micros: u64,
}

impl Default for HistogramSnapshot {
    fn default() -> Self {
        Self { buckets: [0; BUCKETS], micros: 0 }
    }
}

impl HistogramSnapshot {
    /// Merges the samples of `other` into this snapshot.
    pub fn merge(&mut self, other: &Self) {
        self.buckets.iter_mut().zip(other.buckets).for_each(|(sum, count)| *sum += count);
        self.micros += other.micros;
    }

    /// Returns the samples recorded since `earlier`, a snapshot of the same histogram.
    pub fn since(&self, earlier: &Self) -> Self {
        let mut buckets = self.buckets;
        buckets.iter_mut().zip(earlier.buckets).for_each(|(count, before)| *count -= before.min(*count));
        Self { buckets, micros: self.micros.saturating_sub(earlier.micros) }
    }

    /// Returns the lower bound in microseconds and the count of each bucket that has samples.
    pub fn buckets(&self) -> impl Iterator<Item = (u64, u64)> {
        self.buckets
            .iter()
            .enumerate()
            .filter(|it| *it.1 > 0)
            .map(|(index, count)| (lower_bound(index), *count))
    }

    /// Adds `count` samples of `micros` microseconds each.
    pub fn add(&mut self, micros: u64, count: u64) {
        self.buckets[bucket(micros)] += count;
        self.micros = self.micros.saturating_add(micros.saturating_mul(count));
    }

    /// Returns the number of samples.
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// Returns the sum of all samples.
    pub fn sum(&self) -> Duration {
        Duration::from_micros(self.micros)
    }

    /// Returns the number of samples below `micros`, which must be a power of two.
    pub fn count_below(&self, micros: u64) -> u64 {
        assert!(micros.is_power_of_two(), "the bound must be a power of two to match a bucket boundary");
        self.buckets[..bucket(micros)].iter().sum()
    }

    /// Estimates the quantile at `fraction`, from 0 to 1. Returns `None` if there are no samples.
    pub fn quantile(&self, fraction: f64) -> Option<Duration> {
        let count = self.count();
        let rank = ((count as f64 * fraction).ceil() as u64).clamp(1, count.max(1));
        let mut below = 0;
        for (index, &in_bucket) in self.buckets.iter().enumerate() {
            if below + in_bucket >= rank {
                // Interpolate linearly within the bucket.
                let (start, end) = (lower_bound(index), lower_bound(index + 1));
                let within = (rank - below) as f64 / in_bucket as f64;
                let micros = start as f64 + (end - start) as f64 * within;
                return Some(Duration::from_secs_f64(micros / 1e6));
            }
            below += in_bucket;
        }
        None
    }
}

/// Returns the index of the bucket for a duration.
fn bucket(micros: u64) -> usize {
    let Some(doublings) = micros.checked_ilog2().and_then(|log| log.checked_sub(STEPS.ilog2())) else {
        return micros as usize;
    };
    let step = (micros >> doublings) as usize - STEPS;
    ((doublings as usize + 1) * STEPS + step).min(BUCKETS - 1)
}

/// Returns the smallest duration in a bucket, in microseconds.
fn lower_bound(bucket: usize) -> u64 {
    let (doublings, step) = (bucket / STEPS, bucket % STEPS);
    if doublings == 0 { step as u64 } else { ((STEPS + step) as u64) << (doublings - 1) }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{BUCKETS, Histogram, bucket, lower_bound};

    #[test]
    fn buckets_are_contiguous() {
        for index in 1..BUCKETS {
            assert_eq!(
                (bucket(lower_bound(index) - 1), bucket(lower_bound(index))),
                (index - 1, index),
                "{}",
                lower_bound(index)
            );
        }
        assert_eq!(bucket(u64::MAX), BUCKETS - 1);
        assert_eq!(lower_bound(BUCKETS - 1) / 1_000_000, 117);
    }

    /// Records `micros`. `expected` lists the count, the count below 1,024 µs, the median and the 99th
    /// percentile.
    fn check(micros: &[u64], expected: &str) {
        let histogram = Histogram::default();
        micros.iter().for_each(|&micros| histogram.record(Duration::from_micros(micros)));
        let snapshot = histogram.snapshot();
        let quantile = |fraction| snapshot.quantile(fraction).map(|time| time.as_micros());
        let actual = format!(
            "{} {} {:?} {:?}",
            snapshot.count(),
            snapshot.count_below(1024),
            quantile(0.5),
            quantile(0.99)
        );
        assert_eq!(actual, expected, "{micros:?}");
        assert_eq!(snapshot.sum(), Duration::from_micros(micros.iter().sum()));
    }

    #[test]
    fn quantiles_are_accurate_to_a_quarter() {
        check(&[], "0 0 None None");
        check(&[0], "1 1 Some(1) Some(1)");
        check(&[1023, 1024], "2 1 Some(1024) Some(1280)");
        check(&[100, 100, 100, 5_000_000], "4 3 Some(106) Some(5242880)");
    }

    #[test]
    fn since_returns_only_newer_samples() {
        let histogram = Histogram::default();
        histogram.record(Duration::from_secs(10));
        let before = histogram.snapshot();
        histogram.record(Duration::from_micros(1));
        let since = histogram.snapshot().since(&before);
        assert_eq!((since.count(), since.sum()), (1, Duration::from_micros(1)));
        let mut both = before;
        both.merge(&since);
        assert_eq!(both, histogram.snapshot());
    }
}
