//! Limits the cleaner's IO across all logs to `log.cleaner.io.max.bytes.per.second`.

use std::sync::PoisonError;
use std::time::Duration;

use locks::Mutex;
use tokio::time::Instant;

/// The longest single delay, because the rate may be raised in the meantime.
const DELAY_MAX: Duration = Duration::from_secs(10);

/// The cleaner's shared IO throttle.
#[derive(Default)]
pub struct CleanerThrottle {
    state: Mutex<ThrottleState>,
}

#[derive(Default)]
struct ThrottleState {
    bytes_per_second: f64,
    free_at: Option<Instant>,
}

impl CleanerThrottle {
    /// Sets the rate.
    pub fn set_rate(&self, bytes_per_second: f64) {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).bytes_per_second = bytes_per_second;
    }

    /// Charges `bytes` of IO, and waits until they are within the rate.
    pub async fn wait(&self, bytes: u64) {
        let until = self.charge(bytes, Instant::now());
        tokio::time::sleep_until(until).await;
    }

    fn charge(&self, bytes: u64, now: Instant) -> Instant {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let seconds = bytes as f64 / state.bytes_per_second.max(1.0);
        let delay = Duration::try_from_secs_f64(seconds).unwrap_or(DELAY_MAX).min(DELAY_MAX);
        let until = state.free_at.map_or(now, |free_at| free_at.max(now)) + delay;
        state.free_at = Some(until);
        until
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use super::CleanerThrottle;

    #[tokio::test(start_paused = true)]
    async fn concurrent_passes_share_the_rate() {
        let throttle = CleanerThrottle::default();
        throttle.set_rate(1_000_000.0);
        let start = Instant::now();
        let three = [0; 3].map(|_| async {
            for _ in 0..10 {
                throttle.wait(100_000).await;
            }
        });
        futures_util::future::join_all(three).await;
        let spent = start.elapsed();
        assert!((Duration::from_secs(3)..Duration::from_millis(3_100)).contains(&spent), "{spent:?}");
        throttle.set_rate(f64::MAX);
        throttle.wait(u64::MAX).await;
        assert!(start.elapsed() < spent + Duration::from_millis(10));
    }
}
