//! Durations and sizes in arguments and config values, such as `7d` and `10MB`.
//!
//! The `parse_` functions are value parsers for clap. A number without a unit keeps the meaning that it has in
//! Kafka's tools. `kB`, `MB` and `GB` are decimal, and `KiB`, `MiB` and `GiB` are binary.

use std::time::Duration;

use net::{Clock, SystemClock};
use record_formats::time;

use crate::failure::{CommandResult, Failure, print_note};
use crate::size;

const SECOND_MS: i64 = 1_000;
const MINUTE_MS: i64 = 60 * SECOND_MS;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;

const EXPECTED_DURATION: &str = "expected a duration such as 500ms, 30s, 15m, 1h30m, 7d or 2w";
const EXPECTED_SIZE: &str = "expected a size such as 1500, 64KiB, 10MB or 1GiB";

/// Parses a duration into milliseconds. A number without a unit is milliseconds.
pub fn parse_millis(text: &str) -> Result<i64, String> {
    duration_ms(text, 1).ok_or_else(|| EXPECTED_DURATION.to_owned())
}

/// Parses a duration. A number without a unit is milliseconds.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    parse_millis(text).map(|ms| Duration::from_millis(ms.unsigned_abs()))
}

/// Parses a duration. A number without a unit is seconds.
pub fn parse_duration_or_seconds(text: &str) -> Result<Duration, String> {
    let ms = duration_ms(text, SECOND_MS).ok_or(EXPECTED_DURATION)?;
    Ok(Duration::from_millis(ms.unsigned_abs()))
}

/// Parses a duration into milliseconds, for an option in which a number without a unit has no meaning.
pub fn span_ms(text: &str) -> Option<i64> {
    duration_ms(text, 1).filter(|_| text.contains(char::is_alphabetic))
}

/// Parses `now`, an age such as `15m`, or a time that `absolute` accepts, into milliseconds since 1970.
pub fn time_or_age(text: &str, absolute: fn(&str) -> Result<i64, String>) -> Result<i64, String> {
    let age = text.strip_prefix('-').unwrap_or(text).trim_end_matches(" ago");
    match if text == "now" { Some(0) } else { span_ms(age) } {
        Some(age) => Ok(SystemClock::new().wall().get().saturating_sub(age).max(0)),
        None => {
            absolute(text).map_err(|cause| format!("{cause}; a duration such as 2h counts back from now"))
        }
    }
}

/// Parses a size into bytes.
pub fn parse_bytes(text: &str) -> Result<u64, String> {
    text.parse().ok().or_else(|| size::parse(text)).ok_or_else(|| EXPECTED_SIZE.to_owned())
}

/// Parses a rate, such as `10MB` or `10MB/s`, into bytes per second.
pub fn parse_bytes_per_second(text: &str) -> Result<u64, String> {
    parse_bytes(text.strip_suffix("/s").unwrap_or(text))
}

/// Converts a duration or size in the value of a config or quota `key` to the number that Kafka expects, and
/// shows the result on stderr. Returns all other values unchanged, for the cluster to validate.
pub fn config_value(key: &str, value: &str) -> CommandResult<String> {
    match convert(key, value) {
        Ok(None) => Ok(value.to_owned()),
        Ok(Some((number, meaning))) => {
            print_note(format_args!("{key}={value} is {number} ({meaning})"));
            Ok(number)
        }
        Err(cause) => Err(Failure::usage(format!("invalid value {value} for {key}: {cause}"))),
    }
}

/// The unit of a config's number.
#[derive(Clone, Copy)]
enum ConfigUnit {
    /// A time unit, with its length in milliseconds and its name.
    Time(i64, &'static str),
    Bytes,
    BytesPerSecond,
}

impl ConfigUnit {
    /// Derives the unit from the name, so that it also works for keys of newer clusters and prefixed keys.
    fn of(key: &str) -> Option<Self> {
        let ends_with = |suffixes: &[&str]| suffixes.iter().any(|suffix| key.ends_with(suffix));
        if ends_with(&[".ms", ".time.before.relogin"]) {
            Some(Self::Time(1, "milliseconds"))
        } else if ends_with(&[".seconds"]) {
            Some(Self::Time(SECOND_MS, "seconds"))
        } else if ends_with(&[".minutes"]) {
            Some(Self::Time(MINUTE_MS, "minutes"))
        } else if ends_with(&[".hours"]) {
            Some(Self::Time(HOUR_MS, "hours"))
        } else if ends_with(&[".bytes.per.second", ".throttled.rate", "_byte_rate"]) {
            Some(Self::BytesPerSecond)
        } else {
            let suffixes = [".bytes", ".buffer.size", ".receive.size", ".bytes.between.snapshots"];
            ends_with(&suffixes).then_some(Self::Bytes)
        }
    }
}

/// Converts as [`config_value`] does, without printing. Returns the number and its meaning in words, or `None` if
/// the value has no unit to convert.
pub fn convert(key: &str, value: &str) -> Result<Option<(String, String)>, String> {
    let value = value.trim();
    let has_unit = value.starts_with(|first: char| first.is_ascii_digit() || first == 'P')
        && value.parse::<f64>().is_err();
    let Some(unit) = ConfigUnit::of(key).filter(|_| has_unit) else { return Ok(None) };
    Ok(Some(match unit {
        ConfigUnit::Time(unit_ms, name) => {
            let ms = parse_millis(value)?;
            if ms % unit_ms != 0 {
                return Err(format!("expected a whole number of {name}"));
            }
            ((ms / unit_ms).to_string(), duration_in_words(ms))
        }
        ConfigUnit::Bytes => (parse_bytes(value)?.to_string(), "bytes".to_owned()),
        ConfigUnit::BytesPerSecond => {
            (parse_bytes_per_second(value)?.to_string(), "bytes per second".to_owned())
        }
    }))
}

/// Spells out the unit, so that a user who meant months by `6m` notices.
fn duration_in_words(ms: i64) -> String {
    let units = [(DAY_MS, "day"), (HOUR_MS, "hour"), (MINUTE_MS, "minute"), (SECOND_MS, "second")];
    let (length, name) = units.into_iter().find(|(length, _)| ms % length == 0).unwrap_or((1, "millisecond"));
    format!("{} {name}{}", ms / length, if ms == length { "" } else { "s" })
}

/// Parses a number of `bare_ms`, an ISO 8601 duration, or a sequence of numbers with units.
fn duration_ms(text: &str, bare_ms: i64) -> Option<i64> {
    let mut rest = text.trim();
    if rest.starts_with('P') {
        return time::duration(rest);
    }
    if !rest.contains(char::is_alphabetic) {
        return scaled(rest, bare_ms);
    }
    let mut total = 0_i64;
    while !rest.is_empty() {
        let (number, tail) = rest.split_at(rest.find(char::is_alphabetic)?);
        let (unit, tail) = tail.split_at(tail.find(|it: char| !it.is_alphabetic()).unwrap_or(tail.len()));
        total = total.checked_add(scaled(number.trim(), unit_ms(unit)?)?)?;
        rest = tail;
    }
    Some(total)
}

fn unit_ms(unit: &str) -> Option<i64> {
    // `M` often means months, and a retention of minutes instead would delete data.
    if unit == "M" {
        return None;
    }
    match unit.to_ascii_lowercase().as_str() {
        "ms" => Some(1),
        "s" | "sec" | "second" | "seconds" => Some(SECOND_MS),
        "m" | "min" | "minute" | "minutes" => Some(MINUTE_MS),
        "h" | "hour" | "hours" => Some(HOUR_MS),
        "d" | "day" | "days" => Some(DAY_MS),
        "w" | "week" | "weeks" => Some(7 * DAY_MS),
        _ => None,
    }
}

/// Multiplies a decimal number exactly. Fails unless the result is a whole number of milliseconds.
fn scaled(number: &str, unit_ms: i64) -> Option<i64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = i128::from(format!("{whole}{fraction}").parse::<u64>().ok()?);
    let divisor = 10_i128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let product = digits * i128::from(unit_ms);
    i64::try_from(product / divisor).ok().filter(|_| product % divisor == 0)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{convert, parse_duration_or_seconds, parse_millis};

    #[test]
    fn durations_parse_with_and_without_units() {
        let valid = ["250", "500ms", "1.5s", "15m", "1h30m", "1h 30 min", "7D", "2w", "PT1M"];
        let expected = [250, 500, 1_500, 900_000, 5_400_000, 5_400_000, 604_800_000, 1_209_600_000, 60_000];
        assert_eq!(valid.map(|text| parse_millis(text).ok()), expected.map(Some));
        for invalid in ["", "d", "-1", "-5s", "1M", "1y", "1h30", "0.5ms", "1,5h", "9999999999999999d", "5é"]
        {
            assert!(parse_millis(invalid).is_err(), "{invalid}");
        }
        assert_eq!(["6m", "6M", "6"].map(super::span_ms), [Some(360_000), None, None]);
        assert_eq!(parse_duration_or_seconds("30"), Ok(Duration::from_secs(30)));
    }

    #[test]
    fn config_values_convert_to_the_unit_of_their_key() {
        let check = |key, value, expected: &str| {
            let actual = match convert(key, value) {
                Ok(Some((number, meaning))) => format!("{number} {meaning}"),
                Ok(None) => "unchanged".to_owned(),
                Err(_) => "invalid".to_owned(),
            };
            assert_eq!(actual, expected, "{key}={value}");
        };
        check("retention.ms", "7d", "604800000 7 days");
        check("retention.ms", "6m", "360000 6 minutes");
        check("log.retention.hours", "1d", "24 1 day");
        check("retention.bytes", "10MB", "10000000 bytes");
        check("log.cleaner.io.buffer.size", "1MiB", "1048576 bytes");
        check("producer_byte_rate", "1MB/s", "1000000 bytes per second");
        for value in ["-1", "9223372036854775807", "1e3", "", "forever", "${env:RETENTION}"] {
            check("retention.ms", value, "unchanged");
        }
        check("group.max.size", "10m", "unchanged");
        check("log.retention.hours", "90m", "invalid");
        check("retention.ms", "10MB", "invalid");
        check("retention.ms", "6M", "invalid");
        check("segment.bytes", "7d", "invalid");
    }
}
