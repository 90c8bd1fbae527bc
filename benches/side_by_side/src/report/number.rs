//! Formats numbers for the tables and the plot.

/// Formats a number with about three significant digits and thousands separators.
pub fn number(value: f64) -> String {
    let places = match value.abs() {
        size if size >= 100.0 => 0,
        size if size >= 10.0 => 1,
        size if size >= 0.1 => 2,
        _ => 3,
    };
    let plain = format!("{value:.places$}");
    let (integer, rest) = plain.split_at(plain.find('.').unwrap_or(plain.len()));
    let digits: Vec<&[u8]> = integer.as_bytes().rchunks(3).rev().collect();
    let grouped: Vec<String> = digits.iter().map(|part| String::from_utf8_lossy(part).into_owned()).collect();
    grouped.join(",") + rest
}

/// Formats like [`number`], without trailing zeros after the decimal point.
pub fn round_number(value: f64) -> String {
    let text = number(value);
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.').to_owned() } else { text }
}

#[cfg(test)]
mod tests {
    use super::{number, round_number};

    #[test]
    fn numbers_are_short() {
        let check = |value, text| assert_eq!(number(value), text);
        check(1_234_567.8, "1,234,568");
        check(123.4, "123");
        check(12.34, "12.3");
        check(1.234, "1.23");
        check(0.0123, "0.012");
        check(0.0, "0.000");
    }

    #[test]
    fn round_numbers_have_no_trailing_zeros() {
        assert_eq!([0.1, 2.5, 10.0, 1_000.0].map(round_number), ["0.1", "2.5", "10", "1,000"]);
    }
}
