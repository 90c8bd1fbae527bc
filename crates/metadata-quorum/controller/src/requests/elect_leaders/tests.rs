//! Tests for requested and periodic elections.

use wire::messages::elect_leaders_request::TopicPartitions;
use wire::messages::{ElectLeadersRequest, topic};

use super::{balance_leaders, decide, missing_reports};
use crate::testing::{assert_lines, cluster};

const CLUSTER: &str = "
    broker 1
    broker 2
    broker 3 fenced
    t-0 replicas=1,2 isr=1,2 leader=2
    t-1 replicas=2,1 isr=2,1 leader=2
    t-2 replicas=3,2 isr=3
    t-3 replicas=3,2 isr=3,2 leader=2
    t-4 replicas=3 isr=3
";

/// Runs a request like `preferred t-0 t-1`, or `unclean` for all partitions.
#[track_caller]
fn check(requested: &str, expected: &str) {
    let mut cluster = cluster(CLUSTER);
    let mut words = requested.split_whitespace();
    let election = match words.next() {
        Some("preferred") => 0,
        Some("unclean") => 1,
        _ => 9,
    };
    let requested: Vec<TopicPartitions> = words
        .filter_map(|word| word.rsplit_once('-'))
        .map(|(name, index)| {
            let index = index.parse().expect("an index");
            TopicPartitions::default().with_topic(topic(name)).with_partitions(vec![index])
        })
        .collect();
    let request = ElectLeadersRequest::default()
        .with_election_type(election)
        .with_topic_partitions((!requested.is_empty()).then_some(requested));
    let decision = decide(&cluster.view(), &request);
    let (records, response) = cluster.apply(decision);
    let mut lines = vec![records];
    if response.error_code != 0 {
        lines.push(format!("-> {}", model::ErrorCode::from_code(response.error_code)));
    }
    for topic in &response.replica_election_results {
        lines.extend(topic.partition_result.iter().map(|result| {
            let code = model::ErrorCode::from_code(result.error_code);
            let message = result.error_message.as_deref().unwrap_or_default();
            format!("-> {}-{}: {code} {message}", topic.topic.as_str(), result.partition_id).trim().to_owned()
        }));
    }
    assert_lines(&lines.join("\n"), expected);
}

#[test]
fn in_sync_preferred_replica_is_elected() {
    check(
        "preferred t-0",
        "
        t-0 leader=1
        -> t-0: NONE
        ",
    );
}

#[test]
fn unneeded_or_impossible_election_returns_an_error() {
    check("preferred t-1", "-> t-1: ELECTION_NOT_NEEDED Leader election not needed for topic partition.");
    check("preferred t-3", "-> t-3: PREFERRED_LEADER_NOT_AVAILABLE The preferred leader was not available.");
    check("unclean t-0", "-> t-0: ELECTION_NOT_NEEDED Leader election not needed for topic partition.");
    check(
        "unclean t-4",
        "-> t-4: ELIGIBLE_LEADERS_NOT_AVAILABLE Eligible topic partition leaders are not available.",
    );
    check("preferred u-0", "-> u-0: UNKNOWN_TOPIC_OR_PARTITION No such topic as u");
    check("preferred t-9", "-> t-9: UNKNOWN_TOPIC_OR_PARTITION No such partition as t-9");
    check("other", "-> INVALID_REQUEST");
}

#[test]
fn operator_can_request_an_unclean_election() {
    check(
        "unclean t-2",
        "
        t-2 leader=2 isr=2 recovering=1
        -> t-2: NONE
        ",
    );
}

#[test]
fn request_for_all_partitions_omits_those_that_need_no_election() {
    check(
        "preferred",
        "
        t-0 leader=1
        -> t-0: NONE
        -> t-2: PREFERRED_LEADER_NOT_AVAILABLE The preferred leader was not available.
        -> t-3: PREFERRED_LEADER_NOT_AVAILABLE The preferred leader was not available.
        -> t-4: PREFERRED_LEADER_NOT_AVAILABLE The preferred leader was not available.
        ",
    );
}

#[test]
fn leaders_are_rebalanced_above_the_imbalance_threshold() {
    let ten = |imbalanced: usize| {
        let leader = |index: usize| if index < imbalanced { 2 } else { 1 };
        let line = |index: usize| format!("t-{index} replicas=1,2 isr=1,2 leader={}\n", leader(index));
        format!("broker 1\n broker 2\n{}", (0..10).map(line).collect::<String>())
    };
    let check = |imbalanced: usize, expected: &str| {
        let mut cluster = cluster(&ten(imbalanced));
        let decision = balance_leaders(&cluster.view());
        assert!(!decision.response);
        assert_lines(&cluster.apply(decision).0, expected);
    };
    check(1, "");
    check(
        2,
        "
        t-0 leader=1
        t-1 leader=1
        ",
    );
}

#[test]
fn requested_unclean_election_compares_the_logs_and_never_elects_without_them() {
    let mut cluster = cluster(&format!("{CLUSTER}\n u-0 replicas=3,1,2 isr=3"));
    let partitions = TopicPartitions::default().with_topic(topic("u")).with_partitions(vec![0, 7]);
    let request = ElectLeadersRequest::default().with_topic_partitions(Some(vec![partitions]));
    assert_eq!(missing_reports(&cluster.view(), &request), [], "a preferred election compares no logs");
    let request = request.with_election_type(1);
    assert_eq!(decide(&cluster.view(), &request).records, []);
    let queries = missing_reports(&cluster.view(), &request);
    cluster.report_logs(queries, "1=4/100 2=4/1000");
    assert_eq!(missing_reports(&cluster.view(), &request), []);
    let decision = decide(&cluster.view(), &request);
    assert_lines(&cluster.apply(decision).0, "u-0 leader=2 isr=2 recovering=1");
}
