//! Brings the Kubernetes objects of a cluster up to date. None of these changes restarts a pod.
//!
//! Invariant: an object without the cluster's label is never changed or deleted.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::core::DynamicObject;
use model::NodeId;
use operator_plan::MemberPhase;
use operator_resources::render::{self, RackState};
use operator_resources::{Kastle, Pool, names};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::inventory::{Inventory, node_of};
use super::memory::Memory;
use super::state::State;
use crate::error::Error;
use crate::objects::{
    BUDGET, CLAIM, CONFIG_MAP, KASTLE, Kind, NODE, Objects, POD_MONITOR, RULE, SECRET, SERVICE, STATEFUL_SET,
    label, merge_patch, name_of, to_json, typed, untyped,
};

/// Writes the objects of one cluster.
pub(super) struct Applier<'a> {
    pub(super) objects: &'a Objects,
    /// The resource with its accepted spec.
    pub(super) kastle: &'a Kastle,
    pub(super) inventory: &'a Inventory,
    pub(super) memory: &'a mut Memory,
    /// Failures that do not affect the running cluster.
    pub(super) warnings: Vec<String>,
    /// A failure that prevents steps. It is reported after the certificates, whose renewal must not depend on it.
    pub(super) failure: Option<Error>,
}

impl<'a> Applier<'a> {
    pub(super) fn cluster_name(&self) -> &'a str {
        name_of(&self.kastle.metadata)
    }

    /// Applies an object unless that has been done and it has not changed since. Returns the result of a write.
    pub(super) async fn ensure(
        &mut self,
        kind: Kind,
        object: DynamicObject,
    ) -> Result<Option<DynamicObject>, Error> {
        let key = (kind, name_of(&object.metadata).to_owned());
        let digest: [u8; 32] = Sha256::digest(to_json(&object).to_string()).into();
        let existing = existing(self.objects, self.inventory, self.cluster_name(), (kind, &object)).await?;
        if existing.is_some_and(|it| self.memory.applied.get(&key) == Some(&(digest, it.resource_version))) {
            return Ok(None);
        }
        let applied = self.objects.apply(kind, &object).await?;
        self.memory.applied.insert(key, (digest, applied.metadata.resource_version.clone()));
        Ok(Some(applied))
    }

    /// Copies the state and the annotations to all claims, and ties them to the resource only if they are to be deleted with it.
    pub(super) async fn claims(&mut self, state: &State) -> Result<(), Error> {
        for claim in self.inventory.claims.iter().filter(|claim| claim.metadata.deletion_timestamp.is_none())
        {
            let mut next = claim.metadata.clone();
            let pool = label(&next, names::POOL_LABEL).and_then(|name| self.kastle.spec.pool(name));
            let annotations =
                pool.map_or_else(|| render::spec_annotations(&next), |it| it.storage.annotations.clone());
            render::update_retained(&mut next, &annotations);
            next.annotations.get_or_insert_default().extend(state.claim_annotations());
            let mut owners = next.owner_references.take().unwrap_or_default();
            owners.retain(|owner| owner.kind != KASTLE.name);
            owners.extend(self.volume_owners().into_iter().flatten());
            next.owner_references = Some(owners).filter(|owners| !owners.is_empty());
            let fields = |it: &ObjectMeta| json!({"uid": it.uid, "labels": it.labels, "annotations": it.annotations, "ownerReferences": it.owner_references});
            if next != claim.metadata {
                let metadata = merge_patch(&fields(&claim.metadata), fields(&next));
                self.objects.merge(CLAIM, name_of(&claim.metadata), json!({"metadata": metadata})).await?;
            }
        }
        Ok(())
    }

    /// Returns the owners of an object that has the lifetime of the volumes.
    pub(super) fn volume_owners(&self) -> Option<Vec<OwnerReference>> {
        render::metadata(self.kastle, "").owner_references.filter(|_| self.kastle.spec.delete_volumes)
    }

    /// Applies all Services, deletes those of listeners that no pod has any longer, and returns them with their addresses.
    pub(super) async fn services(&mut self, state: &State) -> Result<Vec<Service>, Error> {
        let mut wanted = render::bootstrap_services(self.kastle);
        wanted.extend(render::registry_service(self.kastle));
        for (node, member) in state.membership.current() {
            wanted.extend(render::node_services(self.kastle, node, self.pool(&member.pool)));
        }
        let pods = || self.inventory.pods.values();
        wanted.iter_mut().for_each(|service| render::keep_open_ports(service, pods()));
        let names: BTreeSet<&str> = wanted.iter().map(|service| name_of(&service.metadata)).collect();
        let mut actual = BTreeMap::new();
        for service in &self.inventory.services {
            let name = name_of(&service.metadata);
            if names.contains(name) {
                actual.insert(name, service.clone());
            } else if label(&service.metadata, names::LISTENER_LABEL).is_some()
                && self.owns(service)
                && !render::is_in_use(service, self.kastle, pods())
            {
                let deleted = self.objects.delete(SERVICE, &service.metadata).await;
                self.warnings.extend(deleted.err().map(|error| error.to_string()));
            }
        }
        for service in &wanted {
            match self.ensure(SERVICE, untyped(service)).await {
                Ok(None) => {}
                Ok(Some(applied)) => {
                    drop(actual.insert(name_of(&service.metadata), typed(SERVICE, &applied)?))
                }
                // A node port that is taken, or a quota for load balancers, affects only that listener.
                Err(error) if label(&service.metadata, names::LISTENER_LABEL).is_some() => {
                    self.warnings.push(error.to_string());
                }
                Err(error) => self.failure = Some(error),
            }
        }
        Ok(actual.into_values().collect())
    }

    /// Returns the rendering inputs of the nodes that are not retired.
    pub(super) async fn nodes(&mut self, state: &State) -> Vec<render::Node<'a>> {
        let mut nodes = Vec::new();
        for (id, member) in state.membership.current() {
            let (pool, pod) = (self.pool(&member.pool), self.inventory.pods.get(&id));
            let stored = self.inventory.config_map(&names::node(self.cluster_name(), id));
            let mut rack = stored.map_or(RackState::Pending, render::stored_rack);
            let host = pod.and_then(|pod| pod.spec.as_ref()?.node_name.as_deref());
            if let Some(host) = host.filter(|_| self.kastle.spec.rack.enabled && pool.is_broker())
                && let Ok(Some(host)) =
                    self.objects.get(NODE, host).await.map_err(|error| self.failure = Some(error))
            {
                rack = RackState::Known(
                    label(&host.metadata, &self.kastle.spec.rack.topology_key).map(str::to_owned),
                );
            }
            let host_ip = pod.and_then(|pod| pod.status.as_ref()?.host_ip.clone());
            nodes.push(render::Node { id, pool, rack, host_ip });
        }
        nodes
    }

    /// Updates the nodes' ConfigMaps and StatefulSets. Only a step creates, starts or stops a StatefulSet.
    pub(super) async fn workloads(
        &mut self,
        cluster: &render::Cluster<'_>,
        nodes: &[render::Node<'_>],
    ) -> Result<(), Error> {
        for node in nodes {
            if let Some(variables) = render::node_config_map(cluster, node) {
                self.ensure(CONFIG_MAP, untyped(&variables)).await?;
            }
            if let Some(set) = self.inventory.stateful_sets.get(&node.id) {
                self.ensure(STATEFUL_SET, untyped(&render::stateful_set(cluster, node, set.is_running)))
                    .await?;
            }
        }
        Ok(())
    }

    /// Deletes the Services, Secrets and ConfigMaps of retired nodes.
    pub(super) async fn prune(&self, state: &State) -> Result<(), Error> {
        let is_retired =
            |node: NodeId| state.membership.in_phase(MemberPhase::Retired).any(|(id, _)| id == node);
        for ((kind, _), object) in &self.inventory.listed {
            if [SERVICE, SECRET, CONFIG_MAP].contains(kind) && node_of(object).is_some_and(is_retired) {
                self.objects.delete(*kind, object).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn budget(&mut self, allows_eviction: bool) -> Result<(), Error> {
        self.ensure(BUDGET, untyped(&render::disruption_budget(self.kastle, allows_eviction.into())))
            .await
            .map(drop)
    }

    /// Applies or deletes the objects for Prometheus and Grafana, whose CRDs may not be installed.
    pub(super) async fn monitoring(&mut self) {
        let (name, generation) = (self.cluster_name(), self.kastle.metadata.generation);
        let wanted = [
            (POD_MONITOR, name.to_owned(), render::pod_monitor(self.kastle)),
            (RULE, name.to_owned(), render::prometheus_rule(self.kastle)),
            (CONFIG_MAP, names::dashboards(name), render::dashboards(self.kastle).map(|it| untyped(&it))),
        ];
        let mut is_pruned = true;
        for (kind, name, object) in wanted {
            if let Some(object) = object {
                if let Err(error) = self.ensure(kind, object).await {
                    let advice =
                        if kind == CONFIG_MAP { "" } else { "; is the Prometheus Operator installed?" };
                    self.warnings.push(format!("spec.monitoring: {error}{advice}"));
                }
            } else if self.memory.pruned_generation != generation {
                is_pruned &= self.delete_own(kind, &name).await.is_ok();
            }
        }
        self.memory.pruned_generation = generation.filter(|_| is_pruned);
    }

    async fn delete_own(&self, kind: Kind, name: &str) -> Result<(), Error> {
        match self.objects.get(kind, name).await? {
            Some(found) if label(&found.metadata, names::CLUSTER_LABEL) == Some(self.cluster_name()) => {
                self.objects.delete(kind, &found.metadata).await
            }
            _ => Ok(()),
        }
    }

    /// A user's copy of a Service has the labels too.
    fn owns(&self, service: &Service) -> bool {
        service.metadata.owner_references.iter().flatten().any(|owner| owner.kind == KASTLE.name)
    }

    fn pool(&self, name: &str) -> &'a Pool {
        self.kastle.spec.pool(name).expect("an accepted spec has the pools of all current nodes")
    }
}

/// Returns the metadata of the object that would be replaced. Fails if that does not belong to `cluster`.
pub(super) async fn existing(
    objects: &Objects,
    inventory: &Inventory,
    cluster: &str,
    (kind, object): (Kind, &DynamicObject),
) -> Result<Option<ObjectMeta>, Error> {
    let name = name_of(&object.metadata);
    let existing = match inventory.listed.get(&(kind, name.to_owned())) {
        Some(listed) => Some(listed.clone()),
        None => objects.get(kind, name).await?.map(|found| found.metadata),
    };
    match existing {
        Some(other) if label(&other, names::CLUSTER_LABEL) != Some(cluster) => {
            Err(Error::foreign(kind.name, name))
        }
        own => Ok(own),
    }
}
