//! The place of one lock in the order of all locks, which tracing-mutex maintains.
//!
//! The library cannot wrap a watch channel, and treats `try_lock` as blocking. So each lock has a companion in the
//! library, which is only ever read-locked and therefore never blocks.

use std::cell::Cell;
use std::fmt;
use std::sync::PoisonError;

use tracing_mutex::stdsync::tracing::{RwLock, RwLockReadGuard};

thread_local! {
    /// The number of locks that this thread holds.
    static HELD: Cell<usize> = const { Cell::new(0) };
}

#[derive(Debug, Default)]
pub(super) struct Order(RwLock<()>);

/// Records that this thread holds a lock, until it is dropped.
pub(super) struct Held<'a> {
    _companion: RwLockReadGuard<'a, ()>,
}

impl Order {
    pub(super) const fn new() -> Self {
        Self(RwLock::new(()))
    }

    /// Orders this lock after those that the thread holds. Panics if that closes a cycle.
    pub(super) fn hold(&self) -> Held<'_> {
        let companion = self.0.read().unwrap_or_else(PoisonError::into_inner);
        HELD.set(HELD.get() + 1);
        Held { _companion: companion }
    }

    /// Holds this lock only if that orders it after no other.
    pub(super) fn hold_if_outermost(&self) -> Option<Held<'_>> {
        (HELD.get() == 0).then(|| self.hold())
    }
}

impl fmt::Debug for Held<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Held")
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        HELD.set(HELD.get() - 1);
    }
}
