//! Decides which spec the operator acts on.
//!
//! A spec that is invalid or refused changes nothing. The operator continues with the last one that it accepted, so
//! that it still renews certificates, replaces volumes, finishes a rolling restart, and manages topics and users.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use client::{Outcomes, configs};
use config::alter::LOCATION_ID;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use model::{NodeId, TIERED_KEY, TopicName, enables_tiering};
use operator_plan::{Desired, DesiredPool, MemberPhase, Membership, NodeRoles, NodeState, Replication};
use operator_resources::render::{self, Reference, ReferenceKind};
use operator_resources::{
    Kastle, KastleSpec, Pool, dynamic_config, internal_topics, names, storage, validate,
};
use record_schemas::metadata::MetadataVersion;

use super::certificates;
use super::dry_run::{self, Rejection};
use super::inventory::{Inventory, node_of};
use super::metadata::ClusterMetadata;
use super::nodes;
use super::state::{Accepted, State};
use crate::error::Error;
use crate::objects::{CLAIM, CONFIG_MAP, Objects, SECRET, SERVICE_ACCOUNT, annotation};

/// The result of judging the resource's current spec.
pub(super) struct Verdict {
    /// `None` if no spec of this resource has been acceptable.
    pub(super) accepted: Option<Accepted>,
    /// The reason and the message if that is not the current spec.
    pub(super) objection: Option<(&'static str, String)>,
}

/// Validates the spec, and compares it with the existing cluster.
pub(super) async fn judge(
    objects: &Objects,
    (kastle, default_image): (&Kastle, &str),
    state: Option<&State>,
    inventory: &Inventory,
    metadata: Option<&ClusterMetadata>,
) -> Verdict {
    let previous = state.and_then(|state| state.accepted.as_ref());
    let cluster = metadata.map(|metadata| &metadata.state);
    let no_members = Membership::default();
    let membership = state.map_or(&no_members, |state| &state.membership);
    let restart = annotation(&kastle.metadata, names::RESTART_ANNOTATION).map(str::to_owned);
    let mut next = Accepted { spec: with_removed_pools(&kastle.spec, previous, membership), restart };
    let volumes = volumes(&inventory.claims);
    let reject = |reason, message: String| {
        let usable = |it: &Accepted| operator_plan::check(&desired(&it.spec), membership, &volumes).is_ok();
        let mut accepted = previous.cloned().filter(usable);
        // A request to keep the volumes counts even in an invalid spec.
        accepted.iter_mut().for_each(|it| it.spec.delete_volumes &= kastle.spec.delete_volumes);
        Verdict { accepted, objection: Some((reason, message)) }
    };
    let is_changed = previous != Some(&next);
    if is_changed && let Err(invalid) = validate(kastle) {
        return reject(INVALID, invalid.to_string());
    }
    let wanted = desired(&next.spec);
    if let Err(refusal) = operator_plan::check(&wanted, membership, &volumes) {
        return reject(REFUSED, refusal.to_string());
    }
    let is_current = |claim: &&PersistentVolumeClaim| {
        membership.current().any(|it| Some(it.0) == node_of(&claim.metadata))
    };
    let claims: Vec<_> = inventory.claims.iter().filter(is_current).collect();
    let may_upload = !is_changed || may_upload(metadata).await;
    if let Some(Err(refusal)) =
        previous.map(|it| storage::check_change((&it.spec, &next.spec), &claims, may_upload))
    {
        return reject(REFUSED, refusal);
    }
    let image = kastle.spec.image.as_deref().unwrap_or(state.map_or(default_image, |state| &state.image));
    if is_changed
        && let Err((field, error)) =
            check_objects(objects, (kastle, image), &membership.filled(&wanted), inventory).await
    {
        let is_invalid =
            matches!(error, Error::Object { .. }) || matches!(error.code(), Some(400 | 403 | 413 | 422));
        return reject(if is_invalid { INVALID } else { "ReconcileFailed" }, format!("{field}: {error}"));
    }
    let brokers = membership.in_phase(MemberPhase::Active).filter(|(_, member)| member.roles.is_broker());
    let mut objection = None;
    // Defaults such as min.insync.replicas follow the number of brokers, so even those must wait for this check.
    if membership.is_formed && wanted.count(NodeRoles::is_broker) < brokers.count() {
        match cluster.map(|cluster| operator_plan::check_brokers(&wanted, cluster)) {
            Some(Ok(())) => {}
            Some(Err(refusal)) => return reject(REFUSED, refusal.to_string()),
            None => {
                next.spec
                    .pools
                    .iter_mut()
                    .for_each(|pool| pool.replicas = pool.replicas.max(size(membership, pool)));
                let message = "brokers are removed once the cluster runs and its topics can be checked";
                objection = Some((DEFERRED, message.to_owned()));
            }
        }
    }
    Verdict { accepted: Some(next), objection }
}

/// Whether the brokers may have uploaded records, or may do so before a rolling restart has ended.
async fn may_upload(metadata: Option<&ClusterMetadata>) -> bool {
    let Some(ClusterMetadata { state, admin }) = metadata else { return true };
    // The brokers set this config before their first upload.
    if state.dynamic_config.contains_key(LOCATION_ID) {
        return true;
    }
    let names: Vec<String> = state.min_isr.keys().map(ToString::to_string).collect();
    let topics = configs::describe_topics(&mut admin.fork(), &names, &[TIERED_KEY]).await;
    let Ok(topics) = topics.and_then(Outcomes::existing) else { return true };
    topics.values().filter_map(|it| configs::value(it, TIERED_KEY)).any(enables_tiering)
}

/// The reason of an objection that ends by itself.
pub(super) const DEFERRED: &str = "ScalingDown";
const INVALID: &str = "InvalidSpec";
const REFUSED: &str = "ChangeRefused";

/// Returns the resource as if it had the accepted spec.
pub(super) fn effective(kastle: &Kastle, accepted: &Accepted) -> Kastle {
    let mut effective =
        Kastle { metadata: kastle.metadata.clone(), spec: accepted.spec.clone(), status: None };
    let annotations = effective.metadata.annotations.get_or_insert_default();
    annotations.remove(names::RESTART_ANNOTATION);
    annotations.extend(accepted.restart.clone().map(|value| (names::RESTART_ANNOTATION.to_owned(), value)));
    effective
}

/// Extracts the inputs of the plan.
pub(super) fn desired(spec: &KastleSpec) -> Desired {
    let pool = |pool: &Pool| DesiredPool {
        name: pool.name.clone(),
        roles: match (pool.is_broker(), pool.is_controller()) {
            (true, true) => NodeRoles::Combined,
            (true, false) => NodeRoles::Broker,
            (false, _) => NodeRoles::Controller,
        },
        replicas: pool.replicas as usize,
        volumes: (0..pool.storage.volumes).map(nodes::volume_name).collect(),
    };
    let level = |name: &String| MetadataVersion::from_name(name).unwrap_or(MetadataVersion::MINIMUM).level();
    let replication = |(topic, factor, min_isr)| {
        Some((TopicName::new(topic).ok()?, Replication { factor: NonZeroUsize::new(factor)?, min_isr }))
    };
    Desired {
        pools: spec.pools.iter().map(pool).collect(),
        is_stopped: spec.stopped,
        dynamic_config: dynamic_config(spec),
        internal_topics: internal_topics(spec).filter_map(replication).collect(),
        metadata_version_max: spec.metadata_version.as_ref().map(level),
        rebalances: spec.rebalances(),
        deletes_volumes: spec.delete_volumes,
    }
}

/// Adds the pools that were removed from the spec but still have nodes, which must run until they are drained.
fn with_removed_pools(spec: &KastleSpec, previous: Option<&Accepted>, membership: &Membership) -> KastleSpec {
    let mut extended = spec.clone();
    for pool in previous.iter().flat_map(|previous| &previous.spec.pools) {
        if spec.pool(&pool.name).is_none() && membership.current().any(|(_, member)| member.pool == pool.name)
        {
            extended.pools.push(Pool { replicas: 0, ..pool.clone() });
        }
    }
    extended
}

fn size(membership: &Membership, pool: &Pool) -> u32 {
    membership.in_phase(MemberPhase::Active).filter(|(_, member)| member.pool == pool.name).count() as u32
}

fn volumes(claims: &[PersistentVolumeClaim]) -> BTreeMap<NodeId, NodeState> {
    let mut states: BTreeMap<NodeId, NodeState> = BTreeMap::new();
    for (node, name, state) in claims.iter().filter_map(|claim| nodes::volume(claim, None)) {
        states.entry(node).or_default().volumes.insert(name, state);
    }
    states
}

/// Checks that the objects that the spec names exist, and that Kubernetes would accept those that it turns into.
async fn check_objects(
    objects: &Objects,
    (kastle, image): (&Kastle, &str),
    membership: &Membership,
    inventory: &Inventory,
) -> Result<(), Rejection> {
    for Reference { field, kind, name } in render::references(&kastle.spec) {
        let kind = match kind {
            ReferenceKind::Secret => SECRET,
            ReferenceKind::ConfigMap => CONFIG_MAP,
            ReferenceKind::PersistentVolumeClaim => CLAIM,
            ReferenceKind::ServiceAccount => SERVICE_ACCOUNT,
        };
        if !is_object_name(&name)
            || objects.get(kind, &name).await.map_err(|it| (field.clone(), it))?.is_none()
        {
            let cause = "it does not exist; create it, or correct the name";
            return Err((field, Error::object(kind.name, &model::escape_controls(&name), cause)));
        }
    }
    for file in render::tls_files(&kastle.spec) {
        certificates::provided(objects, &file.source)
            .await
            .map_err(|error| (file.field().to_owned(), error))?;
    }
    let services = &inventory.services;
    let cluster =
        render::Cluster { kastle, cluster_id: "", image, controllers: &[], initial_voters: &[], services };
    Box::pin(dry_run::validate(objects, &cluster, membership, inventory)).await
}

/// Any other name would change the path of the request.
fn is_object_name(name: &str) -> bool {
    let is_allowed = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit();
    name.starts_with(is_allowed) && name.chars().all(|it| is_allowed(it) || it == '-' || it == '.')
}
