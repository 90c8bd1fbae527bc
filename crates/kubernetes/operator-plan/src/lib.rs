//! Decisions of the Kubernetes operator: from the desired and the observed state of a cluster to one step.
//!
//! ```text
//!   spec --check--> Desired ----+
//!   stored Membership ----------+--plan--> one Step, or the condition that blocks it
//!   pods, volumes, metadata ----+
//! ```
//!
//! A plan depends only on its inputs, and every step can be repeated, so the operator may stop at any time.
//!
//! Invariants: no step costs the quorum its majority or takes a partition below its minimum ISR, unless the
//! quorum or the partition is too small to survive any restart. No step discards the last copy of a partition, and no
//! message advises an action that would.

mod desired;
mod health;
mod inputs;
mod lifecycle;
mod membership;
mod observed;
mod plan;
mod reassign;
mod refusal;
mod restart;
mod safety;
mod scaling;
mod settings;
mod step;
#[cfg(test)]
mod tests;
mod voters;

pub use desired::{Desired, DesiredPool, NodeRoles, Replication};
pub use membership::{Member, MemberPhase, Membership};
pub use observed::{
    ClusterState, NodeState, Observed, PodPhase, PodState, QuorumState, VolumeState, VoterProgress,
    VoterState, Workload,
};
pub use plan::{Plan, plan};
pub use refusal::{Refusal, check, check_brokers};
pub use step::{Activity, Reason, Step};
