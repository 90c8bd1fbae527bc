//! Names of objects, labels, annotations and ports.
//!
//! Existing clusters and users' scripts depend on all of them.

use model::NodeId;

/// The label that marks the operator's objects, with the value [`MANAGER`].
pub const MANAGED_BY_LABEL: &str = "app.kubernetes.io/managed-by";
/// The operator's name.
pub const MANAGER: &str = "kastle-operator";
/// The standard label with the cluster's name, on the objects that are deleted with it.
pub const INSTANCE_LABEL: &str = "app.kubernetes.io/instance";
/// The label with the cluster's name.
pub const CLUSTER_LABEL: &str = "kastle.io/cluster";
/// The label with the node ID.
pub const NODE_ID_LABEL: &str = "kastle.io/node-id";
/// The label with the node's pool.
pub const POOL_LABEL: &str = "kastle.io/pool";
/// The label that is `true` on a broker, and otherwise `false`.
pub const BROKER_LABEL: &str = "kastle.io/broker";
/// The label that is `true` on a controller, and otherwise `false`.
pub const CONTROLLER_LABEL: &str = "kastle.io/controller";
/// The label with the listener of a Service.
pub const LISTENER_LABEL: &str = "kastle.io/listener";
/// The value of that label for the schema registry. No listener's name has a hyphen.
pub const REGISTRY_LISTENER: &str = "schema-registry";

/// The annotation of a volume with the cluster ID.
pub const CLUSTER_ID_ANNOTATION: &str = "kastle.io/cluster-id";
/// The annotation of a volume with the image of its node.
pub const IMAGE_ANNOTATION: &str = "kastle.io/image";
/// The annotation of a pod with the hash of the settings that need a restart.
pub const CONFIG_HASH_ANNOTATION: &str = "kastle.io/config-hash";
/// The annotation of a cluster that requests a rolling restart with each new value. Pods have the value that it had
/// when they were created.
pub const RESTART_ANNOTATION: &str = "kastle.io/restart";
/// The annotation of a claim whose class came from the spec. Kubernetes fills in the default class of the others.
pub const STORAGE_CLASS_ANNOTATION: &str = "kastle.io/storage-class";
/// The annotation that lists the keys of the annotations from the spec, so that removed ones can be deleted.
pub const SPEC_ANNOTATIONS_ANNOTATION: &str = "kastle.io/spec-annotations";
/// The annotation of a StatefulSet with its pool as JSON.
pub const POOL_ANNOTATION: &str = "kastle.io/pool-spec";

/// The port of the controller listener.
pub const CONTROLLER_PORT: u16 = 9090;
/// The port of the inter-broker listener.
pub const REPLICATION_PORT: u16 = 9091;
/// The port of metrics and health checks.
pub const HTTP_PORT: u16 = 9644;
/// The name of the schema registry's port with TLS.
pub const REGISTRY_HTTPS_PORT: &str = "https-registry";
/// The name of the schema registry's port without TLS.
pub const REGISTRY_HTTP_PORT: &str = "http-registry";

/// The super user to which the controller and inter-broker listeners map every certificate of the cluster CA.
pub const INTERNAL_USER: &str = "system:kastle";
/// The user name for the metrics.
pub const MONITORING_USER: &str = "prometheus";
/// The name of the node's container.
pub const CONTAINER: &str = "kastle";

/// Returns the name of a node's StatefulSet, Service and ConfigMap.
pub fn node(cluster: &str, id: NodeId) -> String {
    format!("{cluster}-{id}")
}

/// Returns the name of a node's pod.
pub fn pod(cluster: &str, id: NodeId) -> String {
    format!("{cluster}-{id}-0")
}

/// Returns a node's host name in the Kubernetes cluster.
pub fn host(cluster: &str, namespace: &str, id: NodeId) -> String {
    format!("{cluster}-{id}.{namespace}.svc")
}

/// Returns the name of the Service of all ready brokers.
pub fn bootstrap(cluster: &str) -> String {
    format!("{cluster}-bootstrap")
}

/// Returns the host name of that Service.
pub fn bootstrap_host(cluster: &str, namespace: &str) -> String {
    format!("{cluster}-bootstrap.{namespace}.svc")
}

/// Returns the name of an external listener's Service for one broker, or for bootstrapping.
pub fn external_service(cluster: &str, listener: &str, id: Option<NodeId>) -> String {
    match id {
        Some(id) => format!("{cluster}-{listener}-{id}"),
        None => format!("{cluster}-{listener}-bootstrap"),
    }
}

/// Returns the name of the schema registry's Service.
pub fn registry_service(cluster: &str) -> String {
    format!("{cluster}-{REGISTRY_LISTENER}")
}

/// Returns the name of a node's PersistentVolumeClaim. Volume 0 has the metadata log.
pub fn volume_claim(cluster: &str, id: NodeId, volume: u32) -> String {
    format!("{cluster}-{id}-data-{volume}")
}

/// Returns the name of the Secret with a node's keys and certificates.
pub fn tls_secret(cluster: &str, id: NodeId) -> String {
    format!("{cluster}-{id}-tls")
}

/// Returns the name of the Secret with the cluster CA's certificates in `ca.crt`, and no key.
pub fn ca_secret(cluster: &str) -> String {
    format!("{cluster}-ca")
}

/// Returns the name of the Secret with the `username` and `password` for the metrics.
pub fn monitoring_secret(cluster: &str) -> String {
    format!("{cluster}-monitoring")
}

/// Returns the name of the ConfigMap with the dashboards.
pub fn dashboards(cluster: &str) -> String {
    format!("{cluster}-dashboards")
}
