//! The lowest offset by which a node has stamped data in each period up to now.
//!
//! It shows the age of the node's own stamps in running time, whichever clock is right.

use std::time::Duration;

use model::Millis;

use super::reference::TOLERANCE_MS;

/// The number of offsets that are stored separately.
const OFFSETS_MAX: usize = 64;

/// Offsets in ascending order, each with the time since which no stamp had a lower one.
#[derive(Default)]
pub(super) struct StampHistory(Vec<(i64, Millis)>);

impl StampHistory {
    pub(super) fn record(&mut self, offset: i64, now: Millis) {
        if let Some(first_higher) = self.0.iter().position(|(it, _)| *it >= offset) {
            self.0.truncate(first_higher + 1);
            self.0[first_higher].0 = offset;
        } else if self.0.last().is_none_or(|(last, _)| offset - last > TOLERANCE_MS) {
            self.0.push((offset, now));
        }
        if self.0.len() > OFFSETS_MAX {
            self.0.remove(1);
        }
    }

    /// Returns `None` if the history is shorter than `period`.
    pub(super) fn lowest_offset(&self, period: Duration, now: Millis) -> Option<i64> {
        self.0.iter().rfind(|(_, since)| now.since(*since) >= period).map(|(offset, _)| *offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forward_jump_counts_once_it_has_lasted_and_a_backward_one_at_once() {
        let mut history = StampHistory::default();
        let lowest = |history: &StampHistory| {
            [5, 15, 25, 35].map(|it| history.lowest_offset(Duration::from_millis(it), Millis::new(30)))
        };
        for (offset, now) in [(0, 0), (10_000, 10), (11_000, 15), (20_000, 20)] {
            history.record(offset, Millis::new(now));
        }
        assert_eq!(lowest(&history), [Some(20_000), Some(10_000), Some(0), None]);
        history.record(7_000, Millis::new(30));
        assert_eq!(lowest(&history), [Some(7_000), Some(7_000), Some(0), None]);
    }
}
