//! Sorts the keys of `spec.config` into dynamic keys, static keys and keys that the operator owns.
//!
//! Dynamic keys are not written to `server.properties`. Otherwise a node would fall back to the old value in its file
//! when the key is removed, until its next restart.

use std::collections::BTreeMap;

use config::{BALANCER_MODE, BalancerMode, Scope, Update};

use crate::cluster::{Balancer, KastleSpec, Role};

pub(crate) const MIN_ISR: &str = "min.insync.replicas";
const OFFSETS_FACTOR: &str = "offsets.topic.replication.factor";
/// The replication factor of new topics in a cluster with enough brokers.
const REPLICATION_FACTOR: u32 = 3;

/// Each internal topic, with the keys of its replication factor and of its own minimum ISR.
pub(crate) const INTERNAL_TOPICS: [(&str, &str, Option<&str>); 3] = [
    (model::OFFSETS_TOPIC, OFFSETS_FACTOR, None),
    (
        model::TRANSACTIONS_TOPIC,
        "transaction.state.log.replication.factor",
        Some("transaction.state.log.min.isr"),
    ),
    (
        model::SHARE_GROUPS_TOPIC,
        "share.coordinator.state.topic.replication.factor",
        Some("share.coordinator.state.topic.min.isr"),
    ),
];

/// Keys that the operator owns, with the fix. An entry that ends with a dot is a prefix.
const OWNED: [(&[&str], &str); 11] = [
    (
        &[
            "node.id",
            "broker.id",
            "process.roles",
            "controller.quorum.voters",
            "controller.quorum.bootstrap.servers",
        ],
        "use spec.pools",
    ),
    (&["log.dir", "log.dirs", "metadata.log.dir"], "use spec.pools[].storage"),
    (
        &[
            "listeners",
            "advertised.listeners",
            "listener.",
            "controller.listener.names",
            "console.login.ignored.listeners",
            "inter.broker.listener.name",
            "early.start.listeners",
            "security.",
            "ssl.",
            "sasl.",
            "java.security.auth.login.config",
        ],
        "use spec.listeners",
    ),
    (&["broker.rack"], "use spec.rack"),
    (&[BALANCER_MODE], "use spec.balancer"),
    (&["authorizer.class.name", "super.users", "allow.everyone.if.no.acl.found"], "use spec.authorization"),
    (&["http.listener", "http.listener."], "use spec.monitoring"),
    (&["schema.registry.listener", "schema.registry.listener."], "use spec.schemaRegistry"),
    (&["remote.log.storage.system.enable", "remote.log.storage.location"], "use spec.tieredStorage"),
    (&["config.providers", "config.providers."], "remove it: the providers env, file and dir are built in"),
    (
        &[
            "controller.quorum.auto.join.enable",
            "cordoned.log.dirs",
            "remote.log.storage.location.id",
            "zookeeper.",
        ],
        "remove it",
    ),
];

/// Keys under an owned prefix that users may set.
const NOT_OWNED: [&str; 7] = [
    "ssl.enabled.protocols",
    "ssl.cipher.suites",
    "sasl.server.max.receive.size",
    "sasl.oauthbearer.clock.skew.seconds",
    "sasl.oauthbearer.scope.claim.name",
    "sasl.oauthbearer.jwks.endpoint.refresh.ms",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
];

/// Keys that users may set for one client listener.
const PER_LISTENER: [&str; 3] =
    ["max.connections", "max.connection.creation.rate", "connections.max.reauth.ms"];

/// Returns the cluster-wide dynamic configs, formatted as DescribeConfigs returns them. They always include
/// `min.insync.replicas`.
pub fn dynamic_config(spec: &KastleSpec) -> BTreeMap<String, String> {
    let mut values = BTreeMap::from([(MIN_ISR.to_owned(), default_min_isr(spec).to_string())]);
    for (key, text) in entries(spec).filter(|(key, _)| is_dynamic(key)) {
        let parsed = config::find(Scope::Broker, &key).and_then(|key| key.parse(&text).ok());
        values.insert(key, parsed.map_or(text, |value| value.to_string()));
    }
    let mode = spec.balancer.map(|balancer| match balancer {
        Balancer::Disabled => BalancerMode::Off,
        Balancer::Recommend => BalancerMode::Recommend,
        Balancer::Automatic => BalancerMode::Automatic,
    });
    values.extend(mode.map(|mode| (BALANCER_MODE.to_owned(), mode.name().to_owned())));
    values
}

/// Returns the replication factor and the own minimum ISR with which the nodes create each internal topic. A topic is
/// missing if its factor is a placeholder.
///
/// `_schemas` is among them only while the registry is enabled. Otherwise a KastleTopic may set its replicas.
pub fn internal_topics(spec: &KastleSpec) -> impl Iterator<Item = (&'static str, usize, Option<usize>)> {
    let number = |key: &str, default: u32| match spec.config.get(key) {
        Some(value) => value.text()?.trim().parse().ok(),
        None => Some(default as usize),
    };
    let schemas = spec.schema_registry.as_ref().and(number(OFFSETS_FACTOR, default_replication_factor(spec)));
    let schemas =
        schemas.map(|factor| (model::SCHEMAS_TOPIC, factor, Some(factor.saturating_sub(1).clamp(1, 2))));
    let others = INTERNAL_TOPICS.into_iter().filter_map(move |(topic, factor, min_isr)| {
        let min_isr = min_isr.and_then(|key| number(key, default_min_isr(spec)));
        Some((topic, number(factor, default_replication_factor(spec))?, min_isr))
    });
    others.chain(schemas)
}

/// Returns the user's keys that need a restart.
pub(crate) fn static_config(spec: &KastleSpec) -> BTreeMap<String, String> {
    entries(spec).filter(|(key, _)| !is_dynamic(key)).collect()
}

/// Returns the default replication factor, also of the internal topics.
pub(crate) fn default_replication_factor(spec: &KastleSpec) -> u32 {
    spec.replicas(Role::Broker).clamp(1, REPLICATION_FACTOR)
}

/// Returns the highest minimum ISR with which one replica can be down.
pub(crate) fn default_min_isr(spec: &KastleSpec) -> u32 {
    (default_replication_factor(spec) - 1).max(1)
}

pub(crate) fn is_dynamic(key: &str) -> bool {
    config::find(Scope::Broker, key).is_some_and(|key| key.update == Update::Cluster)
}

/// Returns the fix if the operator owns the key.
pub(crate) fn owned_key_fix(spec: &KastleSpec, key: &str) -> Option<&'static str> {
    if NOT_OWNED.contains(&key) || without_listener(spec, key) != key {
        return None;
    }
    let matches = |owned: &&str| key == *owned || owned.ends_with('.') && key.starts_with(owned);
    OWNED.iter().find(|(keys, _)| keys.iter().any(matches)).map(|&(_, fix)| fix)
}

/// Strips the prefix from a key that may be set for one client listener.
pub(crate) fn without_listener<'a>(spec: &KastleSpec, key: &'a str) -> &'a str {
    let parts = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    let is_allowed = |(name, rest): &(&str, &str)| {
        PER_LISTENER.contains(rest) && spec.listeners.iter().any(|listener| listener.name == *name)
    };
    parts.filter(is_allowed).map_or(key, |(_, rest)| rest)
}

fn entries(spec: &KastleSpec) -> impl Iterator<Item = (String, String)> {
    spec.config.iter().filter_map(|(key, value)| Some((key.clone(), value.text()?.trim().to_owned())))
}
