//! Runs a quorum or an observer on a dedicated thread and runtime, so that nothing delays heartbeats.

use openraft::base::BoxFuture;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::errors::OpenError;

/// Runs `opening` on a new thread called `name`, which lives until the opened value has stopped.
pub(crate) async fn open<T: Send + 'static>(
    name: &str,
    opening: BoxFuture<'static, Result<T, OpenError>>,
    stopped: fn(&T) -> CancellationToken,
) -> Result<T, OpenError> {
    let (opened, receiver) = oneshot::channel();
    let thread = std::thread::Builder::new().name(name.to_owned());
    let spawned = thread.spawn(move || run(opening, stopped, opened));
    spawned.map_err(|error| OpenError::Thread(error.to_string()))?;
    receiver.await.unwrap_or_else(|_| Err(OpenError::Thread("the thread ended during startup".to_owned())))
}

fn run<T>(
    opening: BoxFuture<'static, Result<T, OpenError>>,
    stopped: fn(&T) -> CancellationToken,
    opened: oneshot::Sender<Result<T, OpenError>>,
) {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return drop(opened.send(Err(OpenError::Thread(error.to_string())))),
    };
    runtime.spawn(net::stalls::heartbeat());
    let local = tokio::task::LocalSet::new();
    runtime.block_on(local.run_until(async move {
        let outcome = opening.await;
        let stopped = outcome.as_ref().ok().map(stopped);
        drop(opened.send(outcome));
        if let Some(stopped) = stopped {
            stopped.cancelled().await;
        }
    }));
}
