//! An injectable executor for blocking disk IO.
//!
//! A node runs such work on separate threads, so that a slow disk never delays a heartbeat. A simulation has
//! one thread and runs the work inline, with a simulated disk that determines how much virtual time it takes.
//! In every mode, started work runs to completion even if the caller stops waiting.

use std::fmt;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

use crate::{os, task};

/// The pool of [`Blocking::Background`]. A thread cannot regain its priority, so it cannot be shared with other work.
static BACKGROUND: LazyLock<Runtime> = LazyLock::new(|| {
    let mut builder = Builder::new_current_thread();
    builder.thread_name("background").on_thread_start(os::lower_priority);
    builder.build().expect("a runtime without drivers needs no resources")
});

/// The executor for blocking disk IO.
#[derive(Clone)]
pub enum Blocking {
    /// Runs work on tokio's blocking threads.
    Threads,
    /// Runs work on threads that give way to all others.
    Background,
    /// Runs work inline and instantly.
    Inline,
    /// Runs work inline, with the latency of a simulated disk.
    Timed(Arc<dyn LatencyModel>),
}

/// The latency model of a simulated disk.
pub trait LatencyModel: Send + Sync + 'static {
    /// Returns the latency of the next operation.
    fn next_latency(&self) -> WorkLatency;
}

/// The latency of one operation, whose effects occur atomically partway through. A crash during the operation
/// may or may not see them, and a sync covers the writes up to some point between its call and its return.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WorkLatency {
    /// The time until the effects occur.
    pub before: Duration,
    /// The time from then until the caller is notified.
    pub after: Duration,
}

impl Blocking {
    /// Whether work runs on other threads.
    pub fn has_threads(&self) -> bool {
        matches!(self, Self::Threads | Self::Background)
    }

    /// Returns the executor for long work that no request waits for. Such work must not hold a lock that requests need.
    pub fn background(&self) -> Self {
        if self.has_threads() { Self::Background } else { self.clone() }
    }

    /// Runs `work` to completion.
    pub fn run<T, W>(&self, work: W) -> impl Future<Output = T> + Send + use<T, W>
    where
        T: Send + 'static,
        W: FnOnce() -> T + Send + 'static,
    {
        let this = self.clone();
        async move {
            let latency = match &this {
                Self::Inline => Some(WorkLatency::default()),
                Self::Threads | Self::Background => None,
                Self::Timed(time) => Some(time.next_latency()),
            };
            if latency == Some(WorkLatency::default()) {
                return work();
            }
            let (sender, receiver) = oneshot::channel();
            this.run_detached(latency, Box::new(move || drop(sender.send(work())))).await;
            receiver.await.expect("completed work has sent its result")
        }
    }

    /// Runs work that continues if the caller is canceled: on a blocking thread, or in a task with the given
    /// latency. The closure is boxed so that tokio's generic code is instantiated only once.
    async fn run_detached(&self, latency: Option<WorkLatency>, work: Box<dyn FnOnce() + Send>) {
        let running = match latency {
            None if matches!(self, Self::Background) => BACKGROUND.spawn_blocking(work),
            None => tokio::task::spawn_blocking(work),
            Some(latency) => task::spawn(async move {
                pause(latency.before).await;
                work();
                pause(latency.after).await;
            }),
        };
        match running.await {
            Ok(()) => {}
            Err(failed) => match failed.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                // The runtime is shutting down, so no caller needs the result.
                Err(_) => std::future::pending().await,
            },
        }
    }
}

impl fmt::Debug for Blocking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Threads => "Threads",
            Self::Background => "Background",
            Self::Inline => "Inline",
            Self::Timed(_) => "Timed",
        })
    }
}

async fn pause(time: Duration) {
    if !time.is_zero() {
        tokio::time::sleep(time).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};
    use std::time::Duration;

    use tokio::time::Instant;

    use super::{Blocking, LatencyModel, WorkLatency};

    /// A fixed latency, in milliseconds before and after the effect.
    struct Fixed(u64, u64);

    impl LatencyModel for Fixed {
        fn next_latency(&self) -> WorkLatency {
            WorkLatency { before: Duration::from_millis(self.0), after: Duration::from_millis(self.1) }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn timed_work_takes_effect_before_it_completes() {
        let blocking = Blocking::Timed(Arc::new(Fixed(20, 10)));
        let started = Instant::now();
        let effect = blocking.run(move || started.elapsed()).await;
        assert_eq!(effect, Duration::from_millis(20));
        assert_eq!(started.elapsed(), Duration::from_millis(30));
    }

    #[tokio::test(start_paused = true)]
    async fn timed_work_of_equal_length_ends_in_the_order_it_began() {
        let order = Arc::new(Mutex::new(Vec::new()));
        let blocking = Blocking::Timed(Arc::new(Fixed(5, 0)));
        let works = (0..20).map(|number| {
            let order = order.clone();
            blocking.run(move || order.lock().expect("the lock is not poisoned").push(number))
        });
        futures_util::future::join_all(works).await;
        assert_eq!(*order.lock().expect("the lock is not poisoned"), (0..20).collect::<Vec<_>>());
    }

    #[tokio::test(start_paused = true)]
    async fn work_completes_after_the_caller_is_canceled() {
        let done = Arc::new(Mutex::new(false));
        let blocking = Blocking::Timed(Arc::new(Fixed(50, 0)));
        let flag = done.clone();
        let work = blocking.run(move || *flag.lock().expect("the lock is not poisoned") = true);
        let result = tokio::time::timeout(Duration::from_millis(10), work).await;
        assert!(result.is_err() && !*done.lock().expect("the lock is not poisoned"));
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert!(*done.lock().expect("the lock is not poisoned"));
    }

    #[tokio::test]
    async fn only_the_threads_mode_uses_another_thread() {
        let here = std::thread::current().id();
        let timed = Blocking::Timed(Arc::new(Fixed(1, 1)));
        for (blocking, stays) in [(Blocking::Threads, false), (Blocking::Inline, true), (timed, true)] {
            let there = blocking.run(|| std::thread::current().id()).await;
            assert_eq!((there == here, !blocking.has_threads()), (stays, stays), "{blocking:?}");
        }
    }
}
