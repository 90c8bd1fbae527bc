//! Replication of one partition, as pure state machines.
//!
//! A [`Replica`] tracks one node's role for one partition: leader, follower or offline. It takes metadata
//! updates, log events and follower fetches as input, and returns effects. It does no IO and reads no clock,
//! so tests can simulate a year of it in a second.
//!
//! ```text
//!              leader = me            leader = another
//!   Offline ---------------> Leader <------------------> Follower
//!                              |   a higher leader epoch    |
//!                              +---------> Offline <--------+
//! ```
//!
//! A replica never truncates to the high watermark (only leader epochs decide, KIP-101), and never uses an
//! ISR that the controller has not committed (KIP-497).

mod assignment;
mod follower;
mod leader;
pub mod repair;
mod replica;

pub use assignment::PartitionAssignment;
pub use follower::{Divergence, EpochEnd, EpochValidation, Follower, OutOfRangeAction};
pub use leader::{
    AckState, AlterPartitionResult, IsrMember, IsrProposal, Leader, LeaderEffect, LeaderInput, LeaderOptions,
    ReadReplica, WriteError,
};
pub use replica::{Replica, ReplicaRole, RoleTransition};
