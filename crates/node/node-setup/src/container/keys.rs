//! Translates `KAFKA_*` and `KAFKA_CFG_*` variables to config keys.
//!
//! As in the `apache/kafka` image, `_` is a dot, `__` an underscore and `___` a hyphen. If both forms set a key,
//! the one without `CFG_` wins, as in Bitnami's image.

use config::Scope;
use model::Mechanism;

use super::listeners;
use super::setup::Setup;
use crate::error::Result;

/// Variables for the JVM, its logging, or the images' scripts and client tools. `KAFKA_OPTS` is read with the
/// rest of the configuration, as for `kastle start`.
const NOT_KEYS: [&str; 18] = [
    "KAFKA_CLIENT_LISTENER",
    "KAFKA_CLIENT_LISTENER_NAME",
    "KAFKA_CLIENT_SASL_MECHANISM",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_HOME",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_KRAFT_BOOTSTRAP_SCRAM_USERS",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_OPTS",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_VERSION",
];
const PER_LISTENER: &str = "listener.name.";

/// Sets a key for each remaining `KAFKA_*` variable.
pub fn apply(setup: &mut Setup) -> Result {
    let mut variables = setup.variables.take_prefixed("KAFKA_CFG_");
    variables.extend(setup.variables.take_prefixed("KAFKA_"));
    variables.retain(|variable| !NOT_KEYS.contains(&variable.name.as_str()));
    // Per-listener keys come last, because they need the listeners' names.
    let (per_listener, general): (Vec<_>, Vec<_>) =
        variables.iter().map(|it| (key_of(&it.name), it)).partition(|(key, _)| key.starts_with(PER_LISTENER));
    for (key, variable) in general {
        setup.set_unescaped(&key, variable)?;
    }
    let lists = ["listeners", "advertised.listeners", "listener.security.protocol.map"];
    let names: Vec<String> = lists.iter().flat_map(|list| listeners::names_in(setup, list)).collect();
    for (key, variable) in per_listener {
        setup.set_unescaped(&restore_punctuation(&key, &names).unwrap_or(key), variable)?;
    }
    Ok(())
}

fn key_of(name: &str) -> String {
    let name = name.strip_prefix("KAFKA_CFG_").or_else(|| name.strip_prefix("KAFKA_")).unwrap_or(name);
    // The longest runs first. Variable names do not contain the two placeholders.
    let marked = name.to_lowercase().replace("___", "\0").replace("__", "\x01");
    marked.replace('_', ".").replace('\0', "-").replace('\x01', "_")
}

/// Restores the `_` and `-` in the listener and mechanism names of a per-listener key, as in
/// `listener.name.sasl.ssl.scram.sha.512.sasl.jaas.config`. The setting would otherwise be ignored.
fn restore_punctuation(key: &str, listeners: &[String]) -> Option<String> {
    let is_key = |name: &str| config::find(Scope::Broker, name).is_some();
    listeners.iter().find_map(|listener| {
        let listener = listener.to_lowercase();
        let rest = strip_name(key.strip_prefix(PER_LISTENER)?, &listener)?;
        if is_key(rest) {
            return Some(format!("{PER_LISTENER}{listener}.{rest}"));
        }
        Mechanism::ALL.iter().find_map(|mechanism| {
            let mechanism = mechanism.name().to_lowercase();
            let rest = strip_name(rest, &mechanism).filter(|rest| is_key(rest))?;
            Some(format!("{PER_LISTENER}{listener}.{mechanism}.{rest}"))
        })
    })
}

/// Removes a leading `name.`, in which `_` and `-` may have become dots.
fn strip_name<'a>(key: &'a str, name: &str) -> Option<&'a str> {
    let dotted = name.replace(['_', '-'], ".");
    [name, &dotted].into_iter().find_map(|prefix| key.strip_prefix(prefix)?.strip_prefix('.'))
}

#[cfg(test)]
mod tests {
    use super::{key_of, restore_punctuation};

    fn check(name: &str, expected: &str) {
        let listeners = ["INTERNAL_SSL", "INTERNAL", "SASL_SSL", "SSL-HOST"].map(str::to_owned);
        let key = key_of(name);
        assert_eq!(restore_punctuation(&key, &listeners).unwrap_or(key), expected);
    }

    #[test]
    fn names_translate_as_in_kafkas_image() {
        check("KAFKA_NODE_ID", "node.id");
        check("KAFKA_CFG_NODE_ID", "node.id");
        check("KAFKA_FOO_BAR__BAZ___QUX", "foo.bar_baz-qux");
    }

    #[test]
    fn listener_and_mechanism_names_keep_their_punctuation() {
        for name in ["SASL_SSL_SCRAM_SHA_512", "SASL__SSL_SCRAM___SHA___512", "SASL_SSL_SCRAM-SHA-512"] {
            check(
                &format!("KAFKA_LISTENER_NAME_{name}_SASL_JAAS_CONFIG"),
                "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config",
            );
        }
        check("KAFKA_LISTENER_NAME_SSL_HOST_SSL_CLIENT_AUTH", "listener.name.ssl-host.ssl.client.auth");
        check("KAFKA_LISTENER_NAME_INTERNAL_SSL_CLIENT_AUTH", "listener.name.internal.ssl.client.auth");
        check(
            "KAFKA_LISTENER_NAME_INTERNAL_SSL_SSL_CLIENT_AUTH",
            "listener.name.internal_ssl.ssl.client.auth",
        );
    }
}
