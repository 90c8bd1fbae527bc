//! A node's last hour of traffic and consumer lag, in bounded memory.
//!
//! The node feeds in its measurements, and the diagnostic operations read them. Topics are stored by id, so a
//! topic that is created again starts without a history.

mod lag;
#[cfg(test)]
mod tests;
mod traffic;

pub use lag::{LagHistory, OffsetLag, Visibility};
pub use traffic::{PartitionCounters, STEP_MS, TOPIC_STEP_MS, TrafficHistory};

/// The length of the histories.
pub const HISTORY_MS: i64 = 3_600_000;
