//! Formats byte sizes.

const UNITS: [&str; 6] = ["B", "kB", "MB", "GB", "TB", "PB"];

/// Formats a size in decimal units: `1.5 GB`.
pub fn text(bytes: u64) -> String {
    let power = (bytes.max(1).ilog10() / 3).min(UNITS.len() as u32 - 1);
    let decimals = usize::from(power > 0);
    format!("{:.decimals$} {}", bytes as f64 / 1000_u64.pow(power) as f64, UNITS[power as usize])
}

#[cfg(test)]
mod tests {
    use super::text;

    #[test]
    fn sizes_are_formatted_with_units() {
        let formatted = [0, 999, 1_000, 1_540_000, u64::MAX].map(text);
        assert_eq!(formatted, ["0 B", "999 B", "1.0 kB", "1.5 MB", "18446.7 PB"]);
    }
}
