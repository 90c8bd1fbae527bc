//! Compares a topic's configs with its spec.
//!
//! The spec is the complete list of a topic's configs, with three exceptions: the keys that an adopted topic already had,
//! the throttles that reassignment tools set, and the protection from deletion, which only an explicit `false` ends.
//! All keys of the schema registry's topic count as adopted, because a registry that is now disabled may have set them.

use std::collections::BTreeMap;

use config::Scope;
use model::{TopicId, TopicName};

use super::TopicDetails;

const NEVER_RESET: [&str; 3] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
    "deletion.protection.enable",
];

/// A validated spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredTopic {
    /// The topic's name.
    pub name: TopicName,
    /// The number of partitions, if the spec has one.
    pub partitions: Option<i32>,
    /// The replication factor, if the spec has one.
    pub replicas: Option<i16>,
    /// The configs.
    pub config: BTreeMap<String, String>,
}

/// The changes that give a topic the configs of its spec.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigPlan {
    /// The keys to set, and with `None` those to delete.
    pub changes: Vec<(String, Option<String>)>,
    /// The new value of `status.adoptedConfig`.
    pub adopted: Vec<String>,
}

impl DesiredTopic {
    /// Plans the changes for the existing topic `id`, whose configs are `actual`.
    pub fn plan_config(
        &self,
        status: &TopicDetails,
        id: TopicId,
        actual: &BTreeMap<String, String>,
    ) -> ConfigPlan {
        let is_adoption = status.topic_id != Some(id.to_string())
            || config::is_registry_topic(self.name.as_str(), actual.keys());
        let mut plan = ConfigPlan::default();
        for (key, value) in &self.config {
            if !actual.get(key).is_some_and(|actual| is_same(key, actual, value)) {
                plan.changes.push((key.clone(), Some(value.clone())));
                // The key stays adopted until the change is visible, in case the cluster rejects it.
                if actual.contains_key(key) && (is_adoption || status.adopted_config.contains(key)) {
                    plan.adopted.push(key.clone());
                }
            }
        }
        for key in actual
            .keys()
            .filter(|key| !self.config.contains_key(*key) && !NEVER_RESET.contains(&key.as_str()))
        {
            if is_adoption || status.adopted_config.contains(key) {
                plan.adopted.push(key.clone());
            } else {
                plan.changes.push((key.clone(), None));
            }
        }
        plan
    }
}

/// Compares parsed values, because a broker returns `0.50` as `0.5`.
fn is_same(key: &str, one: &str, other: &str) -> bool {
    let parse = |text| config::find(Scope::Topic, key)?.parse(text).ok();
    one == other || parse(one).is_some_and(|value| Some(value) == parse(other))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use model::{TopicName, Uuid};

    use super::{DesiredTopic, TopicDetails};

    /// `adopted` is `None` if the status describes another topic. The result has the changes, then the adopted keys.
    #[track_caller]
    fn check(spec: &str, actual: &str, adopted: Option<&str>, expected: &str) {
        check_topic("t", spec, actual, adopted, expected);
    }

    #[track_caller]
    fn check_topic(name: &str, spec: &str, actual: &str, adopted: Option<&str>, expected: &str) {
        let parse = |text: &str| -> BTreeMap<String, String> {
            let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
            pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
        };
        let name = TopicName::new(name).expect("a valid name");
        let desired = DesiredTopic { name, partitions: None, replicas: None, config: parse(spec) };
        let status = TopicDetails {
            topic_id: Some(Uuid::from_u128(if adopted.is_some() { 7 } else { 8 }).to_string()),
            adopted_config: adopted.unwrap_or_default().split_whitespace().map(str::to_owned).collect(),
            ..TopicDetails::default()
        };
        let plan = desired.plan_config(&status, Uuid::from_u128(7), &parse(actual));
        let changes =
            plan.changes.iter().map(|(key, value)| format!("{key}={}", value.as_deref().unwrap_or("-")));
        assert_eq!(format!("{}|{}", changes.collect::<Vec<_>>().join(" "), plan.adopted.join(" ")), expected);
    }

    #[test]
    fn changed_missing_and_added_keys_are_corrected() {
        check(
            "retention.ms=1 flush.ms=2",
            "retention.ms=5 segment.ms=3",
            Some(""),
            "flush.ms=2 retention.ms=1 segment.ms=-|",
        );
    }

    #[test]
    fn another_spelling_of_a_value_and_a_throttle_are_not_drift() {
        let actual = "min.cleanable.dirty.ratio=0.5 preallocate=true leader.replication.throttled.replicas=*";
        check("min.cleanable.dirty.ratio=0.50 preallocate=TRUE", actual, Some(""), "|");
    }

    #[test]
    fn only_an_explicit_value_ends_the_protection_from_deletion() {
        let (on, off) = ("deletion.protection.enable=true", "deletion.protection.enable=false");
        check("", on, Some(""), "|");
        check(off, on, Some(""), &format!("{off}|"));
    }

    #[test]
    fn no_config_of_the_registrys_topic_is_reset() {
        check_topic(
            "_schemas",
            "",
            "flush.messages=1 deletion.protection.enable=true",
            Some(""),
            "|flush.messages",
        );
        check_topic("_schemas", "", "flush.messages=1", Some(""), "flush.messages=-|");
    }

    #[test]
    fn an_adopted_topic_keeps_its_retention_until_the_spec_has_set_it() {
        check("", "retention.ms=-1", None, "|retention.ms");
        check("", "retention.ms=-1 flush.ms=1", Some("retention.ms"), "flush.ms=-|retention.ms");
        check("retention.ms=5", "retention.ms=-1", Some("retention.ms"), "retention.ms=5|retention.ms");
        check("retention.ms=5", "retention.ms=5", Some("retention.ms"), "|");
    }
}
