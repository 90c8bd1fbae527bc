//! Tests of a node's real threads, which the simulation does not have.

mod stalls;
mod stress;

use std::time::Duration;

/// Time limit for a stall to be reported, and for a change on a busy cluster.
const TIMEOUT: Duration = Duration::from_secs(120);
