//! Waits for a condition that other processes reach in the background, or for a future.

use std::fmt::{self, Display};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use anyhow::{Error, Result, anyhow};
use tokio::runtime::{Builder, Runtime};

/// The timeout and polling interval of [`eventually`]. A `Duration` converts to a wait with that timeout.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    timeout: Duration,
    interval: Duration,
    fails_fast: bool,
}

impl Wait {
    /// Returns a wait with this timeout that retries after any error, every 200 ms.
    pub const fn secs(timeout: u64) -> Self {
        Self {
            timeout: Duration::from_secs(timeout),
            interval: Duration::from_millis(200),
            fails_fast: false,
        }
    }

    /// Sets the pause between two attempts.
    pub const fn every_ms(self, interval: u64) -> Self {
        Self { interval: Duration::from_millis(interval), ..self }
    }

    /// Retries only after an error from [`require`] or [`unmet`]. Any other error is returned at once.
    pub const fn fail_fast(self) -> Self {
        Self { fails_fast: true, ..self }
    }

    /// Returns the error that ends the wait, unless the attempt is to be repeated.
    fn check(self, start: Instant, error: Error) -> Result<()> {
        if self.fails_fast && !error.is::<Unmet>() {
            return Err(error);
        }
        if start.elapsed() > self.timeout {
            // A new error, so that an enclosing wait does not mistake it for its own unmet condition.
            return Err(anyhow!("timed out after {:?}: {error:#}", self.timeout));
        }
        Ok(())
    }
}

impl From<Duration> for Wait {
    fn from(timeout: Duration) -> Self {
        Self { timeout, ..Self::secs(0) }
    }
}

/// Repeats `attempt` until it succeeds. On a timeout, reports its last error.
pub fn eventually<T>(wait: impl Into<Wait>, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let (wait, start) = (wait.into(), Instant::now());
    loop {
        match attempt() {
            Ok(value) => return Ok(value),
            Err(error) => wait.check(start, error)?,
        }
        std::thread::sleep(wait.interval);
    }
}

/// The async form of [`eventually`].
pub async fn eventually_async<T>(
    wait: impl Into<Wait>,
    mut attempt: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    let (wait, start) = (wait.into(), Instant::now());
    loop {
        match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) => wait.check(start, error)?,
        }
        tokio::time::sleep(wait.interval).await;
    }
}

/// Runs a future from synchronous code. All calls share one runtime, so a client keeps its connections between them.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
        Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime")
    });
    RUNTIME.block_on(future)
}

/// Fails with [`unmet`] unless `condition` is true.
pub fn require(condition: bool, expected: impl Display) -> Result<()> {
    if condition { Ok(()) } else { Err(unmet(expected)) }
}

/// Returns the error for a condition that does not hold yet. Every wait retries after it.
pub fn unmet(expected: impl Display) -> Error {
    Unmet(expected.to_string()).into()
}

#[derive(Debug)]
struct Unmet(String);

impl Display for Unmet {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "unmet condition: {}", self.0)
    }
}

impl std::error::Error for Unmet {}

#[cfg(test)]
mod tests {
    use anyhow::{Result, anyhow};

    use super::{Wait, block_on, eventually, eventually_async, unmet};

    const LONG: Wait = Wait::secs(600).every_ms(0);

    /// Checks both forms with attempts that are unmet, fail, and then succeed.
    fn check(wait: Wait, expected: Result<u8, &str>) {
        let attempts = || [Err(unmet("ready")), Err(anyhow!("exited")), Ok(3)].into_iter();
        let (mut first, mut second) = (attempts(), attempts());
        let blocking = eventually(wait, || first.next().expect("an attempt"));
        let awaited = block_on(eventually_async(wait, async || second.next().expect("an attempt")));
        for outcome in [blocking, awaited] {
            assert_eq!(outcome.map_err(|error| error.to_string()), expected.map_err(str::to_owned));
        }
    }

    #[test]
    fn any_error_is_retried_unless_the_wait_fails_fast() {
        check(LONG, Ok(3));
        check(LONG.fail_fast(), Err("exited"));
    }

    #[test]
    fn a_timeout_reports_the_last_error_and_ends_an_enclosing_wait() {
        let mut attempts = 0;
        let outcome = eventually(LONG.fail_fast(), || {
            eventually(std::time::Duration::from_millis(1), || -> Result<()> {
                attempts += 1;
                Err(unmet(attempts))
            })
        });
        let error = outcome.expect_err("no attempt succeeds").to_string();
        assert_eq!(error, format!("timed out after 1ms: unmet condition: {attempts}"));
    }
}
