//! Turns observations of a cluster into problems, each with its fix.
//!
//! Every input may be missing, with a reason. A check without its input is listed as skipped, so a report is
//! healthy only if every check ran on every node.

mod addresses;
mod availability;
mod balancer;
mod clocks;
mod degraded;
mod differences;
mod integrity;
mod key_roles;
mod log_starts;
mod metadata_logs;
mod mirrors;
mod observation;
mod partitions;
mod records;
mod report;
mod resources;
mod restart;
mod schema_registry;
mod settings;
#[cfg(test)]
mod tests;
mod unagreed_removals;
mod versions;

pub use availability::{BrokerState, QuorumHealth};
pub use balancer::plan_summary;
pub use clocks::ClockOffset;
pub use observation::{
    AddressObservation, AddressOutcome, ClusterObservation, CommitBeyondEnd, LogDirObservation,
    NodeObservation, Observed, PartitionObservation, QuorumObservation, TopicObservation, TopicSettings,
    VoterState,
};
pub use partitions::{PartitionProblem, partition_problems};
pub use report::{Check, HealthReport, Problem, Severity, SkippedCheck};
pub use resources::{FreeSpace, Thresholds};
pub use restart::{HostedPartition, Outage, PartitionRisk, majority};
pub use settings::{broker_keys, open_console};

/// Runs all checks.
pub fn diagnose(cluster: &ClusterObservation, thresholds: &Thresholds) -> HealthReport {
    let mut report = HealthReport::default();
    availability::check(cluster, &mut report);
    degraded::check(cluster, &mut report);
    metadata_logs::check(cluster, &mut report);
    partitions::check(cluster, &mut report);
    records::check(cluster, &mut report);
    integrity::check(cluster, &mut report);
    log_starts::check(cluster, &mut report);
    unagreed_removals::check(cluster, &mut report);
    addresses::check(cluster, &mut report);
    versions::check(cluster, &mut report);
    let clocks: Vec<_> = cluster.nodes.iter().map(|node| (node.id, node.clock.clone())).collect();
    clocks::check(&clocks, thresholds.clock_skew_max_ms, &mut report);
    resources::check(cluster, thresholds, &mut report);
    settings::check(cluster, &mut report);
    key_roles::check(cluster, &mut report);
    schema_registry::check(cluster, &mut report);
    mirrors::check(cluster, &mut report);
    balancer::check(cluster, &mut report);
    report.problems.sort_by_key(|problem| (problem.severity, problem.check));
    report
}
