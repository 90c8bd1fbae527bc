//! The Markdown output: the tables of the main results, all results and the targets, and notes.

use std::collections::BTreeMap;

use comfy_table::{CellAlignment, Table, presets};

use crate::report::{BenchReport, ResultRow};
use crate::server::ServerKind::{self, Baseline, Floor, Kafka, Kastle, Nisshi};

/// Number of columns on the left, which hold text.
const TEXT_COLUMNS: usize = 2;
const HEADER: [&str; 11] = [
    "Scenario",
    "Measure",
    "Kastle",
    "Kafka 4.4.0",
    "Floor",
    "Nisshi",
    "Baseline",
    "Kastle / Kafka",
    "Kastle / floor",
    "Kastle / Nisshi",
    "Kastle / baseline",
];

impl BenchReport {
    /// Formats the results as Markdown.
    pub fn markdown(&self) -> String {
        let results = markdown_table(&HEADER, self.ordered().map(|(row, _)| cells(row)).collect());
        let mut parts: Vec<String> =
            [self.summary_table(), results, self.targets_table()].into_iter().flatten().collect();
        if parts.iter().any(|table| table.contains('†')) {
            parts.push("† A ratio of medians, because no round has both values.".to_owned());
        }
        let failures = self.failures.iter().map(|failure| format!("failed: {failure}"));
        let notes: Vec<String> = self.warm_up_notes().chain(failures).collect();
        parts.extend((!notes.is_empty()).then(|| notes.join("\n")));
        parts.join("\n\n")
    }

    /// Returns a line for each server that was measured before it was steady.
    fn warm_up_notes(&self) -> impl Iterator<Item = String> {
        let mut runs: BTreeMap<ServerKind, Vec<String>> = BTreeMap::new();
        for row in self.warm_ups.iter().filter(|row| !row.is_steady) {
            runs.entry(row.kind).or_default().push(format!("{} (round {})", row.scenario, row.round));
        }
        runs.into_iter().map(|(kind, runs)| {
            format!(
                "{} was not steady at the time limit of the warm-up in: {}.",
                kind.name(),
                runs.join(", ")
            )
        })
    }
}

/// Formats a table without its empty columns, unless it has no rows.
pub fn markdown_table(header: &[&str], rows: Vec<Vec<String>>) -> Option<String> {
    let is_filled = |column: &usize| rows.iter().any(|row| !row[*column].is_empty());
    let columns: Vec<usize> = (0..header.len()).filter(is_filled).collect();
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    table.set_header(columns.iter().map(|&column| header[column]));
    table.add_rows(rows.iter().map(|row| columns.iter().map(|&column| &row[column])));
    table
        .column_iter_mut()
        .skip(TEXT_COLUMNS)
        .for_each(|column| column.set_cell_alignment(CellAlignment::Right));
    // Markdown aligns a column to the right if its part of the second line ends with a colon.
    let mut lines: Vec<String> = table.lines().collect();
    let separator = lines.get_mut(1).filter(|_| !rows.is_empty())?;
    *separator = separator.replace("-|", ":|").replacen(":|", "-|", TEXT_COLUMNS);
    Some(lines.join("\n"))
}

fn cells(row: &ResultRow) -> Vec<String> {
    let values = [Kastle, Kafka, Floor, Nisshi, Baseline].map(|kind| Some(row.spread(kind)?.format("")));
    let ratios = [Kafka, Floor, Nisshi, Baseline].map(|to| Some(row.ratio(Kastle, to)?.format("×")));
    let numbers = values.into_iter().chain(ratios).map(Option::unwrap_or_default);
    [row.scenario.clone(), row.figure.clone()].into_iter().chain(numbers).collect()
}

#[cfg(test)]
mod tests {
    use crate::report::{BenchReport, RunId};
    use crate::server::{ServerKind, WarmUpOutcome};

    #[test]
    fn ranges_are_shown_and_unmeasured_servers_are_omitted() {
        let report = BenchReport::default()
            .with("work", "MB/s", ServerKind::Baseline, &[200.0, 100.0, 420.0])
            .with("work", "MB/s", ServerKind::Kastle, &[210.0; 3]);
        let expected = "\
| Scenario | Measure |        Kastle |      Baseline | Kastle / baseline |
|----------|---------|--------------:|--------------:|------------------:|
| work     | MB/s    | 210 (210–210) | 200 (100–420) | 1.05× (0.50–2.10) |";
        assert_eq!(report.markdown(), expected);
    }

    #[test]
    fn a_warm_up_that_reached_its_time_limit_is_reported() {
        let mut report = BenchReport::default();
        let run = RunId { scenario: "work", kind: ServerKind::Kafka, round: 2 };
        report.add_warm_ups(run, &[true, false].map(|is_steady| WarmUpOutcome { seconds: 1.0, is_steady }));
        let expected = "Kafka 4.4.0 was not steady at the time limit of the warm-up in: work (round 2).";
        assert_eq!(report.markdown(), expected);
    }
}
