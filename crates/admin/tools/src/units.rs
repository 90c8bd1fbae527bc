//! Durations and sizes in arguments and config values, such as `7d` and `10MB`.
//!
//! The `parse_` functions are value parsers for clap. A number without a unit keeps the meaning that it has in
//! Kafka's tools.

use std::time::Duration;

use config::units::{convert, parse_duration_ms};
use net::{Clock, SystemClock};
use record_formats::time;

use crate::failure::{CommandResult, Failure, print_note};

/// Parses a duration into milliseconds. A number without a unit is milliseconds.
pub fn parse_millis(text: &str) -> Result<i64, String> {
    parse_duration_ms(text, 1)
}

/// Parses a duration. A number without a unit is milliseconds.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    parse_millis(text).map(|ms| Duration::from_millis(ms.unsigned_abs()))
}

/// Parses a duration. A number without a unit is seconds.
pub fn parse_duration_or_seconds(text: &str) -> Result<Duration, String> {
    let ms = parse_duration_ms(text, 1_000)?;
    Ok(Duration::from_millis(ms.unsigned_abs()))
}

/// Parses a duration into milliseconds, for an option in which a number without a unit has no meaning.
pub fn span_ms(text: &str) -> Option<i64> {
    parse_millis(text).ok().filter(|_| text.contains(char::is_alphabetic))
}

/// Parses `now`, an age such as `15m`, or a time that `absolute` accepts, into milliseconds since 1970.
pub fn time_or_age(text: &str, absolute: fn(&str) -> Result<i64, String>) -> Result<i64, String> {
    let age = text.strip_prefix('-').unwrap_or(text).trim_end_matches(" ago");
    match if text == "now" { Some(0) } else { span_ms(age) } {
        Some(age) => Ok(now_ms().saturating_sub(age).max(0)),
        None => {
            absolute(text).map_err(|cause| format!("{cause}; a duration such as 2h counts back from now"))
        }
    }
}

/// Parses a time, or a duration before now, into milliseconds since 1970.
pub fn parse_time(text: &str) -> Result<i64, String> {
    time_or_age(text, time::cutoff)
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

/// Returns the time in milliseconds since the Unix epoch.
pub fn now_ms() -> i64 {
    SystemClock::new().wall().get()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{parse_duration_or_seconds, parse_millis};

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
}
