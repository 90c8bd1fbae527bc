//! The place of one lock in the order of all locks, which tracing-mutex maintains.
//!
//! The library cannot wrap a watch channel, and treats `try_lock` as blocking. So each lock has a companion in the
//! library, which is only ever read-locked and therefore never blocks.
//!
//! The library's graph is behind one global mutex. An order stays in it as long as both locks exist, so each thread
//! remembers the pairs that it has recently added, and skips them.

use std::cell::{Cell, RefCell};
use std::marker::PhantomData;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard, OnceLock};

use tracing_mutex::stdsync::tracing::RwLock;

/// The size of a thread's cache of pairs. A simulated cluster uses a few hundred at a time.
const PAIRS_MAX: usize = 1021;

thread_local! {
    /// The locks that this thread holds, in the order of acquisition.
    static HELD: RefCell<Vec<Arc<Companion>>> = const { RefCell::new(Vec::new()) };
    /// The IDs of outer and inner locks whose order the library has accepted.
    static ACCEPTED: [Cell<(u64, u64)>; PAIRS_MAX] = const { [const { Cell::new((0, 0)) }; PAIRS_MAX] };
}

#[derive(Debug, Default)]
pub(super) struct Order(OnceLock<Arc<Companion>>);

/// Records that this thread holds a lock, until it is dropped.
#[derive(Debug)]
pub(super) struct Held<'a> {
    id: u64,
    _not_send: PhantomData<MutexGuard<'a, ()>>,
}

#[derive(Debug)]
struct Companion {
    /// Never 0, and never reused.
    id: u64,
    lock: RwLock<()>,
}

impl Order {
    pub(super) const fn new() -> Self {
        Self(OnceLock::new())
    }

    /// Orders this lock after those that the thread holds. Panics if that closes a cycle.
    pub(super) fn hold(&self) -> Held<'_> {
        let inner = self.0.get_or_init(Companion::new);
        // The borrow ends before the check, because a panic hook may use locks.
        let unchecked = HELD.with_borrow(|held| held.last().filter(|outer| !outer.precedes(inner)).cloned());
        if let Some(outer) = unchecked {
            outer.order_before(inner);
        }
        HELD.with_borrow_mut(|held| held.push(inner.clone()));
        Held { id: inner.id, _not_send: PhantomData }
    }

    /// Holds this lock only if that orders it after no other.
    pub(super) fn hold_if_outermost(&self) -> Option<Held<'_>> {
        HELD.with_borrow(Vec::is_empty).then(|| self.hold())
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        HELD.with_borrow_mut(|held| {
            let position = held.iter().rposition(|it| it.id == self.id);
            held.remove(position.expect("this thread holds the lock"));
        });
    }
}

impl Companion {
    fn new() -> Arc<Self> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(1);
        Arc::new(Self { id: NEXT_ID.fetch_add(1, Ordering::Relaxed), lock: RwLock::new(()) })
    }

    /// Whether this thread remembers that the library has accepted this order.
    fn precedes(&self, inner: &Self) -> bool {
        ACCEPTED.with(|pairs| pairs[self.cache_index(inner)].get() == (self.id, inner.id))
    }

    /// Adds the order to the library's graph, which panics on a cycle.
    fn order_before(&self, inner: &Self) {
        drop((self.lock.read(), inner.lock.read()));
        ACCEPTED.with(|pairs| pairs[self.cache_index(inner)].set((self.id, inner.id)));
    }

    fn cache_index(&self, inner: &Self) -> usize {
        ((self.id * 631 + inner.id) % PAIRS_MAX as u64) as usize
    }
}
