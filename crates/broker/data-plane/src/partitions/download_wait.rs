//! Reads records that may have to be downloaded first, for the broker's own readers.

use std::time::Duration;

use net::Blocking;
use tokio::time::{Instant, timeout_at};

use crate::partitions::partition::Partition;
use crate::partitions::waiters::{Waiter, WakeOn};

/// The longest wait for a download from the remote storage.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(30);

impl Partition {
    /// Repeats the blocking `read`, which returns `None` while a download is pending. Returns `None` after a timeout.
    pub async fn read_after_download<T: Send + 'static>(
        &self,
        blocking: &Blocking,
        read: impl FnOnce() -> Option<T> + Clone + Send + 'static,
    ) -> Option<T> {
        let deadline = Instant::now() + DOWNLOAD_TIMEOUT;
        loop {
            let waiter = Waiter::new();
            self.waiters.register(&waiter, WakeOn::Commits);
            if let Some(result) = blocking.run(read.clone()).await {
                return Some(result);
            }
            timeout_at(deadline, waiter.progress()).await.ok()?;
        }
    }
}
