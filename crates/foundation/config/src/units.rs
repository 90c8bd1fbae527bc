//! Durations and sizes with units, such as `7d` and `10MB`, and their conversion in config values.
//!
//! `kB`, `MB` and `GB` are decimal, and `KiB`, `MiB` and `GiB` are binary.

const SECOND_MS: i64 = 1_000;
const MINUTE_MS: i64 = 60 * SECOND_MS;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;

const EXPECTED_DURATION: &str = "expected a duration such as 500ms, 30s, 15m, 1h30m, 7d or 2w";
const EXPECTED_SIZE: &str = "expected a size such as 1500, 64KiB, 10MB or 1GiB";

/// Parses a duration into milliseconds. A number without a unit is a multiple of `bare_ms`.
pub fn parse_duration_ms(text: &str, bare_ms: i64) -> Result<i64, String> {
    duration_ms(text, bare_ms).ok_or_else(|| EXPECTED_DURATION.to_owned())
}

/// Parses a size into bytes.
pub fn parse_bytes(text: &str) -> Result<u64, String> {
    text.parse().ok().or_else(|| size(text)).ok_or_else(|| EXPECTED_SIZE.to_owned())
}

/// Parses a rate, such as `10MB` or `10MB/s`, into bytes per second.
pub fn parse_bytes_per_second(text: &str) -> Result<u64, String> {
    parse_bytes(text.strip_suffix("/s").unwrap_or(text))
}

/// Parses `1500`, `1.5kB`, `50 MB`, `50m` or `2GiB`.
pub fn size(text: &str) -> Option<u64> {
    let text = text.trim().to_ascii_lowercase();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let unit = unit.strip_suffix('b').unwrap_or(unit);
    let (prefix, base) = unit.strip_suffix('i').map_or((unit, 1000_f64), |prefix| (prefix, 1024.0));
    let (power, _) = (0..).zip(["", "k", "m", "g", "t", "p"]).find(|(_, known)| *known == prefix)?;
    let bytes = (number.trim().parse::<f64>().ok()? * base.powi(power)).round();
    (0.0..i64::MAX as f64).contains(&bytes).then_some(bytes as u64)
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

/// Formats a size in decimal units: `1.5 GB`.
pub fn format_bytes(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    let power = bytes.max(1).ilog10() / 3;
    let decimals = usize::from(power > 0);
    format!("{:.decimals$} {}", bytes as f64 / 1000_u64.pow(power) as f64, UNITS[power as usize])
}

/// Formats a duration in the largest unit that keeps it precise enough: `2.5 s`, `10 min`, `3 days`.
pub fn format_millis(millis: u64) -> String {
    match millis as f64 / 1_000.0 {
        seconds @ ..120.0 => format!("{seconds:.1} s"),
        seconds @ ..7_200.0 => format!("{:.0} min", seconds / 60.0),
        seconds @ ..172_800.0 => format!("{:.0} h", seconds / 3_600.0),
        seconds => format!("{:.0} days", seconds / 86_400.0),
    }
}

/// Converts a duration or size in the value of a config or quota `key` to the number that Kafka expects. Returns
/// the number and its meaning in words, or `None` if the value has no unit to convert.
pub fn convert(key: &str, value: &str) -> Result<Option<(String, String)>, String> {
    let value = value.trim();
    let has_unit = value.starts_with(|first: char| first.is_ascii_digit() || first == 'P')
        && value.parse::<f64>().is_err();
    let Some(unit) = ConfigUnit::of(key).filter(|_| has_unit) else { return Ok(None) };
    Ok(Some(match unit {
        ConfigUnit::Time(unit_ms, name) => {
            let ms = parse_duration_ms(value, 1)?;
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
        return iso_duration(rest);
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

/// Parses an ISO 8601 duration into milliseconds: `P1DT2H30M5.5S`.
fn iso_duration(text: &str) -> Option<i64> {
    let (mut total, mut number, mut is_time, mut units) = (0_i64, String::new(), false, 0);
    for letter in text.strip_prefix('P')?.chars() {
        match letter {
            'T' if !is_time && number.is_empty() => is_time = true,
            '0'..='9' | '.' => number.push(letter),
            unit => {
                let scale = scale(unit.to_ascii_uppercase(), is_time)?;
                let ms = if unit.eq_ignore_ascii_case(&'S') {
                    seconds(&number)?
                } else {
                    number.parse::<i64>().ok()?.checked_mul(scale)?
                };
                total = total.checked_add(ms)?;
                number.clear();
                units += 1;
            }
        }
    }
    (number.is_empty() && units > 0).then_some(total)
}

fn scale(unit: char, is_time: bool) -> Option<i64> {
    match (unit, is_time) {
        ('D', _) => Some(DAY_MS),
        ('H', true) => Some(HOUR_MS),
        ('M', true) => Some(MINUTE_MS),
        ('S', true) => Some(SECOND_MS),
        _ => None,
    }
}

/// Parses `5` or `5.25` seconds, made of digits and points only, into milliseconds.
fn seconds(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    fraction.parse::<u64>().ok()?;
    let digits: String = fraction.chars().chain("000".chars()).take(3).collect();
    whole.parse::<i64>().ok()?.checked_mul(1_000)?.checked_add(digits.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::{convert, iso_duration, size};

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

    #[test]
    fn durations_parse_in_iso_form() {
        let check = |text: &str, expected: Option<i64>| assert_eq!(iso_duration(text), expected, "{text}");
        check("P1D", Some(86_400_000));
        check("PT1H", Some(3_600_000));
        check("P1DT2H30M5.5S", Some(86_400_000 + 9_000_000 + 5_500));
        for invalid in ["", "5", "h", "-5s", "P", "PT", "P1H", "P5", "99999999999999999d", "5é"] {
            check(invalid, None);
        }
    }

    #[test]
    fn sizes_are_parsed_with_decimal_and_binary_units() {
        let inputs = ["1500", "1.5kB", " 50 MB ", "50m", "2GiB", "7b"];
        assert_eq!(inputs.map(size), [1_500, 1_500, 50_000_000, 50_000_000, 2 << 30, 7].map(Some));
        assert_eq!(["", "MB", "-1", "1,5MB", "5 apples", "inf", "99999PB", "5é"].map(size), [None; 8]);
    }
}
