//! The Kubernetes objects of one cluster, read at the start of a reconciliation.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret, Service};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::core::DynamicObject;
use model::NodeId;
use operator_resources::names;
use serde::de::DeserializeOwned;

use crate::error::Error;
use crate::objects::{
    BUDGET, CLAIM, CONFIG_MAP, KASTLE, Kind, Objects, POD, SECRET, SERVICE, STATEFUL_SET, label, name_of,
    typed,
};

pub(super) struct Inventory {
    /// The metadata of all objects.
    pub(super) listed: BTreeMap<(Kind, String), ObjectMeta>,
    pub(super) pods: BTreeMap<NodeId, Pod>,
    pub(super) stateful_sets: BTreeMap<NodeId, StatefulSetState>,
    pub(super) claims: Vec<PersistentVolumeClaim>,
    pub(super) services: Vec<Service>,
    secrets: Vec<Secret>,
    config_maps: Vec<ConfigMap>,
    /// Whether evictions were forbidden before the pods were read.
    pub(super) forbids_eviction: bool,
}

/// The parts of a StatefulSet that the operator reads.
pub(super) struct StatefulSetState {
    pub(super) metadata: ObjectMeta,
    pub(super) is_running: bool,
}

impl Inventory {
    pub(super) async fn read(objects: &Objects, cluster: &str) -> Result<Self, Error> {
        let budgets = objects.list(BUDGET, cluster).await?;
        let kinds = [POD, STATEFUL_SET, CLAIM, SERVICE, SECRET, CONFIG_MAP];
        let lists = try_join_all(kinds.map(|kind| objects.list(kind, cluster))).await?;
        let forbids_eviction = budgets.iter().any(|budget| budget.data["spec"]["maxUnavailable"] == 0);
        let lists: BTreeMap<Kind, Vec<DynamicObject>> =
            kinds.into_iter().zip(lists).chain([(BUDGET, budgets)]).collect();

        let mut listed = BTreeMap::new();
        for (&kind, list) in &lists {
            let entry = |it: &DynamicObject| ((kind, name_of(&it.metadata).to_owned()), it.metadata.clone());
            listed.extend(list.iter().map(entry));
        }
        let stateful_sets = lists[&STATEFUL_SET].iter().filter_map(|it| {
            let state = StatefulSetState {
                metadata: it.metadata.clone(),
                is_running: it.data["spec"]["replicas"] != 0,
            };
            Some((node_of(&it.metadata)?, state))
        });
        Ok(Self {
            listed,
            pods: pods(cluster, &lists[&POD])?,
            stateful_sets: stateful_sets.collect(),
            claims: all(CLAIM, &lists[&CLAIM])?,
            services: all(SERVICE, &lists[&SERVICE])?,
            secrets: all(SECRET, &lists[&SECRET])?,
            config_maps: all(CONFIG_MAP, &lists[&CONFIG_MAP])?,
            forbids_eviction,
        })
    }

    pub(super) fn secret(&self, name: &str) -> Option<&Secret> {
        self.secrets.iter().find(|secret| name_of(&secret.metadata) == name)
    }

    pub(super) fn config_map(&self, name: &str) -> Option<&ConfigMap> {
        self.config_maps.iter().find(|map| name_of(&map.metadata) == name)
    }

    pub(super) fn claim(&self, name: &str) -> Option<&PersistentVolumeClaim> {
        self.claims.iter().find(|claim| name_of(&claim.metadata) == name)
    }

    /// Returns an object of a deleted cluster with the same name, which Kubernetes is about to delete.
    pub(super) fn leftover(&self, owner: &ObjectMeta) -> Option<String> {
        let is_leftover = |object: &ObjectMeta| {
            let mut owners = object.owner_references.iter().flatten();
            owners.any(|it| it.kind == KASTLE.name && Some(&it.uid) != owner.uid.as_ref())
        };
        let ((kind, name), _) = self.listed.iter().find(|(_, object)| is_leftover(object))?;
        Some(format!("{} {name}", kind.name))
    }
}

/// Returns the pod of each node. A copy, as `kubectl debug` makes it, has the same labels but another name.
pub(super) fn pods(cluster: &str, listed: &[DynamicObject]) -> Result<BTreeMap<NodeId, Pod>, Error> {
    let pods = all::<Pod>(POD, listed)?.into_iter().filter_map(|pod| Some((node_of(&pod.metadata)?, pod)));
    Ok(pods.filter(|(node, pod)| name_of(&pod.metadata) == names::pod(cluster, *node)).collect())
}

pub(super) fn node_of(object: &ObjectMeta) -> Option<NodeId> {
    NodeId::from_wire(label(object, names::NODE_ID_LABEL)?.parse().ok()?)
}

fn all<T: DeserializeOwned>(kind: Kind, listed: &[DynamicObject]) -> Result<Vec<T>, Error> {
    listed.iter().map(|object| typed(kind, object)).collect()
}
