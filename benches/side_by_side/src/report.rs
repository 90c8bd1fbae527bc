//! The results of all runs, and their output as Markdown, JSON and plots.

mod json;
mod number;
mod plot;
mod spread;
mod summary;
mod table;
mod targets;

use std::collections::BTreeMap;

use crate::server::{ServerKind, WarmUpOutcome};

pub use plot::curve_figure;
use spread::{RoundValues, Spread};

/// Maximum length of a failure message below the table.
const FAILURE_CHARS: usize = 300;

/// One measured value of a run.
#[derive(Clone, Debug)]
pub struct Measurement {
    /// Its name, including the unit.
    pub figure: String,
    /// The value.
    pub value: f64,
    /// Whether a ratio between servers is meaningful. Otherwise it only gives context.
    pub is_comparable: bool,
}

/// One run of a scenario on a server.
#[derive(Clone, Copy, Debug)]
pub struct RunId<'a> {
    /// The scenario's name.
    pub scenario: &'a str,
    /// The server.
    pub kind: ServerKind,
    /// The round, from 1.
    pub round: usize,
}

/// All results.
#[derive(Debug, Default, PartialEq)]
pub struct BenchReport {
    /// The scenarios and their descriptions, in the order of the table.
    scenarios: Vec<(String, String)>,
    rows: Vec<ResultRow>,
    warm_ups: Vec<WarmUpRow>,
    failures: Vec<String>,
}

/// One measurement over all runs.
#[derive(Debug, PartialEq)]
struct ResultRow {
    scenario: String,
    figure: String,
    is_comparable: bool,
    values: BTreeMap<ServerKind, RoundValues>,
}

/// All warm-ups of one run.
#[derive(Debug, PartialEq)]
struct WarmUpRow {
    scenario: String,
    kind: ServerKind,
    round: usize,
    seconds: f64,
    is_steady: bool,
}

impl Measurement {
    /// Creates a value that is compared between servers.
    pub fn new(figure: impl Into<String>, value: f64) -> Self {
        Self { figure: figure.into(), value, is_comparable: true }
    }

    /// Creates a value that only gives context.
    pub fn note(figure: impl Into<String>, value: f64) -> Self {
        Self { figure: figure.into(), value, is_comparable: false }
    }
}

impl BenchReport {
    /// Registers a scenario and its description, unless it is known. Rows appear in this order.
    pub fn register(&mut self, scenario: &str, description: &str) {
        if self.scenarios.iter().all(|(name, _)| name != scenario) {
            self.scenarios.push((scenario.to_owned(), description.to_owned()));
        }
    }

    /// Adds the results of one run, except for values that are not finite, which JSON cannot represent.
    pub fn add(&mut self, run: RunId<'_>, metrics: &[Measurement]) {
        for metric in metrics.iter().filter(|metric| metric.value.is_finite()) {
            let known = self.rows.iter().position(|row| row.is(run.scenario, &metric.figure));
            let index = known.unwrap_or_else(|| {
                self.rows.push(ResultRow {
                    scenario: run.scenario.to_owned(),
                    figure: metric.figure.clone(),
                    is_comparable: metric.is_comparable,
                    values: BTreeMap::new(),
                });
                self.rows.len() - 1
            });
            self.rows[index].values.entry(run.kind).or_default().insert(run.round, metric.value);
        }
    }

    /// Records the warm-ups of one run.
    pub fn add_warm_ups(&mut self, run: RunId<'_>, outcomes: &[WarmUpOutcome]) {
        if !outcomes.is_empty() {
            self.warm_ups.push(WarmUpRow {
                scenario: run.scenario.to_owned(),
                kind: run.kind,
                round: run.round,
                seconds: outcomes.iter().map(|outcome| outcome.seconds).sum(),
                is_steady: outcomes.iter().all(|outcome| outcome.is_steady),
            });
        }
    }

    /// Whether any run failed.
    pub fn has_failures(&self) -> bool {
        !self.failures.is_empty()
    }

    /// Records a failed run.
    pub fn fail(&mut self, run: RunId<'_>, error: &anyhow::Error) {
        let message: String = format!("{error:#}").replace('\n', " | ").chars().take(FAILURE_CHARS).collect();
        self.failures.push(format!("{}, {}: {message}", run.scenario, run.kind.name()));
    }

    fn row(&self, scenario: &str, figure: &str) -> Option<&ResultRow> {
        self.rows.iter().find(|row| row.is(scenario, figure))
    }

    /// Returns each row with its scenario's description, in the order of the scenarios.
    fn ordered(&self) -> impl Iterator<Item = (&ResultRow, &str)> {
        self.scenarios.iter().flat_map(|(name, description)| {
            self.rows.iter().filter(move |row| row.scenario == *name).map(|row| (row, description.as_str()))
        })
    }
}

impl ResultRow {
    fn is(&self, scenario: &str, figure: &str) -> bool {
        self.scenario == scenario && self.figure == figure
    }

    fn spread(&self, kind: ServerKind) -> Option<Spread> {
        Spread::of(self.values.get(&kind)?.values().copied())
    }

    fn ratio(&self, kind: ServerKind, to: ServerKind) -> Option<Spread> {
        Spread::of_ratios(self.values.get(&kind)?, self.values.get(&to)?).filter(|_| self.is_comparable)
    }
}

#[cfg(test)]
impl BenchReport {
    /// Adds one value for each round.
    fn with(mut self, scenario: &str, figure: &str, kind: ServerKind, values: &[f64]) -> Self {
        self.register(scenario, "some work");
        for (round, &value) in (1..).zip(values) {
            self.add(RunId { scenario, kind, round }, &[Measurement::new(figure, value)]);
        }
        self
    }
}
