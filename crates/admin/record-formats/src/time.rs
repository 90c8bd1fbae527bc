//! Parses and formats timestamps, in the forms that Kafka's tools also accept.
//!
//! Timestamps: `2026-01-31T08:30:00.000Z`, `2026-01-31 08:30+02:00`, `2026-01-31`, `20260131`, or milliseconds since
//! 1970. The default time zone is UTC. A value with two plausible meanings is rejected.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use chrono::{DateTime, Datelike, FixedOffset, NaiveDate, NaiveTime, SecondsFormat};

/// The years that are parsed and formatted as dates.
const YEARS: RangeInclusive<i32> = 1970..=9999;
/// The largest time zone offset, as in Java.
const OFFSET_SECONDS_MAX: i32 = 18 * 3_600;
/// The numbers that are a time from 1973 to 5138 in seconds, but one before 1973 in milliseconds.
const LIKELY_SECONDS: Range<i64> = 100_000_000..100_000_000_000;
/// The numbers that are a time in those years in microseconds or nanoseconds. The largest one stands for "never".
const LIKELY_FINER: Range<i64> = 100_000_000_000_000..i64::MAX;
/// The first number with 13 digits, a time in 2001.
const CUTOFF_MIN: i64 = 1_000_000_000_000;
/// The years with which a number is a date, such as `20260131`.
const COMPACT_YEARS: RangeInclusive<i32> = 1970..=2199;
const EXPECTED: &str = "expected a time such as 2026-01-31T08:30:00Z, a date, or milliseconds since 1970";

/// Formats an approximate duration: `40 s`, `3 min`, `2.5 h`.
pub fn format_duration(duration: Duration) -> String {
    match duration.as_secs_f64() {
        seconds @ ..100.0 => format!("{:.0} s", seconds.ceil()),
        seconds @ ..6_000.0 => format!("{:.0} min", seconds / 60.0),
        seconds => format!("{:.1} h", seconds / 3_600.0),
    }
}

/// Parses a timestamp into milliseconds since 1970. The error names the cause.
pub fn timestamp(text: &str) -> Result<i64, String> {
    let text = text.trim();
    if let Some(time) = date_time(text) {
        return Ok(time);
    }
    let date: Vec<&str> = text.split([' ', 'T']).next().unwrap_or_default().split(['/', '.', '-']).collect();
    match (text.parse::<i64>(), &date[..]) {
        (Ok(number @ 0..), _) => milliseconds(number),
        (_, [first, _, _]) if (1..=2).contains(&first.len()) => {
            Err(format!("the order of the day, month and year is ambiguous; {EXPECTED}"))
        }
        _ => Err(EXPECTED.to_owned()),
    }
}

/// Like [`timestamp`], but rejects a small number other than 0. It is a mistyped date, an offset or an age, and would
/// select everything.
pub fn cutoff(text: &str) -> Result<i64, String> {
    let time = timestamp(text)?;
    if text.trim().parse() == Ok(time) && (1..CUTOFF_MIN).contains(&time) {
        return Err(format!(
            "as milliseconds it is {}, and it is not a date as YYYYMMDD; {EXPECTED}",
            self::text(time)
        ));
    }
    Ok(time)
}

/// Validates that a number is in milliseconds since 1970 rather than in another unit.
pub fn milliseconds(number: i64) -> Result<i64, String> {
    let (unit, time) = match number {
        _ if LIKELY_SECONDS.contains(&number) => ("seconds", number * 1_000),
        _ if !LIKELY_FINER.contains(&number) => return Ok(number),
        _ if number / 1_000 < LIKELY_FINER.start => ("microseconds", number / 1_000),
        _ => ("nanoseconds", number / 1_000_000),
    };
    Err(format!(
        "it looks like {unit} since 1970, but a number is milliseconds; for {}, write that or {time}",
        text(time)
    ))
}

/// Formats a timestamp in UTC, with milliseconds. One outside of [`YEARS`] is printed as a number.
pub fn text(timestamp: i64) -> String {
    text_with(timestamp, SecondsFormat::Millis)
}

/// Like [`text`], without the milliseconds.
pub fn seconds_text(timestamp: i64) -> String {
    text_with(timestamp, SecondsFormat::Secs)
}

fn text_with(timestamp: i64, format: SecondsFormat) -> String {
    match DateTime::from_timestamp_millis(timestamp).filter(|time| YEARS.contains(&time.year())) {
        Some(time) => time.to_rfc3339_opts(format, true),
        None => timestamp.to_string(),
    }
}

/// Parses a date that starts with its year, and an optional time of day. Both may lack their separators.
fn date_time(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let (date, time) = match text.split_once(['T', ' ']) {
        Some(parts) => parts,
        None if is_number(&text) && matches!(text.len(), 12 | 14) => text.split_at(8),
        None => (text.as_str(), "00:00"),
    };
    let (date, years) = match is_number(date) {
        true if date.len() == 8 => (format!("{}-{}-{}", &date[..4], &date[4..6], &date[6..]), COMPACT_YEARS),
        _ => (date.replace(['/', '.'], "-"), YEARS),
    };
    let date = date.parse::<NaiveDate>().ok().filter(|date| years.contains(&date.year()))?;
    let (time, offset) = split_offset(time.strip_suffix("UTC").unwrap_or(time))?;
    let time = match time.trim() {
        time if is_number(time) && time.len() == 4 => NaiveTime::parse_from_str(time, "%H%M"),
        time if is_number(time) && time.len() == 6 => NaiveTime::parse_from_str(time, "%H%M%S"),
        time => time.replace(',', ".").parse(),
    };
    Some(date.and_time(time.ok()?).and_local_timezone(offset).single()?.timestamp_millis())
}

/// Splits a time of day from its offset: `Z`, `+02`, `+0200`, `+02:00` or none.
fn split_offset(text: &str) -> Option<(&str, FixedOffset)> {
    let Some(at) = text.rfind(['+', '-']) else {
        return Some((text.strip_suffix('Z').unwrap_or(text), FixedOffset::east_opt(0)?));
    };
    let (time, offset) = text.split_at(at);
    let (sign, digits) = offset.split_at(1);
    let (hours, minutes) = digits.split_once(':').or_else(|| digits.split_at_checked(2))?;
    let minutes: u8 = if minutes.is_empty() { 0 } else { minutes.parse().ok()? };
    let offset: FixedOffset = format!("{sign}{:02}:{minutes:02}", hours.parse::<u8>().ok()?).parse().ok()?;
    (offset.local_minus_utc().abs() <= OFFSET_SECONDS_MAX).then_some((time, offset))
}

#[cfg(test)]
mod tests {
    use super::{cutoff, text, timestamp};

    const DAY_MS: i64 = 86_400_000;

    #[test]
    fn timestamps_round_trip() {
        for day in (0..200_000).chain([2_932_896]) {
            let time = day * DAY_MS + 86_399_999 - day;
            assert_eq!(timestamp(&text(time)), Ok(time), "{}", text(time));
        }
        assert_eq!(text(1_700_000_000_123), "2023-11-14T22:13:20.123Z");
        assert_eq!((text(-5), text(i64::MAX)), ("-5".to_owned(), i64::MAX.to_string()));
    }

    #[test]
    fn timestamps_parse_with_and_without_a_zone() {
        let check = |text: &str, expected: Option<i64>| assert_eq!(timestamp(text).ok(), expected, "{text}");
        check("1970-01-01T00:00:00.000", Some(0));
        check("1970-01-01", Some(0));
        check("1700000000123", Some(1_700_000_000_123));
        check("2023-11-14T22:13:20.123", Some(1_700_000_000_123));
        check("2023-11-14T22:13:20.123Z", Some(1_700_000_000_123));
        check("2023-11-15T00:13:20.123+02:00", Some(1_700_000_000_123));
        check("2023-11-14T20:13:20.123-0200", Some(1_700_000_000_123));
        check("2023-11-14T20:13:20.123456-02", Some(1_700_000_000_123));
        check("1970-1-2T1:5+1:00", Some(DAY_MS + 300_000));
        check("2024-02-29T00:00", Some(1_709_164_800_000));
        for invalid in
            ["", "x", "-5", "2023-02-29", "2023-13-01", "2023-01-01T25:00", "2023-01-01T10:00+99:00"]
        {
            check(invalid, None);
        }
    }

    #[test]
    fn common_spellings_of_a_time_are_accepted() {
        for date in ["20261227", "2026/12/27", "2026.12.27", " 2026-12-27 ", "1798329600000"] {
            assert_eq!(cutoff(date).map(text).as_deref(), Ok("2026-12-27T00:00:00.000Z"), "{date}");
        }
        for time in [
            "2026-12-27 08:30",
            "2026-12-27 08:30:00,000",
            "2026-12-27t08:30:00z",
            "2026-12-27 08:30:00 UTC",
            "2026-12-27 09:30:00 +0100",
            "20261227T083000Z",
            "202612270830",
            "20261227083000",
        ] {
            assert_eq!(cutoff(time).map(text).as_deref(), Ok("2026-12-27T08:30:00.000Z"), "{time}");
        }
        assert!(["271220260830", "202613270830", "179841916112"].iter().all(|typo| cutoff(typo).is_err()));
        assert_eq!((cutoff("0"), cutoff("1970-01-01T00:00:05Z"), timestamp("5")), (Ok(0), Ok(5_000), Ok(5)));
    }

    #[test]
    fn an_ambiguous_time_is_rejected_with_its_cause() {
        for (time, cause) in [
            (
                "1798329600",
                "like seconds since 1970, but a number is milliseconds; for 2026-12-27T00:00:00.000Z",
            ),
            ("1798329600000000", "like microseconds"),
            ("1798329600000000000", "write that or 1798329600000"),
            ("01/02/2026", "order of the day"),
            ("26-12-27 08:30", "order of the day"),
            ("27122026", "not a date"),
            ("20261327", "not a date"),
            ("2026", "not a date"),
            ("1798329600.5", "expected a time"),
            ("2026-12-27 08:30 CET", "expected a time"),
        ] {
            assert!(cutoff(time).is_err_and(|error| error.contains(cause)), "{time}: {:?}", cutoff(time));
        }
    }
}
