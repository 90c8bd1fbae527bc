//! Formats the values that appear in events and problems.

use std::fmt::Display;

use chrono::{DateTime, SecondsFormat};
pub(crate) use config::units::format_millis as duration;

/// The number of names that one message lists.
const NAMES_MAX: usize = 5;

/// Joins items with commas: `1,2,3`.
pub(crate) fn list<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

/// Lists the first few names: `a, b and 7 more`.
pub(crate) fn some_of(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX).filter(|(_, rest)| !rest.is_empty()) {
        Some((first, rest)) => format!("{} and {} more", first.join(", "), rest.len()),
        None => names.join(", "),
    }
}

/// Formats a count with its noun: `1 topic`, `2 topics`.
pub(crate) fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Formats milliseconds since 1970 in UTC.
pub(crate) fn time(millis: i64) -> String {
    let time = DateTime::from_timestamp_millis(millis);
    time.map_or_else(|| millis.to_string(), |time| time.to_rfc3339_opts(SecondsFormat::Secs, true))
}

/// Formats a size in decimal units: `1.5 GB`.
pub(crate) fn size(bytes: i64) -> String {
    config::units::format_bytes(bytes.max(0).unsigned_abs())
}

/// Formats `host:port`, with brackets around an IPv6 address.
pub(crate) fn address(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Quotes a path for a shell command, if it needs that.
pub(crate) fn quoted(path: &str) -> String {
    let is_plain = path.chars().all(|it| it.is_ascii_alphanumeric() || "/._-".contains(it));
    if is_plain { path.to_owned() } else { format!("'{}'", path.replace('\'', r"'\''")) }
}
