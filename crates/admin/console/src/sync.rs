//! Locking that ignores poisoning, so that a panic in one request does not fail all later ones.

use std::sync::PoisonError;

use locks::{Mutex, MutexGuard};

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
