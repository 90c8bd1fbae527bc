//! Rate limiting for log messages, so that a recurring event does not drown out the rest of the log.

use std::time::Duration;

use tokio::time::Instant;

/// The minimum interval between two messages of one kind.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Counts one kind of event and decides when to log it: the first time, and then once a minute.
#[derive(Debug, Default)]
pub struct LogLimiter {
    last_logged: Option<Instant>,
    count: u64,
}

impl LogLimiter {
    /// Records an event. If it should be logged now, returns the number of events since the last message,
    /// including this one.
    pub fn record(&mut self) -> Option<u64> {
        self.count += 1;
        let now = Instant::now();
        if self.last_logged.is_some_and(|last_logged| now.duration_since(last_logged) < LOG_INTERVAL) {
            return None;
        }
        self.last_logged = Some(now);
        Some(std::mem::take(&mut self.count))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::LogLimiter;

    #[tokio::test(start_paused = true)]
    async fn event_is_logged_first_and_then_once_a_minute_with_its_count() {
        let mut limiter = LogLimiter::default();
        let mut counts = Vec::new();
        for _ in 0..1_300 {
            counts.extend(limiter.record());
            tokio::time::advance(Duration::from_millis(100)).await;
        }
        assert_eq!(counts, [1, 600, 600]);
    }
}
