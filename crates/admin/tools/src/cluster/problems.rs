//! Words the findings of `diagnosis::health` for `kastle cluster check`. Each problem is one line with advice.

use client::quorum::Quorum;
use diagnosis::health::{
    BrokerState, ClusterObservation, NodeObservation, PartitionProblem, QuorumHealth, VoterState,
    partition_problems,
};
use quorum::MAJORITY_LOST_ADVICE;

use crate::quorum_describe::describe_last_fetch;

/// The maximum number of partitions that one line lists.
const MAX_LISTED_PARTITIONS: usize = 3;

pub(super) fn no_controller(is_on_zookeeper: bool) -> String {
    let advice = if is_on_zookeeper { "check ZooKeeper" } else { MAJORITY_LOST_ADVICE };
    format!("no controller is active: topics and leaders cannot change; {advice}")
}

pub(super) fn of_quorum(quorum: &Quorum) -> Vec<String> {
    let (described, states) = (&quorum.description, quorum.voter_states());
    let mut problems = Vec::new();
    for (voter, (id, state)) in described.voters.iter().zip(&states) {
        let problem = match state {
            VoterState::InSync => continue,
            VoterState::NewDirectory => {
                format!("has a new disk and cannot vote: run `kastle quorum replace {id}`")
            }
            VoterState::Unresponsive => {
                format!(
                    "is unresponsive ({}): check its log, or start it",
                    describe_last_fetch(described, voter)
                )
            }
            VoterState::Lagging(lag) => {
                format!("lags {lag} records behind the metadata log: check its disk and its network")
            }
        };
        problems.push(format!("controller {id} {problem}"));
    }
    let count = format!("voters in sync: {} of {}", described.voters_in_sync(), states.len());
    match QuorumHealth::of(&states) {
        QuorumHealth::Healthy => {}
        QuorumHealth::AtRisk => problems.push(format!(
            "the metadata quorum cannot lose another voter ({count}): do not stop a controller"
        )),
        QuorumHealth::NoMajority => problems.push(format!(
            "the metadata quorum has no majority ({count}): topics and leaders cannot change; {MAJORITY_LOST_ADVICE}"
        )),
    }
    problems
}

/// Returns the state of a broker, and its problem.
pub(super) fn of_broker(node: &NodeObservation, address: &str) -> (String, Option<String>) {
    let offline = node.log_dirs.iter().flatten().filter(|dir| dir.is_offline);
    let offline = offline.map(|dir| dir.path.as_str()).collect::<Vec<_>>().join(", ");
    let (state, problem) = match BrokerState::new(node.is_fenced, node.is_running) {
        BrokerState::Serving if offline.is_empty() => return ("serves".to_owned(), None),
        BrokerState::Serving => (
            format!("lost {offline}"),
            format!("has offline log directories ({offline}): replace the disk and restart the node"),
        ),
        BrokerState::Fenced => {
            ("fenced".to_owned(), "is fenced: see its /readyz endpoint for the reason".to_owned())
        }
        BrokerState::Unresponsive | BrokerState::Down => {
            ("silent".to_owned(), format!("is unresponsive at {address}: check its log, or start it"))
        }
    };
    (state, Some(format!("node {} {problem}", node.id)))
}

pub(super) fn of_partitions(cluster: &ClusterObservation) -> Vec<String> {
    let lines = partition_problems(cluster).into_iter().map(|(problem, partitions)| {
        let problem = match problem {
            PartitionProblem::Offline => "no leader (offline): start the brokers that host the replicas",
            PartitionProblem::UnderMinIsr | PartitionProblem::AwaitsReassignment => {
                "an ISR below min.insync.replicas, so writes with acks=all are rejected: check for brokers that are \
                 down"
            }
            PartitionProblem::UnderReplicated | PartitionProblem::ReassignmentStalled => {
                "replicas outside the ISR (under-replicated): check for brokers that are down, overloaded or out of \
                 disk space"
            }
        };
        format_problem(partitions.iter().map(|(topic, index)| format!("{topic}-{index}")).collect(), problem)
    });
    lines.collect()
}

fn format_problem(mut names: Vec<String>, problem: &str) -> String {
    names.sort();
    let count = names.len();
    let more = if count > MAX_LISTED_PARTITIONS { ", ..." } else { "" };
    names.truncate(MAX_LISTED_PARTITIONS);
    let have = if count == 1 { "partition has" } else { "partitions have" };
    format!("{count} {have} {problem} ({}{more})", names.join(", "))
}

#[cfg(test)]
mod tests {
    use client::quorum::Quorum;
    use diagnosis::health::{ClusterObservation, PartitionObservation, TopicObservation, TopicSettings};
    use wire::messages::describe_quorum_response::{PartitionData, ReplicaState};
    use wire::messages::{BrokerId, WireUuid};

    use super::{of_partitions, of_quorum};

    /// Checks the problems of voters 1, 2, ..., each given as its log end offset and the seconds since its
    /// last fetch. `new_disk` is the id of an observer with a different directory id.
    fn check_quorum(voters: &[(i64, i64)], new_disk: Option<i32>, problems: &[&str]) {
        let replica = |id: i32, directory: u128, end: i64, idle_seconds: i64| {
            let state = ReplicaState::default().with_replica_id(BrokerId(id)).with_log_end_offset(end);
            let state = state.with_replica_directory_id(WireUuid::from_u128(directory));
            state.with_last_fetch_timestamp(100_000 - 1_000 * idle_seconds).with_last_caught_up_timestamp(1)
        };
        let voters = (1..).zip(voters).map(|(id, &(end, idle_seconds))| replica(id, 7, end, idle_seconds));
        let quorum = PartitionData::default()
            .with_leader_id(BrokerId(1))
            .with_high_watermark(50)
            .with_current_voters(voters.collect())
            .with_observers(new_disk.iter().map(|id| replica(*id, 8, 50, 0)).collect());
        let found = of_quorum(&Quorum::new(quorum, Vec::new()));
        assert_eq!(found.len(), problems.len(), "{found:?}");
        for (found, part) in found.iter().zip(problems) {
            assert!(found.contains(part), "{found}");
        }
    }

    #[test]
    fn unresponsive_lagging_and_replaced_voters_are_reported() {
        const HEALTHY: (i64, i64) = (50, 0);
        let at_risk = "cannot lose another voter (voters in sync: 2 of 3)";
        check_quorum(&[HEALTHY], None, &[]);
        check_quorum(&[HEALTHY; 3], Some(4), &[]);
        check_quorum(&[HEALTHY; 3], Some(3), &["`kastle quorum replace 3`", at_risk]);
        check_quorum(
            &[HEALTHY, (50, 9), HEALTHY],
            None,
            &["controller 2 is unresponsive (silent for 9 s)", at_risk],
        );
        check_quorum(&[HEALTHY, (20, 0), HEALTHY], None, &["controller 2 lags 30 records", at_risk]);
        check_quorum(
            &[HEALTHY, (50, 9), (50, 9)],
            None,
            &["controller 2", "controller 3", "has no majority"],
        );
        check_quorum(&[HEALTHY, HEALTHY, HEALTHY, HEALTHY, (50, 9)], None, &["controller 5"]);
    }

    /// Checks a topic with `min.insync.replicas=2`. Each partition is given as its leader, replica count and
    /// ISR size.
    fn check(partitions: &[(i32, usize, usize)], problems: &[&str]) {
        let partitions = (0..).zip(partitions).map(|(index, &(leader, replicas, isr))| {
            PartitionObservation { index, has_leader: leader >= 0, replicas, isr, copying_to: Vec::new() }
        });
        let settings = Ok(TopicSettings { min_isr: 2, allows_unclean_election: false });
        let topic =
            TopicObservation { name: "orders".to_owned(), partitions: partitions.collect(), settings };
        let found = of_partitions(&ClusterObservation {
            topics: Ok(vec![topic]),
            ..ClusterObservation::unobserved(0, "")
        });
        assert_eq!(found.len(), problems.len(), "{found:?}");
        for (found, prefix) in found.iter().zip(problems) {
            assert!(found.starts_with(prefix), "{found}");
        }
    }

    #[test]
    fn each_partition_is_reported_once_under_its_worst_problem() {
        check(&[(1, 3, 3), (1, 1, 1)], &[]);
        check(
            &[(-1, 3, 1), (1, 3, 1), (1, 3, 2), (2, 3, 2), (2, 3, 2), (2, 3, 2)],
            &[
                "1 partition has no leader",
                "1 partition has an ISR below min.insync.replicas",
                "4 partitions have replicas outside the ISR",
            ],
        );
    }
}
