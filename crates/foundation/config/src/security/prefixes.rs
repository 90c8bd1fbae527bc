//! Finds keys whose `listener.name.NAME.` or mechanism prefix keeps them from taking effect.
//!
//! Kafka ignores such keys. Here it is an error if the key would restrict access to a listener that the node uses, and
//! otherwise a warning.

use config_types::{Entry, Protocol};
use model::Mechanism;

use super::{AUTHORIZER, ENABLED, JAAS, OPEN_BY_DEFAULT, REAUTH, SUPER_USERS, SecurityConfig, kerberos};
use crate::key::{Key, Kind};
use crate::listener::Listeners;
use crate::reader::Reader;
use crate::table;

const CLIENT_AUTH: &str = "ssl.client.auth";

/// Splits `listener.name.NAME.REST` into the name and the rest.
pub(super) fn split(key: &str) -> Option<(&str, &str)> {
    key.strip_prefix("listener.name.")?.split_once('.')
}

/// Whether a key with a listener prefix has a form that takes effect on that listener.
pub(crate) fn takes_effect(key: &str) -> bool {
    let (Some((_, rest)), Some(base)) = (split(key), table::find_prefixed(key)) else { return false };
    let is_valid = match rest.strip_suffix(base.name).and_then(|prefix| prefix.strip_suffix('.')) {
        None => is_per_listener(base),
        Some(prefix) => is_per_mechanism(base, prefix),
    };
    base.is_honored && is_valid
}

/// Notes the errors in `reader`, and returns the warnings.
pub(crate) fn check(
    reader: &mut Reader<'_>,
    listeners: &Listeners,
    security: &SecurityConfig,
) -> Vec<String> {
    let mut warnings = Vec::new();
    let secures_brokers = security.to_brokers.protocol() != Protocol::Plaintext;
    for entry in reader.properties().iter() {
        let Some((name, rest)) = split(&entry.key) else { continue };
        match listeners.used(name) {
            Some(protocol) => warnings.extend(check_used(reader, entry, name, rest, protocol)),
            // A dedicated controller connects to this listener without serving it.
            None if secures_brokers && name == listeners.inter_broker.to_lowercase() => {}
            None => warnings.push(unknown_listener(entry, name, listeners)),
        }
    }
    warnings.extend(unused_client_auth(reader, listeners));
    warnings.extend(unused_authorizer_keys(reader));
    warnings
}

fn is_per_listener(key: &Key) -> bool {
    let names = [
        "max.connections",
        "max.connection.creation.rate",
        "principal.builder.class",
        "sasl.server.max.receive.size",
        ENABLED,
        REAUTH,
    ];
    let prefixes = ["ssl.", "sasl.oauthbearer.", "sasl.kerberos.", "sasl.login."];
    names.contains(&key.name) || is_sasl_class(key) || prefixes.iter().any(|it| key.name.starts_with(it))
}

fn is_per_mechanism(key: &Key, prefix: &str) -> bool {
    match Mechanism::ALL.into_iter().find(|mechanism| mechanism.name().to_lowercase() == prefix) {
        Some(Mechanism::OAuthBearer) if key.name.starts_with("sasl.oauthbearer.") => true,
        Some(_) => {
            matches!(key.name, JAAS | REAUTH) || is_sasl_class(key) || key.name.starts_with("sasl.login.")
        }
        None => false,
    }
}

fn is_sasl_class(key: &Key) -> bool {
    key.kind == Kind::Class && key.name.starts_with("sasl.")
}

/// Checks a key of a listener that the node uses, and returns a warning about it.
fn check_used(
    reader: &mut Reader<'_>,
    entry: &Entry,
    name: &str,
    rest: &str,
    protocol: Protocol,
) -> Option<String> {
    let (key, place) = (&entry.key, &entry.location);
    if matches!(rest, AUTHORIZER | SUPER_USERS | OPEN_BY_DEFAULT) {
        reader.problem(key, "authorization cannot be set for one listener", format!("write {rest}"));
        return None;
    }
    let base = table::find_by_suffix(rest).filter(|base| base.is_honored)?;
    if takes_effect(key) {
        if base.name == CLIENT_AUTH && !protocol.has_tls() && entry.value.trim() == "required" {
            let cause = format!("the listener is {protocol}, so it cannot require client certificates");
            let advice = "map it to SSL or SASL_SSL in listener.security.protocol.map, or remove the key";
            reader.problem(key, cause, advice);
        }
        let is_unused = base.name.starts_with("sasl.") && !protocol.has_sasl();
        return is_unused.then(|| format!("{place}: {key} has no effect because the listener is {protocol}"));
    }
    let advice = match (is_per_listener(base), is_per_mechanism(base, "plain")) {
        (_, true) => format!(
            "write listener.name.{name}.MECHANISM.{}, with the mechanism in lower case, such as scram-sha-512",
            base.name
        ),
        (true, false) => format!("write listener.name.{name}.{}", base.name),
        (false, false) => return None,
    };
    // Without these two, authentication fails; it does not let more clients in.
    if matches!(base.name, JAAS | kerberos::SERVICE) {
        return Some(format!("{place}: {key} has no effect; {advice}"));
    }
    if !base.name.starts_with("max.") {
        reader.problem(key, "this security setting has no effect with that prefix", advice);
    }
    None
}

fn unknown_listener(entry: &Entry, name: &str, listeners: &Listeners) -> String {
    // Environment variables often turn the `_` or `-` of a name into a dot.
    let is_dotted =
        |known: &str| entry.key.starts_with(&format!("listener.name.{}.", known.replace(['_', '-'], ".")));
    let distance =
        |known: &String| (!is_dotted(known), strsim::damerau_levenshtein(known, &name.to_lowercase()));
    let nearest = listeners.used_names().map(str::to_lowercase).min_by_key(distance);
    let hint = nearest.map_or_else(String::new, |nearest| format!("; did you mean listener.name.{nearest}?"));
    format!("{}: {} has no effect because this node has no listener {name}{hint}", entry.location, entry.key)
}

/// As in Kafka, `ssl.client.auth` without a prefix applies to SSL listeners only.
fn unused_client_auth(reader: &Reader<'_>, listeners: &Listeners) -> Vec<String> {
    if reader.text(CLIENT_AUTH).is_none_or(|value| value == "none") {
        return Vec::new();
    }
    if !listeners.all.iter().any(|listener| listener.protocol.has_tls()) {
        return vec![format!("{CLIENT_AUTH} has no effect because no listener of this node has TLS")];
    }
    let sasl_ssl = listeners.all.iter().filter(|listener| listener.protocol == Protocol::SaslSsl);
    let keys =
        sasl_ssl.map(|listener| format!("listener.name.{}.{CLIENT_AUTH}", listener.name.to_lowercase()));
    let unset = keys.filter(|key| !reader.is_set(key));
    unset.map(|key| format!("{CLIENT_AUTH} does not apply to SASL_SSL listeners; set {key}")).collect()
}

fn unused_authorizer_keys(reader: &Reader<'_>) -> Option<String> {
    let key = [SUPER_USERS, OPEN_BY_DEFAULT].into_iter().find(|key| reader.is_set(key))?;
    let warning = format!("{key} has no effect without {AUTHORIZER}: every client may do everything");
    reader.text(AUTHORIZER).is_none().then_some(warning)
}
