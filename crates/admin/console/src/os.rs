//! System calls that differ between operating systems.

use rustix::process::{getpriority_process, setpriority_process};
use tokio::runtime::Builder;

/// A larger step would stall the console on a saturated node, where it is needed most.
const NICE_STEP: i32 = 5;

/// Lowers the priority of a runtime's threads. Only Linux has one for each thread; elsewhere it would affect the node.
pub(crate) fn lower_priority(builder: &mut Builder) {
    if !disk::os::is_portable()
        && let Ok(nice) = getpriority_process(None)
    {
        builder.on_thread_start(move || {
            let _ = setpriority_process(None, nice + NICE_STEP);
        });
    }
}
