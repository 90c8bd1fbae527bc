//! The broker settings that must be equal on all brokers, and the checks that compare each.
//!
//! `doctor` compares values as DescribeConfigs returns them, so it also works on Kafka. The balancer compares the effective values
//! that decide which records a broker keeps and accepts. Brokers of different releases report those to one controller, so the
//! text of a released value never changes.

use crate::Overrides;
use crate::layers::Layers;
use crate::topic::TopicConfig;

/// Formats an effective value, given the broker's defaults for topics and its configs.
type Format = fn(&TopicConfig, &Layers<'_>) -> String;

#[derive(Clone, Copy)]
enum ComparedBy {
    Doctor,
    Balancer(Format),
    Both(Format),
}

/// The balancer names the first difference in this order.
const SETTINGS: &[(&str, ComparedBy)] = {
    use ComparedBy::{Balancer, Both, Doctor};
    &[
        ("log.retention.ms", Both(|it, _| limit(it.retention.map(|it| it.as_millis())))),
        ("log.retention.minutes", Doctor),
        ("log.retention.hours", Doctor),
        ("log.retention.bytes", Both(|it, _| limit(it.retention_bytes))),
        ("log.cleaner.delete.retention.ms", Balancer(|it, _| number(it.tombstone_retention.as_millis()))),
        ("log.cleaner.min.compaction.lag.ms", Balancer(|it, _| number(it.compaction_lag_min.as_millis()))),
        ("log.flush.interval.messages", Balancer(|it, _| number(it.flush_records))),
        ("message.max.bytes", Both(|it, _| number(it.batch_bytes_max))),
        ("min.insync.replicas", Both(|it, _| number(it.min_insync_replicas))),
        (
            "offsets.retention.minutes",
            Balancer(|_, it| limit(it.number("offsets.retention.minutes").map(i64::unsigned_abs))),
        ),
        ("log.cleanup.policy", Both(|it, _| cleanup_policy(it))),
        ("log.message.timestamp.type", Balancer(|it, _| format!("{:?}", it.timestamp_type))),
        ("authorizer.class.name", Doctor),
        ("auto.create.topics.enable", Doctor),
        ("default.replication.factor", Doctor),
        ("offsets.topic.replication.factor", Doctor),
        ("transaction.state.log.replication.factor", Doctor),
        ("unclean.leader.election.enable", Doctor),
    ]
};

/// Returns the keys that `doctor` compares, sorted.
pub fn described_keys() -> Vec<&'static str> {
    let compared = SETTINGS.iter().filter(|(_, by)| matches!(by, ComparedBy::Doctor | ComparedBy::Both(_)));
    let mut keys: Vec<_> = compared.map(|(key, _)| *key).collect();
    keys.sort_unstable();
    keys
}

/// Returns the keys that the balancer compares, with their effective values on a broker.
pub fn effective_values(layers: &Layers<'_>) -> Vec<(&'static str, String)> {
    let defaults = TopicConfig::resolve(&Overrides::new(), layers);
    let values = SETTINGS.iter().filter_map(|&(key, by)| match by {
        ComparedBy::Balancer(format) | ComparedBy::Both(format) => Some((key, format(&defaults, layers))),
        ComparedBy::Doctor => None,
    });
    values.collect()
}

fn limit(value: Option<impl TryInto<i64>>) -> String {
    value.map_or_else(|| "-1".to_owned(), number)
}

fn number(value: impl TryInto<i64>) -> String {
    value.try_into().unwrap_or(i64::MAX).to_string()
}

fn cleanup_policy(topic: &TopicConfig) -> String {
    let policies = [(topic.cleanup.compact, "compact"), (topic.cleanup.delete, "delete")];
    Vec::from_iter(policies.iter().filter(|it| it.0).map(|it| it.1)).join(",")
}
