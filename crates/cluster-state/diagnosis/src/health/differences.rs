//! Compares each setting of [`uniform`] among the nodes that read it. This also works without an agreement, and on Kafka.

use std::collections::BTreeMap;

use config::legacy::LOG_TIMESTAMP_DIFFERENCE;
use config::uniform::{self, Setting};
use config::{Layers, Scope};

use crate::health::observation::{ClusterObservation, NodeObservation};
use crate::health::report::{Check, HealthReport};
use crate::text;

/// The key prefixes of features that some releases of Kafka or Kastle lack.
const OPTIONAL_FEATURES: [&str; 4] = ["log.trash.", "errors.deadletterqueue.", "group.share.", "share."];
/// While such a limit is missing or unbounded, [`LOG_TIMESTAMP_DIFFERENCE`] of Kafka 2 and 3 applies. A migration converts that key.
const TIMESTAMP_LIMITS: [&str; 2] =
    ["log.message.timestamp.before.max.ms", "log.message.timestamp.after.max.ms"];

pub(super) fn check(cluster: &ClusterObservation, report: &mut HealthReport) {
    let reported = || cluster.nodes.iter().flat_map(|node| &node.facts).flat_map(|it| &it.differing_settings);
    let brokers: Vec<&NodeObservation> = cluster.brokers().collect();
    // In ZooKeeper mode, any broker can become the controller.
    let controllers: Vec<&NodeObservation> = cluster
        .nodes
        .iter()
        .filter(|node| node.is_controller || cluster.metadata_version.is_none())
        .collect();
    let has_dedicated = controllers.iter().any(|node| !node.is_broker);
    for setting in uniform::settings().filter(|setting| reported().all(|it| it.key != setting.key)) {
        if setting.spans_roles && has_dedicated {
            compare(setting, "node", &Vec::from_iter(&cluster.nodes), report);
            continue;
        }
        let roles = setting.roles();
        if roles.is_broker() {
            compare(setting, "broker", &brokers, report);
        }
        if roles.is_controller() && (has_dedicated || !roles.is_broker()) {
            compare(setting, "controller", &controllers, report);
        }
    }
}

fn compare(setting: Setting, noun: &str, nodes: &[&NodeObservation], report: &mut HealthReport) {
    let mut values: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for node in nodes {
        let Some(value) = value_on(node, setting) else { continue };
        values.entry(if value.is_empty() { "unset".to_owned() } else { value }).or_default().push(node.id);
    }
    if values.len() > 1 {
        let parts = values.iter().map(|(value, ids)| format!("{value} on {noun} {}", text::list(ids)));
        report.warn(
            (Check::Settings, "settings-differ"),
            &[],
            format!("{} differs between {noun}s: {}", setting.key, parts.collect::<Vec<_>>().join("; ")),
            &format!(
                "use one value on all {noun}s, or the behavior depends on which of them handles a request"
            ),
        );
    }
}

/// Returns a node's value, unless it is unknown or the node's release lacks the setting.
fn value_on(node: &NodeObservation, setting: Setting) -> Option<String> {
    let key = setting.key;
    if !node.is_broker {
        let mut lines = node.facts.as_ref().ok()?.controller_settings.iter();
        return lines.find_map(|line| line.strip_prefix(key)?.strip_prefix('=')).map(str::to_owned);
    }
    let configs = node.configs.as_ref().ok()?;
    // DescribeConfigs omits an internal key that has its default.
    let has_setting = configs.contains_key(key)
        || !OPTIONAL_FEATURES.iter().any(|prefix| key.starts_with(prefix))
        || config::find(Scope::Broker, key).is_some_and(|it| it.internal);
    let value = has_setting.then(|| setting.value(&Layers::from_file(configs)))?;
    let falls_back = TIMESTAMP_LIMITS.contains(&key)
        && (!configs.contains_key(key) || value.parse::<i64>() == Ok(i64::MAX));
    Some(configs.get(LOG_TIMESTAMP_DIFFERENCE).filter(|_| falls_back).cloned().unwrap_or(value))
}

#[cfg(test)]
mod tests {
    use super::{ClusterObservation, LOG_TIMESTAMP_DIFFERENCE, NodeObservation, TIMESTAMP_LIMITS};
    use crate::health::tests::check;

    /// Checks three brokers and then two dedicated controllers with these values. `-` is a node that reports none.
    #[track_caller]
    fn check_values(key: &str, values: &str, expected: &str) {
        let plant = |cluster: &mut ClusterObservation| {
            for id in [4, 5] {
                let node = cluster.nodes[0].clone();
                cluster.nodes.push(NodeObservation { id, is_broker: false, is_controller: true, ..node });
            }
            for (node, value) in cluster.nodes.iter_mut().zip(values.split(' ')).filter(|it| it.1 != "-") {
                if node.is_broker {
                    node.configs.as_mut().expect("described").insert(key.to_owned(), value.to_owned());
                } else {
                    node.facts
                        .as_mut()
                        .expect("described")
                        .controller_settings
                        .push(format!("{key}={value}"));
                }
            }
        };
        check(plant, expected);
    }

    #[test]
    fn a_setting_is_compared_among_the_nodes_that_read_it() {
        check_values("default.replication.factor", "3 3 3 3 1", "settings-differ");
        check_values("delete.topic.enable", "false false false false true", "settings-differ");
        check_values("unclean.leader.election.enable", "false false false true true", "settings-differ");
        check_values("errors.deadletterqueue.topic.name.prefix", "dlq. dead. dead. - -", "settings-differ");
        check_values("group.share.dlq.manager.class.name", "Other - - - -", "settings-differ");
        check_values("delete.topic.enable", "true false false false false", "");
        check_values("num.partitions", "1 1 1 6 6", "");
    }

    #[test]
    fn the_timestamp_limit_of_kafka_3_is_compared_with_its_successor() {
        let [before, after] = TIMESTAMP_LIMITS;
        for (limits, expected) in
            [(["7", "7"], ""), (["8", "7"], "settings-differ"), (["7", "8"], "settings-differ")]
        {
            let plant = |cluster: &mut ClusterObservation| {
                for (index, node) in cluster.nodes.iter_mut().enumerate() {
                    let configs = node.configs.as_mut().expect("described");
                    if index == 0 {
                        configs.insert(LOG_TIMESTAMP_DIFFERENCE.to_owned(), "7".to_owned());
                    } else {
                        configs.insert(before.to_owned(), limits[0].to_owned());
                        configs.insert(after.to_owned(), limits[1].to_owned());
                    }
                }
            };
            check(plant, expected);
        }
    }

    #[test]
    fn a_release_that_reports_no_value_makes_no_difference() {
        check_values("delete.topic.enable", "false false false false -", "");
        check_values("errors.deadletterqueue.topic.name.prefix", "- dead. dead. - -", "");
    }
}
