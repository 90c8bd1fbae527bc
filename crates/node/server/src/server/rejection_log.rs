//! Logs refused and delayed connections: the first at once, and then a count every 10 s.
//!
//! Refused clients retry constantly, so one line per connection would flood the log.

use std::fmt::Display;
use std::time::Duration;

use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(10);

/// The refused or delayed connections of one listener that are not logged yet.
#[derive(Default)]
pub(super) struct RejectionLog {
    count: u64,
    reason: String,
    logged_at: Option<Instant>,
}

impl RejectionLog {
    /// Counts a connection, and logs the count if the interval has passed.
    pub(super) fn record(&mut self, listener: &str, reason: impl Display) {
        self.count += 1;
        self.reason = reason.to_string();
        if self.logged_at.is_none_or(|logged_at| logged_at.elapsed() >= INTERVAL) {
            self.flush(listener);
        }
    }

    /// Waits until a pending count is due to be logged.
    pub(super) async fn due(&self) {
        match self.logged_at.filter(|_| self.count > 0) {
            Some(logged_at) => tokio::time::sleep_until(logged_at + INTERVAL).await,
            None => std::future::pending().await,
        }
    }

    /// Logs the count since the last line.
    pub(super) fn flush(&mut self, listener: &str) {
        let (count, reason) = (std::mem::take(&mut self.count), std::mem::take(&mut self.reason));
        tracing::warn!(listener, count, reason, "connections were refused or delayed");
        self.logged_at = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, timeout};

    use super::{INTERVAL, RejectionLog};

    #[tokio::test(start_paused = true)]
    async fn first_rejection_is_logged_at_once_and_later_ones_together() {
        let mut rejections = RejectionLog::default();
        assert!(timeout(INTERVAL * 2, rejections.due()).await.is_err(), "nothing is pending");
        rejections.record("PLAINTEXT", "full");
        assert_eq!(rejections.count, 0);
        let start = Instant::now();
        for _ in 0..50 {
            rejections.record("PLAINTEXT", "full");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(rejections.count, 50);
        rejections.due().await;
        assert_eq!(start.elapsed(), INTERVAL);
        rejections.flush("PLAINTEXT");
        assert_eq!(rejections.count, 0);
    }
}
