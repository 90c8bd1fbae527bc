//! Handles SIGINT and SIGTERM for commands that must clean up: commit offsets, leave a group or delete a topic.
//!
//! The first signal asks the command to stop. A second one ends the process immediately.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use locks::watch;
use tokio::signal::unix::{SignalKind, signal};

use crate::failure::{CommandResult, Failure};

/// The time that work gets to stop on its own before it is canceled.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
/// The exit status that shells report for a process that SIGINT ended.
const INTERRUPTED: i32 = 130;

/// Tells whether a signal has arrived.
#[derive(Clone)]
pub struct Interrupt(watch::Receiver<bool>);

impl Interrupt {
    /// Installs the signal handlers. Their task ends with the command's runtime.
    pub fn listen() -> CommandResult<Self> {
        let listen = |kind| {
            signal(kind)
                .map_err(|error| Failure::rejected(format!("cannot install a signal handler: {error}")))
        };
        let (mut interrupt, mut terminate) =
            (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
        let (sender, receiver) = watch::channel(false);
        net::task::spawn(async move {
            loop {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
                if sender.send_replace(true) {
                    std::process::exit(INTERRUPTED);
                }
                // `timeout` signals both the process and its group, which is not a second request.
                tokio::time::sleep(GRACE_PERIOD / 4).await;
                let _ = (interrupt.recv().now_or_never(), terminate.recv().now_or_never());
            }
        });
        Ok(Self(receiver))
    }

    /// Returns an interrupt that never occurs, so that signals keep their default effect.
    pub fn never() -> Self {
        Self(watch::channel(false).1)
    }

    pub fn has_occurred(&self) -> bool {
        *self.0.borrow()
    }

    /// Runs `work`, which polls [`Self::has_occurred`]. Cancels it if it does not stop soon after a signal.
    pub async fn run(&self, work: LocalBoxFuture<'_, CommandResult>) -> CommandResult {
        let mut receiver = self.0.clone();
        let canceled = async move {
            if receiver.wait_for(|has_occurred| *has_occurred).await.is_err() {
                std::future::pending::<()>().await;
            }
            tokio::time::sleep(GRACE_PERIOD).await;
        };
        tokio::select! {
            biased;
            outcome = work => outcome,
            () = canceled => Ok(()),
        }
    }
}
