//! The tolerated range of each load around its average.
//!
//! A load that leaves the wide band starts moves, which continue until it is in the narrow one.

use super::output::{BrokerLoads, Goal};
use super::planner::Planner;

/// The range of one load.
#[derive(Clone, Copy, Debug)]
pub struct Band {
    pub average: f64,
    /// The tolerated difference from the average.
    pub tolerance: f64,
    pub low: f64,
    pub high: f64,
}

/// The ranges of all loads, indexed by their dimension.
pub struct Bands {
    pub wide: [Band; 6],
    pub narrow: [Band; 6],
}

impl Bands {
    /// Computes the bands of the brokers that accept replicas. Moves among those do not change them.
    pub fn new(planner: &Planner<'_>) -> Self {
        let policy = planner.policy;
        let band = |goal: Goal, width: f64| {
            let total: f64 = planner.pool.iter().map(|broker| planner.loads[broker.0].get(goal)).sum();
            let average = total / planner.pool.len().max(1) as f64;
            let least = match goal {
                Goal::Bytes => policy.bytes_tolerated,
                // An exact plan chooses the leaders last, so they must not hold back a replica.
                Goal::Leaders if planner.is_exact => u64::MAX,
                Goal::Replicas | Goal::Leaders => 0,
                _ => policy.rate_tolerated,
            };
            let tolerance = width * (policy.tolerance * average).max(least as f64);
            // A count cannot be closer to the average than the next whole number.
            let (low, high) =
                ((average - tolerance).min(average.floor()), (average + tolerance).max(average.ceil()));
            Band { average, tolerance: tolerance.max(1.0), low, high }
        };
        Self {
            wide: Goal::LOADS.map(|goal| band(goal, 1.0)),
            narrow: Goal::LOADS.map(|goal| band(goal, 0.5)),
        }
    }

    /// Returns the sum of the squared distances of a broker's loads from the narrow bands, each in units of its tolerance.
    pub fn penalty(&self, loads: &BrokerLoads) -> f64 {
        let distance =
            |(band, load): (&Band, &f64)| (band.low - load).max(load - band.high).max(0.0) / band.tolerance;
        self.narrow.iter().zip(&loads.0).map(distance).map(|it| it * it).sum()
    }
}

impl Band {
    /// Whether the load should move from a broker that has `source` to one that has `target`.
    pub fn calls_for_move(&self, source: f64, target: f64) -> bool {
        source - target > self.tolerance && (source > self.high || target < self.low)
    }
}
