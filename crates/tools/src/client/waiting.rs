//! Waiting for a cluster: until it is back, and until its brokers show what its controller has decided.

use std::time::Duration;

use tokio::time::Instant;

use crate::failure::{Kind, Outcome};

/// How long errors that pass by themselves (elections, restarts) are waited out.
pub const PATIENCE: Duration = Duration::from_secs(30);
/// Between two tries.
pub const PAUSE: Duration = Duration::from_millis(100);
/// Nobody waits for longer until a change shows.
const SHOWS_WITHIN: Duration = Duration::from_secs(5);

/// Since when each try has failed to reach the cluster.
#[derive(Default)]
pub struct Patience(Option<Instant>);

/// A change that brokers learn of after the controller.
pub struct Showing {
    deadline: Instant,
}

impl Patience {
    /// What came of a try; `None`, after a pause, where it is worth another.
    pub async fn bear<T>(&mut self, outcome: Outcome<T>) -> Outcome<Option<T>> {
        let since = self.0.take().unwrap_or_else(Instant::now);
        match outcome {
            Err(failure) if failure.kind == Kind::Unreachable && since.elapsed() < PATIENCE => {
                self.0 = Some(since);
                tokio::time::sleep(PAUSE).await;
                Ok(None)
            }
            outcome => outcome.map(Some),
        }
    }
}

impl Showing {
    /// It was decided just now.
    pub fn begin() -> Self {
        Self { deadline: Instant::now() + SHOWS_WITHIN }
    }

    /// Pauses before the next look. False when it has taken too long.
    pub async fn waits(&self) -> bool {
        tokio::time::sleep(PAUSE).await;
        Instant::now() < self.deadline
    }
}
