//! Keeps the operator's access to a namespace that is being deleted.
//!
//! Kubernetes deletes the chart's Role together with the topics and users, whose finalizers only the operator removes.
//! While a namespace has such resources, it therefore has a second RoleBinding, which a finalizer holds until they are gone.

use std::collections::BTreeMap;

use kube::core::DynamicObject;
use operator_resources::entity::FINALIZER;
use serde_json::json;
use tokio::time::timeout;

use super::RESYNC;
use super::context::Context;
use crate::error::Error;
use crate::objects::{Objects, ROLE_BINDING};

/// The RoleBinding of an operator that has access only to some namespaces.
pub struct CleanupBinding {
    /// Its name, and that of the ClusterRole with the permissions for topics, users and the binding itself.
    pub role: String,
    /// The operator's user name.
    pub user: String,
}

impl CleanupBinding {
    /// Creates and deletes the bindings as the resources change. Never returns.
    pub(super) async fn run(&self, context: &Context) {
        let mut written: BTreeMap<&str, bool> = BTreeMap::new();
        loop {
            for namespace in &context.namespaces {
                let is_needed = context.store().has_finalizers(namespace);
                let Some(is_needed) = is_needed.filter(|it| written.get(namespace.as_str()) != Some(it))
                else {
                    continue;
                };
                let objects = Objects::new(&context.client, namespace);
                let result =
                    if is_needed { self.create(&objects).await } else { self.delete(&objects).await };
                written.remove(namespace.as_str());
                match result {
                    Ok(()) => drop(written.insert(namespace, is_needed)),
                    Err(error) => tracing::warn!(namespace, "{error}; deleting the namespace may not finish"),
                }
            }
            let _ = timeout(RESYNC, context.finalizers_changed.notified()).await;
        }
    }

    async fn create(&self, objects: &Objects) -> Result<(), Error> {
        let group = ROLE_BINDING.resource().group;
        let mut binding = DynamicObject::new(&self.role, &ROLE_BINDING.resource()).data(json!({
            "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": self.role},
            "subjects": [{"apiGroup": group, "kind": "User", "name": self.user}],
        }));
        binding.metadata.finalizers = Some(vec![FINALIZER.to_owned()]);
        objects.apply(ROLE_BINDING, &binding).await.map(drop)
    }

    /// Removes the finalizer last, because that can end the operator's access.
    async fn delete(&self, objects: &Objects) -> Result<(), Error> {
        let deleted = async {
            let Some(binding) = objects.get(ROLE_BINDING, &self.role).await? else { return Ok(()) };
            objects.delete(ROLE_BINDING, &binding.metadata).await?;
            objects.merge(ROLE_BINDING, &self.role, json!({"metadata": {"finalizers": null}})).await
        };
        // The binding would have granted these requests.
        deleted
            .await
            .or_else(|error| if matches!(error.code(), Some(403 | 404)) { Ok(()) } else { Err(error) })
    }
}
