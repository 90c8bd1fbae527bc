//! The locks of all other crates: mutexes, read-write locks, and watch channels, whose borrows are read locks.
//!
//! In the product they are the types of std and tokio. Tests enable the `checked` feature, which records the order in
//! which each thread acquires them. An acquisition panics if the thread already holds the lock, or if any thread has
//! acquired the same locks in the opposite order. So a test finds a possible deadlock even if it runs on one thread.
//! `RUST_LIB_BACKTRACE=1` shows both places.
//!
//! Two read locks count too: a writer that waits between them blocks the second.

#[cfg(feature = "checked")]
mod checked;

#[cfg(not(feature = "checked"))]
pub use std::sync::{Mutex, MutexGuard, RwLock};

#[cfg(not(feature = "checked"))]
pub use tokio::sync::watch;

#[cfg(feature = "checked")]
pub use self::checked::{Guard, Mutex, MutexGuard, RwLock, watch};
