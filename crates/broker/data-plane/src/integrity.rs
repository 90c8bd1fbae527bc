//! Finds the damage of this broker's logs, and reports it to the controller.
//!
//! ```text
//!   segments   runs the log's verifier over a range; all the others use it
//!   gaps       queries other replicas about a gap that no manifest explains
//!   starts     does the same for the offsets before the first segment
//!   live_keys  finds the records in a gap that compaction cannot have removed
//!   holds      finds such gaps after startup, and retries the undecided ones
//!   peer_fetch reads a replica on Kafka or release 0.4
//!   monitor    verifies the ranges at which a read failed, and follows changes of damage
//!   moves      verifies the logs that a move copies or relies on
//!   scrub      verifies all logs slowly
//!   compare    compares intact replicas by their digests
//!   requested  verifies for an operator's command
//! ```

mod compare;
mod gaps;
mod holds;
pub(crate) mod live_keys;
pub mod monitor;
pub mod moves;
mod peer_call;
pub mod peer_fetch;
pub mod requested;
mod samples;
pub mod scrub;
mod segments;
mod starts;

pub use compare::{confirm_difference, differing_peer};
pub use segments::{verify, verify_unlisted};

#[cfg(test)]
mod tests;
