//! Extends the timeout of fetches from a leader whose disk is slow. Otherwise none of them would ever complete.

use std::time::Duration;

use model::LeaderEpoch;

/// The timeouts after which the leader counts as slow. The voters replace an unresponsive one sooner.
const TIMEOUTS_MAX: u32 = 2;
const EXTENSION_FACTOR: u32 = 4;

/// The timeout of one node's fetches.
pub(super) struct FetchTimeout {
    configured: Duration,
    epoch: LeaderEpoch,
    /// The timeouts in that epoch since the last fast response.
    timeouts: u32,
}

impl FetchTimeout {
    pub(super) fn new(configured: Duration) -> Self {
        Self { configured, epoch: LeaderEpoch::default(), timeouts: 0 }
    }

    /// Returns the timeout of the next fetch from the leader of `epoch`.
    pub(super) fn next(&mut self, epoch: LeaderEpoch) -> Duration {
        if epoch != self.epoch {
            (self.epoch, self.timeouts) = (epoch, 0);
        }
        if self.timeouts < TIMEOUTS_MAX { self.configured } else { self.configured * EXTENSION_FACTOR }
    }

    pub(super) fn record_timeout(&mut self) {
        self.timeouts = self.timeouts.saturating_add(1);
    }

    pub(super) fn record_response(&mut self, latency: Duration) {
        if latency < self.configured {
            self.timeouts = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_timeouts_extend_it_until_a_fast_response_or_another_epoch() {
        for (latency_ms, epoch, expected_secs) in [(2_000, 0, 4), (500, 0, 1), (2_000, 1, 1)] {
            let mut timeout = FetchTimeout::new(Duration::from_secs(1));
            for _ in 0..TIMEOUTS_MAX {
                assert_eq!(timeout.next(LeaderEpoch::new(0)).as_secs(), 1);
                timeout.record_timeout();
            }
            timeout.record_response(Duration::from_millis(latency_ms));
            assert_eq!(timeout.next(LeaderEpoch::new(epoch)).as_secs(), expected_secs);
        }
    }
}
