//! The main results in comparison with Kafka, for the summary table and the bar chart.

use crate::report::number::number;
use crate::report::spread::Spread;
use crate::report::table::markdown_table;
use crate::report::{BenchReport, ResultRow};
use crate::server::ServerKind::{Kafka, Kastle};

use Better::{Higher, Lower};

const HEADER: [&str; 5] = ["Workload", "Measure", "Kastle", "Kafka 4.4.0", "Advantage"];

/// The workload in words, its scenario and its measurement.
const MAIN_RESULTS: [(&str, &str, &str, Better); 11] = [
    ("Produce, 64 KiB batches", "produce-64k", "MB/s", Higher),
    ("Produce, single records", "produce-1", "requests/s", Higher),
    ("Produce, 1,000 connections", "connections-1000", "records/s", Higher),
    ("Produce, production setup", "production", "records/s", Higher),
    ("Produce, three nodes", "three-full-load", "records/s", Higher),
    ("Fetch from the page cache", "fetch-hot", "MB/s", Higher),
    ("End-to-end latency", "latency", "p99 ms", Lower),
    ("Java producer at a fixed rate", "client-java-rate", "p99 ms", Lower),
    ("Idle node", "memory-idle", "MiB resident", Lower),
    ("Restart after kill -9", "restart-unclean", "ms to the first record", Lower),
    ("Failover", "failover", "ms until all partitions have a leader", Lower),
];

#[derive(Clone, Copy)]
enum Better {
    Higher,
    Lower,
}

/// A main result that both servers have.
pub(super) struct MainResult<'a> {
    /// The workload in words.
    pub workload: &'static str,
    /// The measurement.
    pub row: &'a ResultRow,
    /// The ratio of the two servers, which is above 1 if Kastle is better.
    pub advantage: Spread,
}

impl BenchReport {
    /// Formats the main results, if any.
    pub(super) fn summary_table(&self) -> Option<String> {
        let rows = self.main_results().map(|MainResult { workload, row, advantage }| {
            let [kastle, kafka] =
                [Kastle, Kafka].map(|kind| row.spread(kind).map(|it| number(it.median)).unwrap_or_default());
            vec![workload.to_owned(), row.figure.clone(), kastle, kafka, advantage.format("×")]
        });
        markdown_table(&HEADER, rows.collect())
    }

    /// Returns the main results that were measured.
    pub(super) fn main_results(&self) -> impl Iterator<Item = MainResult<'_>> {
        MAIN_RESULTS.into_iter().filter_map(|(workload, scenario, figure, better)| {
            let row = self.row(scenario, figure)?;
            let advantage = match better {
                Higher => row.ratio(Kastle, Kafka),
                Lower => row.ratio(Kafka, Kastle),
            }?;
            Some(MainResult { workload, row, advantage })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::MAIN_RESULTS;
    use crate::report::BenchReport;
    use crate::server::ServerKind::{Kafka, Kastle};

    #[test]
    fn a_higher_throughput_and_a_lower_latency_are_advantages() {
        let report = BenchReport::default()
            .with("produce-64k", "MB/s", Kastle, &[600.0])
            .with("produce-64k", "MB/s", Kafka, &[300.0])
            .with("fetch-hot", "MB/s", Kastle, &[900.0])
            .with("latency", "p99 ms", Kastle, &[1.0])
            .with("latency", "p99 ms", Kafka, &[4.0]);
        assert_eq!(report.main_results().map(|it| it.advantage.median).collect::<Vec<_>>(), [2.0, 4.0]);
    }

    #[test]
    fn every_main_result_names_a_scenario() {
        let scenarios = crate::scenario::select(&[], false);
        for (_, name, ..) in MAIN_RESULTS {
            assert!(scenarios.iter().any(|scenario| scenario.name == name), "{name}");
        }
    }
}
