//! Builds resources for the tests of topics and users.

use k8s_openapi::jiff::Timestamp;
use kube::Resource;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::cluster::Kastle;

/// Returns the cluster `kafka/main`.
pub(crate) fn cluster(spec: Value) -> Kastle {
    resource("kafka", "main", 0, spec)
}

/// Returns a resource that was created at this second.
pub(crate) fn resource<K>(namespace: &str, name: &str, second: usize, spec: Value) -> K
where
    K: Resource<DynamicType = ()> + DeserializeOwned,
{
    let created = Timestamp::from_second(second as i64).expect("a valid time").to_string();
    let uid = format!("{namespace}-{name}-{second}");
    let metadata = json!({ "namespace": namespace, "name": name, "uid": uid, "creationTimestamp": created });
    let object = json!({ "apiVersion": K::api_version(&()), "kind": K::kind(&()), "metadata": metadata, "spec": spec });
    serde_json::from_value(object).expect("a valid resource")
}
