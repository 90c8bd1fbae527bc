//! Whole clusters in one process: the real nodes on simulated machines, under faults,
//! judged after every step. One seed decides everything, and replays bit for bit.

pub mod campaign;
pub mod cluster;
pub mod faults;
pub mod logs;
pub mod observe;
mod panics;
pub mod run;
pub mod shape;
pub mod stored;
mod story;
pub mod verdict;
mod watch;
pub mod workload;

/// Small objects that live for a step are most of what a run allocates.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
