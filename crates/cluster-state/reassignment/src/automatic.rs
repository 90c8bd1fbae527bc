//! Plans the moves of the controller's balancer from a cluster's layout, traffic and disks.
//!
//! The goals, in order of priority:
//!
//! 1. No replica is on a broker that is gone, or in a failed log directory ([`repair`]).
//! 2. The replicas of a partition span as many racks as possible ([`repair`]).
//! 3. Disks are below the threshold ([`relief`]).
//! 4. Busy topics are spread ([`topics`]), and brokers have similar loads ([`evenness`]).
//!
//! A move replaces one replica or one leader. It improves one goal without worsening a higher one, so repeated planning
//! ends. No plan is stored: the controller starts some of the moves, and plans again as if those had completed.
//!
//! `kastle brokers balance` runs the same steps without a tolerance for counts ([`exact`]).
//!
//! Invariant: in whatever order the moves run, no disk exceeds its limit, because a plan never counts on the space that
//! another move frees.

mod bands;
mod disks;
mod evenness;
pub(crate) mod exact;
mod input;
mod output;
mod planner;
mod relief;
mod repair;
mod swaps;
#[cfg(test)]
mod tests;
mod topics;

pub use disks::DiskLoad;
pub use input::{LoadedCluster, Mobility, PartitionLoad, Policy};
pub use output::{BalancePlan, BrokerLoads, Goal, Obstacle, PlannedMove, Reason, Transfer, UnmetGoal};

use crate::assignment::ReplicaRole;
use planner::Planner;

/// The limit on passes over the loads. The next plan continues, but two or three passes are usually enough.
const ROUNDS_MAX: usize = 8;

/// Returns the moves that bring `cluster` closest to the goals. The result is deterministic.
pub fn plan(cluster: &LoadedCluster, policy: &Policy) -> BalancePlan {
    let mut planner = Planner::new(cluster, policy);
    repair::replace_lost_replicas(&mut planner);
    repair::spread_over_racks(&mut planner);
    relief::relieve_disks(&mut planner);
    // The right balance depends on whether a broker returns.
    if !planner.awaits_broker() {
        even_out(&mut planner);
    }
    planner.finish()
}

fn even_out(planner: &mut Planner<'_>) {
    let mut has_moved_leaders = false;
    for _ in 0..ROUNDS_MAX {
        // Leadership comes first, because moving it copies nothing.
        let [leaders, replicas] = [ReplicaRole::Leader, ReplicaRole::Replica]
            .map(|role| topics::spread(planner, role) + evenness::even_out(planner, role));
        has_moved_leaders |= leaders > 0;
        if leaders + replicas == 0 && (has_moved_leaders || evenness::copy_fetched_leaders(planner) == 0) {
            break;
        }
    }
    evenness::report_uneven(planner);
}
