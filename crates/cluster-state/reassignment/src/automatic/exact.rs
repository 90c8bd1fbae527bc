//! Runs the planner for a command, which knows neither traffic nor disks, and promises equal counts instead.
//!
//! The goals, in order of priority:
//!
//! 1. The replicas of a partition span as many racks as possible ([`repair`]).
//! 2. Brokers have equal replica counts per topic, since any topic may be busy ([`topics`]).
//! 3. Brokers have equal total replica counts ([`evenness`]).
//! 4. Brokers store similar numbers of bytes ([`swaps`]).
//! 5. Brokers have equal counts of preferred leaders ([`leaders`]).
//!
//! The last two take several moves at a time, because a single one would make equal counts unequal.
//!
//! Invariant: each step improves one goal without worsening a higher one. So the search ends, and a plan for its result is empty.

use std::collections::BTreeSet;

use super::disks::DiskLoad;
use super::input::{LoadedCluster, Mobility, PartitionLoad, Policy};
use super::planner::Planner;
use super::{evenness, repair, swaps, topics};
use crate::assignment::ReplicaRole;
use crate::layout::{ClusterLayout, PartitionMove};
use crate::leaders::{self, LeaderScope};

/// Returns one move for each partition that changes. The caller checks the disk space.
pub fn plan(layout: &ClusterLayout) -> Vec<PartitionMove> {
    let cluster = idle_cluster(layout);
    let policy = Policy {
        disk_threshold: 1.0,
        tolerance: 0.0,
        bytes_tolerated: u64::MAX,
        rate_tolerated: u64::MAX,
        started: BTreeSet::new(),
    };
    let mut planner = Planner::new(&cluster, &policy);
    planner.is_exact = true;
    loop {
        let before = planner.move_count();
        repair::spread_over_racks(&mut planner);
        topics::spread(&mut planner, ReplicaRole::Replica);
        evenness::even_out(&mut planner, ReplicaRole::Replica);
        swaps::even_out_bytes(&mut planner);
        if planner.move_count() == before {
            break;
        }
    }
    let mut assignment = planner.assignment;
    leaders::balance(&mut assignment, LeaderScope::All);
    assignment.moves()
}

/// Returns a cluster without traffic, in which each broker has one unlimited disk.
fn idle_cluster(layout: &ClusterLayout) -> LoadedCluster {
    let loads = layout.partitions.values().map(|partition| PartitionLoad {
        mobility: if partition.leader.is_some() { Mobility::Free } else { Mobility::NoSource },
        ..PartitionLoad::default()
    });
    let disks = layout.brokers.keys().map(|&node| DiskLoad {
        node,
        accepts_replicas: true,
        total: u64::MAX,
        free: u64::MAX,
        ..DiskLoad::default()
    });
    LoadedCluster {
        layout: layout.clone(),
        loads: loads.collect(),
        disks: disks.collect(),
        ..LoadedCluster::default()
    }
}
