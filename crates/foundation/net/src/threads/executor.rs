//! Runs the tasks of one network thread in a way that lets another thread take over.
//!
//! A task can block at any time: an append waits for the kernel to write back dirty pages, a page was evicted just
//! before it is sent, or a lock is held by a thread that waits for the disk. A tokio runtime would then serve no other
//! task and no socket. So the tasks are in a queue of their own here, and a thread enters the runtime only between
//! polls, to wait for sockets and timers. During a poll it holds nothing that a replacement needs.
//!
//! Invariant: one thread at a time takes tasks from the queue. A replaced thread finishes its poll and ends.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use async_task::{Runnable, ScheduleInfo, WithInfo};
use locks::{Mutex, MutexGuard};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

/// The longest time for which tasks run before sockets and timers are checked again.
const EVENT_INTERVAL: Duration = Duration::from_micros(500);

thread_local! {
    static CURRENT: RefCell<Option<Arc<Executor>>> = const { RefCell::new(None) };
}

/// The tasks of one network thread.
#[derive(Debug)]
pub(crate) struct Executor {
    runtime: Handle,
    queue: Mutex<RunQueue>,
    /// Counts the starts and ends of polls, so it is odd during a poll.
    polls: AtomicU64,
    /// The time not spent waiting for events, in nanoseconds.
    busy: AtomicU64,
}

#[derive(Debug, Default)]
struct RunQueue {
    ready: VecDeque<Runnable>,
    /// The tasks that have yielded. They run when no other task is ready, or after the next check for events.
    yielded: VecDeque<Runnable>,
    /// Wakes the thread while it waits for events.
    waiting: Option<Waker>,
    is_stopped: bool,
}

/// Owns an executor's runtime. Dropping it cancels the tasks, so it must not be dropped by one.
pub(super) struct Driver {
    executor: Arc<Executor>,
    runtime: Option<Runtime>,
}

impl Executor {
    /// Returns the executor whose tasks this thread runs.
    pub(crate) fn current() -> Option<Arc<Self>> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Spawns a task. As with tokio, the handle can abort it, and reports its panic.
    pub(crate) fn spawn<F>(self: &Arc<Self>, future: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        let this = self.clone();
        let schedule = WithInfo(move |task, info| this.schedule(task, info));
        let (runnable, task) = async_task::Builder::new().propagate_panic(true).spawn(|()| future, schedule);
        runnable.schedule();
        self.runtime.spawn(task)
    }

    /// Returns the runtime with which the tasks register their sockets and timers.
    pub(super) fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Returns the total time not spent waiting for events.
    pub(super) fn busy(&self) -> Duration {
        Duration::from_nanos(self.busy.load(Ordering::Relaxed))
    }

    /// Returns the number of starts and ends of polls.
    pub(super) fn polls(&self) -> u64 {
        self.polls.load(Ordering::Relaxed)
    }

    /// Ends the poll that made the count `polls`. The thread that succeeds runs the next tasks.
    pub(super) fn end_poll(&self, polls: u64) -> bool {
        assert!(!polls.is_multiple_of(2), "no poll is in progress at an even count");
        self.polls.compare_exchange(polls, polls + 1, Ordering::AcqRel, Ordering::Relaxed).is_ok()
    }

    /// Makes the thread end after its current poll.
    pub(super) fn stop(&self) {
        self.update(|queue| queue.is_stopped = true);
    }

    fn schedule(&self, task: Runnable, info: ScheduleInfo) {
        self.update(|queue| match info.woken_while_running {
            true => queue.yielded.push_back(task),
            false => queue.ready.push_back(task),
        });
    }

    fn update(&self, change: impl FnOnce(&mut RunQueue)) {
        let mut queue = self.lock();
        change(&mut queue);
        let waiting = queue.waiting.take();
        drop(queue);
        waiting.into_iter().for_each(Waker::wake);
    }

    fn next_task(&self) -> Option<Runnable> {
        let mut queue = self.lock();
        queue.ready.pop_front().or_else(|| queue.yielded.pop_front())
    }

    /// Checks for events, and waits for one if no task is ready. Returns the time at which the wait ended, if there was one.
    async fn wait_for_events(&self) -> Option<Instant> {
        if !self.lock().is_idle() {
            tokio::task::yield_now().await;
            return None;
        }
        poll_fn(|context| {
            let mut queue = self.lock();
            queue.waiting = queue.is_idle().then(|| context.waker().clone());
            if queue.is_idle() { Poll::Pending } else { Poll::Ready(Some(Instant::now())) }
        })
        .await
    }

    fn lock(&self) -> MutexGuard<'_, RunQueue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RunQueue {
    fn is_idle(&self) -> bool {
        self.ready.is_empty() && self.yielded.is_empty() && !self.is_stopped
    }
}

impl Driver {
    pub(super) fn new() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (queue, polls, busy) = Default::default();
        let executor = Arc::new(Executor { runtime: runtime.handle().clone(), queue, polls, busy });
        Ok(Self { executor, runtime: Some(runtime) })
    }

    pub(super) fn executor(&self) -> &Arc<Executor> {
        &self.executor
    }

    /// Runs tasks on this thread until the executor stops, or another thread takes over.
    pub(super) fn run(&self) {
        let (executor, runtime) = (&self.executor, self.runtime.as_ref().expect("it is taken only on drop"));
        CURRENT.set(Some(executor.clone()));
        let mut now = Instant::now();
        loop {
            let started = runtime.block_on(executor.wait_for_events()).unwrap_or(now);
            {
                let queue = &mut *executor.lock();
                if queue.is_stopped {
                    return;
                }
                queue.ready.extend(queue.yielded.drain(..));
            }
            while let Some(task) = executor.next_task() {
                let polls = executor.polls.fetch_add(1, Ordering::AcqRel) + 1;
                // This gives the poll tokio's context and cooperative budget, and leaves the runtime free.
                executor.runtime.block_on(async { task.run() });
                if !executor.end_poll(polls) {
                    return;
                }
                now = Instant::now();
                if now.duration_since(started) >= EVENT_INTERVAL {
                    break;
                }
            }
            executor.busy.fetch_add(now.duration_since(started).as_nanos() as u64, Ordering::Relaxed);
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // The runtime holds the handles of all tasks. Dropping a handle schedules its task once more, to be dropped.
        drop(self.runtime.take());
        let _context = self.executor.runtime.enter();
        while self.executor.next_task().is_some() {}
    }
}
