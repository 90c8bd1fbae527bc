//! A combining lock: threads queue their work instead of blocking, and the thread that holds the lock runs
//! it.

use std::collections::VecDeque;
use std::sync::atomic::{Ordering, fence};
use std::sync::{PoisonError, TryLockError};

use locks::{Mutex, MutexGuard};

/// Maximum number of queued items that one thread runs in a row, so that it can return to its own work.
const DRAIN_MAX: usize = 64;

/// State, and a FIFO queue of work to apply to it.
pub struct CombiningLock<S, W> {
    state: Mutex<S>,
    queue: Mutex<VecDeque<W>>,
}

impl<S, W> CombiningLock<S, W> {
    /// Creates a lock with an empty queue.
    pub fn new(state: S) -> Self {
        Self { state: Mutex::new(state), queue: Mutex::default() }
    }

    /// Queues work. The caller must then call [`CombiningLock::drain`].
    pub fn push(&self, work: W) {
        self.queue().push_back(work);
    }

    /// Blocks until the state is free. The caller must call [`CombiningLock::drain`] after releasing it,
    /// because other threads may have queued work without waiting.
    pub fn lock(&self) -> MutexGuard<'_, S> {
        // Ignore poisoning: the panic was already logged, and an operation is applied or rolled back as a
        // whole.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs the queued work, unless another thread holds the lock and will do so. Returns `false` if it
    /// stopped at the limit and work may remain.
    pub fn drain(&self, mut run: impl FnMut(&mut S, W)) -> bool {
        for _ in 0..DRAIN_MAX {
            // A thread that queued work checks the lock, and a thread that released the lock checks the
            // queue. Without the fence, both could read stale values and leave the work in the queue.
            fence(Ordering::SeqCst);
            if self.queue().is_empty() {
                return true;
            }
            let mut state = match self.state.try_lock() {
                Ok(state) => state,
                Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
                Err(TryLockError::WouldBlock) => return true,
            };
            let next = self.queue().pop_front();
            if let Some(work) = next {
                run(&mut state, work);
            }
        }
        false
    }

    fn queue(&self) -> MutexGuard<'_, VecDeque<W>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::{CombiningLock, DRAIN_MAX};

    #[test]
    fn all_work_runs_in_per_thread_order() {
        const THREADS: usize = 4;
        const ITEMS_PER_THREAD: usize = 20_000;
        let lock: CombiningLock<Vec<Vec<usize>>, (usize, usize)> =
            CombiningLock::new(vec![Vec::new(); THREADS]);
        let drain = || while !lock.drain(|done, (thread, number)| done[thread].push(number)) {};
        std::thread::scope(|scope| {
            for thread in 0..THREADS {
                let (lock, drain) = (&lock, &drain);
                scope.spawn(move || {
                    for number in 0..ITEMS_PER_THREAD {
                        lock.push((thread, number));
                        drain();
                    }
                });
            }
        });
        assert!(lock.lock().iter().all(|done| done.iter().copied().eq(0..ITEMS_PER_THREAD)));
    }

    #[test]
    fn drain_stops_at_the_limit() {
        let lock = CombiningLock::new(0);
        (0..=DRAIN_MAX).for_each(|_| lock.push(()));
        assert!(!lock.drain(|done, ()| *done += 1));
        assert_eq!(*lock.lock(), DRAIN_MAX);
        assert!(lock.drain(|done, ()| *done += 1));
        assert_eq!(*lock.lock(), DRAIN_MAX + 1);
    }
}
