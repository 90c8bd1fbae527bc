//! Checks that every partition has a leader, and that its replicas are in sync.
//!
//! A replica that a reassignment is still copying is not expected in the ISR.

use std::collections::BTreeMap;

use crate::health::observation::{ClusterObservation, PartitionObservation};
use crate::health::report::{Check, HealthReport};
use crate::text;

/// The problems of a partition, most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionProblem {
    /// It has no leader.
    Offline,
    /// Its ISR is below `min.insync.replicas`.
    UnderMinIsr,
    /// Below `min.insync.replicas` only because a reassignment has raised the number of replicas.
    AwaitsReassignment,
    /// A replica is outside the ISR.
    UnderReplicated,
    /// It is being reassigned to a broker that is down.
    ReassignmentStalled,
}

/// Lists each partition once, under its most severe problem.
pub fn partition_problems(cluster: &ClusterObservation) -> BTreeMap<PartitionProblem, Vec<(&str, i32)>> {
    let down = unavailable_brokers(cluster);
    let mut found: BTreeMap<PartitionProblem, Vec<(&str, i32)>> = BTreeMap::new();
    for topic in cluster.topics.iter().flatten() {
        let min_isr = topic.settings.as_ref().map_or(1, |settings| settings.min_isr);
        for partition in &topic.partitions {
            if let Some(problem) = classify(partition, min_isr, &down) {
                found.entry(problem).or_default().push((&topic.name, partition.index));
            }
        }
    }
    found
}

pub(super) fn check(cluster: &ClusterObservation, report: &mut HealthReport) {
    if report.input(Check::Partitions, None, &cluster.topics).is_some() {
        report.input(Check::Partitions, None, &cluster.all_topics);
    }
    let is_broker_down = !unavailable_brokers(cluster).is_empty();
    for (problem, partitions) in partition_problems(cluster) {
        add(problem, &partitions, is_broker_down, report);
    }
}

fn unavailable_brokers(cluster: &ClusterObservation) -> Vec<i32> {
    cluster.brokers().filter(|it| it.is_fenced || cluster.is_down(it)).map(|it| it.id).collect()
}

fn classify(partition: &PartitionObservation, min_isr: usize, down: &[i32]) -> Option<PartitionProblem> {
    let is_under_min_isr = partition.isr < min_isr.min(partition.replicas);
    let is_under_replicated = partition.isr < partition.expected_isr();
    let is_stalled = partition.copying_to.iter().any(|id| down.contains(id));
    Some(match partition.has_leader {
        false => PartitionProblem::Offline,
        true if is_under_min_isr && (is_under_replicated || is_stalled) => PartitionProblem::UnderMinIsr,
        true if is_under_min_isr => PartitionProblem::AwaitsReassignment,
        true if is_under_replicated => PartitionProblem::UnderReplicated,
        true if is_stalled => PartitionProblem::ReassignmentStalled,
        true => return None,
    })
}

fn add(
    problem: PartitionProblem,
    partitions: &[(&str, i32)],
    is_broker_down: bool,
    report: &mut HealthReport,
) {
    const UNDER_MIN_ISR: &str = "below min.insync.replicas, rejecting writes with acks=all";
    let names: Vec<String> = partitions.iter().map(|(topic, index)| format!("{topic}-{index}")).collect();
    let Some((topic, index)) = partitions.first() else { return };
    let explain = format!("`kastle explain partition {topic}-{index}` shows the cause");
    let restore = match is_broker_down {
        true => format!("restore the brokers of the replicas. {explain}"),
        false => format!("wait for the followers to catch up, or read their logs. {explain}"),
    };
    let (code, state, fix) = match problem {
        PartitionProblem::Offline => (
            "partitions-offline",
            "offline, without a leader",
            format!(
                "restore the brokers of the replicas, with their disks. {explain}. Only when every replica that still \
                 exists is running, use `kastle leaders elect --unclean {topic}:{index}`, which loses the records that \
                 the new leader lacks"
            ),
        ),
        PartitionProblem::UnderMinIsr => ("partitions-under-min-isr", UNDER_MIN_ISR, restore),
        PartitionProblem::AwaitsReassignment => (
            "partitions-under-min-isr",
            UNDER_MIN_ISR,
            "wait until the reassignment has copied the new replicas. `kastle brokers moves` shows its progress, and \
             `kastle brokers throttle none` removes its throttle"
                .to_owned(),
        ),
        PartitionProblem::UnderReplicated => ("partitions-under-replicated", "under-replicated", restore),
        PartitionProblem::ReassignmentStalled => (
            "reassignment-stalled",
            "being reassigned to a broker that is down",
            format!("start that broker, or keep the current replicas with `kastle reassign cancel {topic}:{index}`"),
        ),
    };
    let message = format!("{} {state}: {}", text::count(names.len(), "partition"), text::some_of(&names));
    match problem < PartitionProblem::UnderReplicated {
        true => report.error((Check::Partitions, code), &[], message, &fix),
        false => report.warn((Check::Partitions, code), &[], message, &fix),
    }
}
