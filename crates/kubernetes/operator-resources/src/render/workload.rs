//! A node's StatefulSet, volumes and ConfigMap, and the cluster's PodDisruptionBudget.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::{StatefulSet, StatefulSetSpec, StatefulSetUpdateStrategy};
use k8s_openapi::api::core::v1::{
    ConfigMap, PersistentVolumeClaim, PersistentVolumeClaimSpec, Pod, VolumeResourceRequirements,
};
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use model::{DirectoryId, NodeId};

use super::inputs::{Cluster, Node, RackState, name_of};
use super::meta::{
    cluster_selector, matching, metadata, node_metadata, node_selector, pairs, update_retained,
};
use super::pod::{self, CLUSTER_ID_VARIABLE, FORMAT_OPTIONS_VARIABLE, FORMAT_VOTERS_VARIABLE};
use crate::cluster::{Kastle, Pool};
use crate::names;

const RACK_VARIABLE: &str = "KAFKA_BROKER_RACK";

/// Returns a node's StatefulSet, with one pod or none.
pub fn stateful_set(cluster: &Cluster<'_>, node: &Node<'_>, is_running: bool) -> StatefulSet {
    let name = names::node(cluster.name(), node.id);
    let mut metadata = node_metadata(cluster.kastle, &name, node.id, node.pool);
    let pool = serde_json::to_string(node.pool).expect("a pool has only string keys");
    metadata.annotations = Some(pairs([(names::POOL_ANNOTATION, &pool)]));
    let spec = StatefulSetSpec {
        replicas: Some(is_running.into()),
        selector: matching(node_selector(cluster.kastle, node.id)),
        service_name: Some(name),
        pod_management_policy: Some("Parallel".to_owned()),
        update_strategy: Some(StatefulSetUpdateStrategy {
            type_: Some("OnDelete".to_owned()),
            rolling_update: None,
        }),
        revision_history_limit: Some(1),
        template: pod::template(cluster, node),
        ..StatefulSetSpec::default()
    };
    StatefulSet { metadata, spec: Some(spec), status: None }
}

/// Returns the pod that a node's StatefulSet creates, for a dry run.
pub fn pod(cluster: &Cluster<'_>, node: &Node<'_>) -> Pod {
    let template = pod::template(cluster, node);
    let mut metadata = template.metadata.unwrap_or_default();
    metadata.name = Some(names::pod(cluster.name(), node.id));
    // Admission policies may reject a pod without a controller. The UID is not looked up.
    metadata.owner_references = Some(vec![OwnerReference {
        api_version: "apps/v1".to_owned(),
        kind: "StatefulSet".to_owned(),
        name: names::node(cluster.name(), node.id),
        uid: cluster.kastle.metadata.uid.clone().unwrap_or_default(),
        controller: Some(true),
        block_owner_deletion: None,
    }]);
    Pod { metadata, spec: template.spec, status: None }
}

/// Returns the pool from which a StatefulSet was rendered.
pub fn stored_pool(stateful_set: &StatefulSet) -> Option<Pool> {
    serde_json::from_str(stateful_set.metadata.annotations.as_ref()?.get(names::POOL_ANNOTATION)?).ok()
}

/// Returns a node's PersistentVolumeClaims. They have an owner only with `spec.deleteVolumes`.
pub fn volume_claims(cluster: &Cluster<'_>, node: &Node<'_>) -> Vec<PersistentVolumeClaim> {
    let storage = &node.pool.storage;
    let claim = |volume| {
        let name = names::volume_claim(cluster.name(), node.id, volume);
        let mut metadata = node_metadata(cluster.kastle, name, node.id, node.pool);
        metadata.owner_references = metadata.owner_references.filter(|_| cluster.spec().delete_volumes);
        let mut annotations = pairs([
            (names::CLUSTER_ID_ANNOTATION, cluster.cluster_id),
            (names::IMAGE_ANNOTATION, cluster.image),
        ]);
        let class = storage.storage_class_name.clone();
        annotations.extend(class.map(|name| (names::STORAGE_CLASS_ANNOTATION.to_owned(), name)));
        metadata.annotations = Some(annotations);
        update_retained(&mut metadata, &storage.annotations);
        let requests = BTreeMap::from([("storage".to_owned(), storage.size.clone())]);
        let spec = PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            resources: Some(VolumeResourceRequirements { requests: Some(requests), limits: None }),
            storage_class_name: storage.storage_class_name.clone(),
            ..PersistentVolumeClaimSpec::default()
        };
        PersistentVolumeClaim { metadata, spec: Some(spec), status: None }
    };
    (0..storage.volumes).map(claim).collect()
}

/// Returns the variables that a node's containers read at each start, or `None` while its rack is pending. The pod
/// waits for this object.
pub fn node_config_map(cluster: &Cluster<'_>, node: &Node<'_>) -> Option<ConfigMap> {
    let rack = match &node.rack {
        _ if !cluster.spec().rack.enabled || !node.pool.is_broker() => None,
        RackState::Pending => return None,
        RackState::Known(rack) => rack.clone().filter(|rack| !rack.is_empty()),
    };
    let is_initial = cluster.initial_voters.iter().any(|&(id, _)| id == node.id);
    let voter = |(id, directory): &(NodeId, DirectoryId)| {
        format!("{id}@{}:{}:{directory}", cluster.host(*id), names::CONTROLLER_PORT)
    };
    let voters = match is_initial {
        true => format!(
            "--initial-controllers={}",
            cluster.initial_voters.iter().map(voter).collect::<Vec<_>>().join(",")
        ),
        false => "--no-initial-controllers".to_owned(),
    };
    // A variable is exactly one argument, so `--ignore-formatted` and `--release-version` are combined in short form.
    let options = match cluster.spec().metadata_version.as_ref().filter(|_| is_initial) {
        Some(release) => format!("-gr{release}"),
        None => "--ignore-formatted".to_owned(),
    };
    let mut data = pairs([
        (CLUSTER_ID_VARIABLE, cluster.cluster_id),
        (FORMAT_VOTERS_VARIABLE, &voters),
        (FORMAT_OPTIONS_VARIABLE, &options),
        ("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", &cluster.controller_addresses()),
    ]);
    data.extend(rack.map(|rack| (RACK_VARIABLE.to_owned(), rack)));
    let metadata = node_metadata(cluster.kastle, names::node(cluster.name(), node.id), node.id, node.pool);
    Some(ConfigMap { metadata, data: Some(data), ..ConfigMap::default() })
}

/// Returns the rack in a node's ConfigMap.
pub fn stored_rack(config_map: &ConfigMap) -> RackState {
    RackState::Known(config_map.data.as_ref().and_then(|data| data.get(RACK_VARIABLE).cloned()))
}

/// Returns the budget for evictions of the cluster's pods. A pod that is not ready can always be evicted.
pub fn disruption_budget(kastle: &Kastle, max_unavailable: i32) -> PodDisruptionBudget {
    let spec = PodDisruptionBudgetSpec {
        max_unavailable: Some(IntOrString::Int(max_unavailable)),
        min_available: None,
        selector: Some(matching(cluster_selector(kastle))),
        unhealthy_pod_eviction_policy: Some("AlwaysAllow".to_owned()),
    };
    PodDisruptionBudget { metadata: metadata(kastle, name_of(kastle)), spec: Some(spec), status: None }
}
