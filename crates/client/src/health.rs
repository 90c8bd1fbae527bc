//! Observes a cluster for the checks of [`diagnosis::health`], at three costs:
//!
//! - [`availability()`] reads only the brokers, the quorum and the partitions, for scripts that poll.
//! - [`Survey`] adds each broker's facts, and reads a summary instead of all topics, for a page that refreshes.
//! - [`observe()`] gathers the input of every check.

mod availability;
mod groups;
mod observe;
mod overview;
mod relay;
mod removals;
mod topics;
mod transactions;
mod visit;

pub use availability::{Availability, availability};
pub use observe::observe;
pub use overview::{NO_SUMMARY, Probe, Survey};
pub use removals::{RemovalWait, record_facts, removal_waits};
pub use visit::{OMITTED, Software, check_restart, identify_controller, log_dirs_with_replicas, node_facts};
