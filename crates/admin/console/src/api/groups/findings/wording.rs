//! Formats the numbers, durations and partitions in the sentences of a diagnosis.

use client::groups::lag::PartitionLag;

/// The number of partitions that a sentence names.
const NAMES_MAX: usize = 3;

/// Formats a number that is not negative: `12,345`.
pub(super) fn number(value: i64) -> String {
    match value {
        ..1_000 => value.to_string(),
        _ => format!("{},{:03}", number(value / 1_000), value % 1_000),
    }
}

/// Formats a number with its noun: `1 record`, `2 records`.
pub(super) fn counted(value: i64, noun: &str) -> String {
    format!("{} {noun}{}", number(value), if value == 1 { "" } else { "s" })
}

/// Formats a duration, rounded down: `40 s`, `3 min`, `5 h`, `12 days`.
pub(super) fn duration(milliseconds: i64) -> String {
    match milliseconds.max(0) / 1_000 {
        0 => "less than 1 s".to_owned(),
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3_600),
        seconds => counted(seconds / 86_400, "day"),
    }
}

/// Lists the first partitions: `a-0, a-1 and a-2`.
pub(super) fn names(partitions: &[&PartitionLag]) -> String {
    let mut names: Vec<String> = partitions.iter().take(NAMES_MAX).map(|it| it.id.to_string()).collect();
    if partitions.len() > NAMES_MAX {
        names.push(counted((partitions.len() - NAMES_MAX) as i64, "more partition"));
    }
    match names.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => names.concat(),
    }
}

/// Capitalizes a clause, and adds a period.
pub(super) fn sentence(clause: &str) -> String {
    let mut letters = clause.chars();
    let first: String = letters.next().into_iter().flat_map(char::to_uppercase).collect();
    format!("{first}{}.", letters.as_str())
}
