//! Finds the threads of this process that make no progress, for example because of a deadlock.
//!
//! Each thread counts its entries into and exits from the polls of a node's tasks, so the count is odd inside a poll. Each
//! runtime also has a [`heartbeat`], whose count is always odd. An odd count that stays the same is a stall.
//!
//! Two other causes look alike, and a restart helps with neither:
//! - A paused machine or process also pauses the [`StallMonitor`], which counts its own checks instead of time.
//! - While any file system call is slow, a stalled thread may be in that call or waiting for its locks.

use std::cell::Cell;
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;

use locks::{Mutex, MutexGuard};

/// The interval of checks and of heartbeats.
const INTERVAL: Duration = Duration::from_secs(1);
/// A file system call that takes this long is slow.
const SLOW_CALL: Duration = Duration::from_millis(100);
/// The checks without progress after which a thread is stalled. Far longer than any legitimate poll, and short enough for
/// a stalled node to exit within the 30 s that Kubernetes allows by default.
const CHECKS_MAX: u32 = 20;

/// The counters that the monitor has not seen yet.
static REGISTERED: Mutex<Vec<Weak<Counter>>> = Mutex::new(Vec::new());

thread_local! {
    static POLLS: Arc<Counter> = Counter::register(0, "");
    /// A copy of the component in `POLLS`, which saves locking it in most polls.
    static COMPONENT: Cell<&'static str> = const { Cell::new("") };
}

/// The progress of one thread or heartbeat, which is its only writer.
struct Counter {
    thread: String,
    count: AtomicU64,
    /// The component that was polled last, or empty for a heartbeat.
    component: Mutex<&'static str>,
}

/// A thread that has made no progress for [`CHECKS_MAX`] checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stall {
    thread: String,
    component: &'static str,
    /// Whether a slow disk explains it.
    pub waits_for_disk: bool,
}

/// Checks the progress of all threads. A process has at most one.
#[derive(Default)]
pub struct StallMonitor(Vec<Observation>);

struct Observation {
    counter: Weak<Counter>,
    count: u64,
    /// The checks since `count` changed, and those of them without a slow disk.
    checks: u32,
    unexplained_checks: u32,
}

/// Runs `work`, and attributes a poll that does not return to `component`.
pub async fn monitored<F: Future>(component: &'static str, work: F) -> F::Output {
    struct Polling<'a>(&'a Counter);
    impl Drop for Polling<'_> {
        fn drop(&mut self) {
            self.0.add(1);
        }
    }
    let mut work = pin!(work);
    poll_fn(|context| {
        POLLS.with(|polls| {
            if !std::ptr::eq(COMPONENT.replace(component), component) {
                *lock(&polls.component) = component;
            }
            polls.add(1);
            let _polling = Polling(polls);
            work.as_mut().poll(context)
        })
    })
    .await
}

/// Returns the component that this thread polled last.
pub(crate) fn last_component() -> &'static str {
    COMPONENT.get()
}

/// Shows that the current runtime runs its tasks, until the future is dropped.
pub async fn heartbeat() {
    let beats = Counter::register(1, "");
    loop {
        tokio::time::sleep(INTERVAL).await;
        beats.add(2);
    }
}

impl Counter {
    fn register(count: u64, component: &'static str) -> Arc<Self> {
        let thread = std::thread::current().name().unwrap_or("unnamed").to_owned();
        let counter = Arc::new(Self { thread, count: count.into(), component: Mutex::new(component) });
        let mut registered = lock(&REGISTERED);
        registered.retain(|counter| counter.strong_count() > 0);
        registered.push(Arc::downgrade(&counter));
        counter
    }

    fn add(&self, steps: u64) {
        self.count.store(self.count.load(Ordering::Relaxed) + steps, Ordering::Relaxed);
    }
}

impl StallMonitor {
    /// Waits for the next check, and returns the stalled threads. It must run on a thread that does nothing else.
    pub async fn next(&mut self) -> Vec<Stall> {
        tokio::time::sleep(INTERVAL - SLOW_CALL).await;
        disk::mark_calls();
        tokio::time::sleep(SLOW_CALL).await;
        self.0.extend(lock(&REGISTERED).drain(..).map(Observation::new));
        self.check(disk::has_marked_calls())
    }

    fn check(&mut self, is_disk_slow: bool) -> Vec<Stall> {
        self.0.retain(|observation| observation.counter.strong_count() > 0);
        let mut stalls: Vec<Stall> = self.0.iter_mut().filter_map(|it| it.check(is_disk_slow)).collect();
        // A heartbeat adds nothing if the component that blocks its thread is known.
        stalls.sort_by(|a, b| (&a.thread, b.component).cmp(&(&b.thread, a.component)));
        stalls.dedup_by(|later, first| later.thread == first.thread && later.component.is_empty());
        stalls
    }
}

impl Observation {
    fn new(counter: Weak<Counter>) -> Self {
        Self { counter, count: 0, checks: 0, unexplained_checks: 0 }
    }

    fn check(&mut self, is_disk_slow: bool) -> Option<Stall> {
        let counter = self.counter.upgrade()?;
        let count = counter.count.load(Ordering::Relaxed);
        if count != self.count || count.is_multiple_of(2) {
            (self.count, self.checks, self.unexplained_checks) = (count, 0, 0);
            return None;
        }
        self.checks += 1;
        self.unexplained_checks += u32::from(!is_disk_slow);
        (self.checks >= CHECKS_MAX).then(|| Stall {
            thread: counter.thread.clone(),
            component: *lock(&counter.component),
            waits_for_disk: self.unexplained_checks < CHECKS_MAX,
        })
    }
}

impl fmt::Display for Stall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "thread {} has made no progress for {} s", self.thread, (INTERVAL * CHECKS_MAX).as_secs())?;
        match self.component {
            "" => Ok(()),
            component => write!(f, " while running {component}"),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::FutureExt;

    use super::{CHECKS_MAX, Counter, Observation, POLLS, StallMonitor, monitored};

    fn monitor_of(counters: &[&Arc<Counter>]) -> StallMonitor {
        StallMonitor(counters.iter().map(|counter| Observation::new(Arc::downgrade(counter))).collect())
    }

    /// Runs `checks` checks, and describes the stalls of the last one, without the thread's name.
    fn check(monitor: &mut StallMonitor, checks: u32, is_disk_slow: bool) -> Vec<(&'static str, bool)> {
        let stalls = (0..checks).map(|_| monitor.check(is_disk_slow)).fold(Vec::new(), |_, last| last);
        stalls.iter().map(|stall| (stall.component, stall.waits_for_disk)).collect()
    }

    #[test]
    fn a_poll_that_does_not_return_is_a_stall_of_its_component_and_an_idle_thread_is_none() {
        let mut monitor = monitor_of(&[&POLLS.with(Arc::clone)]);
        monitored("the first", async {}).now_or_never();
        assert_eq!(check(&mut monitor, 2 * CHECKS_MAX, false), []);
        let blocked = monitored("the controller", async {
            assert_eq!(check(&mut monitor, CHECKS_MAX, false), []);
            check(&mut monitor, 1, false)
        });
        assert_eq!(blocked.now_or_never(), Some(vec![("the controller", false)]));
        assert_eq!(check(&mut monitor, 1, false), []);
    }

    #[test]
    fn a_slow_disk_explains_a_stall_only_while_it_is_slow() {
        let beats = Counter::register(1, "");
        let mut monitor = monitor_of(&[&beats]);
        assert_eq!(check(&mut monitor, 10 * CHECKS_MAX, true), [("", true)]);
        assert_eq!(check(&mut monitor, CHECKS_MAX - 1, false), [("", true)]);
        assert_eq!(check(&mut monitor, 1, false), [("", false)]);
        beats.add(2);
        assert_eq!(check(&mut monitor, 1, false), []);
    }

    #[test]
    fn a_thread_is_reported_once_and_only_while_it_exists() {
        let (beats, polls) = (Counter::register(1, ""), Counter::register(1, "a connection"));
        let mut monitor = monitor_of(&[&beats, &polls]);
        assert_eq!(check(&mut monitor, CHECKS_MAX + 1, false), [("a connection", false)]);
        drop((beats, polls));
        assert_eq!(check(&mut monitor, 1, false), []);
    }
}
