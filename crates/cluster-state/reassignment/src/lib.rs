//! Plans and schedules partition reassignments for balancing, decommissioning and replication factor changes.
//!
//! ```text
//!   layout + goal --plan--> moves --> schedule <-- observed cluster state
//!                                        +-------> moves to start now
//! ```
//!
//! Each move is a reassignment (KIP-455), so the controller removes a replica only after the new ones are in
//! sync. A plan therefore cannot lose records. After an interruption, a new plan is computed from the
//! cluster's current state.
//!
//! [`automatic`] balances, both for the controller and for [`plan()`], which serves an operator's command.

mod assignment;
pub mod automatic;
mod layout;
mod leaders;
mod plan;
mod schedule;
#[cfg(test)]
mod testing;

pub use layout::{
    BrokerAvailability, BrokerLayout, BrokerLoad, ClusterLayout, PartitionLayout, PartitionMove,
};
pub use plan::{PlanError, ReassignmentGoal, plan};
pub use schedule::{ExternalChange, ObservedPartition, ReassignmentSchedule, ScheduleStep};
