//! The place of one lock in the order of all locks, which tracing-mutex maintains.
//!
//! The library cannot wrap a watch channel, and treats `try_lock` as blocking. So a lock that is held together with
//! another gets a companion in the library, which is only ever read-locked and therefore never blocks.
//!
//! The library's graph is behind one global mutex. An order stays in it as long as both locks exist, so each thread
//! remembers the pairs that it has recently added, and skips them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use tracing_mutex::stdsync::tracing::RwLock;

/// The size of a thread's cache of pairs. A simulated cluster uses a few hundred at a time.
const PAIRS_MAX: usize = 1021;

/// Never 0, and never reused.
type LockId = u64;

thread_local! {
    /// The locks that this thread holds, in the order of acquisition.
    static HELD: RefCell<Vec<LockId>> = const { RefCell::new(Vec::new()) };
    /// The outer and inner locks whose order the library has accepted.
    static ACCEPTED: [Cell<(LockId, LockId)>; PAIRS_MAX] = const { [const { Cell::new((0, 0)) }; PAIRS_MAX] };
}

#[derive(Debug, Default)]
pub(super) struct Order(OnceLock<LockId>);

/// Records that this thread holds a lock, until it is dropped.
#[derive(Debug)]
pub(super) struct Held<'a> {
    id: LockId,
    _not_send: PhantomData<MutexGuard<'a, ()>>,
}

impl Order {
    pub(super) const fn new() -> Self {
        Self(OnceLock::new())
    }

    /// Orders this lock after those that the thread holds. Panics if that closes a cycle.
    pub(super) fn hold(&self) -> Held<'_> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(1);
        let id = *self.0.get_or_init(|| NEXT_ID.fetch_add(1, Ordering::Relaxed));
        // The borrow ends before the check, because a panic hook may use locks.
        if let Some(outer) = HELD.with_borrow(|held| held.last().copied()) {
            check_pair(outer, id);
        }
        HELD.with_borrow_mut(|held| held.push(id));
        Held { id, _not_send: PhantomData }
    }

    /// Holds this lock only if that orders it after no other.
    pub(super) fn hold_if_outermost(&self) -> Option<Held<'_>> {
        HELD.with_borrow(Vec::is_empty).then(|| self.hold())
    }
}

impl Drop for Order {
    fn drop(&mut self) {
        if let Some(id) = self.0.get() {
            // Dropping a companion locks the library's graph, so the map is unlocked first.
            let companion = companions().remove(id);
            drop(companion);
        }
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        HELD.with_borrow_mut(|held| {
            let position = held.iter().rposition(|id| *id == self.id);
            held.remove(position.expect("this thread holds the lock"));
        });
    }
}

/// Adds the order to the library's graph, which panics on a cycle, unless this thread remembers it.
fn check_pair(outer: LockId, inner: LockId) {
    let index = ((outer * 631 + inner) % PAIRS_MAX as u64) as usize;
    if ACCEPTED.with(|pairs| pairs[index].get()) != (outer, inner) {
        let [first, second] = [outer, inner].map(|id| companions().entry(id).or_default().clone());
        drop((first.read(), second.read()));
        ACCEPTED.with(|pairs| pairs[index].set((outer, inner)));
    }
}

fn companions() -> MutexGuard<'static, BTreeMap<LockId, Arc<RwLock<()>>>> {
    static COMPANIONS: Mutex<BTreeMap<LockId, Arc<RwLock<()>>>> = Mutex::new(BTreeMap::new());
    COMPANIONS.lock().unwrap_or_else(PoisonError::into_inner)
}
