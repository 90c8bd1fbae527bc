//! Prints command results as tables or as JSON.

use std::fmt::Display;

use comfy_table::Table;
use model::escape_controls;
use serde_json::Value;

use crate::failure::{CommandResult, print_line, print_lines};

/// Prints a table without borders, so that `awk` and `cut` can process it.
pub fn table(header: &[&str], rows: Vec<Vec<String>>) -> CommandResult {
    print_lines(&render(header, rows))
}

/// Pads the cells directly: the layout of `comfy_table` takes seconds for 100,000 rows.
fn render(header: &[&str], rows: Vec<Vec<String>>) -> String {
    let header = vec![header.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()];
    let mut widths = Vec::new();
    for row in header.iter().chain(&rows) {
        widths.resize(widths.len().max(row.len()), 1);
        for (column, cell) in widths.iter_mut().zip(row) {
            *column = width(&escape_controls(cell)).max(*column);
        }
    }
    let mut text = String::new();
    for row in header.into_iter().chain(rows) {
        let start = text.len();
        for (column, cell) in widths.iter().zip(&row) {
            let cell = escape_controls(cell);
            text.push(' ');
            text.push_str(&cell);
            text.extend(std::iter::repeat_n(' ', column - width(&cell) + 1));
        }
        text.truncate(start + text[start..].trim_end().len());
        text.push('\n');
    }
    text.pop();
    text
}

/// Returns the number of terminal columns that a cell takes.
fn width(cell: &str) -> usize {
    if cell.is_ascii() {
        cell.len()
    } else {
        Table::new().add_row([cell]).column_max_content_widths()[0].into()
    }
}

/// Prints one JSON document.
pub fn json(value: &Value) -> CommandResult {
    print_line(value)
}

/// Prints `items` as a JSON array, or as a table with a row for each.
pub fn json_or_table<T>(
    as_json: bool,
    items: impl IntoIterator<Item = T>,
    to_json: impl Fn(T) -> Value,
    header: &[&str],
    row: impl Fn(T) -> Vec<String>,
) -> CommandResult {
    let items = items.into_iter();
    if as_json { json(&items.map(to_json).collect()) } else { table(header, items.map(row).collect()) }
}

/// Formats a table cell whose value may be absent.
pub fn or_dash(value: Option<impl Display>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Joins items with commas: `1,2,3`.
pub fn list<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

/// Formats a range of offsets by its first and its last one: `offset 5`, `offsets 5 to 9`.
pub fn offsets(range: &std::ops::Range<i64>) -> String {
    let (first, last) = (range.start, range.end.saturating_sub(1));
    if first == last { format!("offset {first}") } else { format!("offsets {first} to {last}") }
}

/// Formats a number with its noun: `1 record`, `2 records`.
pub fn count(number: impl Display, noun: &str) -> String {
    let number = number.to_string();
    format!("{number} {noun}{}", if number == "1" { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::{count, list, or_dash, render};

    #[test]
    fn table_columns_are_aligned() {
        let text = render(&["NAME", "N"], vec![vec!["long-name".to_owned(), "1".to_owned()]]);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[0].find('N').map(|_| lines.len()), Some(2));
        assert_eq!(lines[0].rfind('N'), lines[1].rfind('1'));
        assert_eq!(list([1, 2]), "1,2");
        let rows = [["注文", "1", ""], ["a\n", "", "x"]].map(|row| row.map(str::to_owned).into());
        assert_eq!(render(&["A", "B", "C"], rows.into()), " A     B  C\n 注文  1\n a\\n      x");
    }

    #[test]
    fn formats_counts_and_absent_values() {
        assert_eq!([0, 1, 11].map(|number| count(number, "record")), ["0 records", "1 record", "11 records"]);
        assert_eq!([Some(0), None].map(or_dash), ["0", "-"]);
    }
}
