//! The measurements of a `perf` command, their live display, and the final report.

use std::time::Duration;

use clap::Args;
use hdrhistogram::Histogram;
use serde_json::{Map, json};
use tokio::time::Instant;

use crate::failure::{CommandResult, print_line};
use crate::progress::Progress;
use crate::{output, size, units};

/// The reported percentiles: the column, the JSON field and the quantile.
const PERCENTILES: [(&str, &str, f64); 5] = [
    ("P50", "p50", 0.5),
    ("P95", "p95", 0.95),
    ("P99", "p99", 0.99),
    ("P99.9", "p999", 0.999),
    ("MAX", "max", 1.0),
];
/// The interval at which the live display is updated.
pub const DISPLAY_INTERVAL: Duration = Duration::from_millis(200);

/// The length of a run.
#[derive(Args, Clone, Copy)]
pub struct LimitArguments {
    /// Stop after this many records.
    #[arg(long, short = 'n', aliases = ["num-records", "messages"], value_name = "COUNT")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub records: Option<u64>,
    /// Stop after this time, such as 30s. A number without a unit is seconds.
    #[arg(long, short, value_parser = units::parse_duration_or_seconds)]
    pub duration: Option<Duration>,
}

/// The records and latencies of a run.
#[derive(Clone)]
pub struct Measurements {
    pub records: u64,
    /// The uncompressed size of the keys and values.
    pub bytes: u64,
    /// The earliest start and the latest end of an operation.
    span: Option<(Instant, Instant)>,
    micros: Histogram<u64>,
}

/// The progress bar of a run, with its rate and latency so far.
pub struct LiveDisplay {
    progress: Progress,
    records: Option<u64>,
    duration: Option<Duration>,
}

impl Default for Measurements {
    fn default() -> Self {
        Self {
            records: 0,
            bytes: 0,
            span: None,
            micros: Histogram::new(3).expect("three digits are supported"),
        }
    }
}

impl Measurements {
    /// Adds `count` operations with the same start and end.
    pub fn add_latency(&mut self, start: Instant, end: Instant, count: u64) {
        self.span = Some(self.span.map_or((start, end), |(first, last)| (first.min(start), last.max(end))));
        let micros = end.saturating_duration_since(start).as_micros() as u64;
        self.micros.record_n(micros, count).expect("the histogram grows as needed");
    }

    /// Counts the time until `end` toward the duration of the run.
    pub fn extend_to(&mut self, end: Instant) {
        self.span = self.span.map(|(first, last)| (first, last.max(end)));
    }

    pub fn records_per_second(&self) -> f64 {
        self.per_second(self.records)
    }

    fn elapsed(&self) -> Duration {
        self.span.map_or(Duration::ZERO, |(first, last)| last.saturating_duration_since(first))
    }

    fn per_second(&self, amount: u64) -> f64 {
        if self.elapsed().is_zero() { 0.0 } else { amount as f64 / self.elapsed().as_secs_f64() }
    }

    /// Returns `None` if nothing was measured.
    fn quantile_ms(&self, quantile: f64) -> Option<f64> {
        (!self.micros.is_empty()).then(|| self.micros.value_at_quantile(quantile) as f64 / 1_000.0)
    }

    fn throughput(&self) -> String {
        format!(
            "{:.0} records/s, {}/s",
            self.records_per_second(),
            size::text(self.per_second(self.bytes) as u64)
        )
    }
}

impl LiveDisplay {
    /// `records` is the expected number of records, if it is known.
    pub fn start(label: &str, records: Option<u64>, duration: Option<Duration>) -> Self {
        let total = records.unwrap_or_else(|| duration.unwrap_or_default().as_secs());
        Self { progress: Progress::items(label, total), records, duration }
    }

    pub fn update(&self, measured: &Measurements) {
        if self.progress.is_visible() {
            let seconds = measured.elapsed().min(self.duration.unwrap_or_default()).as_secs();
            self.progress.set_position(if self.records.is_some() { measured.records } else { seconds });
            let p99 = measured.quantile_ms(0.99).unwrap_or_default();
            self.progress.set_message(&format!("p99 {p99:.1} ms, {}", measured.throughput()));
        }
    }
}

/// Prints the throughput of the first measurements, and the latencies of all. Each has a row name and a JSON field.
pub fn print(topic: &str, is_json: bool, rows: &[(&str, &str, &Measurements)]) -> CommandResult {
    let (_, _, main) = rows[0];
    let seconds = main.elapsed().as_secs_f64();
    if is_json {
        let mut document = json!({
            "topic": topic, "records": main.records, "bytes": main.bytes, "seconds": seconds,
            "recordsPerSecond": main.records_per_second(), "bytesPerSecond": main.per_second(main.bytes),
        });
        for (_, field, measured) in rows {
            let values = PERCENTILES
                .map(|(_, name, quantile)| (name.to_owned(), json!(measured.quantile_ms(quantile))));
            document[*field] = Map::from_iter(values).into();
        }
        return output::json(&document);
    }
    let (records, bytes) = (output::count(main.records, "record"), size::text(main.bytes));
    print_line(format_args!("{records} ({bytes}) in {seconds:.2} s: {}", main.throughput()))?;
    let row = |(name, _, measured): &(&str, &str, &Measurements)| {
        let cell = |quantile| measured.quantile_ms(quantile).map_or("-".to_owned(), |ms| format!("{ms:.2}"));
        std::iter::once((*name).to_owned())
            .chain(PERCENTILES.map(|(_, _, quantile)| cell(quantile)))
            .collect()
    };
    let header: Vec<&str> =
        std::iter::once("LATENCY-MS").chain(PERCENTILES.map(|(column, ..)| column)).collect();
    output::table(&header, rows.iter().map(row).collect())
}
