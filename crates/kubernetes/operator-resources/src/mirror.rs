//! The `KastleMirror` resource, and the validation of its spec.
//!
//! The doc comments of fields are their descriptions in the CRD and in the field reference.

#![allow(clippy::duplicated_attributes, reason = "each printer column repeats `type_`")]

mod changes;

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::Kastle;
use crate::entity::{Entity, EntityStatus, Problem, immutable};

/// The desired state of a mirror, which copies topics from another cluster. An existing mirror with this name is adopted.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(group = "kastle.io", version = "v1alpha1", kind = "KastleMirror", namespaced, shortname = "km")]
#[kube(
    status = "MirrorResourceStatus",
    category = "kastle-all",
    derive = "PartialEq",
    doc = "A mirror in a Kastle cluster."
)]
#[kube(printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"))]
#[kube(printcolumn(name = "State", type_ = "string", json_path = ".status.state"))]
#[kube(printcolumn(name = "Topics", type_ = "integer", json_path = ".status.topics"))]
#[kube(printcolumn(name = "Lag", type_ = "integer", json_path = ".status.lag"))]
#[kube(printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[0].status"))]
#[kube(printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[0].reason"))]
#[kube(printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"))]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = (["cluster"].map(immutable))))]
pub struct KastleMirrorSpec {
    /// The name of the Kastle that gets the copies. It must be in the same namespace.
    #[schemars(length(max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub cluster: String,
    /// The cluster to copy from.
    pub source: MirrorSource,
    /// `Promoted` makes the topics writable once the source's clients have stopped and everything is copied. `FailedOver`
    /// does so at once, and leaves behind the records that are not copied yet. Neither can be undone once it has happened.
    #[serde(default)]
    pub state: DesiredState,
    /// Regular expressions for the whole names of the topics to copy. Without the field, all are copied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topics: Option<Vec<String>>,
    /// The topics among those to leave out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exclude_topics: Vec<String>,
    /// The groups whose offsets are synced. Without the field, all are.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<String>>,
    /// Records before this time are skipped, except in compacted topics.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<Time>,
    /// The replication factor of new topics. Without it, they get the source's, as far as there are brokers.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 32_767))]
    pub replicas: Option<i32>,
    /// The bytes per second that each broker may fetch.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub byte_rate: Option<u64>,
    /// Whether records are deleted by the topics' retention here, instead of when the source deletes them. Without the field,
    /// an existing mirror keeps its value, because a reset can delete records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub own_retention: Option<bool>,
    /// The topic configs that do not follow the source's. Without the field, an existing mirror keeps its list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_configs: Option<Vec<String>>,
    /// Whether the ACLs of topics, groups and transactional IDs are synced.
    #[serde(default)]
    pub acls: bool,
    /// New names for the principals of those ACLs, such as `User:old: User:new`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub principals: BTreeMap<String, String>,
}

/// The settings with which the brokers connect to the source.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.bootstrapServers) || has(self.configSecret)",
    "message": "set bootstrapServers, configSecret or both",
}]))]
pub struct MirrorSource {
    /// The source's addresses. They replace those in the Secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bootstrap_servers: Option<String>,
    /// A Secret in this namespace with a client configuration in Java's names, such as that of a KastleUser.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config_secret: Option<ConfigSecret>,
}

/// The location of a client configuration.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ConfigSecret {
    /// The Secret's name.
    #[schemars(length(max = 253), regex(pattern = "^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// The key with the configuration.
    #[serde(default = "config_key")]
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// The state that all topics of a mirror should have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum DesiredState {
    #[default]
    Mirroring,
    Paused,
    Promoted,
    FailedOver,
}

/// The status of a mirror.
pub type MirrorResourceStatus = EntityStatus<MirrorDetails>;

/// The observed state of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MirrorDetails {
    /// The state that needs the most attention, as in `kastle mirrors list`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// The number of topics.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topics: Option<u32>,
    /// The offsets that remain to be copied. It is absent while that is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<i64>,
    /// The mirror's warnings, as in `kastle mirrors describe`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The key and the resource version of the Secret that the brokers have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_version: Option<String>,
}

impl Entity for KastleMirror {
    type Details = MirrorDetails;
    type Desired = ();

    const HANDS_OVER: bool = false;

    fn cluster(&self) -> (&str, &str) {
        (self.own_namespace(), &self.spec.cluster)
    }

    fn kafka_name(&self) -> &str {
        self.own_name()
    }

    fn status(&self) -> Option<&MirrorResourceStatus> {
        self.status.as_ref()
    }

    fn check_name(&self, _: &Kastle) -> Result<(), Problem> {
        mirror::validate_name(self.own_name())
            .map_err(|error| Problem::invalid("metadata.name", &error.to_string()))
    }

    /// The cluster validates the options, so that an invalid one cannot prevent a failover.
    fn desired(&self, _: &Kastle) -> Result<(), Problem> {
        Ok(())
    }

    fn needs_cleanup(&self, is_allowed: bool) -> bool {
        is_allowed
    }
}

fn config_key() -> String {
    "client.properties".to_owned()
}
