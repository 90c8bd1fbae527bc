//! Validates a cluster beyond the rules of its CRD, before any node is changed.
//!
//! The configuration of each pool is rendered and parsed by the code that a node runs at startup.

mod keys;

use std::fmt;

use config::{NodeConfig, Properties};
use model::NodeId;
use record_schemas::metadata::MetadataVersion;

use crate::cluster::{Kastle, KastleSpec, ListenerType, Pool, Role};
use crate::config_keys::dynamic_config;
use crate::render::{Cluster, Node, RackState, node_properties};

/// The oldest `metadata.version` with a dynamic quorum.
const METADATA_VERSION_MIN: &str = "3.9-IV0";
/// Errors in one message, which must fit into a condition and an event.
const SHOWN_MAX: usize = 5;
/// Characters of one error, which may quote a long value.
const CHARACTERS_MAX: usize = 400;

/// The errors of a cluster's spec; never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalid(pub Vec<InvalidField>);

/// An error in one field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidField {
    /// The path of the field, such as `spec.config[log.retention.ms]`.
    pub field: String,
    /// The cause.
    pub cause: String,
    /// The fix.
    pub fix: String,
}

/// Validates a cluster that the API server has accepted.
pub fn validate(kastle: &Kastle) -> Result<(), Invalid> {
    let spec = &kastle.spec;
    let mut errors = Vec::new();
    for (key, value) in &spec.config {
        let error = keys::check(spec, key, value).err();
        errors.extend(error.map(|(cause, fix)| InvalidField::new(format!("spec.config[{key}]"), cause, fix)));
    }
    errors.extend(check_metadata_version(spec));
    errors.extend(check_bucket(spec));
    errors.extend(check_super_users(spec));
    errors.extend(check_listeners(spec));
    errors.extend(check_annotations(spec));
    errors.extend(spec.pools.iter().flat_map(check_variables));
    errors.extend(spec.pools.iter().filter_map(check_user));
    if errors.is_empty() {
        for error in spec.pools.iter().flat_map(|pool| check_node_config(kastle, pool)) {
            if !errors.contains(&error) {
                errors.push(error);
            }
        }
    }
    if errors.is_empty() { Ok(()) } else { Err(Invalid(errors)) }
}

impl InvalidField {
    fn new(field: impl Into<String>, cause: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { field: field.into(), cause: cause.into(), fix: fix.into() }
    }
}

impl fmt::Display for InvalidField {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |text: &str| -> String {
            text.chars().take(CHARACTERS_MAX).map(|it| if it.is_control() { ' ' } else { it }).collect()
        };
        write!(f, "{}: {}; {}", shown(&self.field), shown(self.cause.trim_end_matches('.')), self.fix)
    }
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown: Vec<String> = self.0.iter().take(SHOWN_MAX).map(InvalidField::to_string).collect();
        f.write_str(&shown.join(". "))?;
        match self.0.len() - shown.len() {
            0 => Ok(()),
            more => write!(f, ". There are {more} more errors"),
        }
    }
}

impl std::error::Error for Invalid {}

fn check_metadata_version(spec: &KastleSpec) -> Option<InvalidField> {
    let name = spec.metadata_version.as_ref()?;
    let level = |name: &str| MetadataVersion::from_name(name).map(MetadataVersion::level);
    (level(name) < level(METADATA_VERSION_MIN)).then(|| {
        let fix = format!("choose one from {METADATA_VERSION_MIN} to {}", MetadataVersion::LATEST.name());
        InvalidField::new("spec.metadataVersion", format!("{name} is not a supported version"), fix)
    })
}

fn check_bucket(spec: &KastleSpec) -> Option<InvalidField> {
    let (_, path) = spec.tiered_storage.as_ref()?.location.as_ref()?.split_once("://")?;
    let is_invalid = |part: &str| ["", ".", ".."].contains(&part) || part.contains("${");
    path.trim_end_matches('/').split('/').any(is_invalid).then(|| {
        let cause = "the path has an empty part, a dot as a part, or a placeholder";
        InvalidField::new("spec.tieredStorage.location", cause, "write for example s3://BUCKET/FOLDER")
    })
}

fn check_super_users(spec: &KastleSpec) -> impl Iterator<Item = InvalidField> {
    let is_valid = |user: &str| {
        user.strip_prefix("User:")
            .is_some_and(|name| !name.is_empty() && !name.contains(';') && !name.contains("${"))
    };
    spec.authorization.super_users.iter().filter(move |user| !is_valid(user)).map(|user| {
        let cause = format!("{user} is not a principal");
        InvalidField::new("spec.authorization.superUsers", cause, "write each entry as User:NAME")
    })
}

fn check_listeners(spec: &KastleSpec) -> Vec<InvalidField> {
    let mut errors = Vec::new();
    for listener in &spec.listeners {
        let field = |name: &str| format!("spec.listeners[{}].{name}", listener.name);
        // Only node ports differ between brokers.
        let is_shared = listener.advertised_host.as_ref().is_some_and(|host| !host.contains("{nodeId}"));
        if is_shared && listener.kind != ListenerType::NodePort && spec.replicas(Role::Broker) > 1 {
            let cause = "all brokers would advertise the same address";
            errors.push(InvalidField::new(field("advertisedHost"), cause, "put {nodeId} into the name"));
        }
        let Some(oauth) = &listener.oauth else { continue };
        let url = &oauth.jwks_url;
        let is_mounted = url.strip_prefix("file:").is_some_and(|path| keys::is_mounted(spec, path));
        if !url.starts_with("https://") && !url.starts_with("http://") && !is_mounted {
            let fix =
                "write https://HOST/PATH, or file:/mnt/PATH for a file in podTemplate.mounts of every pool";
            errors.push(InvalidField::new(field("oauth.jwksUrl"), "the nodes cannot read this URL", fix));
        }
        let values = [url, &oauth.issuer, &oauth.audience].into_iter().chain(&oauth.user_name_claim);
        if values.into_iter().any(|value| value.contains("${") || value.trim().is_empty()) {
            let cause = "a value is blank or has a placeholder";
            errors.push(InvalidField::new(field("oauth"), cause, "write the value itself"));
        }
    }
    errors
}

/// The cluster's identity is stored in annotations with the operator's prefix.
fn check_annotations(spec: &KastleSpec) -> impl Iterator<Item = InvalidField> {
    let claims =
        spec.pools.iter().map(|pool| (format!("pools[{}].storage", pool.name), &pool.storage.annotations));
    claims.chain([("certificates".to_owned(), &spec.certificates.annotations)]).filter_map(
        |(path, annotations)| {
            let key = annotations.keys().find(|key| key.starts_with("kastle.io/"))?;
            let field = format!("spec.{path}.annotations[{key}]");
            Some(InvalidField::new(
                field,
                "the operator sets the annotations of kastle.io",
                "use another prefix",
            ))
        },
    )
}

/// The image turns these variables into config keys, which would bypass the validation.
fn check_variables(pool: &Pool) -> impl Iterator<Item = InvalidField> {
    let is_reserved = |name: &str| {
        let prefixes = ["KAFKA_", "KASTLE_", "CLUSTER_ID", "FORMAT_"];
        prefixes.iter().any(|prefix| name.starts_with(prefix)) && !name.starts_with("KASTLE_LOG")
    };
    pool.pod_template.env.iter().filter(move |variable| is_reserved(&variable.name)).map(|variable| {
        let field = format!("spec.pools[{}].podTemplate.env[{}]", pool.name, variable.name);
        InvalidField::new(field, "the node would read it as a setting", "use spec.config, or another name")
    })
}

/// The API server accepts such a pod, and only the kubelet refuses to start it.
fn check_user(pool: &Pool) -> Option<InvalidField> {
    (pool.pod_template.security_context.as_ref()?.run_as_user == Some(0)).then(|| {
        let field = format!("spec.pools[{}].podTemplate.securityContext.runAsUser", pool.name);
        InvalidField::new(field, "nodes do not run as root", "choose another user, and set fsGroup")
    })
}

fn check_node_config(kastle: &Kastle, pool: &Pool) -> Vec<InvalidField> {
    let (spec, id) = (&kastle.spec, NodeId::new(0));
    let cluster =
        Cluster { kastle, cluster_id: "", image: "", controllers: &[id], initial_voters: &[], services: &[] };
    let mut entries = node_properties(&cluster, &Node { id, pool, rack: RackState::Pending, host_ip: None });
    entries.extend(dynamic_config(spec));
    let Err(errors) = NodeConfig::from_properties(&Properties::from_overrides("spec.config", &entries))
    else {
        return Vec::new();
    };
    // The values of placeholders and of the credentials Secret are known only in the pod.
    let has_credentials = spec.tiered_storage.as_ref().is_some_and(|it| it.credentials_secret.is_some());
    let is_unknown = |key: &str| match entries.get(key) {
        Some(value) => value.contains("${"),
        None => has_credentials && key.starts_with("remote.log.storage."),
    };
    let field = |key: &str| match key {
        "remote.log.storage.location" => "spec.tieredStorage.location".to_owned(),
        _ => format!("spec.config[{key}]"),
    };
    let known = errors.0.into_iter().filter(|problem| !is_unknown(&problem.key));
    known.map(|it| InvalidField::new(field(&it.key), it.cause, it.advice)).collect()
}

#[cfg(test)]
mod tests;
