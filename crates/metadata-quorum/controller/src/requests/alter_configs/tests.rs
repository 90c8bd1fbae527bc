//! Tests for IncrementalAlterConfigs and AlterConfigs.

use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{AlterConfigsRequest, IncrementalAlterConfigsRequest, alter_configs_request, text};

use super::{decide, decide_legacy};
use crate::testing::{assert_lines, cluster};

const CLUSTER: &str = "
    broker 1
    t-0 replicas=1 isr=1 leader=1
    config topic t retention.ms=5
    config topic t cleanup.policy=compact
";

fn kind(word: &str) -> i8 {
    match word {
        "topic" => 2,
        "broker" => 4,
        "logger" => 8,
        "client" => 16,
        "group" => 32,
        other => other.parse().expect("a kind"),
    }
}

/// Parses resources separated by `;`, like `topic t set retention.ms=7 delete cleanup.policy append k=v`.
fn resources(input: &str) -> Vec<AlterConfigsResource> {
    let resource = |entry: &str| {
        let words: Vec<&str> = entry.split_whitespace().collect();
        let configs = words[2..].chunks(2).map(|pair| {
            let operation = match pair[0] {
                "set" => 0,
                "delete" => 1,
                "append" => 2,
                "subtract" => 3,
                other => other.parse().expect("an operation"),
            };
            let (name, value) = match pair[1].split_once('=') {
                Some((name, value)) => (name, Some(text(value))),
                None => (pair[1], None),
            };
            AlterableConfig::default()
                .with_name(text(name))
                .with_config_operation(operation)
                .with_value(value)
        });
        AlterConfigsResource::default()
            .with_resource_type(kind(words[0]))
            .with_resource_name(text(words[1].trim_matches('-')))
            .with_configs(configs.collect())
    };
    input.split(';').map(resource).collect()
}

#[track_caller]
fn check_in(spec: &str, input: &str, expected: &str) {
    let mut cluster = cluster(spec);
    let request = IncrementalAlterConfigsRequest::default().with_resources(resources(input));
    let decision = decide(&cluster.view(), &request);
    let validated = decide(&cluster.view(), &request.with_validate_only(true));
    assert_eq!(validated.response, decision.response);
    assert!(validated.records.is_empty());
    let (records, response) = cluster.apply(decision);
    let responses = response.responses.iter().map(|response| match &response.error_message {
        None => "-> ok".to_owned(),
        Some(message) => {
            format!("-> {}: {}", model::ErrorCode::from_code(response.error_code), message.as_str())
        }
    });
    assert_lines(&format!("{records}\n{}", responses.collect::<Vec<_>>().join("\n")), expected);
}

#[track_caller]
fn check(input: &str, expected: &str) {
    check_in(CLUSTER, input, expected);
}

/// Checks a legacy AlterConfigs request, written like `topic t retention.ms=7 ...`.
#[track_caller]
fn check_legacy(input: &str, expected: &str) {
    let mut cluster = cluster(CLUSTER);
    let words: Vec<&str> = input.split_whitespace().collect();
    let configs = words[2..].iter().map(|word| {
        let (name, value) = word.split_once('=').expect("key=value");
        alter_configs_request::AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)))
    });
    let resource = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(kind(words[0]))
        .with_resource_name(text(words[1]))
        .with_configs(configs.collect());
    let request = AlterConfigsRequest::default().with_resources(vec![resource]);
    let decision = decide_legacy(&cluster.view(), &request);
    let (records, response) = cluster.apply(decision);
    let code = model::ErrorCode::from_code(response.responses[0].error_code);
    assert_lines(&format!("{records}\n-> {code}"), expected);
}

#[test]
fn only_changed_values_are_written() {
    check(
        "topic t set retention.ms=7 delete cleanup.policy set segment.ms=9",
        "
        config 2 't' cleanup.policy unset
        config 2 't' retention.ms =7
        config 2 't' segment.ms =9
        -> ok
        ",
    );
    check("topic t set retention.ms=5 delete segment.ms", "-> ok");
}

#[test]
fn list_values_support_append_and_subtract() {
    check(
        "topic t append cleanup.policy=delete",
        "
        config 2 't' cleanup.policy =compact,delete
        -> ok
        ",
    );
    check("topic t append cleanup.policy=compact", "-> ok");
    check(
        "topic t append retention.ms=1",
        "-> INVALID_CONFIG: Can't APPEND to key retention.ms because its type is not LIST.",
    );
    check(
        "topic t subtract no.such=1",
        "-> INVALID_CONFIG: Can't SUBTRACT to key no.such because its type is not LIST.",
    );
}

/// A quadratic algorithm would block the controller for minutes.
#[test]
fn append_and_subtract_are_fast_for_very_long_lists() {
    let many: String = (0..200_000).map(|index| format!("{index}:1,")).collect();
    check(
        &format!("topic t append leader.replication.throttled.replicas={many}"),
        "-> INVALID_CONFIG: The configuration value cannot be added because it exceeds the maximum value size of \
         32767 bytes.",
    );
    check(&format!("topic t subtract cleanup.policy={many}delete"), "-> ok");
}

#[test]
fn each_resource_fails_independently() {
    check(
        "topic t set retention.ms=7; topic u set retention.ms=7; topic - set retention.ms=1; broker 9 set x=1",
        "
        config 2 't' retention.ms =7
        -> ok
        -> UNKNOWN_TOPIC_OR_PARTITION: The topic 'u' does not exist.
        -> INVALID_REQUEST: Default topic resources are not allowed.
        -> BROKER_ID_NOT_REGISTERED: No node with id 9 found.
        ",
    );
}

#[test]
fn malformed_changes_are_rejected() {
    check(
        "topic t set retention.ms=7; topic t set retention.ms=8",
        "
        -> INVALID_REQUEST: Each resource must appear at most once.
        -> INVALID_REQUEST: Each resource must appear at most once.
        ",
    );
    check(
        "topic t set retention.ms=7 set retention.ms=8",
        "-> INVALID_REQUEST: Error due to duplicate config keys",
    );
    check("topic t 9 retention.ms=7", "-> INVALID_REQUEST: Unknown operations type 9");
    check("topic t set retention.ms", "-> INVALID_REQUEST: Null value not supported for : retention.ms");
    check("logger 1 set x=y", "-> INVALID_REQUEST: Unexpected resource type 8.");
    check("topic t set no.such=1", "-> INVALID_CONFIG: Unknown topic config name: no.such");
    let long = format!("topic t set retention.ms={}", "1".repeat(32_768));
    check(
        &long,
        "-> INVALID_CONFIG: The configuration value cannot be added because it exceeds the maximum value size of \
         32767 bytes.",
    );
}

#[test]
fn broker_group_and_client_metrics_configs_can_be_set() {
    check(
        "broker - set log.retention.ms=7; group g set consumer.session.timeout.ms=50000; client c set interval.ms=1000",
        "
        config 4 '' log.retention.ms =7
        config 32 'g' consumer.session.timeout.ms =50000
        config 16 'c' interval.ms =1000
        -> ok
        -> ok
        -> ok
        ",
    );
    check("broker x set a=b", "-> INVALID_REQUEST: Unable to parse broker name as a base 10 number.");
}

#[test]
fn min_isr_cannot_be_per_broker_with_elr() {
    let elr = format!(
        "feature eligible.leader.replicas.version=1\n config broker - min.insync.replicas=1\n{CLUSTER}"
    );
    check_in(
        &elr,
        "topic t set min.insync.replicas=2",
        "
        config 2 't' min.insync.replicas =2
        -> ok
        ",
    );
    check_in(
        &elr,
        "broker - set min.insync.replicas=2; broker 1 set min.insync.replicas=2",
        "
        config 4 '' min.insync.replicas =2
        -> ok
        -> INVALID_CONFIG: Broker-level min.insync.replicas cannot be altered while ELR is enabled.
        ",
    );
    check_in(
        &elr,
        "broker - delete min.insync.replicas",
        "-> INVALID_CONFIG: Cluster-level min.insync.replicas cannot be removed while ELR is enabled.",
    );
}

/// Partition 0 of each topic is offline, and the others are under their min ISR of 3.
const UNDER_MIN_ISR: &str = "
    feature eligible.leader.replicas.version=1
    config broker - min.insync.replicas=3
    broker 1
    broker 2
    broker 3 fenced
    t-0 replicas=1,2,3 isr= elr=3 last=3
    t-1 replicas=1,2,3 isr=1 leader=1 elr=3 last=2
    t-2 replicas=1,2,3 isr=1,2 leader=1 elr=3
    u-0 replicas=1,2,3 isr= last=3,2
    u-1 replicas=1,2,3 isr=1 leader=1 elr=3
    config topic u min.insync.replicas=3
";

#[test]
fn min_isr_change_clears_an_elr_only_if_the_high_watermark_can_advance() {
    let check = |input: &str, expected: &str| {
        let mut cluster = cluster(UNDER_MIN_ISR);
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources(input));
        let decision = decide(&cluster.view(), &request);
        let (records, _) = cluster.apply(decision);
        let (changes, _) = records.split_once("config").expect("the configs change last");
        assert_lines(changes, expected);
        assert!(!records.contains("clear elr"), "{records}");
    };
    check("topic t set min.insync.replicas=1", "t-1 elr= last=\n t-2 elr=");
    check("topic t set min.insync.replicas=2", "t-2 elr=");
    check("topic t set min.insync.replicas=4", "");
    check("topic u delete min.insync.replicas", "");
    check("broker - set min.insync.replicas=1", "t-1 elr= last=\n t-2 elr=");
    check(
        "topic u delete min.insync.replicas; broker - set min.insync.replicas=1; topic t set min.insync.replicas=3",
        "u-1 elr=",
    );
}

#[test]
fn legacy_request_that_drops_the_min_isr_keeps_the_elr_of_an_offline_partition() {
    let mut cluster = cluster(&format!("{UNDER_MIN_ISR}\n config broker - min.insync.replicas=1"));
    cluster.settings.batch_limit.records = 1;
    let resource = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text("u"));
    let decision =
        decide_legacy(&cluster.view(), &AlterConfigsRequest::default().with_resources(vec![resource]));
    assert_eq!(decision.atomicity, crate::Atomicity::Divisible, "the ELR changes fill a batch");
    assert_lines(
        &cluster.apply(decision).0,
        "t-1 elr= last=\n t-2 elr=\n u-1 elr=\n config 2 'u' min.insync.replicas unset",
    );
}

#[test]
fn legacy_request_replaces_all_configs() {
    check_legacy(
        "topic t segment.ms=9",
        "
        config 2 't' cleanup.policy unset
        config 2 't' retention.ms unset
        config 2 't' segment.ms =9
        -> NONE
        ",
    );
    check_legacy("topic u segment.ms=9", "-> UNKNOWN_TOPIC_OR_PARTITION");
}
