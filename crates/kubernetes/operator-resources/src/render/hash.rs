//! The hash that decides whether a pod must be restarted.
//!
//! It covers the user's settings and the addresses, not the objects that are rendered from them. A new operator that
//! renders differently therefore restarts nothing, as long as this file hashes the same input. A new setting must add
//! to the hash only when it is set.

use k8s_openapi::api::core::v1::Pod;
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::addresses::open_listeners;
use super::inputs::{Cluster, Node};
use super::properties::{roles, super_users};
use crate::config_keys::{default_replication_factor, static_config};
use crate::names;

/// Returns the hash of the settings that a node reads only when its pod starts.
pub fn config_hash(cluster: &Cluster<'_>, node: &Node<'_>) -> String {
    let (spec, pool) = (cluster.spec(), node.pool);
    let mut hasher = Sha256::new();
    add(&mut hasher, &(cluster.image, &spec.image_pull_secrets));
    add(&mut hasher, &(roles(pool), &pool.resources, pool.storage.volumes, &pool.pod_template));
    add(&mut hasher, &(static_config(spec), default_replication_factor(spec), super_users(spec)));
    add(&mut hasher, &(spec.monitoring.authentication, spec.monitoring.log_level, &spec.tiered_storage));
    add(&mut hasher, &spec.rack.enabled.then_some(&spec.rack.topology_key));
    let mut listeners = open_listeners(cluster, node);
    listeners.sort_by_key(|(listener, _)| listener.port);
    for (listener, address) in listeners {
        add(&mut hasher, &(&listener.name, listener.port, address.host, address.port));
        add(&mut hasher, &(listener.tls, listener.certificate_secret.is_some(), listener.authentication));
        add(&mut hasher, &listener.oauth);
    }
    if let Some(registry) = spec.registry_of(pool) {
        add(&mut hasher, &(registry.port, registry.tls, registry.certificate_secret.is_some()));
    }
    short_hex(&hasher.finalize())
}

/// Whether a pod has the current settings, and is newer than the last request for a restart.
pub fn is_up_to_date(cluster: &Cluster<'_>, node: &Node<'_>, pod: &Pod) -> bool {
    let annotation = |key: &str| pod.metadata.annotations.as_ref()?.get(key);
    annotation(names::CONFIG_HASH_ANNOTATION) == Some(&config_hash(cluster, node))
        && restart_request(cluster)
            .is_none_or(|request| annotation(names::RESTART_ANNOTATION) == Some(request))
}

/// Returns the value of the cluster's restart annotation.
pub(super) fn restart_request<'a>(cluster: &Cluster<'a>) -> Option<&'a String> {
    cluster.kastle.metadata.annotations.as_ref()?.get(names::RESTART_ANNOTATION)
}

/// Formats the first 64 bits of a digest.
pub(super) fn short_hex(digest: &[u8]) -> String {
    digest.iter().take(8).map(|byte| format!("{byte:02x}")).collect()
}

fn add(hasher: &mut Sha256, value: &impl Serialize) {
    hasher.update(serde_json::to_vec(value).expect("the spec has only string keys"));
}
