//! Validates one entry of `spec.config`.
//!
//! This is stricter than a node, which only warns of an unknown key, and finds a missing file when it starts.

use config::{Scope, Value};

use crate::cluster::{KastleSpec, Pool, Role};
use crate::config_keys::{MIN_ISR, is_dynamic, owned_key_fix, without_listener};
use crate::config_value::ConfigValue;
use crate::render::DATA_DIR;

/// The cause of an error, and its fix.
type Rejection = (String, String);

const TLS_13_SUITES: [&str; 3] =
    ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"];

pub(super) fn check(spec: &KastleSpec, name: &str, value: &ConfigValue) -> Result<(), Rejection> {
    if let Some(fix) = owned_key_fix(spec, name) {
        return reject("the operator sets this key", fix);
    }
    let key = config::find(Scope::Broker, without_listener(spec, name)).ok_or_else(|| unknown(name))?;
    let Some(text) = value.text() else {
        return reject("the value is a list or an object", "write a string, with commas between items");
    };
    if text.contains("${") {
        return check_placeholders(spec, name, &text);
    }
    if key.is_sensitive() {
        let fix = "write ${env:NAME}, and set that variable from a Secret in spec.pools[].podTemplate.env";
        return reject("the value is a secret, and everyone who can view the cluster could read it", fix);
    }
    match key.parse(&text) {
        Ok(value) => check_value(spec, name, &value),
        Err(error) => reject(error.to_string(), "correct the value, or remove the key"),
    }
}

/// Whether every pool mounts a directory that contains the path.
pub(super) fn is_mounted(spec: &KastleSpec, path: &str) -> bool {
    let path = format!("/{}/", path.trim_start_matches('/'));
    let mounts =
        |pool: &Pool| pool.pod_template.mounts.iter().any(|it| path.starts_with(&format!("{}/", it.path)));
    spec.pools.iter().all(mounts)
}

fn unknown(name: &str) -> Rejection {
    let fix = match (config::find(Scope::Topic, name), config::nearest(Scope::Broker, name)) {
        (Some(_), _) => "it is a topic config: set it in a KastleTopic, or use the broker's key".to_owned(),
        (None, Some(key)) => format!("did you mean {}?", key.name),
        (None, None) => "remove it".to_owned(),
    };
    ("there is no such broker config".to_owned(), fix)
}

fn check_value(spec: &KastleSpec, name: &str, value: &Value) -> Result<(), Rejection> {
    let brokers = spec.replicas(Role::Broker);
    let counts_replicas =
        name == MIN_ISR || name.ends_with(".replication.factor") || name.ends_with(".min.isr");
    match value {
        Value::Number(count) if counts_replicas && !(1..=brokers.into()).contains(count) => reject(
            format!("it must be from 1 to the number of brokers, {brokers}"),
            "change it, or add brokers",
        ),
        Value::List(items) if name == "ssl.enabled.protocols" && !items.iter().any(|it| it == "TLSv1.3") => {
            reject("the nodes use TLSv1.3 between them", "add it to the list")
        }
        Value::List(items)
            if name == "ssl.cipher.suites"
                && !items.iter().any(|it| TLS_13_SUITES.contains(&it.as_str())) =>
        {
            reject("the nodes use TLSv1.3 between them", format!("add one of {}", TLS_13_SUITES.join(", ")))
        }
        Value::Text(path) if name.ends_with(".location") && !is_mounted(spec, path) => not_mounted(),
        Value::Text(path) if name == "audit.log.file" => {
            let file = path.strip_prefix(&format!("{DATA_DIR}/data-0/"));
            match file.is_some_and(|file| !file.contains('/') && !["", ".", "..", "log"].contains(&file)) {
                true => Ok(()),
                false => {
                    reject("the node cannot write this file", format!("write {DATA_DIR}/data-0/audit.log"))
                }
            }
        }
        _ => Ok(()),
    }
}

/// A node does not start with a placeholder that it cannot resolve.
fn check_placeholders(spec: &KastleSpec, name: &str, text: &str) -> Result<(), Rejection> {
    if is_dynamic(name) {
        return reject("a dynamic key cannot have a placeholder", "write the value itself");
    }
    for rest in text.split("${").skip(1) {
        let parts: Vec<&str> = rest.split_once('}').map_or("", |(inner, _)| inner).split(':').collect();
        match parts[..] {
            ["env", variable] => {
                let defines = |pool: &&Pool| pool.pod_template.env.iter().any(|it| it.name == variable);
                if let Some(pool) = spec.pools.iter().find(|pool| !defines(pool)) {
                    let fix = format!("add it to spec.pools[{}].podTemplate.env", pool.name);
                    return reject(format!("the variable {variable} is not set"), fix);
                }
            }
            ["file" | "dir", path, _] if is_mounted(spec, path) => {}
            ["file" | "dir", _, _] => return not_mounted(),
            _ => {
                return reject(
                    "a placeholder is malformed",
                    "write ${env:NAME}, ${file:PATH:KEY} or ${dir:PATH:FILE}",
                );
            }
        }
    }
    Ok(())
}

fn not_mounted() -> Result<(), Rejection> {
    reject(
        "the pods do not have this file",
        "mount a Secret or a ConfigMap with podTemplate.mounts in every pool",
    )
}

fn reject(cause: impl Into<String>, fix: impl Into<String>) -> Result<(), Rejection> {
    Err((cause.into(), fix.into()))
}
