//! Balances replicas across the brokers that accept them.
//!
//! The goals, in order of priority:
//!
//! 1. Each partition's replicas span as many racks as possible.
//! 2. Brokers have equal replica counts per topic, since the partitions of a topic have similar traffic.
//! 3. Brokers have equal total replica counts.
//! 4. Brokers store equal numbers of bytes.
//!
//! Each step improves one goal without worsening a higher one. The search therefore terminates, and running
//! it on its own result changes nothing. Leaders are balanced last, because changing them copies no data.

mod bytes;
pub mod leaders;
mod replicas;

use crate::assignment::WorkingAssignment;

/// Moves replicas until no single step improves the balance.
pub fn balance_replicas(assignment: &mut WorkingAssignment<'_>) {
    loop {
        let mut steps = replicas::spread_over_racks(assignment);
        steps += assignment.scopes().map(|scope| replicas::balance(assignment, scope)).sum::<usize>();
        steps += bytes::balance(assignment);
        if steps == 0 {
            return;
        }
    }
}
