//! Watches a running node from the main thread, which shares no runtime with it and takes none of its locks.
//!
//! So stalled threads are reported and signals take effect even if all of the node's threads are blocked. The first
//! SIGTERM or SIGINT starts a graceful shutdown, and a second one exits immediately. A graceful shutdown is abandoned
//! if a thread is stalled, because it would never end. Exiting as if killed loses nothing: the next start recovers the logs.
//! SIGHUP starts a graceful shutdown too, as in Kafka, but is never the second signal: a closing terminal can send two.

use std::io;

use locks::watch;
use net::stalls::{Stall, StallMonitor};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tools::failure::{CommandResult, Failure};

/// The signals and the stalls of this process.
pub struct Supervisor {
    terminate: Signal,
    interrupt: Signal,
    hangup: Option<Signal>,
    /// Canceled by the first signal, or by the node when it fails.
    pub stop: CancellationToken,
    /// Describes the stalls that no slow disk explains, for `/livez`.
    pub stalled: watch::Sender<Option<String>>,
    reported: Vec<Stall>,
}

impl Supervisor {
    /// Installs the signal handlers in the current runtime.
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: (!crate::os::is_hangup_ignored()).then(|| signal(SignalKind::hangup())).transpose()?,
            stop: CancellationToken::new(),
            stalled: watch::Sender::new(None),
            reported: Vec::new(),
        })
    }

    /// Returns the outcome of `node`, or earlier if the process must exit without it.
    pub async fn run(mut self, mut node: JoinHandle<CommandResult>) -> CommandResult {
        let (mut monitor, mut had_signal) = (StallMonitor::default(), false);
        loop {
            let is_signal = tokio::select! {
                outcome = &mut node => return outcome.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic())),
                _ = self.terminate.recv() => true,
                _ = self.interrupt.recv() => true,
                Some(()) = async { self.hangup.as_mut()?.recv().await } => {
                    self.stop.cancel();
                    false
                }
                stalls = monitor.next() => {
                    self.report(stalls);
                    false
                }
            };
            if is_signal {
                if std::mem::replace(&mut had_signal, true) {
                    return Ok(());
                }
                self.stop.cancel();
            }
            let stalled = self.stalled.borrow().clone();
            if let Some(stalled) = stalled.filter(|_| self.stop.is_cancelled()) {
                return Err(Failure::rejected(format!(
                    "cannot shut down gracefully: {stalled}; the logs will be recovered at the next start"
                )));
            }
        }
    }

    fn report(&mut self, stalls: Vec<Stall>) {
        if stalls == self.reported {
            return;
        }
        let unexplained: Vec<String> =
            stalls.iter().filter(|it| !it.waits_for_disk).map(Stall::to_string).collect();
        self.stalled.send_replace((!unexplained.is_empty()).then(|| unexplained.join("; ")));
        for stall in stalls.iter().filter(|stall| !self.reported.contains(stall)) {
            if stall.waits_for_disk {
                tracing::warn!(
                    "{stall}, and a disk is not responding; check the disks, because a restart will not help"
                );
            } else {
                tracing::error!("{stall}; restart the node, and report this as a bug");
            }
        }
        if stalls.is_empty() {
            tracing::info!("all threads make progress again");
        }
        self.reported = stalls;
    }
}
