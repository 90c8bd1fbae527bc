//! Reads and writes the Kubernetes objects of one namespace, without a cache.
//!
//! All kinds share one untyped client, because a typed one for each kind would multiply the generated code.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Api;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams, Preconditions};
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use operator_resources::names;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::error::Error;

/// The client's own timeout is made for watches, and would stall a reconciliation for minutes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) const KASTLE: Kind = Kind::new("kastle.io", "v1alpha1", "Kastle", "kastles");
pub(crate) const POD: Kind = Kind::new("", "v1", "Pod", "pods");
pub(crate) const CLAIM: Kind = Kind::new("", "v1", "PersistentVolumeClaim", "persistentvolumeclaims");
pub(crate) const SERVICE: Kind = Kind::new("", "v1", "Service", "services");
pub(crate) const SECRET: Kind = Kind::new("", "v1", "Secret", "secrets");
pub(crate) const CONFIG_MAP: Kind = Kind::new("", "v1", "ConfigMap", "configmaps");
pub(crate) const SERVICE_ACCOUNT: Kind = Kind::new("", "v1", "ServiceAccount", "serviceaccounts");
pub(crate) const NODE: Kind = Kind::new("", "v1", "Node", "nodes");
pub(crate) const NAMESPACE: Kind = Kind::new("", "v1", "Namespace", "namespaces");
pub(crate) const ROLE_BINDING: Kind =
    Kind::new("rbac.authorization.k8s.io", "v1", "RoleBinding", "rolebindings");
pub(crate) const STATEFUL_SET: Kind = Kind::new("apps", "v1", "StatefulSet", "statefulsets");
pub(crate) const BUDGET: Kind = Kind::new("policy", "v1", "PodDisruptionBudget", "poddisruptionbudgets");
pub(crate) const EVENT: Kind = Kind::new("events.k8s.io", "v1", "Event", "events");
pub(crate) const LEASE: Kind = Kind::new("coordination.k8s.io", "v1", "Lease", "leases");
pub(crate) const POD_MONITOR: Kind = Kind::new("monitoring.coreos.com", "v1", "PodMonitor", "podmonitors");
pub(crate) const RULE: Kind = Kind::new("monitoring.coreos.com", "v1", "PrometheusRule", "prometheusrules");

/// A kind of object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    group: &'static str,
    version: &'static str,
    plural: &'static str,
}

/// The objects of one namespace.
#[derive(Clone)]
pub(crate) struct Objects {
    client: kube::Client,
    namespace: String,
    is_dry_run: bool,
}

impl Kind {
    const fn new(
        group: &'static str,
        version: &'static str,
        name: &'static str,
        plural: &'static str,
    ) -> Self {
        Self { name, group, version, plural }
    }

    pub(crate) fn resource(self) -> ApiResource {
        ApiResource::from_gvk_with_plural(
            &GroupVersionKind::gvk(self.group, self.version, self.name),
            self.plural,
        )
    }
}

impl Objects {
    pub(crate) fn new(client: &kube::Client, namespace: &str) -> Self {
        Self { client: client.clone(), namespace: namespace.to_owned(), is_dry_run: false }
    }

    /// Returns a client whose [`store`](Self::store) and [`apply`](Self::apply) are validated and admitted, but have no
    /// effect.
    pub(crate) fn dry_run(&self) -> Self {
        Self { is_dry_run: true, ..self.clone() }
    }

    pub(crate) async fn get(&self, kind: Kind, name: &str) -> Result<Option<DynamicObject>, Error> {
        found(call("read", kind, name, self.api(kind).get(name)).await)
    }

    /// Lists the objects of a cluster.
    pub(crate) async fn list(&self, kind: Kind, cluster: &str) -> Result<Vec<DynamicObject>, Error> {
        let selector =
            format!("{}={},{}={cluster}", names::MANAGED_BY_LABEL, names::MANAGER, names::CLUSTER_LABEL);
        let (api, parameters) = (self.api(kind), ListParams::default().labels(&selector));
        Ok(call("list", kind, "objects", api.list(&parameters)).await?.items)
    }

    /// Creates an object, or replaces it if it has a resource version. Fails if it has changed since it was read.
    pub(crate) async fn store(&self, kind: Kind, object: &DynamicObject) -> Result<DynamicObject, Error> {
        let (api, name) = (self.api(kind), name_of(&object.metadata));
        let parameters =
            PostParams { field_manager: Some(names::MANAGER.to_owned()), dry_run: self.is_dry_run };
        match object.metadata.resource_version {
            Some(_) => call("update", kind, name, api.replace(name, &parameters, object)).await,
            None => call("create", kind, name, api.create(&parameters, object)).await,
        }
    }

    /// Sets the fields of `object`, and removes those that an earlier call set.
    pub(crate) async fn apply(&self, kind: Kind, object: &DynamicObject) -> Result<DynamicObject, Error> {
        let (api, name) = (self.api(kind), name_of(&object.metadata));
        let parameters =
            PatchParams { dry_run: self.is_dry_run, ..PatchParams::apply(names::MANAGER).force() };
        call("apply", kind, name, api.patch(name, &parameters, &Patch::Apply(to_json(object)))).await
    }

    /// Applies a JSON merge patch.
    pub(crate) async fn merge(&self, kind: Kind, name: &str, patch: Value) -> Result<(), Error> {
        let (api, parameters, patch) = (self.api(kind), PatchParams::default(), Patch::Merge(patch));
        call("change", kind, name, api.patch(name, &parameters, &patch)).await.map(drop)
    }

    /// Applies a JSON merge patch to the status.
    pub(crate) async fn merge_status(&self, kind: Kind, name: &str, patch: Value) -> Result<(), Error> {
        let (api, parameters, patch) = (self.api(kind), PatchParams::default(), Patch::Merge(patch));
        call("update the status of", kind, name, api.patch_status(name, &parameters, &patch)).await.map(drop)
    }

    /// Deletes this object, and never a successor with its name.
    pub(crate) async fn delete(&self, kind: Kind, object: &ObjectMeta) -> Result<(), Error> {
        // A claim that was judged to be empty may have been bound since.
        let resource_version = object.resource_version.clone().filter(|_| kind == CLAIM);
        let preconditions = Preconditions { uid: object.uid.clone(), resource_version };
        let parameters = DeleteParams::background().preconditions(preconditions);
        let (api, name) = (self.api(kind), name_of(object));
        found(call("delete", kind, name, api.delete(name, &parameters)).await).map(drop)
    }

    fn api(&self, kind: Kind) -> Api<DynamicObject> {
        match kind {
            NODE | NAMESPACE => Api::all_with(self.client.clone(), &kind.resource()),
            _ => Api::namespaced_with(self.client.clone(), &self.namespace, &kind.resource()),
        }
    }
}

pub(crate) fn typed<T: DeserializeOwned>(kind: Kind, object: &DynamicObject) -> Result<T, Error> {
    serde_json::from_value(to_json(object))
        .map_err(|error| Error::object(kind.name, name_of(&object.metadata), error))
}

pub(crate) fn untyped(object: &impl Serialize) -> DynamicObject {
    serde_json::from_value(to_json(object)).expect("every object has metadata")
}

pub(crate) fn to_json(value: &impl Serialize) -> Value {
    serde_json::to_value(value).expect("objects have only string keys")
}

/// Returns the JSON merge patch from one value to another. Such a patch removes only the fields that it sets to null.
pub(crate) fn merge_patch(previous: &Value, next: Value) -> Value {
    match (previous, next) {
        (Value::Object(previous), Value::Object(mut next)) => {
            for (key, old) in previous {
                let new = next.remove(key).unwrap_or_default();
                next.insert(key.clone(), merge_patch(old, new));
            }
            Value::Object(next)
        }
        (_, next) => next,
    }
}

pub(crate) fn name_of(object: &ObjectMeta) -> &str {
    object.name.as_deref().unwrap_or_default()
}

pub(crate) fn label<'a>(object: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    object.labels.as_ref()?.get(key).map(String::as_str)
}

pub(crate) fn annotation<'a>(object: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    object.annotations.as_ref()?.get(key).map(String::as_str)
}

fn call<T>(
    verb: &str,
    kind: Kind,
    name: &str,
    request: impl Future<Output = kube::Result<T>>,
) -> impl Future<Output = Result<T, Error>> {
    // Boxed, so that the futures of the callers stay small.
    let request = Box::pin(tokio::time::timeout(REQUEST_TIMEOUT, request));
    async move {
        let result = request.await.unwrap_or_else(|elapsed| Err(kube::Error::Service(elapsed.into())));
        let action = || format!("{verb} the {} {name}", kind.name);
        result.map_err(|error| Error::Kubernetes { action: action(), source: Box::new(error) })
    }
}

fn found<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.code() == Some(404) => Ok(None),
        other => other.map(Some),
    }
}
