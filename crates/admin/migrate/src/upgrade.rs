//! Changes to a node's file that keep the behavior of Kafka 2 or 3: old defaults, and replacements of removed keys.
//!
//! The tables come from comparing the config definitions of Kafka 2.8, 3.3, 3.6 and 3.9 with those of 4.4. Changed
//! defaults that are missing here have no effect in Kastle, or belong to a feature that the migration leaves disabled.

use config::legacy::LOG_TIMESTAMP_DIFFERENCE;
use config::{Kind, Scope, Valid};
use metadata::Image;
use zookeeper::ZnodeTree;

use crate::node::{ACCEPTED_CONFIGS, KafkaNode};
use crate::rewrite::PropertyChange;

/// The highest `metadata.version` that Kafka 3 supports: 3.9-IV0.
const KAFKA_3_METADATA_VERSION_MAX: i16 = 21;

/// Keys that Kafka 4 removed without a replacement.
const REMOVED: [&str; 14] = [
    "alter.config.policy.kraft.compatibility.enable",
    "auto.include.jmx.reporter",
    "eligible.leader.replicas.enable",
    "group.coordinator.new.enable",
    "group.share.enable",
    "group.share.max.groups",
    "inter.broker.protocol.version",
    "leader.imbalance.per.broker.percentage",
    "log.message.downconversion.enable",
    "log.message.format.version",
    "metadata.log.segment.min.bytes",
    "offsets.commit.required.acks",
    "quota.consumer.default",
    "quota.producer.default",
];

/// The keys with which Kafka 2 could describe its listener. Kafka 3 ignores them.
pub(crate) const ADDRESS_KEYS: [&str; 4] = ["host.name", "port", "advertised.host.name", "advertised.port"];

/// Keys whose minimum has been raised or introduced.
const RAISED_MINIMUMS: [&str; 8] = [
    "leader.imbalance.check.interval.seconds",
    "log.cleaner.dedupe.buffer.size",
    "log.cleaner.delete.retention.ms",
    "log.cleaner.max.compaction.lag.ms",
    "log.cleaner.min.compaction.lag.ms",
    "log.segment.bytes",
    "metadata.log.segment.bytes",
    "num.replica.fetchers",
];

/// Keys that become `segment.bytes` of an internal topic, which could not be created with a value below its minimum.
const INTERNAL_SEGMENT_BYTES: [&str; 2] =
    ["offsets.topic.segment.bytes", "transaction.state.log.segment.bytes"];

/// Keys for which -1 selected a default in Kafka 3.9.
const THREAD_POOLS: [&str; 2] =
    ["remote.log.manager.copier.thread.pool.size", "remote.log.manager.expiration.thread.pool.size"];

/// The major release of Kafka that a cluster ran, as far as its metadata shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SourceRelease {
    /// Kafka 2, or a Kafka 3 whose inter-broker protocol version is below 3.3.
    Kafka2,
    /// Kafka 3.
    Kafka3,
    /// Kafka 4 or later, whose defaults are Kastle's.
    Kafka4,
}

impl SourceRelease {
    /// Returns the release of a ZooKeeper-mode cluster. Kafka 3.3 introduced version 2 of `/feature`.
    pub fn of_zookeeper(tree: &ZnodeTree) -> Self {
        let feature =
            tree.get("/feature").map(|znode| serde_json::from_slice::<serde_json::Value>(&znode.data));
        let version = feature.and_then(|feature| feature.ok()?["version"].as_i64());
        if version >= Some(2) { Self::Kafka3 } else { Self::Kafka2 }
    }

    /// Returns the release of a KRaft cluster. Its `metadata.version` can be older than its binaries, so the
    /// registrations count too. One node on Kafka 4 is enough: stale registrations keep old versions.
    pub fn of_kraft(image: &Image) -> Self {
        // During a live migration, the registrations of Kastle's nodes say nothing about Kafka.
        let is_kafka = |features: &&std::collections::BTreeMap<String, _>| {
            !features.contains_key(quorum::migration::KASTLE_BROKER_FEATURE)
        };
        let mut brokers = image.brokers().map(|it| &it.features).filter(is_kafka).peekable();
        let has_brokers = brokers.peek().is_some();
        let features = brokers.chain(image.controllers().map(|it| &it.features).filter(|_| !has_brokers));
        let supported = features.filter_map(|features| Some(features.get("metadata.version")?.max));
        Self::from_metadata_version_max(supported.fold(image.metadata_version().level(), i16::max))
    }

    /// Returns the release of a KRaft node that supports `metadata.version` up to `level`.
    pub fn from_metadata_version_max(level: i16) -> Self {
        if level > KAFKA_3_METADATA_VERSION_MAX { Self::Kafka4 } else { Self::Kafka3 }
    }
}

/// Returns the changes with which Kastle behaves as `release` did with this file.
pub fn upgrade_changes(node: &KafkaNode, release: SourceRelease) -> Vec<PropertyChange> {
    let is_set = |key: &&str| node.properties.get(key).is_some();
    let accepted = Some(ACCEPTED_CONFIGS).filter(is_set);
    let mut changes =
        Vec::from_iter(accepted.map(|key| PropertyChange::remove(key, "only the migration reads it")));
    if release == SourceRelease::Kafka4 {
        return changes;
    }
    changes.extend(
        REMOVED.into_iter().filter(is_set).map(|key| PropertyChange::remove(key, "removed in Kafka 4")),
    );
    if node.is_broker {
        changes.extend(timestamp_limits(node));
        if !is_set(&"num.recovery.threads.per.data.dir") {
            changes.push(PropertyChange::set(
                "num.recovery.threads.per.data.dir",
                "1",
                "the default of Kafka 3",
            ));
        }
    }
    changes.extend(token_secret(node));
    changes.extend(addresses(node, release));
    changes.extend(raised_minimums(node).map(|(key, minimum)| {
        PropertyChange::set(key, minimum.to_string(), "raised to the minimum of Kafka 4")
    }));
    let pools = THREAD_POOLS.into_iter().filter(|key| node.value(key) == Some("-1"));
    changes.extend(pools.map(|key| PropertyChange::remove(key, "Kafka 4 does not accept -1")));
    let lists: Vec<_> = lists_with_empty_items(node).collect();
    changes.extend(lists);
    changes
}

/// Turns off the records and changes of the web console, unless the file decides. Kafka had no such way in.
pub(crate) fn console_changes(node: &KafkaNode) -> impl Iterator<Item = PropertyChange> {
    let unset = ["console.records.enable", "console.changes.enable"]
        .into_iter()
        .filter(|key| node.value(key).is_none());
    unset.map(|key| {
        PropertyChange::set(key, "false", "a request to the web console through a proxy can look local")
    })
}

/// Returns the keys whose value is below the minimum of Kafka 4, with that minimum.
pub(crate) fn raised_minimums(node: &KafkaNode) -> impl Iterator<Item = (&'static str, i64)> {
    let internal = INTERNAL_SEGMENT_BYTES.map(|name| (name, "log.segment.bytes"));
    RAISED_MINIMUMS.map(|name| (name, name)).into_iter().chain(internal).filter_map(|(name, bounded)| {
        let Valid::Within(Some(minimum), _) = config::find(Scope::Broker, bounded)?.valid else {
            return None;
        };
        (node.value(name)?.parse::<i64>().ok()? < minimum as i64).then_some((name, minimum as i64))
    })
}

/// Kafka 4 rejects records more than one hour ahead by default. Kafka 3 uses the difference for each direction that
/// has no bound of its own (KIP-937).
fn timestamp_limits(node: &KafkaNode) -> Vec<PropertyChange> {
    const BEFORE: &str = "log.message.timestamp.before.max.ms";
    const AFTER: &str = "log.message.timestamp.after.max.ms";
    let unbounded = i64::MAX.to_string();
    let Some(difference) = node.raw_value(LOG_TIMESTAMP_DIFFERENCE) else {
        let reason = "the default of Kafka 3: records may have any timestamp in the future";
        return Vec::from_iter(
            node.value(AFTER).is_none().then(|| PropertyChange::set(AFTER, unbounded, reason)),
        );
    };
    let unset =
        [BEFORE, AFTER].into_iter().filter(|key| node.value(key).is_none_or(|value| value == unbounded));
    let reason = format!("the previous {LOG_TIMESTAMP_DIFFERENCE}");
    let removal =
        PropertyChange::remove(LOG_TIMESTAMP_DIFFERENCE, format!("replaced by {BEFORE} and {AFTER}"));
    unset.map(|key| PropertyChange::set(key, difference, &reason)).chain([removal]).collect()
}

/// Without the secret, every delegation token would stop working.
fn token_secret(node: &KafkaNode) -> Vec<PropertyChange> {
    const OLD: &str = "delegation.token.master.key";
    const NEW: &str = "delegation.token.secret.key";
    let Some(secret) = node.raw_value(OLD) else { return Vec::new() };
    let copy =
        node.value(NEW).is_none().then(|| PropertyChange::set(NEW, secret, format!("the previous {OLD}")));
    copy.into_iter().chain([PropertyChange::remove(OLD, format!("replaced by {NEW}"))]).collect()
}

/// Replaces [`ADDRESS_KEYS`], each of which Kafka 2 used only if the file had no list of listeners.
fn addresses(node: &KafkaNode, release: SourceRelease) -> Vec<PropertyChange> {
    let set = ADDRESS_KEYS.into_iter().filter(|key| node.properties.get(key).is_some());
    let mut changes: Vec<_> = set.map(|key| PropertyChange::remove(key, "removed in Kafka 3")).collect();
    let protocol = node.value("inter.broker.protocol.version");
    if release != SourceRelease::Kafka2 || protocol.is_some_and(|version| version.starts_with("3.")) {
        return changes;
    }
    let [host, port, advertised_host, advertised_port] = ADDRESS_KEYS.map(|key| node.raw_value(key));
    for (key, given, previous) in [
        ("listeners", (host, port), "host.name and port"),
        (
            "advertised.listeners",
            (advertised_host, advertised_port),
            "advertised.host.name and advertised.port",
        ),
    ] {
        if given != (None, None) && node.value(key).is_none() {
            let (host, port) = (given.0.or(host).unwrap_or_default(), given.1.or(port).unwrap_or("9092"));
            changes.push(PropertyChange::set(
                key,
                format!("PLAINTEXT://{host}:{port}"),
                format!("the previous {previous}"),
            ));
        }
    }
    changes
}

/// Kafka 3 ignores the empty items of a list, as after a trailing comma. Kafka 4 rejects them.
fn lists_with_empty_items(node: &KafkaNode) -> impl Iterator<Item = PropertyChange> {
    node.properties.iter().filter_map(|entry| {
        let key = config::find(Scope::Broker, &entry.key).filter(|key| key.kind == Kind::List)?;
        let all = || entry.written().split(',').map(str::trim);
        if key.parse(&entry.value).is_ok() || !all().any(str::is_empty) {
            return None;
        }
        let items: Vec<&str> = all().filter(|item| !item.is_empty()).collect();
        Some(match items.is_empty() {
            true => PropertyChange::remove(key.name, "Kafka 4 does not accept an empty list"),
            false => PropertyChange::set(key.name, items.join(","), "Kafka 4 does not accept empty items"),
        })
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::SourceRelease::{self, Kafka2, Kafka3, Kafka4};
    use super::upgrade_changes;
    use crate::node::KafkaNode;

    const THREADS: &str = "num.recovery.threads.per.data.dir=1";
    const AFTER: &str = "log.message.timestamp.after.max.ms";

    /// Checks the entries of a file after the upgrade, in any order.
    fn check(release: SourceRelease, file: &str, expected: &str) {
        let text = file.replace(' ', "\n").into_bytes();
        let node = KafkaNode::from_bytes(Path::new("/e/s.properties"), text).expect("a valid file");
        let new = node.with_changes(&upgrade_changes(&node, release)).properties.to_overrides();
        let pairs = expected.split(' ').filter_map(|pair| pair.split_once('='));
        assert_eq!(new, pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(), "{file}");
    }

    #[test]
    fn old_defaults_are_written_unless_the_cluster_ran_kafka_4() {
        check(Kafka3, "", &format!("{THREADS} {AFTER}=9223372036854775807"));
        check(Kafka3, &format!("{AFTER}=5"), &format!("{THREADS} {AFTER}=5"));
        check(Kafka3, "process.roles=controller", "process.roles=controller");
        check(Kafka4, "", "");
    }

    #[test]
    fn removed_keys_are_replaced() {
        let difference = "log.message.timestamp.difference.max.ms=7";
        let before = "log.message.timestamp.before.max.ms=7";
        check(Kafka3, difference, &format!("{THREADS} {before} {AFTER}=7"));
        check(Kafka3, &format!("{difference} {AFTER}=5"), &format!("{THREADS} {before} {AFTER}=5"));
        let check = |release, file: &str, new: &str| {
            check(release, &format!("{AFTER}=5 {file}"), &format!("{THREADS} {AFTER}=5 {new}"));
        };
        check(Kafka3, "delegation.token.master.key=s", "delegation.token.secret.key=s");
        check(
            Kafka3,
            "log.segment.bytes=100000 offsets.commit.required.acks=-1",
            "log.segment.bytes=1048576",
        );
        check(Kafka3, "offsets.topic.segment.bytes=1000", "offsets.topic.segment.bytes=1048576");
        check(Kafka3, "log.dirs=/a,/b, advertised.listeners=", "log.dirs=/a,/b");
        let addresses = "port=9 advertised.host.name=h";
        check(Kafka2, addresses, "listeners=PLAINTEXT://:9 advertised.listeners=PLAINTEXT://h:9");
        check(Kafka2, "port=9 listeners=SSL://:1", "listeners=SSL://:1");
        check(Kafka3, addresses, "");
    }
}
