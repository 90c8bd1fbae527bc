//! Checks the schema registry, and the topics that rely on it for validation.

use std::collections::{BTreeMap, BTreeSet};

use model::SCHEMAS_TOPIC;
use private_rpc::diagnosis::RegistryFacts;

use super::observation::ClusterObservation;
use super::report::{Check, HealthReport};
use super::settings::{REPLICATED_FROM, replication_factor};
use crate::text;

type Brokers<'a> = [(i32, &'a RegistryFacts)];

/// Other checks report the nodes whose facts are missing.
pub(super) fn check(cluster: &ClusterObservation, report: &mut HealthReport) {
    let facts =
        cluster.nodes.iter().filter_map(|node| Some((node.id, node.facts.as_ref().ok()?.registry.as_ref()?)));
    let brokers: Vec<_> = facts.collect();
    for (topics, nodes) in grouped(&brokers, |it| it.unvalidated_topics.join(", ")) {
        let message = format!(
            "broker {} accepts any record despite the schema validation of: {topics}",
            text::list(&nodes)
        );
        let fix = "set schema.registry.listener on the brokers, or remove the topics' confluent.*.schema.validation";
        report.warn((Check::Settings, "schema-validation-off"), &nodes, message, fix);
    }
    if !brokers.iter().any(|(_, facts)| facts.is_enabled) {
        return;
    }
    for (error, nodes) in grouped(&brokers, |it| it.error.clone()) {
        let message = format!("broker {} {error}", text::list(&nodes));
        let fix = "see \"Guarantees and failures\" in docs/guides/schema-registry.md";
        report.error((Check::Records, "schema-registry-unavailable"), &nodes, message, fix);
    }
    for reason in grouped(&brokers, |it| it.read_only_reason.clone()).into_keys() {
        let fix = "follow that advice; until then, no new schema can be registered";
        report.warn((Check::Settings, "schema-registry-read-only"), &[], reason, fix);
    }
    if brokers.iter().any(|(_, facts)| facts.is_unprotected) {
        let message = "_schemas can be deleted, and records cannot be decoded without it".to_owned();
        let fix = "run `kastle configs set --topic _schemas deletion.protection.enable=true`";
        report.warn((Check::Settings, "schema-registry-unprotected"), &[], message, fix);
    }
    let most = |count: fn(&RegistryFacts) -> i32| {
        brokers.iter().map(|(_, it)| count(it).unsigned_abs() as usize).max()
    };
    let counts = [most(|it| it.id_conflicts), most(|it| it.skipped_records)].map(Option::unwrap_or_default);
    if counts != [0, 0] {
        let (ids, records) = (text::count(counts[0], "ID"), text::count(counts[1], "record"));
        let message =
            format!("_schemas has {ids} with conflicting schemas, and {records} that the registry skips");
        report.warn(
            (Check::Records, "schema-registry-conflicts"),
            &[],
            message,
            "run `kastle schemas check`",
        );
    }
    if brokers.iter().map(|(_, facts)| &facts.settings).collect::<BTreeSet<_>>().len() > 1 {
        let values = grouped(&brokers, |it| it.settings.clone());
        let parts: Vec<_> =
            values.iter().map(|(value, nodes)| format!("{value} on broker {}", text::list(nodes))).collect();
        let message = format!("the schema registry's settings differ between brokers: {}", parts.join("; "));
        let fix = "use the same values on all brokers, because the leader of _schemas applies its own";
        report.warn((Check::Settings, "settings-differ"), &[], message, fix);
    }
    let wanted = cluster.brokers().count().min(REPLICATED_FROM);
    let topic = cluster.topics.iter().flatten().find(|topic| topic.name == SCHEMAS_TOPIC);
    if let Some(factor) = topic.and_then(replication_factor).filter(|factor| *factor < wanted) {
        let message =
            format!("_schemas has only {}, which puts all schemas at risk", text::count(factor, "replica"));
        let fix = format!("run `kastle topics replicate _schemas --replication-factor {wanted} --execute`");
        report.warn((Check::Settings, "schema-registry-replicas"), &[], message, &fix);
    }
}

/// Groups the brokers by a text of their facts, and leaves out those for which it is empty.
fn grouped(brokers: &Brokers<'_>, text: impl Fn(&RegistryFacts) -> String) -> BTreeMap<String, Vec<i32>> {
    let mut groups: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for (id, facts) in brokers {
        groups.entry(text(facts)).or_default().push(*id);
    }
    groups.remove("");
    groups
}
