//! Counts the file system calls in progress, so that a thread that waits for a slow disk is not taken for a deadlock.
//!
//! Calls are counted in two generations. [`mark_calls`] closes the current one, and whatever is still counted in it
//! later has been running since then. A call thus costs two atomic operations and no reading of the clock.

use std::sync::atomic::{AtomicUsize, Ordering};

static CURRENT: AtomicUsize = AtomicUsize::new(0);
static RUNNING: [AtomicUsize; 2] = [const { AtomicUsize::new(0) }; 2];

/// Marks the calls of this process that are in progress. If earlier marked calls still run, the mark stays on them.
pub fn mark_calls() {
    if !has_marked_calls() {
        CURRENT.fetch_xor(1, Ordering::Relaxed);
    }
}

/// Whether a call that [`mark_calls`] has marked is still in progress.
pub fn has_marked_calls() -> bool {
    RUNNING[CURRENT.load(Ordering::Relaxed) ^ 1].load(Ordering::Relaxed) > 0
}

/// Counts as a call in progress until it is dropped.
pub(super) struct Call(&'static AtomicUsize);

impl Call {
    pub(super) fn begin() -> Self {
        let running = &RUNNING[CURRENT.load(Ordering::Relaxed)];
        running.fetch_add(1, Ordering::Relaxed);
        Self(running)
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
