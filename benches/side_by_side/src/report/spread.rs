//! The median and the range of a value over the rounds.

use std::collections::BTreeMap;

use crate::report::number::number;

/// A value for each round in which it was measured.
pub type RoundValues = BTreeMap<usize, f64>;

/// The summary of at least one value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Spread {
    /// The median.
    pub median: f64,
    /// The lowest and the highest value, if there are several.
    pub range: Option<[f64; 2]>,
    /// Whether this is a ratio of two medians, because no round has both values.
    pub is_across_rounds: bool,
}

impl Spread {
    /// Summarizes `values`, unless there are none.
    pub fn of(values: impl Iterator<Item = f64>) -> Option<Self> {
        let mut values: Vec<f64> = values.collect();
        values.sort_by(f64::total_cmp);
        let last = values.len().checked_sub(1)?;
        Some(Self {
            median: f64::midpoint(values[last / 2], values[last.div_ceil(2)]),
            range: (last > 0).then(|| [values[0], values[last]]),
            is_across_rounds: false,
        })
    }

    /// Summarizes the ratios within each round, in which a change of the machine's speed cancels out.
    pub fn of_ratios(dividends: &RoundValues, divisors: &RoundValues) -> Option<Self> {
        let ratios = dividends.iter().filter_map(|(round, dividend)| Some(dividend / divisors.get(round)?));
        Self::of(ratios.filter(|ratio| ratio.is_finite())).or_else(|| {
            let median = |values: &RoundValues| Some(Self::of(values.values().copied())?.median);
            let median = median(dividends)? / median(divisors)?;
            median.is_finite().then_some(Self { median, range: None, is_across_rounds: true })
        })
    }

    /// Returns the lowest and the highest value.
    pub fn extremes(&self) -> [f64; 2] {
        self.range.unwrap_or([self.median; 2])
    }

    /// Formats the median with `unit`, and then the range.
    pub fn format(&self, unit: &str) -> String {
        let range = self.range.map(|[min, max]| format!(" ({}–{})", number(min), number(max)));
        let mark = if self.is_across_rounds { " †" } else { "" };
        format!("{}{unit}{}{mark}", number(self.median), range.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::Spread;

    fn check_ratios(dividends: &[(usize, f64)], divisors: &[(usize, f64)], expected: Option<&str>) {
        let spread =
            Spread::of_ratios(&dividends.iter().copied().collect(), &divisors.iter().copied().collect());
        assert_eq!(spread.map(|spread| spread.format("×")).as_deref(), expected);
    }

    #[test]
    fn the_median_is_shown_with_its_range() {
        let format = |values: &[f64]| Spread::of(values.iter().copied()).map(|spread| spread.format(""));
        assert_eq!(format(&[300.0, 100.0, 900.0]).as_deref(), Some("300 (100–900)"));
        assert_eq!(format(&[200.0, 100.0]).as_deref(), Some("150 (100–200)"));
        assert_eq!(format(&[100.0]).as_deref(), Some("100"));
        assert_eq!(format(&[]), None);
    }

    #[test]
    fn ratios_are_computed_within_a_round() {
        let (dividends, divisors) = ([(1, 10.0), (2, 60.0), (3, 20.0)], [(1, 10.0), (2, 20.0), (3, 5.0)]);
        check_ratios(&dividends, &divisors, Some("3.00× (1.00–4.00)"));
    }

    #[test]
    fn a_round_with_a_failed_run_has_no_ratio() {
        check_ratios(&[(1, 10.0), (2, 60.0)], &[(2, 20.0)], Some("3.00×"));
        check_ratios(&[(1, 10.0)], &[(1, 0.0)], None);
    }

    #[test]
    fn a_ratio_without_a_common_round_is_marked() {
        check_ratios(&[(1, 10.0)], &[(2, 5.0)], Some("2.00× †"));
    }
}
