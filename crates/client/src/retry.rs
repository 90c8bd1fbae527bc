//! Retries while a cluster is unreachable, and polling until brokers have applied a change.

use std::time::Duration;

use tokio::time::Instant;

use crate::error::Result;

/// The time for which retriable errors, such as those of elections and restarts, are retried.
pub const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay between two attempts.
pub const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// The longest wait for a change to reach the brokers' metadata.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Retries an operation while the cluster is unreachable. Holds the time of the first consecutive failure.
#[derive(Default)]
pub struct UnreachableRetry(Option<Instant>);

/// A bounded wait for brokers to apply a change that the controller has committed.
pub struct PropagationWait {
    deadline: Instant,
}

impl UnreachableRetry {
    /// Returns the result of an attempt, or backs off and returns `None` if the caller should retry.
    pub async fn check<T>(&mut self, outcome: Result<T>) -> Result<Option<T>> {
        let since = self.0.take().unwrap_or_else(Instant::now);
        match outcome {
            Err(error) if error.is_unreachable() && since.elapsed() < RETRY_TIMEOUT => {
                self.0 = Some(since);
                tokio::time::sleep(RETRY_BACKOFF).await;
                Ok(None)
            }
            outcome => outcome.map(Some),
        }
    }
}

impl PropagationWait {
    /// Starts the wait for a change that was just committed.
    pub fn start() -> Self {
        Self { deadline: Instant::now() + PROPAGATION_TIMEOUT }
    }

    /// Sleeps before the next poll. Returns `false` once the deadline has passed.
    pub async fn next_poll(&self) -> bool {
        tokio::time::sleep(RETRY_BACKOFF).await;
        Instant::now() < self.deadline
    }
}
