//! Submits the objects of a new spec to the API server in a dry run, so that no part of an invalid spec is applied.
//!
//! Pods are submitted themselves: admission policies, LimitRanges and priority classes do not apply to the template in a
//! StatefulSet.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{ConfigMap, Service};
use kube::core::DynamicObject;
use model::NodeId;
use operator_plan::Membership;
use operator_resources::render::{self, RackState};
use operator_resources::{Kastle, names};
use serde_json::json;

use super::apply;
use super::inventory::Inventory;
use crate::error::Error;
use crate::objects::{CLAIM, CONFIG_MAP, Objects, POD, SERVICE, STATEFUL_SET, name_of, untyped};

/// The path of a field, and the error that it causes.
pub(super) type Rejection = (String, Error);

/// Validates the objects of `cluster`, which will have the nodes of `membership`.
pub(super) async fn validate(
    objects: &Objects,
    cluster: &render::Cluster<'_>,
    membership: &Membership,
    inventory: &Inventory,
) -> Result<(), Rejection> {
    let (dry_run, kastle) = (&objects.dry_run(), cluster.kastle);
    let name = name_of(&kastle.metadata);
    let apply = async |field: &str, kind, object| {
        let applied = async {
            apply::existing(objects, inventory, name, (kind, &object)).await?;
            dry_run.apply(kind, &object).await.map(drop)
        };
        applied.await.map_err(|error| (field.to_owned(), error))
    };
    let mut services = render::bootstrap_services(kastle);
    for pool in &kastle.spec.pools {
        let members = membership.members.iter().filter(|(_, member)| member.pool == pool.name);
        let ids: Vec<NodeId> = members.map(|(&id, _)| id).take(pool.replicas as usize).collect();
        services.extend(ids.iter().flat_map(|&id| render::node_services(kastle, id, pool)));
        // The nodes of a pool are alike, and the last one is the likeliest to need new volumes. Those of a pool without
        // replicas run until they are drained.
        let leaving = membership.current().find(|(_, member)| member.pool == pool.name).map(|(id, _)| id);
        let Some(id) = ids.last().copied().or(leaving) else { continue };
        let node = render::Node { id, pool, rack: RackState::Pending, host_ip: None };
        let field = format!("spec.pools[{}]", pool.name);
        // The pod that it replaces still counts toward the quota.
        let rejection = pod_rejection(objects, cluster, &node).await.filter(|error| !exceeds_quota(error));
        rejection.map_or(Ok(()), |error| Err((field.clone(), error)))?;
        apply(&field, STATEFUL_SET, untyped(&render::stateful_set(cluster, &node, true))).await?;
        for claim in render::volume_claims(cluster, &node) {
            let exists = inventory.claim(name_of(&claim.metadata)).is_some();
            let error = match dry_run.store(CLAIM, &untyped(&claim)).await {
                Err(error) if exists && (error.is_conflict() || exceeds_quota(&error)) => continue,
                Err(error) if error.is_conflict() => Error::foreign(CLAIM.name, name_of(&claim.metadata)),
                Err(error) => error,
                Ok(_) => continue,
            };
            return Err((format!("{field}.storage"), error));
        }
    }
    // A node port may pass from one Service of the cluster to another.
    let own = node_ports(&inventory.services);
    let registry = Vec::from_iter(render::registry_service(kastle));
    for (field, mut services) in [("spec.listeners", services), ("spec.schemaRegistry", registry)] {
        for port in services.iter_mut().filter_map(|service| service.spec.as_mut()?.ports.as_mut()).flatten()
        {
            port.node_port.take_if(|number| own.contains(number));
        }
        for service in &services {
            apply(field, SERVICE, untyped(service)).await?;
        }
        let probed = probe_node_ports(objects, kastle, &node_ports(&services)).await;
        probed.map_err(|error| (field.to_owned(), error))?;
    }
    validate_metadata(dry_run, kastle).await
}

/// Returns the error with which the API server would reject a new pod of a node.
pub(super) async fn pod_rejection(
    objects: &Objects,
    cluster: &render::Cluster<'_>,
    node: &render::Node<'_>,
) -> Option<Error> {
    // A name is checked last, so an existing pod hides no other error.
    objects
        .dry_run()
        .store(POD, &untyped(&render::pod(cluster, node)))
        .await
        .err()
        .filter(|error| !error.is_conflict())
}

/// Allocates and releases the lowest and the highest new node port, because a dry run does not check their range.
async fn probe_node_ports(objects: &Objects, kastle: &Kastle, new: &BTreeSet<i32>) -> Result<(), Error> {
    let bounds = BTreeSet::from_iter(new.first().into_iter().chain(new.last()));
    if bounds.is_empty() {
        return Ok(());
    }
    let ports =
        bounds.iter().map(|port| json!({"name": format!("tcp-{port}"), "port": port, "nodePort": port}));
    let name = format!("probe-{}", kastle.metadata.uid.as_deref().unwrap_or_default());
    let mut probe = DynamicObject::new(&name, &SERVICE.resource())
        .data(json!({"spec": {"type": "NodePort", "ports": Vec::from_iter(ports)}}));
    probe.metadata.owner_references = render::metadata(kastle, name).owner_references;
    objects.delete(SERVICE, &objects.apply(SERVICE, &probe).await?.metadata).await
}

/// Validates the remaining labels and annotations on a ConfigMap, because the CRDs of Prometheus may be missing.
async fn validate_metadata(dry_run: &Objects, kastle: &Kastle) -> Result<(), Rejection> {
    let plain = render::metadata(kastle, names::dashboards(name_of(&kastle.metadata)));
    let (mut labeled, mut annotated) = (plain.clone(), plain.clone());
    labeled.labels.get_or_insert_default().extend(kastle.spec.monitoring.labels.clone());
    annotated.annotations = Some(kastle.spec.certificates.annotations.clone()).filter(|it| !it.is_empty());
    for (field, metadata) in
        [("spec.monitoring.labels", labeled), ("spec.certificates.annotations", annotated)]
    {
        if metadata != plain {
            let map = ConfigMap { metadata, ..ConfigMap::default() };
            dry_run.apply(CONFIG_MAP, &untyped(&map)).await.map_err(|error| (field.to_owned(), error))?;
        }
    }
    Ok(())
}

fn node_ports(services: &[Service]) -> BTreeSet<i32> {
    let ports = services.iter().filter_map(|service| service.spec.as_ref()?.ports.as_ref()).flatten();
    ports.filter_map(|port| port.node_port).collect()
}

/// Only the text identifies a quota: every admission plugin rejects with the reason `Forbidden`, and this one adds no cause.
fn exceeds_quota(error: &Error) -> bool {
    error.code() == Some(403) && error.to_string().contains("exceeded quota")
}
