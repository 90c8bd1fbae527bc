//! Reports the behavior of a Kafka cluster that changes on Kastle: configs that cannot be kept, plugins, features of
//! other distributions, and old clients.
//!
//! Configs with the same problem share one finding, because a cluster has many topics with the same configs.

use std::collections::{BTreeMap, BTreeSet};

use config::{Scope, legacy};
use metadata::{ConfigResource, Image, ResourceKind};
use zookeeper::Severity::{Blocker, Info, Warning};
use zookeeper::{Finding, summarize};

use crate::node::NodeWithId;
use crate::release_changes;
use crate::unknown_keys::{self, ACL_ZOOKEEPER, Effect};
use crate::upgrade::{ADDRESS_KEYS, SourceRelease, raised_minimums};

/// Keys that each ZooKeeper-mode broker applies for itself, and that in KRaft mode the active controller applies.
const CONTROLLER_KEYS: [&str; 4] =
    ["default.replication.factor", "delete.topic.enable", "min.insync.replicas", "num.partitions"];

/// Topic configs that decide which records are deleted.
const RETENTION_KEYS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

/// Reports what will behave differently than on `release`. `image` is the cluster's metadata, if it can be read.
pub fn check_behavior(
    nodes: &[NodeWithId<'_>],
    image: Option<&Image>,
    release: SourceRelease,
) -> Vec<Finding> {
    let mut found: BTreeMap<(Effect, &str), Vec<String>> = BTreeMap::new();
    for (id, node) in nodes {
        let raised: Vec<&str> = raised_minimums(node).map(|(key, _)| key).collect();
        for entry in node.properties.iter() {
            let (key, value) = (entry.key.as_str(), entry.value.trim());
            let unknown = match key {
                ACL_ZOOKEEPER => unknown_keys::foreign_acls(node),
                _ => unknown_keys::effect(Scope::Broker, key, value),
            };
            let effect = extension(key, value, unknown.filter(|_| !node.accepts(key)))
                .or_else(|| in_file(key, value, raised.contains(&key), release));
            if let Some(effect) = effect {
                found.entry((effect, group_name(effect, key))).or_default().push(format!("node {id}"));
            }
        }
    }
    for (resource, configs) in image.iter().flat_map(|image| image.all_configs()) {
        for (key, value) in configs {
            let unknown = scope(resource).and_then(|scope| unknown_keys::effect(scope, key, value.trim()));
            let unknown = unknown.filter(|_| !nodes.iter().any(|(_, node)| node.accepts(key)));
            if let Some(effect) =
                extension(key, value.trim(), unknown).or_else(|| stored(resource, key, value, release))
            {
                found.entry((effect, group_name(effect, key))).or_default().push(resource_name(resource));
            }
        }
    }
    let finding = |(((severity, what, remedy), key), mut places): ((Effect, &str), Vec<String>)| {
        places.dedup();
        Finding { severity, ..Finding::blocker(format!("{key} of {}", summarize(&places)), what, remedy) }
    };
    let mut findings: Vec<Finding> = found.into_iter().map(finding).collect();
    findings.extend(differing_defaults(nodes));
    findings.extend(image.into_iter().flat_map(|image| release_changes::announce(nodes, image)));
    findings.extend((release != SourceRelease::Kafka4).then(old_clients));
    findings
}

const OTHER_VENDOR_KEY: Effect = (Info, "Kastle ignores these keys of Confluent Platform", "");

/// Confluent's files have dozens of keys, which share one finding.
fn group_name(effect: Effect, key: &str) -> &str {
    if effect == OTHER_VENDOR_KEY { "confluent.*" } else { key }
}

fn scope(resource: &ConfigResource) -> Option<Scope> {
    match resource.kind {
        ResourceKind::TOPIC => Some(Scope::Topic),
        ResourceKind::BROKER => Some(Scope::Broker),
        _ => None,
    }
}

fn resource_name(resource: &ConfigResource) -> String {
    match (resource.kind, resource.name.as_str()) {
        (ResourceKind::TOPIC, name) => format!("topic {name}"),
        (ResourceKind::BROKER, "") => "all brokers".to_owned(),
        (ResourceKind::BROKER, id) => format!("broker {id}"),
        (_, name) => name.to_owned(),
    }
}

/// Returns the effect of a key that enables a plugin, or a feature of another distribution, or else `unknown`.
fn extension(key: &str, value: &str, unknown: Option<Effect>) -> Option<Effect> {
    if value.is_empty() || value.eq_ignore_ascii_case("false") {
        return unknown;
    }
    let is_foreign = |class: &str| !class.trim().is_empty() && !class.trim().starts_with("org.apache.kafka.");
    Some(match key {
        "confluent.tier.enable" | "confluent.tier.feature" => (
            Blocker,
            "Confluent's tiered storage holds records that are not on the brokers' disks, and Kastle cannot read it",
            "copy the tiered topics with a tool such as MirrorMaker, delete them here, and remove the key",
        ),
        "confluent.placement.constraints" | "confluent.log.placement.constraints" => (
            Warning,
            "Kastle ignores placement constraints, and observers become ordinary replicas that acks=all waits for",
            "reassign the partitions without observers, and spread replicas with broker.rack",
        ),
        "confluent.key.schema.validation" | "confluent.value.schema.validation" => (
            Warning,
            "Kastle validates records only with its built-in schema registry, and accepts any record until that is enabled",
            "after the migration, follow docs/guides/schema-registry.md",
        ),
        "confluent.cluster.link.enable" => (
            Warning,
            "Kastle has no cluster links, so mirror topics stop receiving records and become writable",
            "promote the mirror topics first, or use MirrorMaker",
        ),
        "metric.reporters" | "kafka.metrics.reporters" if value.split(',').any(is_foreign) => (
            Warning,
            "Kastle runs no Java classes, so these reporters will send no metrics",
            "scrape http.listener, or set otlp.endpoint",
        ),
        "client.quota.callback.class" => (
            Warning,
            "Kastle runs no Java classes, so the quotas of this plugin will not be enforced",
            "set client quotas with `kastle quotas set`",
        ),
        _ if key.contains("interceptor.class") => (
            Warning,
            "Kastle runs no Java classes, so these interceptors will not see or reject any request",
            "check whether anything depends on them",
        ),
        _ if key.starts_with("confluent.") => unknown.unwrap_or(OTHER_VENDOR_KEY),
        _ => return unknown,
    })
}

/// Returns the effect of an entry of `server.properties` that the new file cannot keep.
fn in_file(key: &str, value: &str, is_raised: bool, release: SourceRelease) -> Option<Effect> {
    Some(match key {
        _ if release == SourceRelease::Kafka4 => return None,
        _ if is_raised => (
            Warning,
            "the value is below the minimum of Kafka 4, so the new file has that minimum",
            "`kastle migrate plan` shows it",
        ),
        _ if ADDRESS_KEYS.contains(&key) => (
            Warning,
            "Kafka 2 uses this key unless a list of listeners replaces it, and Kafka 3 ignores it",
            "check the listeners that `kastle migrate plan` shows, or set listeners and advertised.listeners",
        ),
        "quota.producer.default" | "quota.consumer.default" => (
            Warning,
            "this quota of Kafka 2 is not migrated",
            "set it with `kastle quotas set --client-defaults`",
        ),
        "offsets.commit.required.acks" if value != "-1" => {
            (Info, "Kafka 4 removed it; an offset commit waits for all in-sync replicas", "")
        }
        "leader.imbalance.per.broker.percentage" => {
            (Info, "Kafka 4 removed it; leadership returns to the preferred replicas at any imbalance", "")
        }
        _ => return None,
    })
}

/// Returns the effect of a topic config or a dynamic broker config that Kafka 4 would not accept.
fn stored(resource: &ConfigResource, name: &str, value: &str, release: SourceRelease) -> Option<Effect> {
    const CLIENTS: &str = "it can be deleted but not set, so remove it from programs that create topics";
    let scope = scope(resource)?;
    let Some(key) = config::find(scope, name) else {
        let is_difference = name.ends_with(legacy::TIMESTAMP_DIFFERENCE);
        return match legacy::removed_kind(scope, name) {
            Some(_) if is_difference && release == SourceRelease::Kafka4 => {
                Some((Warning, "Kafka 4 ignores this key of Kafka 3, but Kastle applies it", "delete it"))
            }
            Some(_) if is_difference => {
                Some((Warning, "Kafka 4 removed this key; Kastle keeps its effect", CLIENTS))
            }
            Some(_) => Some((Warning, "Kafka 4 removed this key, and it has no effect in Kastle", CLIENTS)),
            None if scope == Scope::Topic => {
                Some((Warning, "Kastle does not know this key, and ignores it", CLIENTS))
            }
            None => None,
        };
    };
    if name == "min.insync.replicas" && scope == Scope::Broker && !resource.name.is_empty() {
        let remedy = "set it for all brokers or on the topics, and delete it here";
        return Some((
            Warning,
            "leader elections use the cluster-wide value, not that of one broker",
            remedy,
        ));
    }
    key.parse(value).err()?;
    Some(match legacy::parse_stored(key, value) {
        Some(_) => (Warning, "the value is below the minimum of Kafka 4; Kastle keeps its effect", CLIENTS),
        None if RETENTION_KEYS.contains(&name) => (
            Blocker,
            "the value is invalid, and the broker's default could delete records",
            "correct it with `kastle configs set`",
        ),
        None => (Warning, "the value is invalid in Kafka 4, so the default applies", "correct or delete it"),
    })
}

fn differing_defaults(nodes: &[NodeWithId<'_>]) -> impl Iterator<Item = Finding> {
    let differs = |key: &&str| {
        let default = config::find(Scope::Broker, key).and_then(config::Key::default_value);
        let default = default.map(|value| value.to_string());
        let brokers = nodes.iter().filter(|(_, node)| node.is_zookeeper_mode());
        brokers.map(|(_, node)| node.value(key).or(default.as_deref())).collect::<BTreeSet<_>>().len() > 1
    };
    CONTROLLER_KEYS.into_iter().filter(differs).map(|key| {
        let description =
            "it differs between the brokers, and one node's value will apply to the whole cluster";
        Finding::warning(key, description, "set the same value in all files")
    })
}

/// The versions are the baseline of KIP-896.
fn old_clients() -> Finding {
    Finding::warning(
        "old clients",
        "like Kafka 4, Kastle does not serve the oldest protocol versions (KIP-896); clients can fail if they are older \
         than Java 2.1, librdkafka 1.8.2, Sarama 1.29.1 (with Version set to 1.0 or later), KafkaJS 1.15.0 or \
         kafka-python 2.0.2",
        "upgrade them first; on Kafka 3.7 or later, the metric DeprecatedRequestsPerSec names them",
    )
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use metadata::{Image, MetadataDelta};
    use model::{NodeId, Offset};
    use record_schemas::metadata::ConfigRecord;

    use super::check_behavior;
    use crate::node::KafkaNode;
    use crate::upgrade::SourceRelease::{self, Kafka3, Kafka4};

    /// Returns the severity and subject of each finding for these files and configs of topic `t`.
    fn found(release: SourceRelease, files: &[&str], topic: &str) -> Vec<String> {
        let read = |text: &&str| KafkaNode::from_bytes(Path::new("/s"), text.replace(' ', "\n").into_bytes());
        let nodes: Vec<KafkaNode> = files.iter().map(|text| read(text).expect("a valid file")).collect();
        let mut image = Image::default();
        for (name, value) in topic.split(' ').filter_map(|pair| pair.split_once('=')) {
            let (name, value) = (name.to_owned(), Some(value.to_owned()));
            let record = ConfigRecord { resource_type: 2, resource_name: "t".to_owned(), name, value };
            image
                .replay(Offset::ZERO, &record.into(), &mut MetadataDelta::default())
                .expect("a valid record");
        }
        let nodes: Vec<_> = (1..).map(NodeId::new).zip(&nodes).collect();
        let findings = check_behavior(&nodes, Some(&image), release);
        let findings = findings.iter().filter(|finding| finding.subject != "producer.id.expiration.ms");
        findings.map(|finding| format!("{} {}", finding.severity, finding.subject)).collect()
    }

    #[test]
    fn an_ordinary_cluster_is_only_warned_of_old_clients() {
        let file = "metric.reporters=org.apache.kafka.common.metrics.JmxReporter confluent.tier.enable=false";
        assert_eq!(found(Kafka3, &[file, "num.partitions=1"], "retention.ms=5"), ["warning old clients"]);
        assert_eq!(found(Kafka4, &[file], ""), [""; 0]);
    }

    #[test]
    fn what_could_hide_or_delete_records_is_refused() {
        assert_eq!(
            found(Kafka4, &["confluent.tier.feature=true"; 2], "confluent.tier.enable=TRUE retention.ms=-5"),
            [
                "error confluent.tier.enable of topic t",
                "error confluent.tier.feature of node 1, node 2",
                "error retention.ms of topic t"
            ]
        );
    }

    #[test]
    fn unknown_keys_that_may_concern_security_or_data_are_refused() {
        let cluster =
            "zookeeper.connect=a:1,b:1/k authorizer.class.name=kafka.security.authorizer.AclAuthorizer";
        for line in [
            "authorizer.zookeeper.url=a:1/acls",
            "authorizer.zookeeper.url=c:1/k",
            "zookeeper.ssl.crl.enable=true",
            "confluent.authorizer.access.rule.providers=CONFLUENT",
            "listener.name.a.ldap.url=x",
            "log.retention.days=90",
        ] {
            let key = line.split('=').next().expect("a key");
            assert_eq!(
                found(Kafka4, &[&format!("{cluster} {line}")], ""),
                [format!("error {key} of node 1")]
            );
            let accepted =
                found(Kafka4, &[&format!("{cluster} {line} migration.accepted.configs={key}")], "");
            assert!(accepted.iter().all(|finding| finding.starts_with("info")), "{accepted:?}");
        }
        let harmless = "authorizer.zookeeper.url=b:1/k authorizer.zookeeper.session.timeout.ms=5 super.users=User:a \
                        listener.name.a.plain.sasl.jaas.config=x zookeeper.ssl.crl.enable=false team.name=a";
        assert_eq!(
            found(Kafka4, &[&format!("{cluster} {harmless}")], "a.retention=1"),
            ["error a.retention of topic t"]
        );
    }

    #[test]
    fn what_cannot_be_kept_is_reported() {
        let file = "confluent.license=a confluent.balancer.enable=true metric.reporters=a.B num.partitions=3";
        let mut found =
            found(Kafka4, &[file, ""], "segment.bytes=100000 confluent.value.schema.validation=true");
        found.sort();
        assert_eq!(
            found,
            [
                "info confluent.* of node 1",
                "warning confluent.value.schema.validation of topic t",
                "warning metric.reporters of node 1",
                "warning num.partitions",
                "warning segment.bytes of topic t"
            ]
        );
    }
}
