//! Which replicas go to which brokers when brokers come and go, and in which order.
//!
//! ```text
//!   Layout + Goal --plan--> Moves --> Schedule <-- what the cluster shows
//!                                        +-------> what is to begin now
//! ```
//!
//! A move is a reassignment (KIP-455): the controller takes a replica away only once the new ones are in sync. So no plan
//! can lose records, and one that is broken off leaves a cluster from which the next is made.

mod board;
mod even;
mod layout;
mod plan;
mod schedule;
#[cfg(test)]
mod testing;

pub use layout::{Broker, Layout, Load, Move, Partition, State};
pub use plan::{Goal, PlanError, plan};
pub use schedule::{Interference, Schedule, Seen, Turn};
