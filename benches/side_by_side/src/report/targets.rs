//! Kastle's performance targets. Each is a ratio within one round, so it depends little on the machine.

use crate::report::BenchReport;
use crate::report::number::round_number;
use crate::report::spread::Spread;
use crate::report::table::markdown_table;
use crate::server::ServerKind;

use Bound::{AlwaysAtMost, AtLeast, AtMost, Unbounded};
use Divisor::{Floor, Included, Kafka, Scenario};

const HEADER: [&str; 6] = ["Scenario", "Ratio", "Kastle", "Baseline", "Target", "Met"];

const TARGETS: &[Target] = &[
    Target::new("produce-1", "requests/s", Floor, AtLeast(0.9)),
    Target::new("produce-1-all", "requests/s", Floor, AtLeast(0.9)),
    Target::new("produce-1-txn", "requests/s", Scenario("produce-1-idempotent"), Unbounded),
    Target::new("quota-unused", "throughput with / without", Included, AtLeast(0.95)),
    Target::new("produce-100p-1", "records/s", Floor, AtLeast(0.9)),
    Target::new("produce-64k", "CPU-s per GB", Floor, AtMost(1.1)),
    Target::new("fetch-hot", "CPU-s per GB", Floor, AtMost(1.15)),
    Target::new("fetch-cold", "CPU-s per GB", Floor, AtMost(1.15)),
    Target::new("cold-scattered", "bytes read from disk / sent", Included, AtMost(1.5)),
    Target::new("cold-scattered-64k", "bytes read from disk / sent", Included, AtMost(1.5)),
    Target::new("cold-random", "bytes read from disk / sent", Included, AtMost(1.5)),
    Target::new("cold-random-64k", "bytes read from disk / sent", Included, AtMost(1.5)),
    Target::new("client-java-rate", "p99 ms", Kafka, AtMost(0.5)),
    Target::new("three-1-all", "CPU µs per request", Scenario("produce-1-all"), AtMost(3.5)),
    Target::new("three-full-load", "p99.9 / p50", Included, AlwaysAtMost(8.0)),
    Target::new("three-half-load", "p99.9 / p50", Included, AtMost(4.0)),
    Target::new("beside-cold-reader", "p99 beside / alone", Included, AtMost(2.0)),
    Target::new("beside-compaction", "p99 beside / alone", Included, AtMost(2.0)),
    Target::new("beside-upload", "p99 beside / alone", Included, AtMost(2.0)),
    Target::new("tls-ratio", "64 KiB batches: TLS / plaintext", Included, AtLeast(0.85)),
    Target::new("tls-ratio", "single records: TLS / plaintext", Included, AtLeast(0.85)),
    Target::new("production", "records/s", Kafka, AtLeast(3.0)),
    Target::new("production", "records/s", Scenario("production-off"), Unbounded),
    Target::new("production-zstd", "records/s", Kafka, AtLeast(3.0)),
    Target::new("production-zstd", "records/s", Scenario("production-off"), Unbounded),
    Target::new("sparse", "throughput among / alone", Included, AtLeast(0.9)),
];

/// A bound on a measurement divided by another.
struct Target {
    scenario: &'static str,
    figure: &'static str,
    divisor: Divisor,
    bound: Bound,
}

#[derive(Clone, Copy)]
enum Divisor {
    /// The same measurement of the floor.
    Floor,
    /// The same measurement of Kafka.
    Kafka,
    /// The same measurement in another scenario.
    Scenario(&'static str),
    /// None, because the measurement is a ratio.
    Included,
}

#[derive(Clone, Copy)]
enum Bound {
    AtLeast(f64),
    AtMost(f64),
    /// A bound on every round instead of the median.
    AlwaysAtMost(f64),
    /// None. The ratio is only reported.
    Unbounded,
}

impl BenchReport {
    /// Formats the targets that were measured, if any.
    pub(super) fn targets_table(&self) -> Option<String> {
        markdown_table(&HEADER, TARGETS.iter().filter_map(|target| target.cells(self)).collect())
    }
}

impl Target {
    const fn new(scenario: &'static str, figure: &'static str, divisor: Divisor, bound: Bound) -> Self {
        Self { scenario, figure, divisor, bound }
    }

    fn cells(&self, report: &BenchReport) -> Option<Vec<String>> {
        let ratio = self.ratio(report, ServerKind::Kastle)?;
        let baseline = self.ratio(report, ServerKind::Baseline).map(|ratio| ratio.format(""));
        let name = match self.divisor {
            Floor => format!("{}, relative to the floor", self.figure),
            Kafka => format!("{}, relative to Kafka", self.figure),
            Scenario(other) => format!("{}, relative to {other}", self.figure),
            Included => self.figure.to_owned(),
        };
        let (bound, is_met) = match self.bound {
            AtLeast(min) => (format!("{} or more", round_number(min)), ratio.median >= min),
            AtMost(max) => (format!("{} or less", round_number(max)), ratio.median <= max),
            AlwaysAtMost(max) => {
                (format!("{} or less in every round", round_number(max)), ratio.extremes()[1] <= max)
            }
            Unbounded => (String::new(), true),
        };
        let verdict = if bound.is_empty() {
            ""
        } else if is_met {
            "yes"
        } else {
            "no"
        }
        .to_owned();
        Some(vec![
            self.scenario.to_owned(),
            name,
            ratio.format(""),
            baseline.unwrap_or_default(),
            bound,
            verdict,
        ])
    }

    fn ratio(&self, report: &BenchReport, kind: ServerKind) -> Option<Spread> {
        let row = report.row(self.scenario, self.figure)?;
        match self.divisor {
            Floor => row.ratio(kind, ServerKind::Floor),
            Kafka => row.ratio(kind, ServerKind::Kafka),
            Scenario(other) => {
                Spread::of_ratios(row.values.get(&kind)?, report.row(other, self.figure)?.values.get(&kind)?)
            }
            Included => row.spread(kind),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::TARGETS;
    use crate::report::BenchReport;
    use crate::server::ServerKind::{Floor, Kastle};

    #[test]
    fn measured_targets_are_compared_with_their_bounds() {
        let report = BenchReport::default()
            .with("produce-1", "requests/s", Kastle, &[95.0])
            .with("produce-1", "requests/s", Floor, &[100.0])
            .with("produce-1-all", "CPU µs per request", Kastle, &[10.0])
            .with("three-1-all", "CPU µs per request", Kastle, &[40.0])
            .with("three-half-load", "p99.9 / p50", Kastle, &[4.0]);
        let expected = "\
| Scenario        | Ratio                                         | Kastle |      Target | Met |
|-----------------|-----------------------------------------------|-------:|------------:|----:|
| produce-1       | requests/s, relative to the floor             |   0.95 | 0.9 or more | yes |
| three-1-all     | CPU µs per request, relative to produce-1-all |   4.00 | 3.5 or less |  no |
| three-half-load | p99.9 / p50                                   |   4.00 |   4 or less | yes |";
        assert_eq!(report.targets_table().as_deref(), Some(expected));
    }

    #[test]
    fn one_round_can_miss_a_bound_on_every_round() {
        let report = BenchReport::default().with("three-full-load", "p99.9 / p50", Kastle, &[4.0, 9.0, 5.0]);
        let table = report.targets_table().expect("a table");
        assert!(table.ends_with("| 8 or less in every round |  no |"), "{table}");
    }

    #[test]
    fn every_target_names_a_scenario() {
        let scenarios = crate::scenario::select(&[], false);
        for target in TARGETS {
            assert!(scenarios.iter().any(|scenario| scenario.name == target.scenario), "{}", target.scenario);
        }
    }
}
