//! Labels, selectors and owner references.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use kube::Resource;
use model::NodeId;

use super::inputs::name_of;
use crate::cluster::{Kastle, Pool};
use crate::names;

pub(super) type Labels = BTreeMap<String, String>;

/// Returns the metadata of an object that belongs to the cluster and is deleted with it.
pub fn metadata(kastle: &Kastle, name: impl Into<String>) -> ObjectMeta {
    let mut labels = cluster_selector(kastle);
    labels.extend(pairs([("app.kubernetes.io/name", "kastle"), (names::INSTANCE_LABEL, name_of(kastle))]));
    ObjectMeta {
        name: Some(name.into()),
        namespace: kastle.metadata.namespace.clone(),
        labels: Some(labels),
        owner_references: kastle.controller_owner_ref(&()).map(|owner| vec![owner]),
        ..ObjectMeta::default()
    }
}

/// Like [`metadata`], for an object of one node.
pub fn node_metadata(kastle: &Kastle, name: impl Into<String>, id: NodeId, pool: &Pool) -> ObjectMeta {
    let mut metadata = metadata(kastle, name);
    metadata.labels.get_or_insert_default().extend(pairs([
        (names::NODE_ID_LABEL, &id.to_string()),
        (names::POOL_LABEL, &pool.name),
        (names::BROKER_LABEL, &pool.is_broker().to_string()),
        (names::CONTROLLER_LABEL, &pool.is_controller().to_string()),
    ]));
    metadata
}

/// Updates the metadata of an object that can outlive the cluster, with its `annotations` from the spec.
///
/// Such an object has no owner. With the instance label, Argo CD's label tracking would take it for a part of the
/// application that is named like the cluster, and prune it.
pub fn update_retained(object: &mut ObjectMeta, annotations: &BTreeMap<String, String>) {
    let labels = object.labels.get_or_insert_default();
    if labels.get(names::INSTANCE_LABEL) == labels.get(names::CLUSTER_LABEL) {
        labels.remove(names::INSTANCE_LABEL);
    }
    let previous = spec_annotations(object);
    let mut all = object.annotations.take().unwrap_or_default();
    all.retain(|key, _| !previous.contains_key(key) && key != names::SPEC_ANNOTATIONS_ANNOTATION);
    all.extend(annotations.clone());
    let keys: Vec<&str> = annotations.keys().map(String::as_str).collect();
    if !keys.is_empty() {
        all.insert(names::SPEC_ANNOTATIONS_ANNOTATION.to_owned(), keys.join(","));
    }
    object.annotations = Some(all).filter(|all| !all.is_empty());
}

/// Returns the annotations that [`update_retained`] has given an object.
pub fn spec_annotations(object: &ObjectMeta) -> BTreeMap<String, String> {
    let mut all = object.annotations.clone().unwrap_or_default();
    let keys = all.remove(names::SPEC_ANNOTATIONS_ANNOTATION).unwrap_or_default();
    all.retain(|key, _| keys.split(',').any(|it| it == key));
    all
}

/// Returns the labels that select all pods of the cluster.
pub(super) fn cluster_selector(kastle: &Kastle) -> Labels {
    pairs([(names::MANAGED_BY_LABEL, names::MANAGER), (names::CLUSTER_LABEL, name_of(kastle))])
}

/// Returns the labels that select the cluster's pods with one more label.
pub(super) fn selector_with(kastle: &Kastle, label: &str, value: &str) -> Labels {
    let mut labels = cluster_selector(kastle);
    labels.insert(label.to_owned(), value.to_owned());
    labels
}

/// Returns the labels that select the pod of one node.
pub(super) fn node_selector(kastle: &Kastle, id: NodeId) -> Labels {
    selector_with(kastle, names::NODE_ID_LABEL, &id.to_string())
}

pub(super) fn matching(labels: Labels) -> LabelSelector {
    LabelSelector { match_labels: Some(labels), match_expressions: None }
}

pub(super) fn pairs<const N: usize>(pairs: [(&str, &str); N]) -> Labels {
    pairs.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}
