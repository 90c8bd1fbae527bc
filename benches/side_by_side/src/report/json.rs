//! The JSON output, and reading it back.
//!
//! Scripts depend on the keys and on the values of `figure`, so both are only added to.

use std::collections::BTreeMap;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::report::{BenchReport, Measurement, ResultRow, RunId, WarmUpRow};
use crate::server::ServerKind;

/// The labels that differ from their `figure` in the JSON output.
const RELEASED_FIGURES: [(&str, &str); 15] = [
    ("CPU-s per GB", "CPU-s a GB"),
    ("CPU µs per request", "CPU µs a request"),
    ("CPU µs per request with none", "CPU µs a request with none"),
    ("CPU µs per request with 10,000", "CPU µs a request with 10,000"),
    ("CPU µs per record", "CPU µs a record"),
    ("CPU µs per connection", "CPU µs a connection"),
    ("CPU µs per commit", "CPU µs a commit"),
    ("CPU µs per transaction", "CPU µs a transaction"),
    ("CPU µs per authentication", "CPU µs a login"),
    ("% read from disk", "% from the disk"),
    ("s from startup until in the ISR", "s from its start until in sync"),
    ("s until all are available", "s until all serve"),
    ("ms to shut down", "ms to the end"),
    ("ms until all partitions have a leader", "ms to the last leader"),
    ("MiB resident after loading", "MiB resident then"),
];

#[derive(Serialize, Deserialize)]
struct JsonReport {
    figures: Vec<JsonFigure>,
    failures: Vec<String>,
    #[serde(default)]
    warm_ups: Vec<JsonWarmUp>,
}

#[derive(Serialize, Deserialize)]
struct JsonFigure {
    scenario: String,
    about: String,
    figure: String,
    /// The name in the table.
    #[serde(default)]
    label: String,
    is_comparable: Option<bool>,
    kastle: JsonRuns,
    kafka: JsonRuns,
    floor: JsonRuns,
    #[serde(default)]
    nisshi: JsonRuns,
    baseline: JsonRuns,
    kastle_to_baseline: Option<f64>,
    kastle_to_kafka: Option<f64>,
    kastle_to_floor: Option<f64>,
    kastle_to_baseline_range: Option<[f64; 2]>,
    kastle_to_kafka_range: Option<[f64; 2]>,
    kastle_to_floor_range: Option<[f64; 2]>,
}

#[derive(Default, Serialize, Deserialize)]
struct JsonRuns {
    median: Option<f64>,
    range: Option<[f64; 2]>,
    runs: Option<Vec<f64>>,
    /// The round of each run.
    rounds: Option<Vec<usize>>,
}

#[derive(Serialize, Deserialize)]
struct JsonWarmUp {
    scenario: String,
    server: ServerKind,
    round: usize,
    seconds: f64,
    is_steady: bool,
}

impl BenchReport {
    /// Formats the results as JSON.
    pub fn json(&self) -> Result<String> {
        let warm_ups = self.warm_ups.iter().map(|row| JsonWarmUp {
            scenario: row.scenario.clone(),
            server: row.kind,
            round: row.round,
            seconds: row.seconds,
            is_steady: row.is_steady,
        });
        Ok(serde_json::to_string_pretty(&JsonReport {
            figures: self.ordered().map(|(row, description)| JsonFigure::new(row, description)).collect(),
            failures: self.failures.clone(),
            warm_ups: warm_ups.collect(),
        })?)
    }

    /// Adds saved results as further rounds, so that no ratio within a round combines two files.
    pub fn merge_json(&mut self, text: &str) -> Result<()> {
        let saved: JsonReport = serde_json::from_str(text)?;
        let rounds = self.rows.iter().flat_map(|row| row.values.values()).flat_map(BTreeMap::keys);
        let earlier_rounds = rounds.copied().max().unwrap_or(0);
        saved.figures.iter().for_each(|figure| figure.add_to(self, earlier_rounds));
        self.failures.extend(saved.failures);
        self.warm_ups.extend(saved.warm_ups.into_iter().map(|saved| WarmUpRow {
            scenario: saved.scenario,
            kind: saved.server,
            round: earlier_rounds + saved.round,
            seconds: saved.seconds,
            is_steady: saved.is_steady,
        }));
        Ok(())
    }
}

impl JsonFigure {
    fn new(row: &ResultRow, description: &str) -> Self {
        let released = RELEASED_FIGURES.iter().find(|(label, _)| *label == row.figure);
        let median = |to| Some(row.ratio(ServerKind::Kastle, to)?.median);
        let range = |to| row.ratio(ServerKind::Kastle, to)?.range;
        Self {
            scenario: row.scenario.clone(),
            about: description.to_owned(),
            figure: released.map_or(row.figure.as_str(), |(_, figure)| figure).to_owned(),
            label: row.figure.clone(),
            is_comparable: Some(row.is_comparable),
            kastle: JsonRuns::new(row, ServerKind::Kastle),
            kafka: JsonRuns::new(row, ServerKind::Kafka),
            floor: JsonRuns::new(row, ServerKind::Floor),
            nisshi: JsonRuns::new(row, ServerKind::Nisshi),
            baseline: JsonRuns::new(row, ServerKind::Baseline),
            kastle_to_baseline: median(ServerKind::Baseline),
            kastle_to_kafka: median(ServerKind::Kafka),
            kastle_to_floor: median(ServerKind::Floor),
            kastle_to_baseline_range: range(ServerKind::Baseline),
            kastle_to_kafka_range: range(ServerKind::Kafka),
            kastle_to_floor_range: range(ServerKind::Floor),
        }
    }

    fn add_to(&self, report: &mut BenchReport, earlier_rounds: usize) {
        report.register(&self.scenario, &self.about);
        let renamed = RELEASED_FIGURES.iter().find(|(_, figure)| *figure == self.figure);
        let label = renamed.map_or(self.figure.as_str(), |(label, _)| label);
        let is_comparable = self.is_comparable.unwrap_or(true);
        let servers = [
            (ServerKind::Kastle, &self.kastle),
            (ServerKind::Kafka, &self.kafka),
            (ServerKind::Floor, &self.floor),
            (ServerKind::Nisshi, &self.nisshi),
            (ServerKind::Baseline, &self.baseline),
        ];
        for (kind, saved) in servers {
            for (index, &value) in saved.runs.iter().flatten().enumerate() {
                let round = saved.rounds.as_ref().and_then(|rounds| rounds.get(index).copied());
                let round = earlier_rounds + round.unwrap_or(index + 1);
                let metric = Measurement { figure: label.to_owned(), value, is_comparable };
                report.add(RunId { scenario: &self.scenario, kind, round }, &[metric]);
            }
        }
    }
}

impl JsonRuns {
    fn new(row: &ResultRow, kind: ServerKind) -> Self {
        let (spread, values) = (row.spread(kind), row.values.get(&kind));
        Self {
            median: spread.map(|spread| spread.median),
            range: spread.and_then(|spread| spread.range),
            runs: values.map(|values| values.values().copied().collect()),
            rounds: values.map(|values| values.keys().copied().collect()),
        }
    }
}

#[cfg(test)]
mod tests {
    use anyhow::{Result, anyhow};
    use serde_json::{Value, json};

    use crate::report::{BenchReport, Measurement, RunId};
    use crate::server::ServerKind::{Kafka, Kastle};
    use crate::server::WarmUpOutcome;

    fn example() -> BenchReport {
        BenchReport::default().with("work", "CPU-s per GB", Kastle, &[1.0, 3.0]).with(
            "work",
            "CPU-s per GB",
            Kafka,
            &[4.0, 4.0],
        )
    }

    #[test]
    fn released_keys_and_figures_are_unchanged() -> Result<()> {
        let output: Value = serde_json::from_str(&example().json()?)?;
        let row = &output["figures"][0];
        assert_eq!([&row["scenario"], &row["about"], &row["figure"]], ["work", "some work", "CPU-s a GB"]);
        assert_eq!([&row["kastle"]["median"], &row["kastle"]["runs"]], [&json!(2.0), &json!([1.0, 3.0])]);
        assert_eq!(
            [row.get("kastle_to_kafka"), row.get("kastle_to_floor")],
            [Some(&json!(0.5)), Some(&json!(null))]
        );
        assert_eq!(output["failures"], json!([]));
        Ok(())
    }

    #[test]
    fn a_saved_report_is_restored() -> Result<()> {
        let (mut report, run) = (example(), RunId { scenario: "work", kind: Kafka, round: 2 });
        report.add(run, &[Measurement::note("offsets", 7.0)]);
        report.add_warm_ups(run, &[WarmUpOutcome { seconds: 9.0, is_steady: false }]);
        report.fail(run, &anyhow!("no response"));
        let mut restored = BenchReport::default();
        restored.merge_json(&report.json()?)?;
        assert_eq!(restored, report);
        Ok(())
    }

    #[test]
    fn a_file_of_an_earlier_release_adds_further_rounds() -> Result<()> {
        let saved = json!({ "failures": [], "figures": [{
            "scenario": "work", "about": "some work", "figure": "CPU-s a GB",
            "kastle": { "runs": [5.0] }, "kafka": { "runs": null }, "floor": {}, "baseline": {},
        }]});
        let mut report = example();
        report.merge_json(&saved.to_string())?;
        assert_eq!(report, example().with("work", "CPU-s per GB", Kastle, &[1.0, 3.0, 5.0]));
        Ok(())
    }
}
