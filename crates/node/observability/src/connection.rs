//! The state of one HTTP connection, which determines its timeout and its place in the eviction order.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::body::{Body, Bytes, Frame, SizeHint};
use locks::watch;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;

use crate::application::HttpBody;

/// The phase of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// No request has arrived yet.
    New,
    /// Between two requests of the application, or waiting for the application to accept one.
    Idle,
    /// The application is handling a request or sending its response.
    Application,
    /// A request for metrics or a health check has arrived. It is the last one of the connection.
    Monitoring,
}

impl Phase {
    /// The longest time in this phase without progress.
    fn timeout(self) -> Duration {
        Duration::from_secs(match self {
            Self::New | Self::Monitoring => 10,
            // Longer than the 60 s for which proxies reuse a connection.
            Self::Idle => 75,
            Self::Application => 120,
        })
    }
}

/// Holds the current [`Phase`]. Clones share it.
#[derive(Clone)]
pub(crate) struct Activity(watch::Sender<Phase>);

impl Activity {
    pub(crate) fn new() -> Self {
        Self(watch::Sender::new(Phase::New))
    }

    pub(crate) fn phase(&self) -> Phase {
        *self.0.borrow()
    }

    /// Sets the phase, and restarts its timeout.
    pub(crate) fn enter(&self, phase: Phase) {
        self.0.send_replace(phase);
    }

    /// Returns once the current phase has timed out.
    pub(crate) async fn timed_out(&self) {
        let mut phase = self.0.subscribe();
        loop {
            let timeout = phase.borrow_and_update().timeout();
            if tokio::time::timeout(timeout, phase.changed()).await.is_err() {
                return;
            }
        }
    }
}

/// Hides the end of the input during a monitoring request.
///
/// The end of the input cancels a request of the application. But a probe such as `printf ... | nc` closes its
/// side after the request, and still expects the response.
pub(crate) struct HalfClosable<R> {
    pub(crate) read: R,
    pub(crate) activity: Activity,
}

impl<R: AsyncRead + Unpin> AsyncRead for HalfClosable<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buffer.filled().len();
        let result = ready!(Pin::new(&mut self.read).poll_read(context, buffer));
        if buffer.filled().len() == filled && self.activity.phase() == Phase::Monitoring {
            // The response wakes the connection, which then closes.
            return Poll::Pending;
        }
        Poll::Ready(result)
    }
}

/// A response body of the application. Each frame counts as progress, and the connection is idle after the last.
pub(crate) struct TrackedBody {
    pub(crate) body: HttpBody,
    pub(crate) activity: Activity,
    pub(crate) _permit: Option<OwnedSemaphorePermit>,
}

impl Body for TrackedBody {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        self.activity.enter(Phase::Application);
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for TrackedBody {
    fn drop(&mut self) {
        self.activity.enter(Phase::Idle);
    }
}
