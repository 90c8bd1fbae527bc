//! The `Kastle` resource: one cluster, with its pools, listeners and configuration.
//!
//! The doc comments of fields are their descriptions in the CRD and in the field reference. Defaults are part of the
//! schema, so the API server stores them, and a later operator with other defaults changes no existing cluster.

mod listener;
mod pool;
mod schema_registry;
mod status;

use std::collections::BTreeMap;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::config_value::ConfigValue;
pub use listener::{Authentication, Listener, ListenerType, OAuth};
pub use pool::{Mount, PodTemplate, Pool, Role, Storage};
pub use schema_registry::SchemaRegistry;
pub use status::{BrokerAddress, KastleStatus, ListenerStatus, NodeStatus, Rollout};

/// The desired state of a cluster. If it is empty, the cluster has three nodes with both roles, and one listener
/// without authentication at `NAME-bootstrap:9092`.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(group = "kastle.io", version = "v1alpha1", kind = "Kastle", plural = "kastles", namespaced)]
#[kube(status = "KastleStatus", category = "kastle-all", derive = "PartialEq", doc = "A Kastle cluster.")]
#[serde(rename_all = "camelCase", default)]
pub struct KastleSpec {
    /// The nodes' image. A change starts a rolling upgrade. Without it, a new cluster gets the operator's default
    /// image, and an existing cluster keeps the last image with which all its nodes were ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,
    /// Names of the Secrets with credentials for the image's registry.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub image_pull_secrets: Vec<String>,
    /// Holds `metadata.version` at a release such as `"4.3"`, so that an upgrade can be rolled back. Without it, the
    /// operator raises the version when all nodes support a newer one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^[0-9]+\.[0-9]+(-IV[0-9]+)?$"))]
    pub metadata_version: Option<String>,
    /// Stops all nodes. Their volumes, Services and addresses are kept.
    pub stopped: bool,
    /// Deletes the volumes when the cluster is deleted. Otherwise a new cluster with the same name adopts them.
    /// Also applies to removed nodes.
    pub delete_volumes: bool,
    /// Moves partitions to new brokers after a pool has grown. With an `Automatic` balancer, that does it instead.
    pub rebalance: bool,
    /// The mode of the cluster's balancer, which repairs partitions, relieves disks and evens out the load. Without it, the
    /// operator does not manage the mode, whose default is `Recommend`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub balancer: Option<Balancer>,
    /// Groups of nodes with the same roles, resources and storage.
    #[schemars(length(min = 1, max = 16))]
    pub pools: Vec<Pool>,
    /// The listeners for clients. Nodes have their own listeners, on which they always use mTLS.
    #[schemars(length(min = 1, max = 16))]
    pub listeners: Vec<Listener>,
    /// Broker config keys. Cluster-wide dynamic keys apply without a restart; others start a rolling restart.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 500))]
    pub config: BTreeMap<String, ConfigValue>,
    /// The source of `broker.rack`.
    pub rack: Rack,
    /// Exceptions from the ACLs, which apply to all other principals.
    pub authorization: Authorization,
    /// The certificates that the operator issues.
    pub certificates: Certificates,
    /// Remote storage for topics with `remote.storage.enable=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tiered_storage: Option<TieredStorage>,
    /// Enables the schema registry on all brokers; `{}` gives the defaults. Removing the field keeps the schemas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_registry: Option<SchemaRegistry>,
    /// Metrics, alerts, dashboards and logs.
    pub monitoring: Monitoring,
    /// Other namespaces whose KastleTopics and KastleUsers this cluster accepts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1000))]
    pub tenants: Vec<Tenant>,
}

/// The source of `broker.rack`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Rack {
    /// Sets `broker.rack` from a label of the Kubernetes node, and spreads the pods over that label's values.
    pub enabled: bool,
    /// The label. A broker on a Kubernetes node without it has no rack.
    #[schemars(length(min = 1, max = 317))]
    pub topology_key: String,
}

/// Exceptions from the ACLs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Authorization {
    /// Gives full access to clients of listeners without authentication. If false, they need ACLs for
    /// `User:ANONYMOUS`.
    pub allow_anonymous: bool,
    /// Principals with full access, such as `User:admin`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub super_users: Vec<String>,
}

/// The lifetime of certificates, and the Secrets of the CAs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Certificates {
    /// Days for which a certificate of a node or a user is valid.
    #[schemars(range(min = 2, max = 3650))]
    pub validity_days: u32,
    /// Days before its expiry at which a certificate is renewed.
    #[schemars(range(min = 1, max = 3650))]
    pub renew_before_days: u32,
    /// Annotations for the Secrets `NAME-cluster-ca` and `NAME-clients-ca`, which have private keys, and `NAME-ca`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// Remote storage.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TieredStorage {
    /// A folder in a bucket: `s3://BUCKET/FOLDER`, `gs://BUCKET/FOLDER` or `az://CONTAINER/FOLDER`. Set the region, the
    /// endpoint and other `remote.log.*` keys in `config`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024), regex(pattern = "^(s3|gs|az)://.+$"))]
    pub location: Option<String>,
    /// A ReadWriteMany PersistentVolumeClaim to use instead of a bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub claim_name: Option<String>,
    /// A Secret whose keys become the brokers' environment variables, such as `AWS_ACCESS_KEY_ID`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub credentials_secret: Option<String>,
}

/// Metrics, alerts, dashboards and logs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Monitoring {
    /// Creates a PodMonitor for the Prometheus Operator.
    pub pod_monitor: bool,
    /// Creates a PrometheusRule with the alerts and the consumer lag rules. It needs the labels that the PodMonitor adds.
    pub alerts: bool,
    /// Creates a ConfigMap with the dashboards, labeled for Grafana's sidecar.
    pub dashboards: bool,
    /// Labels for those three objects, for the selectors of Prometheus and Grafana.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Requires the password in the Secret `NAME-monitoring` for the metrics on port 9644.
    pub authentication: bool,
    /// The nodes' log level. Logs are JSON lines.
    pub log_level: LogLevel,
}

/// A log level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    Debug,
    #[default]
    Info,
    Warn,
    Error,
}

/// A namespace that may define topics and users.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Tenant {
    /// The namespace, or `*` for any.
    #[schemars(length(max = 63), regex(pattern = r"^(\*|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$"))]
    pub namespace: String,
    /// The names of its topics, users and ACL resources must start with one of these. `{namespace}` stands for the
    /// resource's namespace.
    #[schemars(length(min = 1), inner(length(min = 1)))]
    pub prefixes: Vec<String>,
}

/// `Disabled` stands for the mode `off`, which YAML would read as a boolean.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Balancer {
    /// No load is measured.
    Disabled,
    /// Moves are only planned.
    Recommend,
    /// Moves are planned and run.
    Automatic,
}

impl KastleSpec {
    /// Whether the operator moves partitions to new brokers.
    pub fn rebalances(&self) -> bool {
        self.rebalance && self.balancer != Some(Balancer::Automatic)
    }

    /// Looks up a pool by name.
    pub fn pool(&self, name: &str) -> Option<&Pool> {
        self.pools.iter().find(|pool| pool.name == name)
    }

    /// Returns the schema registry if the nodes of a pool serve it.
    pub(crate) fn registry_of(&self, pool: &Pool) -> Option<&SchemaRegistry> {
        self.schema_registry.as_ref().filter(|_| pool.is_broker())
    }

    /// Returns the desired number of nodes with a role.
    pub fn replicas(&self, role: Role) -> u32 {
        self.pools.iter().filter(|pool| pool.roles.contains(&role)).map(|pool| pool.replicas).sum()
    }
}

impl Default for KastleSpec {
    fn default() -> Self {
        Self {
            image: None,
            image_pull_secrets: Vec::new(),
            metadata_version: None,
            stopped: false,
            delete_volumes: false,
            rebalance: true,
            balancer: None,
            pools: vec![Pool::new("nodes")],
            listeners: vec![Listener::new("plain", 9092)],
            config: BTreeMap::new(),
            rack: Rack::default(),
            authorization: Authorization::default(),
            certificates: Certificates::default(),
            tiered_storage: None,
            schema_registry: None,
            monitoring: Monitoring::default(),
            tenants: Vec::new(),
        }
    }
}

impl Default for Rack {
    fn default() -> Self {
        Self { enabled: true, topology_key: "topology.kubernetes.io/zone".to_owned() }
    }
}

impl Default for Authorization {
    fn default() -> Self {
        Self { allow_anonymous: true, super_users: Vec::new() }
    }
}

impl Default for Certificates {
    fn default() -> Self {
        Self { validity_days: 365, renew_before_days: 30, annotations: BTreeMap::new() }
    }
}
