//! The network threads over which connections are balanced.
//!
//! A work-stealing runtime wakes a second thread for almost every event, and at most one of its threads polls
//! sockets. That serializes large fetches, and wakeups dominate a record's latency. Here each thread has its
//! own runtime, so its tasks wake no other thread.
//!
//! Under low load all connections are on the first thread, where data passes between them without a wakeup.
//! When a thread is busy and another is not, connections migrate, including their in-flight requests, and
//! they return when the load drops ([`ThreadPlacement::rebalance`]). More than 256 connections are spread from the
//! start and stay spread, because a burst from all of them ends before the next load sample.
//!
//! Replica fetchers are pinned to threads by their number, and coordinators run on the first thread.
//! Everything else, including connections to the controller, runs on the shared runtime, and the quorum has
//! its own thread.

mod balance;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use locks::Mutex;
use tokio::runtime::{Builder, Handle};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::network::{Halves, Stream};
use crate::threads::balance::{ThreadLoad, ThreadMove};

/// The minimum interval between two load samples.
const WINDOW: Duration = Duration::from_millis(20);

/// A pool of threads, each with its own runtime. The threads stop when the last clone is dropped.
#[derive(Clone, Debug, Default)]
pub struct NetworkThreads(Option<Arc<ThreadPool>>);

#[derive(Debug)]
struct ThreadPool {
    threads: Vec<Thread>,
    /// The number of the current sample window. A connection stores it, so that it is counted once per
    /// window.
    window: AtomicU64,
    /// The time of the next sample, in microseconds since `started`.
    next_sample: AtomicU64,
    /// The remaining migration, as encoded by [`ThreadMove::pack`].
    planned_move: AtomicU64,
    started: Instant,
    last_sample: Mutex<LoadSample>,
    _stop_on_drop: DropGuard,
}

#[derive(Debug)]
struct Thread {
    runtime: Handle,
    /// The number of connections on this thread, active or not.
    assigned: AtomicUsize,
    /// The number of connections that were active on it in this window.
    active: AtomicUsize,
}

#[derive(Debug)]
struct LoadSample {
    at: Instant,
    /// Each thread's total busy time at that point.
    busy: Vec<Duration>,
}

/// An assignment to one of the threads, or to the current runtime if there are none. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct ThreadPlacement {
    slot: Option<Arc<ThreadSlot>>,
    /// The last window in which the owner was active.
    window: u64,
}

/// Counts toward a thread's assigned connections until it is dropped.
#[derive(Debug)]
struct ThreadSlot {
    pool: Arc<ThreadPool>,
    thread: usize,
}

impl NetworkThreads {
    /// Returns an empty pool: tasks stay on the runtime that spawns them.
    pub fn none() -> Self {
        Self::default()
    }

    /// Starts `count` threads, at least one.
    pub fn start(count: usize) -> io::Result<Self> {
        let stop = CancellationToken::new();
        let start = |number| {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            let (handle, stop) = (runtime.handle().clone(), stop.clone());
            runtime.spawn(crate::stalls::heartbeat());
            let thread = std::thread::Builder::new().name(format!("connections-{number}"));
            thread.spawn(move || runtime.block_on(stop.cancelled()))?;
            Ok(Thread { runtime: handle, assigned: AtomicUsize::new(0), active: AtomicUsize::new(0) })
        };
        let threads = (0..count.max(1)).map(start).collect::<io::Result<Vec<_>>>()?;
        let started = Instant::now();
        let busy = vec![Duration::ZERO; threads.len()];
        Ok(Self(Some(Arc::new(ThreadPool {
            threads,
            window: AtomicU64::new(1),
            next_sample: AtomicU64::new(0),
            planned_move: AtomicU64::new(0),
            started,
            last_sample: Mutex::new(LoadSample { at: started, busy }),
            _stop_on_drop: stop.drop_guard(),
        }))))
    }

    /// Returns the number of threads.
    pub fn count(&self) -> usize {
        self.0.as_ref().map_or(0, |pool| pool.threads.len())
    }

    /// Returns the threads' total busy time and total available time since they started.
    pub fn busy(&self) -> (Duration, Duration) {
        let Some(pool) = &self.0 else { return Default::default() };
        let busy = pool.threads.iter().map(|it| it.runtime.metrics().worker_total_busy_duration(0));
        (busy.sum(), pool.started.elapsed() * pool.threads.len() as u32)
    }

    /// Places a connection that can migrate: on the first thread or, with many connections, on the one with
    /// the fewest.
    pub fn assign(&self) -> ThreadPlacement {
        let first = self.0.as_ref().map_or(0, |pool| balance::initial_thread(&pool.assigned()));
        self.pin(first)
    }

    /// Pins the `number`th task of its kind to a thread, round-robin.
    pub fn pin(&self, number: usize) -> ThreadPlacement {
        let on = self.0.clone().map(|pool| {
            let thread = number % pool.threads.len();
            ThreadSlot::acquire(pool, thread)
        });
        ThreadPlacement { slot: on, window: 0 }
    }
}

impl ThreadSlot {
    fn acquire(pool: Arc<ThreadPool>, thread: usize) -> Arc<Self> {
        pool.threads[thread].assigned.fetch_add(1, Ordering::Relaxed);
        Arc::new(Self { pool, thread })
    }
}

impl Drop for ThreadSlot {
    fn drop(&mut self) {
        self.pool.threads[self.thread].assigned.fetch_sub(1, Ordering::Relaxed);
    }
}

impl ThreadPlacement {
    /// Splits `stream` for tasks on this thread.
    pub fn split(&self, stream: Box<dyn Stream>) -> io::Result<Halves> {
        let _guard = self.runtime().map(Handle::enter);
        stream.split()
    }

    /// Returns the thread's index, or 0 if the pool is empty.
    pub fn thread(&self) -> usize {
        self.slot.as_ref().map_or(0, |slot| slot.thread)
    }

    /// The thread's runtime.
    pub(crate) fn runtime(&self) -> Option<&Handle> {
        self.slot.as_ref().map(|slot| &slot.pool.threads[slot.thread].runtime)
    }

    /// Records activity at `now`; call it for each unit of work. Returns a new placement if the owner should
    /// migrate to another thread. Costs three atomic loads when there is nothing to do.
    pub fn rebalance(&mut self, now: Instant) -> Option<Self> {
        let ThreadSlot { pool, thread: here } = self.slot.as_deref()?;
        let window = pool.window.load(Ordering::Relaxed);
        if self.window != window {
            self.window = window;
            pool.threads[*here].active.fetch_add(1, Ordering::Relaxed);
        }
        pool.sample_load(now);
        let target = pool.take_move(*here)?;
        Some(Self { slot: Some(ThreadSlot::acquire(pool.clone(), target)), window })
    }
}

impl ThreadPool {
    /// Returns the number of connections on each thread.
    fn assigned(&self) -> Vec<usize> {
        self.threads.iter().map(|thread| thread.assigned.load(Ordering::Relaxed)).collect()
    }

    /// Samples the threads' load if that is due, and plans a migration.
    fn sample_load(&self, now: Instant) {
        let passed = now.saturating_duration_since(self.started).as_micros() as u64;
        if passed < self.next_sample.load(Ordering::Relaxed) || self.threads.len() < 2 {
            return;
        }
        let Ok(mut last) = self.last_sample.try_lock() else { return };
        let elapsed = now.saturating_duration_since(last.at);
        if elapsed < WINDOW {
            return;
        }
        let mut loads = Vec::with_capacity(self.threads.len());
        for (thread, before) in self.threads.iter().zip(&mut last.busy) {
            let busy = thread.runtime.metrics().worker_total_busy_duration(0);
            let share = busy.saturating_sub(*before).as_secs_f64() / elapsed.as_secs_f64();
            loads.push(ThreadLoad { utilization: share, active: thread.active.swap(0, Ordering::Relaxed) });
            *before = busy;
        }
        last.at = now;
        self.next_sample.store(passed + WINDOW.as_micros() as u64, Ordering::Relaxed);
        self.planned_move.store(
            balance::plan_move(&loads, &self.assigned()).map_or(0, ThreadMove::pack),
            Ordering::Relaxed,
        );
        self.window.fetch_add(1, Ordering::Relaxed);
    }

    /// Claims one planned migration from thread `here`, and returns its target. The caller must then migrate.
    fn take_move(&self, here: usize) -> Option<usize> {
        let planned_move = self.planned_move.load(Ordering::Relaxed);
        let next = ThreadMove::unpack(planned_move);
        if next.count == 0 || usize::from(next.from) != here {
            return None;
        }
        let left = ThreadMove { count: next.count - 1, ..next }.pack();
        let taken = self
            .planned_move
            .compare_exchange(planned_move, left, Ordering::Relaxed, Ordering::Relaxed)
            .is_ok();
        taken.then_some(usize::from(next.to))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use tokio::sync::mpsc;
    use tokio::time::Instant;

    use super::{NetworkThreads, ThreadPlacement};
    use crate::faults::Faults;
    use crate::task::Tasks;

    /// Busy-loops on `placement`, follows migrations, and reports each thread that it runs on.
    fn work(tasks: &Tasks, mut placement: ThreadPlacement, seen: mpsc::UnboundedSender<String>) {
        let (tasks, runs_at) = (tasks.clone(), placement.clone());
        tasks.clone().spawn_at("work", &runs_at, async move {
            let here = std::thread::current().name().unwrap_or_default().to_owned();
            if seen.send(here).is_err() {
                return;
            }
            loop {
                let until = Instant::now() + Duration::from_millis(1);
                while Instant::now() < until {}
                if let Some(next) = placement.rebalance(Instant::now()) {
                    return work(&tasks, next, seen);
                }
                if seen.is_closed() {
                    return;
                }
                tokio::task::yield_now().await;
            }
        });
    }

    #[tokio::test]
    async fn two_busy_tasks_spread_and_a_single_one_stays() {
        for count in [1, 2] {
            let threads = NetworkThreads::start(2).expect("two threads");
            let (tasks, (seen, mut receiver)) = (Tasks::new(Faults::default()), mpsc::unbounded_channel());
            (0..count).for_each(|_| work(&tasks, threads.assign(), seen.clone()));
            let mut thread_names = BTreeSet::new();
            let all = async {
                while thread_names.len() < 2 {
                    let thread = receiver.recv().await.expect("a task is running");
                    thread_names.insert(thread);
                }
            };
            let timeout = Duration::from_secs(if count == 1 { 1 } else { 60 });
            let spread = tokio::time::timeout(timeout, all).await;
            assert_eq!(spread.is_ok(), count > 1, "{count} on {thread_names:?}");
            drop(receiver);
            tasks.join_all().await;
        }
    }

    #[tokio::test]
    async fn without_threads_a_task_stays_where_it_was_started() {
        let here = std::thread::current().id();
        let mut placement = NetworkThreads::none().assign();
        assert!(placement.rebalance(Instant::now()).is_none());
        let target =
            Tasks::new(Faults::default()).spawn_at("it", &placement, async { std::thread::current().id() });
        assert_eq!(target.await.expect("it does not panic"), here);
    }

    #[tokio::test]
    async fn pinned_tasks_are_assigned_round_robin() {
        let threads = NetworkThreads::start(2).expect("two threads");
        let (tasks, mut names) = (Tasks::new(Faults::default()), Vec::new());
        for number in [0, 1, 2] {
            let name = async { std::thread::current().name().map(str::to_owned) };
            names.push(tasks.spawn_at("it", &threads.pin(number), name).await.expect("no panic"));
        }
        assert!(names[0] == names[2] && names[0] != names[1], "{names:?}");
    }
}
