//! Formats byte sizes.

pub use config::units::format_bytes as text;

#[cfg(test)]
mod tests {
    use super::text;

    #[test]
    fn sizes_are_formatted_with_units() {
        let formatted = [0, 999, 1_000, 1_540_000, u64::MAX].map(text);
        assert_eq!(formatted, ["0 B", "999 B", "1.0 kB", "1.5 MB", "18.4 EB"]);
    }
}
