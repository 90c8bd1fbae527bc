//! Warnings about a file that is valid: unknown keys, and keys that have no effect in Kastle.

use config_types::{Entry, Properties};

use crate::key::{Kind, Scope};
use crate::reader::location_of;
use crate::{mistakes, providers, redact, security, table};

/// Prefixes of keys that belong to a plugin or a listener.
const OPEN_PREFIXES: [&str; 3] = ["listener.name.", "rlmm.config.", "rsm.config."];

/// Whether `key` belongs to ZooKeeper mode, which Kafka 4 dropped.
fn is_zookeeper_key(key: &str) -> bool {
    key.starts_with("zookeeper.")
        || matches!(
            key,
            "broker.id.generation.enable"
                | "reserved.broker.max.id"
                | "control.plane.listener.name"
                | "inter.broker.protocol.version"
                | "log.message.format.version"
                | "controlled.shutdown.max.retries"
                | "controlled.shutdown.retry.backoff.ms"
        )
}

/// Whether a key takes effect although the table does not list it under that name.
fn takes_effect(name: &str) -> bool {
    security::takes_effect(name)
        || providers::is_provider_key(name)
        || matches!(name, security::SUPER_USERS | security::OPEN_BY_DEFAULT)
}

/// Returns one warning for each unknown key, and one for all keys without effect.
pub(crate) fn collect(properties: &Properties, is_live_migration: bool) -> Vec<String> {
    let mut warnings = providers::warnings(properties);
    let (mut ignored, mut zookeeper_keys) = (Vec::new(), Vec::new());
    let stray = redact::stray_lines(properties);
    for entry in properties.iter() {
        let name = entry.key.as_str();
        match table::find(Scope::Broker, name) {
            Some(key) if key.is_honored && name != "sasl.jaas.config" => {
                let is_name = matches!(key.kind, Kind::String | Kind::List);
                warnings.extend((is_name && mistakes::is_quoted(&entry.value)).then(|| quoted(entry)));
            }
            Some(_) => ignored.push(name),
            None if takes_effect(name) => {}
            None if is_live_migration && (is_zookeeper_key(name) || name.starts_with("password.encoder.")) => {}
            None if is_zookeeper_key(name) => zookeeper_keys.push(name),
            None if OPEN_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) => ignored.push(name),
            None if stray.contains(name) => warnings.push(format!(
                "{}: unknown key, not shown because it may be part of a secret; if the line continues a value, end \
                 the line before it with a backslash",
                entry.location
            )),
            None => warnings.push(unknown(entry)),
        }
    }
    if !zookeeper_keys.is_empty() {
        let keys = zookeeper_keys.join(", ");
        warnings.push(format!("ignoring configs of ZooKeeper mode, which Kafka 4 removed: {keys}"));
    }
    if !ignored.is_empty() {
        warnings.push(format!("accepted, but without effect in Kastle: {}", ignored.join(", ")));
    }
    warnings
}

fn unknown(entry: &Entry) -> String {
    let hint = table::nearest(Scope::Broker, &entry.key)
        .map_or_else(String::new, |key| format!("; did you mean {}?", key.name));
    format!("{}: unknown key {}{hint}", location_of(entry), entry.key)
}

fn quoted(entry: &Entry) -> String {
    format!(
        "{}: the quotes are part of the value of {}; remove them unless that is intended",
        location_of(entry),
        entry.key
    )
}
