//! Parses the throttle of a plan, and reports its removal.

use client::ClusterClient;
use client::reassignments::throttles::{self, Cleared};
use model::TopicPartition;

use crate::failure::{CommandResult, print_note};

/// Parses the argument of a throttle.
pub fn parse_rate(text: &str) -> Result<u64, String> {
    match config::units::parse_bytes_per_second(text)? {
        0 => Err("expected more than 0 bytes per second, such as 50MB".to_owned()),
        rate => Ok(rate),
    }
}

/// Removes the throttle of these partitions, if they have one.
pub async fn clear(cluster: &mut ClusterClient, partitions: &[&TopicPartition]) -> CommandResult {
    match throttles::clear(cluster, partitions).await? {
        Cleared::Nothing => {}
        Cleared::Replicas => print_note(
            "removed the replication throttle; the brokers keep their rates for the other reassignments",
        ),
        Cleared::ReplicasAndRates => print_note("removed the replication throttle"),
    }
    Ok(())
}
