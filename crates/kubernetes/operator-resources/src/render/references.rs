//! Lists the objects that a spec names and the user must create. A pod does not start while one is missing.

use crate::cluster::KastleSpec;

/// An object in the cluster's namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// The path of the field that names it.
    pub field: String,
    /// The object's kind.
    pub kind: ReferenceKind,
    /// The object's name.
    pub name: String,
}

/// The kind of a [`Reference`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReferenceKind {
    Secret,
    ConfigMap,
    PersistentVolumeClaim,
    ServiceAccount,
}

/// Returns the objects that must exist before a node is restarted with this spec.
pub fn references(spec: &KastleSpec) -> Vec<Reference> {
    use ReferenceKind::{ConfigMap, PersistentVolumeClaim, Secret, ServiceAccount};
    let mut found = Vec::new();
    let mut add = |field: String, kind, name: Option<&String>| {
        found.extend(name.map(|name| Reference { field, kind, name: name.clone() }));
    };
    for listener in &spec.listeners {
        let field = |name: &str| format!("spec.listeners[{}].{name}", listener.name);
        add(field("certificateSecret"), Secret, listener.certificate_secret.as_ref());
        add(field("clientCaSecret"), Secret, listener.client_ca_secret.as_ref());
        add(field("oauth.caSecret"), Secret, listener.oauth.as_ref().and_then(|it| it.ca_secret.as_ref()));
    }
    if let Some(registry) = &spec.schema_registry {
        add("spec.schemaRegistry.certificateSecret".to_owned(), Secret, registry.certificate_secret.as_ref());
    }
    if let Some(tiered) = &spec.tiered_storage {
        add("spec.tieredStorage.claimName".to_owned(), PersistentVolumeClaim, tiered.claim_name.as_ref());
        add("spec.tieredStorage.credentialsSecret".to_owned(), Secret, tiered.credentials_secret.as_ref());
    }
    for pool in &spec.pools {
        let field = |name: &str| format!("spec.pools[{}].podTemplate.{name}", pool.name);
        let template = &pool.pod_template;
        add(field("serviceAccountName"), ServiceAccount, template.service_account_name.as_ref());
        for mount in &template.mounts {
            add(field("mounts"), Secret, mount.secret.as_ref());
            add(field("mounts"), ConfigMap, mount.config_map.as_ref());
        }
        for source in template.env.iter().filter_map(|variable| variable.value_from.as_ref()) {
            let secret = source.secret_key_ref.as_ref().filter(|it| it.optional != Some(true));
            add(field("env"), Secret, secret.map(|it| &it.name));
            let config_map = source.config_map_key_ref.as_ref().filter(|it| it.optional != Some(true));
            add(field("env"), ConfigMap, config_map.map(|it| &it.name));
        }
    }
    found
}
