//! Starts the writeback of busy files early, on a thread of its own.
//!
//! Left alone, Linux lets gigabytes of dirty pages pile up and then fills the disk's queue with them. Everything else that
//! needs the disk then waits, including the file system's allocator and so the appends. This promises no durability, and
//! leaves any error to the next sync of the file.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::sync::LazyLock;
use std::sync::mpsc::{SyncSender, sync_channel};

/// The limit on waiting requests, each of which holds a descriptor. A later request covers those that were dropped.
const QUEUED_MAX: usize = 8;

static QUEUE: LazyLock<SyncSender<(File, u64)>> = LazyLock::new(|| {
    let (sender, requests) = sync_channel::<(File, u64)>(QUEUED_MAX);
    let write = move || {
        for (file, end) in requests {
            // SAFETY: the call takes no pointer, and `file` is open. Without the flags that wait, it consumes no error.
            #[expect(unsafe_code, reason = "rustix has no sync_file_range")]
            unsafe {
                libc::sync_file_range(file.as_raw_fd(), 0, end.cast_signed(), libc::SYNC_FILE_RANGE_WRITE);
            }
        }
    };
    // Without the thread, the kernel writes the pages when it chooses.
    drop(std::thread::Builder::new().name("writeback".to_owned()).spawn(write));
    sender
});

/// Requests the writeback of the dirty pages before `end`, without waiting.
pub(super) fn start(file: &File, end: u64) {
    if let Ok(file) = file.try_clone() {
        drop(QUEUE.try_send((file, end)));
    }
}
