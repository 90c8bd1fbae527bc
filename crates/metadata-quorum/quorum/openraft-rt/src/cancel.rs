//! Cancellable futures.

use std::marker::PhantomData;
use std::pin::pin;

use futures_util::future::{Either, select};
use tokio::sync::oneshot;

/// Cancels a future when [`CancelHandle::cancel`] is called or the handle is dropped.
#[derive(Debug)]
pub struct CancelHandle<R> {
    sender: Option<oneshot::Sender<()>>,
    runtime: PhantomData<fn() -> R>,
}

impl<R> CancelHandle<R> {
    /// Returns a handle and the signal that completes on cancellation.
    pub(crate) fn new() -> (Self, oneshot::Receiver<()>) {
        let (sender, signal) = oneshot::channel();
        (Self { sender: Some(sender), runtime: PhantomData }, signal)
    }

    /// Cancels the future. Further calls have no effect.
    pub fn cancel(&mut self) {
        drop(self.sender.take());
    }
}

/// Runs `work` until `signal` completes. The signal wins if both are ready.
pub(crate) async fn run_until<F: Future>(work: F, signal: impl Future) -> Option<F::Output> {
    match select(pin!(signal), pin!(work)).await {
        Either::Left(_) => None,
        Either::Right((output, _)) => Some(output),
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::{CancelHandle, run_until};

    #[test]
    fn work_completes_while_the_handle_lives() {
        let (_handle, signal) = CancelHandle::<()>::new();
        assert_eq!(run_until(async { 7 }, signal).now_or_never(), Some(Some(7)));
    }

    #[test]
    fn cancellation_wins_over_ready_work() {
        let (mut handle, signal) = CancelHandle::<()>::new();
        handle.cancel();
        assert_eq!(run_until(async { 7 }, signal).now_or_never(), Some(None));
    }

    #[test]
    fn dropping_the_handle_cancels_pending_work() {
        let (handle, signal) = CancelHandle::<()>::new();
        let mut future = pin!(run_until(pending::<()>(), signal));
        assert_eq!(future.as_mut().now_or_never(), None);
        drop(handle);
        assert_eq!(future.now_or_never(), Some(None));
    }
}
