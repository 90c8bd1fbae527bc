//! The damage matrix: fault × role × node state × kind of topic × next event.
//!
//! Each case has one partition, and must end with all records served and three intact copies in the files. No command
//! verifies or repairs anything. `tests/nodes` and `tests/cluster` each provide a [`Testbed`].

mod check;
mod clients;
mod files;
mod inject;
mod scenario;
pub mod table;
mod testbed;
mod workload;

pub use scenario::run;
pub use testbed::{NODES, Testbed};
