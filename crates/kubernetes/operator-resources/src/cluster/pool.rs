//! Node pools: roles, resources, storage and scheduling.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, EnvVar, PodSecurityContext, ResourceRequirements, Toleration, TopologySpreadConstraint,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A group of nodes with the same roles, resources and storage.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Pool {
    /// The pool's name. Under another name it is a new pool, to which the operator moves the data. The pool of an
    /// empty `spec` is named `nodes`.
    #[schemars(length(max = 32), regex(pattern = "^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// The nodes' roles. They cannot be changed.
    #[serde(default = "both_roles")]
    #[schemars(length(min = 1, max = 2))]
    pub roles: Vec<Role>,
    /// The number of nodes. Brokers are drained before they are removed.
    #[serde(default = "three")]
    #[schemars(range(min = 0, max = 500))]
    pub replicas: u32,
    /// CPU and memory of each node, as in a container. Without it, a node requests `100m` and `256Mi`, and has no limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,
    /// The persistent volumes of each node.
    #[serde(default)]
    pub storage: Storage,
    /// Scheduling and other settings of the pods. A change starts a rolling restart of the pool.
    #[serde(default)]
    pub pod_template: PodTemplate,
}

/// A role of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Broker,
    Controller,
}

/// The persistent volumes of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Storage {
    /// The size of each volume. It can grow if the storage class allows expansion. Existing volumes cannot shrink.
    pub size: Quantity,
    /// The storage class; by default, that of the Kubernetes cluster. It cannot be changed once a volume exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub storage_class_name: Option<String>,
    /// The number of volumes, each with one log directory. The first also stores the metadata log. Existing volumes
    /// cannot be removed.
    #[schemars(range(min = 1, max = 32))]
    pub volumes: u32,
    /// Annotations for the PersistentVolumeClaims. A change restarts nothing.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// Settings of a pool's pods.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct PodTemplate {
    /// Additional labels.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Additional annotations.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// As in a pod.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// As in a pod. Without it, the cluster's pods prefer different Kubernetes nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// As in a pod.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<Toleration>,
    /// As in a pod. Without it, the pool's pods are spread over the racks where possible.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topology_spread_constraints: Option<Vec<TopologySpreadConstraint>>,
    /// As in a pod.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority_class_name: Option<String>,
    /// As in a pod, for example for a cloud role. Nodes need no access to the Kubernetes API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_account_name: Option<String>,
    /// As in a pod. It replaces the default user and group 65532; write `{}` where the platform assigns them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub security_context: Option<PodSecurityContext>,
    /// As in a container. Values in `config` can refer to a variable as `${env:NAME}`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub env: Vec<EnvVar>,
    /// Secrets and ConfigMaps to mount.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub mounts: Vec<Mount>,
}

/// A Secret or ConfigMap that is mounted as a directory.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Mount {
    /// The directory, which must be below `/mnt`.
    #[schemars(length(max = 256), regex(pattern = "^/mnt(/[A-Za-z0-9_][-A-Za-z0-9_.]*)+$"))]
    pub path: String,
    /// The name of a Secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// The name of a ConfigMap.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config_map: Option<String>,
}

impl Pool {
    /// Creates a pool with the default settings.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            roles: both_roles(),
            replicas: three(),
            resources: None,
            storage: Storage::default(),
            pod_template: PodTemplate::default(),
        }
    }

    /// Whether the nodes host partitions.
    pub fn is_broker(&self) -> bool {
        self.roles.contains(&Role::Broker)
    }

    /// Whether the nodes vote on metadata.
    pub fn is_controller(&self) -> bool {
        self.roles.contains(&Role::Controller)
    }
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            size: Quantity("10Gi".to_owned()),
            storage_class_name: None,
            volumes: 1,
            annotations: BTreeMap::new(),
        }
    }
}

fn both_roles() -> Vec<Role> {
    vec![Role::Broker, Role::Controller]
}

fn three() -> u32 {
    3
}
