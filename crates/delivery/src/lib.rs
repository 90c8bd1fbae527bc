//! What a share group has done with one partition's records (KIP-932), as a pure state machine.
//!
//! A group's readers share a partition record by record: one acquires some for a while,
//! and says of each what became of it. Whatever is not said in time goes to somebody else.
//!
//! ```text
//!               acquired                  accepted
//!   available ------------> acquired ------------------> acknowledged
//!       ^                   |  |  |  rejected, or out of deliveries
//!       +-------------------+  |  +--------------------> archived
//!       released, timed out,   |                             (by way of a dead-letter queue, if there is one)
//!       session ended          +--> none of it before it is kept
//! ```
//!
//! It never touches a log, a coordinator or a clock. What is to be kept it gives out as a
//! [`Change`], one at a time, and counts it once it hears that it is kept.

mod runs;
mod share_partition;

pub use runs::{Cause, Fate, Lock, Past, State};
pub use share_partition::{
    Acquired, Change, Counts, Dead, Kept, Limits, LoadError, Pick, Read, Refused, Round, Said,
    SharePartition, Verdict,
};
