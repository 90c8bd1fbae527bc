//! Tracks when a connection last received bytes, to distinguish a slow response from none.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use locks::Mutex;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::Instant;

use crate::network::ReadHalf;

/// The time of the last read. Clones share it.
#[derive(Clone)]
pub(super) struct LastReadTime(Arc<Mutex<Instant>>);

struct TrackedRead {
    read: Box<dyn ReadHalf>,
    progress: LastReadTime,
}

impl LastReadTime {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    /// Wraps `read` so that its reads are recorded here.
    pub(super) fn track(&self, read: Box<dyn ReadHalf>) -> Box<dyn ReadHalf> {
        Box::new(TrackedRead { read, progress: self.clone() })
    }

    /// The rest of `timeout`, counted from the last read; `None` once it has passed.
    pub(super) fn remaining(&self, timeout: Duration) -> Option<Duration> {
        let last = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        timeout.checked_sub(last.elapsed()).filter(|left| !left.is_zero())
    }
}

impl AsyncRead for TrackedRead {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.read).poll_read(cx, buf);
        if polled.is_ready() {
            *self.progress.0.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
        }
        polled
    }
}
