//! Validation of config changes, with Kafka's rules and error messages.
//!
//! The functions validate the values as they would be after the change, because some rules involve two keys.
//! A stored value that the change does not touch is never an error: an older Kafka may have accepted it. The
//! functions change nothing.

mod tiered;

use std::ops::RangeInclusive;

use config_types::Overrides;
use model::ErrorCode;

use crate::key::{InvalidValue, Key, Scope, Update, Value};
use crate::layers::Layers;
use crate::schema_registry::{has_schema_validation, is_on};
use crate::topic::effective;
use crate::{balancer, bounds, client_metrics, security, table};

/// The cluster-wide config that binds a cluster to its remote storage location.
pub const LOCATION_ID: &str = "remote.log.storage.location.id";

/// The reason for rejecting a config change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AlterError {
    /// An unknown topic or group config.
    #[error("Unknown {scope} config name: {name}")]
    Unknown {
        /// `topic` or `group`.
        scope: &'static str,
        /// The key name.
        name: String,
    },
    /// An unknown config of a client metrics subscription.
    #[error("Unknown client metrics configuration: {0}")]
    UnknownClient(String),
    /// An invalid value.
    #[error(transparent)]
    Value(#[from] InvalidValue),
    /// An invalid value of a broker config, which has a different error code (KAFKA-13609).
    #[error(transparent)]
    BrokerValue(InvalidValue),
    /// A value that conflicts with the broker's other configs.
    #[error("{0}")]
    Conflict(String),
    /// A metrics push interval that is out of range.
    #[error("Invalid value {0} for interval.ms, interval must be between 100 and 3600000 (1 hour)")]
    PushInterval(i64),
    /// An invalid client matching pattern.
    #[error("Illegal client matching pattern: {0}")]
    ClientPattern(String),
    /// A keystore or truststore config without a listener prefix.
    #[error(
        "These security configs can be dynamically updated only per-listener using the listener prefix: {0}"
    )]
    NotPerListener(String),
    /// `min.compaction.lag.ms` above `max.compaction.lag.ms`.
    #[error("conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})")]
    CompactionLag {
        /// `min.compaction.lag.ms`.
        min: i64,
        /// `max.compaction.lag.ms`.
        max: i64,
    },
    /// An invalid tiered storage configuration.
    #[error("{0}")]
    Tiered(String),
    /// Topic configs with null values.
    #[error("Null value not supported for topic configs: {0}")]
    NullTopic(String),
    /// A broker config that is only read at startup.
    #[error("Cannot update these configs dynamically: {0}")]
    NotDynamic(String),
    /// A per-broker config that is set as a cluster-wide default.
    #[error("Cannot update these configs at default cluster level, broker id must be specified: {0}")]
    NotClusterWide(String),
    /// A group config outside the bounds that the broker configs define.
    #[error("{key} must be {} {bound}", if *is_min { "greater than or equal to" } else { "less than or equal to" })]
    GroupBound {
        /// The group config.
        key: &'static str,
        /// The broker config that bounds it.
        bound: &'static str,
        /// Whether the bound is a minimum.
        is_min: bool,
    },
    /// A heartbeat interval that is not shorter than the session timeout.
    #[error("{0}.session.timeout.ms must be greater than {0}.heartbeat.interval.ms")]
    GroupTimeouts(&'static str),
    /// A dead-letter queue with the name of an internal topic.
    #[error("errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'")]
    DeadLetterTopic,
    /// A change that would let retention delete schemas.
    #[error("The schema registry's topic must keep cleanup.policy=compact, or its schemas would be deleted.")]
    RegistryCleanupPolicy,
    /// The removal of the config that marks the schema registry's topic.
    #[error(
        "The schema registry's topic must keep the config deletion.protection.enable. To delete the topic, set it to false."
    )]
    RegistryMarker,
    /// Schema validation in a dead-letter queue.
    #[error(
        "A dead-letter queue cannot have schema validation, because the records that it rejected would be lost."
    )]
    ValidatedDeadLetterQueue,
    /// A broker resource whose name is not a number.
    #[error("Unable to parse broker name as a base 10 number.")]
    BrokerName,
}

impl AlterError {
    /// Returns the Kafka error code.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotDynamic(_)
            | Self::NotClusterWide(_)
            | Self::NotPerListener(_)
            | Self::BrokerValue(_)
            | Self::Conflict(_)
            | Self::PushInterval(_)
            | Self::UnknownClient(_)
            | Self::BrokerName => ErrorCode::InvalidRequest,
            _ => ErrorCode::InvalidConfig,
        }
    }
}

/// Validates the complete `overrides` of a topic after a change. `before` has its current overrides, and
/// `layers` the broker's configs.
pub fn topic(before: &Overrides, overrides: &Overrides, layers: &Layers<'_>) -> Result<(), AlterError> {
    for (name, text) in overrides.iter().filter(|(name, text)| before.get(*name) != Some(text)) {
        let key = table::find(Scope::Topic, name)
            .ok_or_else(|| AlterError::Unknown { scope: "topic", name: name.clone() })?;
        key.parse(text)?;
    }
    unless_existing(compaction_lag(overrides), || compaction_lag(before))?;
    unless_existing(dead_letter_queue(overrides), || dead_letter_queue(before))?;
    unless_existing(tiered::validate(before, overrides, layers), || tiered::validate(before, before, layers))
}

/// Rejects a new cleanup policy for the topic of the schema registry, and the removal of the config that marks it.
pub fn registry_topic(name: &str, before: &Overrides, after: &Overrides) -> Result<(), AlterError> {
    let policy = after.get("cleanup.policy");
    let is_kept = policy == before.get("cleanup.policy") || policy.is_some_and(|it| it.trim() == "compact");
    match [before, after].map(|configs| crate::is_registry_topic(name, configs.keys())) {
        [true, _] if !is_kept => Err(AlterError::RegistryCleanupPolicy),
        [true, false] => Err(AlterError::RegistryMarker),
        _ => Ok(()),
    }
}

/// Ignores an error that the configs had before the change.
fn unless_existing(
    after: Result<(), AlterError>,
    before: impl FnOnce() -> Result<(), AlterError>,
) -> Result<(), AlterError> {
    if after.is_err() && after == before() { Ok(()) } else { after }
}

fn dead_letter_queue(overrides: &Overrides) -> Result<(), AlterError> {
    if has_schema_validation(overrides) && is_on(overrides, "errors.deadletterqueue.group.enable") {
        Err(AlterError::ValidatedDeadLetterQueue)
    } else {
        Ok(())
    }
}

fn compaction_lag(overrides: &Overrides) -> Result<(), AlterError> {
    let number = |name: &str| {
        let key = table::find(Scope::Topic, name)?;
        match effective(key, overrides, &Layers::defaults())?.0 {
            Value::Number(number) => Some(number),
            _ => None,
        }
    };
    if let (Some(min), Some(max)) = (number("min.compaction.lag.ms"), number("max.compaction.lag.ms"))
        && min > max
    {
        return Err(AlterError::CompactionLag { min, max });
    }
    Ok(())
}

/// Rejects replacing [`LOCATION_ID`], so that the first of two brokers that bind the cluster concurrently wins.
pub fn location_id(before: &Overrides, after: &Overrides) -> Result<(), AlterError> {
    match (before.get(LOCATION_ID), after.get(LOCATION_ID)) {
        (Some(bound), Some(new)) if bound != new => Err(AlterError::Tiered(format!(
            "{LOCATION_ID} is already {bound}; delete it to bind the cluster to another location"
        ))),
        _ => Ok(()),
    }
}

/// Returns the error for topic configs with null values, or `None` if `names` is empty.
pub fn topic_nulls<'a>(names: impl IntoIterator<Item = &'a str>) -> Option<AlterError> {
    let mut names: Vec<&str> = names.into_iter().collect();
    names.sort_unstable();
    (!names.is_empty()).then(|| AlterError::NullTopic(names.join(",")))
}

/// Validates the complete `overrides` of a group after a change. `before` has its current overrides, and
/// `file` the broker's static configs.
pub fn group(before: &Overrides, overrides: &Overrides, file: &Overrides) -> Result<(), AlterError> {
    let is_changed = |name: &str| before.get(name) != overrides.get(name);
    for (name, text) in overrides.iter().filter(|(name, _)| is_changed(name)) {
        let key = table::find(Scope::Group, name)
            .ok_or_else(|| AlterError::Unknown { scope: "group", name: name.clone() })?;
        key.parse(text)?;
    }
    let broker_value = |name: &str| number(table::find(Scope::Broker, name)?, file);
    let group_value = |name: &str| {
        let key = table::find(Scope::Group, name).filter(|_| overrides.contains_key(name));
        key.and_then(|key| number(key, overrides)).or_else(|| broker_value(&format!("group.{name}")))
    };
    for (kind, keys) in bounds::BOUNDED {
        for &key in keys.iter().filter(|key| overrides.contains_key(**key) && is_changed(key)) {
            for (bound, is_min) in bounds::limits(kind, key).into_iter().zip([true, false]) {
                let Some(bound) = bound else { continue };
                let (Some(value), Some(limit)) = (group_value(key), broker_value(bound)) else { continue };
                if (is_min && value < limit) || (!is_min && value > limit) {
                    return Err(AlterError::GroupBound { key, bound, is_min });
                }
            }
        }
    }
    for (kind, _) in bounds::BOUNDED {
        let timeout = |name: &str| group_value(&format!("{kind}.{name}")).unwrap_or(0);
        let is_set = overrides.keys().any(|name| name.starts_with(kind))
            && ["session.timeout.ms", "heartbeat.interval.ms"]
                .iter()
                .any(|name| is_changed(&format!("{kind}.{name}")));
        if is_set && timeout("session.timeout.ms") <= timeout("heartbeat.interval.ms") {
            return Err(AlterError::GroupTimeouts(kind));
        }
    }
    let is_internal = |name: &String| name.trim().starts_with("__");
    let queue = "errors.deadletterqueue.topic.name";
    match is_changed(queue) && overrides.get(queue).is_some_and(is_internal) {
        true => Err(AlterError::DeadLetterTopic),
        false => Ok(()),
    }
}

/// Returns the configured or default value of a numeric key.
fn number(key: &Key, set: &Overrides) -> Option<i64> {
    let value = set.get(key.name).and_then(|text| key.parse(text).ok());
    match value.or_else(|| key.default_value())? {
        Value::Number(number) => Some(number),
        _ => None,
    }
}

/// The valid push intervals for client metrics, in milliseconds.
const PUSH_INTERVAL: RangeInclusive<i64> = 100..=3_600_000;

/// Validates the values that a change sets on a client metrics subscription.
pub fn client(overrides: &Overrides) -> Result<(), AlterError> {
    for (name, text) in overrides {
        let key = table::find(Scope::Client, name).ok_or_else(|| AlterError::UnknownClient(name.clone()))?;
        match key.parse(text)? {
            Value::Number(interval) if !PUSH_INTERVAL.contains(&interval) => {
                return Err(AlterError::PushInterval(interval));
            }
            Value::List(patterns) if name == "match" => {
                for pattern in patterns {
                    client_metrics::read_pattern(&pattern).map_err(AlterError::ClientPattern)?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Parses the name of a broker resource: a broker id, or `None` for the empty name, which means all brokers.
pub fn broker_name(name: &str) -> Result<Option<i32>, AlterError> {
    if name.is_empty() {
        return Ok(None);
    }
    name.parse().map(Some).map_err(|_| AlterError::BrokerName)
}

/// Validates the values that a change sets on one broker or, with `for_all`, on every broker.
///
/// Unknown keys are accepted, as in Kafka, because plugins may use them. Thread counts may change by any
/// factor, whereas Kafka rejects more than double and less than half: Kastle has no thread pools to resize.
pub fn broker(changed: &Overrides, for_all: bool) -> Result<(), AlterError> {
    let find = |name: &str| table::find(Scope::Broker, name);
    let matching_names = |predicate: &dyn Fn(&str) -> bool| {
        let names: Vec<&str> = changed.keys().map(String::as_str).filter(|name| predicate(name)).collect();
        (!names.is_empty()).then(|| format!("[{}]", names.join(", ")))
    };
    if let Some(names) = matching_names(&is_static) {
        return Err(AlterError::NotDynamic(names));
    }
    if let Some(names) = matching_names(&|name| find(name).is_some_and(is_store)) {
        return Err(AlterError::NotPerListener(names));
    }
    for (name, text) in changed {
        balancer::check_change(name, for_all).map_err(AlterError::Conflict)?;
        if let Some(key) = find(table::without_listener(name)) {
            key.parse(text).map_err(AlterError::BrokerValue)?;
        }
    }
    match matching_names(&is_per_broker).filter(|_| for_all) {
        Some(names) => Err(AlterError::NotClusterWide(names)),
        None => Ok(()),
    }
}

/// Whether a broker key is read only at startup.
pub(crate) fn is_static(name: &str) -> bool {
    matches!(name, security::SUPER_USERS | security::OPEN_BY_DEFAULT)
        || table::find(Scope::Broker, name).is_some_and(|key| key.update == Update::Fixed)
}

/// Whether a key can be set for one broker only. Of a listener's keys, only the limits can be set for all brokers.
pub(crate) fn is_per_broker(name: &str) -> bool {
    const LIMITS: [&str; 3] = ["max.connections", "max.connection.creation.rate", "num.network.threads"];
    match table::without_listener(name) {
        base if base != name => !LIMITS.contains(&base),
        _ => table::find(Scope::Broker, name).is_some_and(|key| key.update == Update::Broker),
    }
}

/// Whether a key belongs to a keystore or truststore, which can change at run time for one listener only.
fn is_store(key: &Key) -> bool {
    let stores = ["ssl.key.", "ssl.keystore.", "ssl.truststore."];
    stores.iter().any(|store| key.name.starts_with(store))
}
