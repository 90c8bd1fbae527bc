//! How far a plan is, a line every few seconds.

use std::time::Duration;

use balance::Move;

use crate::{size, time};

const INTERVAL: Duration = Duration::from_secs(5);
/// Without a byte or a partition for so long, the line says where to look.
const STALL: Duration = Duration::from_secs(30);

/// What a plan has to do, and what was told of it. Times count from its beginning.
pub struct Progress {
    partitions: usize,
    bytes: u64,
    told_at: Duration,
    /// What was left at the last line, and since when.
    left: ((usize, u64), Duration),
}

impl Progress {
    /// Of a plan that begins.
    pub fn new(moves: &[Move]) -> Self {
        Self::of(moves.len(), moves.iter().map(Move::copy_bytes).sum())
    }

    fn of(partitions: usize, bytes: u64) -> Self {
        Self { partitions, bytes, told_at: Duration::ZERO, left: ((partitions, bytes), Duration::ZERO) }
    }

    /// Whether it is time for a line.
    pub fn is_due(&self, now: Duration) -> bool {
        now >= self.told_at + INTERVAL
    }

    /// The line for a plan that has so many `partitions` and `bytes` left.
    pub fn line(&mut self, now: Duration, partitions: usize, bytes: u64) -> String {
        self.told_at = now;
        if self.left.0 != (partitions, bytes) {
            self.left = ((partitions, bytes), now);
        }
        let (copied, still) = (self.bytes - bytes, now - self.left.1);
        let outlook = match Duration::try_from_secs_f64(now.as_secs_f64() * bytes as f64 / copied as f64) {
            _ if still >= STALL => {
                format!(
                    ", no further for {}: see `kastle brokers moves` and `kastle cluster check`",
                    time::span(still)
                )
            }
            Ok(rest) if bytes > 0 => format!(", about {} to go", time::span(rest)),
            _ => String::new(),
        };
        let (done, all) = (self.partitions - partitions, self.partitions);
        format!("{done} of {all} partitions, {} of {}{outlook}", size::text(copied), size::text(self.bytes))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::Progress;

    #[test]
    fn a_line_tells_how_long_it_will_take_or_that_it_stands_still() {
        let mut progress = Progress::of(4, 9_000);
        let mut check = |seconds, partitions, bytes, line: &str| {
            let now = Duration::from_secs(seconds);
            assert!(progress.is_due(now));
            assert_eq!(progress.line(now, partitions, bytes), line);
            assert!(!progress.is_due(now));
        };
        check(5, 4, 9_000, "0 of 4 partitions, 0 B of 9.0 kB");
        check(20, 3, 8_000, "1 of 4 partitions, 1.0 kB of 9.0 kB, about 3 min to go");
        let hint = "no further for 40 s: see `kastle brokers moves` and `kastle cluster check`";
        check(60, 3, 8_000, &format!("1 of 4 partitions, 1.0 kB of 9.0 kB, {hint}"));
        check(90, 1, 0, "3 of 4 partitions, 9.0 kB of 9.0 kB");
    }
}
