//! The `KastleTopic` resource, and the validation of its spec.
//!
//! The doc comments of fields are their descriptions in the CRD and in the field reference.

#![allow(clippy::duplicated_attributes, reason = "each printer column repeats `type_`")]

mod changes;
mod replicas;

use std::collections::BTreeMap;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, ValidationRule,
};
use kube::{CustomResource, CustomResourceExt, ResourceExt};
use model::{METADATA_TOPIC, SCHEMAS_TOPIC, TopicName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::Kastle;
use crate::config_value::ConfigValue;
use crate::entity::{Entity, EntityStatus, Problem, Scope, immutable};
pub use changes::{ConfigPlan, DesiredTopic};
pub use replicas::{ReplicaPlan, plan_replicas};

/// While this annotation is `true`, the operator neither creates nor changes the topic.
pub const PAUSED_ANNOTATION: &str = "kastle.io/paused";

/// The desired state of a topic. An existing topic with this name is adopted.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(group = "kastle.io", version = "v1alpha1", kind = "KastleTopic", namespaced, shortname = "kt")]
#[kube(
    status = "TopicStatus",
    category = "kastle-all",
    derive = "PartialEq",
    doc = "A topic in a Kastle cluster."
)]
#[kube(printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"))]
#[kube(printcolumn(name = "Topic", type_ = "string", json_path = ".status.topicName"))]
#[kube(printcolumn(name = "Partitions", type_ = "integer", json_path = ".status.partitions"))]
#[kube(printcolumn(name = "Replicas", type_ = "integer", json_path = ".status.replicas"))]
#[kube(printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[0].status"))]
#[kube(printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[0].reason"))]
#[kube(printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"))]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = (["cluster", "clusterNamespace", "topicName"].map(immutable))))]
pub struct KastleTopicSpec {
    /// The name of the Kastle.
    #[schemars(length(max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub cluster: String,
    /// The namespace of the Kastle, if it is another one. The Kastle's `spec.tenants` must allow this namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub cluster_namespace: Option<String>,
    /// The topic's name, if it differs from the resource's.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 249), regex(pattern = "^[-a-zA-Z0-9._]+$"))]
    pub topic_name: Option<String>,
    /// The number of partitions, which can only grow. Without it, a new topic gets the cluster's `num.partitions`, and
    /// an existing topic keeps its number.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub partitions: Option<i32>,
    /// The replication factor. Without it, a new topic gets the cluster's `default.replication.factor`, and an
    /// existing topic keeps its replicas.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 32_767))]
    pub replicas: Option<i32>,
    /// Topic config keys. Other keys are reset to the cluster's defaults, except `deletion.protection.enable` and those
    /// in `status.adoptedConfig`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub config: BTreeMap<String, ConfigValue>,
    /// `Delete` deletes the topic and its records when this resource is deleted, unless another resource names the
    /// same topic. `kastle topics restore` undoes that while the topic is in the trash.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
}

/// The fate of a topic whose resource is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum DeletionPolicy {
    #[default]
    Retain,
    Delete,
}

/// The status of a topic.
pub type TopicStatus = EntityStatus<TopicDetails>;

/// The observed state of a topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TopicDetails {
    /// The topic's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic_name: Option<String>,
    /// The topic's ID. `deletionPolicy: Delete` deletes only the topic with this ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic_id: Option<String>,
    /// The number of partitions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partitions: Option<i32>,
    /// The lowest replication factor of any partition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<i32>,
    /// The config keys that the topic had when it was adopted, and that `spec.config` has not set since. They are
    /// left as they are, because resetting a key such as `retention.ms` can delete records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub adopted_config: Vec<String>,
}

impl KastleTopic {
    /// Returns the CRD, with the rule that needs both the spec and the status.
    pub fn definition() -> CustomResourceDefinition {
        let mut definition = Self::crd();
        let schema =
            definition.spec.versions[0].schema.as_mut().and_then(|it| it.open_api_v3_schema.as_mut());
        // A number that the cluster has rejected can be lowered again, so the limit is the topic's real number.
        let rule = "!has(self.spec.partitions) || !has(oldSelf.status) || !has(oldSelf.status.partitions) \
                    || self.spec.partitions >= oldSelf.status.partitions \
                    || (has(oldSelf.spec.partitions) && self.spec.partitions >= oldSelf.spec.partitions)";
        schema.expect("the CRD has a schema").x_kubernetes_validations = Some(vec![ValidationRule {
            rule: rule.to_owned(),
            message: Some("partitions cannot be removed from a topic; create another topic".to_owned()),
            field_path: Some(".spec.partitions".to_owned()),
            ..ValidationRule::default()
        }]);
        definition
    }

    /// Whether it has [`PAUSED_ANNOTATION`].
    pub fn is_paused(&self) -> bool {
        self.annotations().get(PAUSED_ANNOTATION).is_some_and(|value| value == "true")
    }

    fn name_field(&self) -> &'static str {
        if self.spec.topic_name.is_some() { "spec.topicName" } else { "metadata.name" }
    }
}

impl Entity for KastleTopic {
    type Details = TopicDetails;
    type Desired = DesiredTopic;

    /// The other resource would get an empty topic.
    const HANDS_OVER: bool = true;

    fn cluster(&self) -> (&str, &str) {
        (self.spec.cluster_namespace.as_deref().unwrap_or(self.own_namespace()), &self.spec.cluster)
    }

    fn kafka_name(&self) -> &str {
        self.spec.topic_name.as_deref().unwrap_or(self.own_name())
    }

    fn status(&self) -> Option<&TopicStatus> {
        self.status.as_ref()
    }

    fn check_name(&self, cluster: &Kastle) -> Result<(), Problem> {
        let (name, field) = (self.kafka_name(), self.name_field());
        let scope = Scope::of(cluster, self.own_namespace())?;
        if model::is_internal_topic(name)
            || name == METADATA_TOPIC
            || (scope.is_restricted() && name.starts_with("__"))
        {
            let message = format!("{field}: {name} is reserved for the cluster; choose another name");
            return Err(Problem::error("NotAllowed", message));
        }
        if name == SCHEMAS_TOPIC && cluster.spec.schema_registry.is_some() {
            let message = format!(
                "{field}: the cluster's schema registry manages {name}; delete this resource, which keeps the topic"
            );
            return Err(Problem::error("NotAllowed", message));
        }
        scope.check(field, name)
    }

    fn desired(&self, _: &Kastle) -> Result<DesiredTopic, Problem> {
        if self.is_paused() {
            let message = format!("the topic is not reconciled; remove the annotation {PAUSED_ANNOTATION}");
            return Err(Problem::in_progress("Paused", message));
        }
        let name = TopicName::new(self.kafka_name())
            .map_err(|error| Problem::invalid(self.name_field(), &format!("{error}; choose another name")))?;
        let mut config = BTreeMap::new();
        for (key, value) in &self.spec.config {
            let text = config_text(key, value)
                .map_err(|it| Problem::invalid(&format!("spec.config[{key}]"), &it))?;
            config.insert(key.clone(), text);
        }
        let replicas = self.spec.replicas.map(|count| i16::try_from(count).unwrap_or(i16::MAX));
        Ok(DesiredTopic { name, partitions: self.spec.partitions, replicas, config })
    }

    fn needs_cleanup(&self, is_allowed: bool) -> bool {
        is_allowed && self.spec.deletion_policy == DeletionPolicy::Delete
    }
}

fn config_text(name: &str, value: &ConfigValue) -> Result<String, String> {
    let Some(key) = config::find(config::Scope::Topic, name) else {
        return Err(match config::nearest(config::Scope::Topic, name) {
            Some(nearest) => format!("there is no such topic config; did you mean {}?", nearest.name),
            None => "there is no such topic config; remove it".to_owned(),
        });
    };
    let text = value.text().ok_or("expected a string, a number or a boolean; write a list as \"a,b\"")?;
    key.parse(&text).map_err(|error| format!("{error}; correct the value"))?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::KastleTopic;
    use crate::entity::Entity;
    use crate::entity::testing::{cluster, resource};

    #[track_caller]
    fn check(config: Value, expected: &str) {
        let topic: KastleTopic = resource("kafka", "t", 0, json!({ "cluster": "main", "config": config }));
        let actual =
            topic.desired(&cluster(json!({}))).map_or_else(|it| it.message, |it| format!("{:?}", it.config));
        assert!(actual.contains(expected), "{actual}");
    }

    #[test]
    fn config_values_need_no_quotes() {
        check(
            json!({ "retention.ms": 6.048e8, "preallocate": true }),
            r#""true", "retention.ms": "604800000""#,
        );
    }

    #[test]
    fn the_schemas_topic_is_reserved_only_if_the_registry_is_enabled() {
        let topic: KastleTopic =
            resource("kafka", "t", 0, json!({ "cluster": "main", "topicName": "_schemas" }));
        let check = |spec| topic.check_name(&cluster(spec)).map_err(|problem| problem.reason);
        assert_eq!([json!({}), json!({ "schemaRegistry": {} })].map(check), [Ok(()), Err("NotAllowed")]);
    }

    #[test]
    fn an_invalid_config_names_the_field_and_the_fix() {
        check(
            json!({ "retention.mss": 1 }),
            "spec.config[retention.mss]: there is no such topic config; did you mean retention.ms?",
        );
        check(json!({ "retention.ms": "7d" }), "spec.config[retention.ms]: Invalid value 7d");
        check(json!({ "cleanup.policy": ["compact"] }), "write a list as");
    }
}
