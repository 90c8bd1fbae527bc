//! The parts that topics, users and mirrors share: their cluster, their status, and the claim on a name in Kafka.

mod claims;
mod status;
#[cfg(test)]
pub(crate) mod testing;

use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use kube::Resource;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::cluster::Kastle;
pub(crate) use claims::Scope;
pub use claims::{Claim, claims};
pub use status::{EntityStatus, Problem, Severity};

/// Holds a resource until the operator has removed its topic, user or mirror from the cluster.
pub const FINALIZER: &str = "kastle.io/cleanup";

/// A resource that stands for something inside a cluster: a topic, a user or a mirror.
pub trait Entity:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
    /// The status fields of this kind.
    type Details: Clone + Default + PartialEq + Serialize + Send + Sync;
    /// The validated spec.
    type Desired: Send + Sync;

    /// Whether a deleted resource passes its name to another one that wants it, instead of being cleaned up first.
    const HANDS_OVER: bool;

    /// Returns the namespace and the name of its cluster.
    fn cluster(&self) -> (&str, &str);

    /// Returns its name in Kafka.
    fn kafka_name(&self) -> &str;

    /// Returns its status.
    fn status(&self) -> Option<&EntityStatus<Self::Details>>;

    /// Checks that the cluster lets this resource use its name.
    fn check_name(&self, cluster: &Kastle) -> Result<(), Problem>;

    /// Validates the rest of the spec.
    fn desired(&self, cluster: &Kastle) -> Result<Self::Desired, Problem>;

    /// Whether its deletion changes the cluster. `is_allowed` is false if it holds a name that the cluster no longer
    /// lets it use.
    fn needs_cleanup(&self, is_allowed: bool) -> bool;

    /// Returns its own namespace.
    fn own_namespace(&self) -> &str {
        self.meta().namespace.as_deref().unwrap_or_default()
    }

    /// Returns its own name.
    fn own_name(&self) -> &str {
        self.meta().name.as_deref().unwrap_or_default()
    }
}

/// Returns a CEL rule that keeps an optional field of a spec from being set, changed or removed.
pub(crate) fn immutable(field: &str) -> serde_json::Value {
    serde_json::json!({
        "rule": format!(
            "has(self.{field}) == has(oldSelf.{field}) && (!has(self.{field}) || self.{field} == oldSelf.{field})"
        ),
        "message": format!("{field} cannot be changed; create another resource"),
        "fieldPath": format!(".{field}"),
    })
}
