//! The status of a cluster. It is a report for people and tools; a cluster's identity is stored on its volumes.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Role;

/// The observed state of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct KastleStatus {
    /// The `metadata.generation` that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The cluster's conditions, including `Ready`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// The state in one word.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// The Kafka cluster ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// The image that the nodes run, or are being upgraded to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The cluster's `metadata.version`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata_version: Option<String>,
    /// The ready nodes and all nodes, such as `2/3`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready_nodes: Option<String>,
    /// The nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeStatus>,
    /// The addresses for clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listeners: Vec<ListenerStatus>,
    /// The clients' `schema.registry.url`. It is missing until Kubernetes has assigned an address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_registry_url: Option<String>,
    /// The change that is in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<Rollout>,
}

/// The observed state of a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeStatus {
    /// The node ID.
    pub id: i32,
    /// The node's pool.
    pub pool: String,
    /// The node's roles.
    pub roles: Vec<Role>,
    /// Whether its pod is ready.
    pub ready: bool,
    /// Whether its pod has the current settings.
    pub up_to_date: bool,
    /// Whether it is a voter of the metadata quorum.
    pub voter: bool,
    /// Its `broker.rack`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
}

/// The addresses of a listener.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ListenerStatus {
    /// The listener's name.
    pub name: String,
    /// The clients' `bootstrap.servers`. It is missing until Kubernetes has assigned an address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bootstrap_servers: Option<String>,
    /// The brokers that have an address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub brokers: Vec<BrokerAddress>,
}

/// The advertised address of a broker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BrokerAddress {
    /// The node ID.
    pub id: i32,
    /// The advertised `HOST:PORT`.
    pub address: String,
}

/// The progress of a rolling restart or of scaling.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Rollout {
    /// The ID of the node that is changed next.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_node: Option<i32>,
    /// The number of nodes that still have to be changed.
    pub remaining: i32,
    /// The condition that the operator is waiting for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked_by: Option<String>,
}
