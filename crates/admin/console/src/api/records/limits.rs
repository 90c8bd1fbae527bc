//! Limits the concurrent scans of each user and of the node, and their share of the node's CPU.
//!
//! Searches take turns on one blocking thread, and rest at least as long as they have worked. Work is measured in
//! elapsed time, so on a busy machine they rest longer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use locks::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::error::{ApiError, ApiResult};
use crate::sync::lock;

/// The rate at which all paced scans together may read.
const BYTES_PER_SECOND: f64 = (128 << 20) as f64;
/// Shorter rests add up until they are worth a timer.
const REST_MIN: Duration = Duration::from_millis(5);
/// The time for which a request waits for a slot, which a canceled request may be about to release.
const SLOT_WAIT: Duration = Duration::from_secs(1);
const SLOT_POLL_INTERVAL: Duration = Duration::from_millis(25);

/// The kinds of work that are limited separately, so that searches never block browsing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Work {
    Browse,
    Search,
    Live,
}

/// The limits of one node.
pub(super) struct Limits {
    running: Mutex<BTreeMap<(Work, String), usize>>,
    /// The threads for decompressing and matching, which also bounds the memory for that.
    paced_thread: Arc<Semaphore>,
    unpaced_thread: Arc<Semaphore>,
    rest_until: Mutex<Instant>,
}

/// Counts as one running request until it is dropped.
pub(super) struct Slot {
    limits: Arc<Limits>,
    key: (Work, String),
}

impl Work {
    /// Returns the limit per user, the limit per node, and the plural noun. The streams of one user leave one of a
    /// browser's six connections for other requests.
    fn limits(self) -> (usize, usize, &'static str) {
        match self {
            Self::Browse => (4, 8, "requests for records"),
            Self::Search => (2, 4, "searches or exports"),
            Self::Live => (3, 12, "live views"),
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            running: Mutex::default(),
            paced_thread: Arc::new(Semaphore::new(1)),
            unpaced_thread: Arc::new(Semaphore::new(1)),
            rest_until: Mutex::new(Instant::now()),
        }
    }
}

impl Limits {
    pub async fn acquire(self: &Arc<Self>, work: Work, user: String) -> ApiResult<Slot> {
        let (key, deadline) = ((work, user), Instant::now() + SLOT_WAIT);
        loop {
            match self.try_acquire(&key) {
                Ok(()) => return Ok(Slot { limits: self.clone(), key }),
                Err(message) if Instant::now() >= deadline => {
                    return Err(ApiError::too_many_requests(message));
                }
                Err(_) => tokio::time::sleep(SLOT_POLL_INTERVAL).await,
            }
        }
    }

    fn try_acquire(&self, key: &(Work, String)) -> Result<(), String> {
        let (user_max, node_max, noun) = key.0.limits();
        let mut running = lock(&self.running);
        if running.get(key).is_some_and(|count| *count >= user_max) {
            return Err(format!(
                "this user already runs {user_max} {noun} on this node; stop one, or wait for it to end"
            ));
        }
        let total: usize =
            running.iter().filter(|((work, _), _)| *work == key.0).map(|(_, count)| count).sum();
        if total >= node_max {
            return Err(format!(
                "this node already runs {node_max} {noun}; retry later, or use the console of another node"
            ));
        }
        *running.entry(key.clone()).or_default() += 1;
        Ok(())
    }

    /// Runs `work` on a blocking thread. It processes `bytes`, and should return early once its argument returns true.
    pub async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        is_paced: bool,
        bytes: usize,
        work: impl FnOnce(&dyn Fn() -> bool) -> T + Send + 'static,
    ) -> ApiResult<T> {
        let thread = if is_paced { &self.paced_thread } else { &self.unpaced_thread };
        let permit = thread.clone().acquire_owned().await.expect("the semaphore is never closed");
        let rest_until = *lock(&self.rest_until);
        if is_paced && rest_until > Instant::now() + REST_MIN {
            tokio::time::sleep_until(rest_until).await;
        }
        // A canceled request drops `waiting`, which stops the work.
        let waiting = Arc::new(());
        let (limits, waiters) = (self.clone(), Arc::downgrade(&waiting));
        let task = tokio::task::spawn_blocking(move || {
            let started = Instant::now();
            let result = work(&|| waiters.strong_count() == 0);
            if is_paced {
                let cost =
                    (started.elapsed() * 2).max(Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND));
                *lock(&limits.rest_until) = rest_until.max(started) + cost;
            }
            drop(permit);
            result
        });
        task.await.map_err(|error| ApiError::internal(format!("cannot read the records: {error}")))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut running = lock(&self.limits.running);
        *running.get_mut(&self.key).expect("a slot is counted") -= 1;
        running.retain(|_, count| *count > 0);
    }
}
