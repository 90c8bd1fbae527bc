//! One pass over the resources of one kind in a cluster: claims, validation, finalizers, changes and status.
//!
//! Invariants: only the holder of a name changes it. A resource that needs a cleanup has its finalizer before the
//! cluster is changed. No finalizer remains when the cluster is gone.

use std::sync::Arc;
use std::time::Duration;

use client::{ClusterClient, Error};
use futures_util::FutureExt;
use kube::core::DynamicObject;
use operator_resources::Kastle;
use operator_resources::entity::{Entity, Problem, claims};
use tokio::time::Instant;

use super::context::{Context, concurrently};
use super::item::{Item, kafka_problem};
use super::publish::{publish, set_finalizer};
use super::store::{Key, Stored, is_available};
use crate::objects::{KASTLE, NAMESPACE, Objects};

/// The number of resources whose changes are made before their statuses are written.
const BATCH: usize = 200;
/// The time after which the brokers' addresses and the operator's certificate are read again.
const ADMIN_LIFETIME: Duration = Duration::from_secs(120);

/// A kind of resource that a pass applies to a cluster.
pub(super) trait Reconciled: Entity + Stored<Entry = Self> {
    /// The state of the cluster that all batches of a pass share.
    type Observed: Send + Sync;

    fn observe(target: &mut Target<'_>) -> impl Future<Output = Result<Self::Observed, Error>> + Send;

    /// Makes the cluster match a batch of resources. An error applies to the whole batch.
    fn apply(
        target: &mut Target<'_>,
        observed: &mut Self::Observed,
        batch: &mut [(Item<Self>, Self::Desired)],
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Removes a batch of deleted resources from the cluster.
    fn clean_up(
        target: &mut Target<'_>,
        observed: &Self::Observed,
        batch: &mut [Item<Self>],
    ) -> impl Future<Output = Result<(), Error>> + Send;
}

/// The cluster of a pass.
pub(super) struct Target<'a> {
    pub context: &'a Context,
    pub cluster: &'a Kastle,
    pub admin: &'a mut ClusterClient,
}

/// The result of a pass, which decides when the next one runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Progress {
    /// Nothing is left to do until something changes.
    Settled,
    /// Work is left, and the pass did none of it.
    Blocked,
    /// The pass made a change, and work is left.
    Advanced,
}

/// A worker's admin client, with the time of its creation.
pub(super) type CachedAdmin = Option<(ClusterClient, Instant)>;

/// The resources of a pass, by what happens to them.
struct Work<E: Entity> {
    to_apply: Vec<(Item<E>, E::Desired)>,
    to_clean_up: Vec<Item<E>>,
    to_report: Vec<Item<E>>,
}

/// Reconciles all resources of one kind in the cluster `key`.
pub(super) async fn run<E: Reconciled>(
    context: &Context,
    key: &Key,
    admin: &mut CachedAdmin,
    entities: Vec<Arc<E>>,
) -> Progress {
    let items = entities.into_iter().map(Item::new);
    let mut items: Vec<Item<E>> = items.filter(|item| item.has_finalizer() || !item.is_deleted()).collect();
    let cluster = match find_cluster(context, key).await {
        Ok(cluster) => cluster,
        Err((problem, is_gone)) => {
            *admin = None;
            for item in &mut items {
                item.keeps_finalizer = !is_gone;
                item.fail(problem.clone());
            }
            return report(context, items.iter_mut().collect(), !is_gone).await;
        }
    };
    let mut work = sort(&cluster, items);
    let mut progress = report(context, work.to_report.iter_mut().collect(), false).await;
    if work.to_apply.is_empty() && work.to_clean_up.is_empty() {
        return progress;
    }
    let mut session = open::<E>(context, &cluster, admin).await;
    for batch in work.to_clean_up.chunks_mut(BATCH) {
        if let Ok((target, observed)) = &mut session
            && let Err(error) = E::clean_up(target, observed, batch).await
        {
            session = Err(kafka_problem(&error));
        }
        for item in batch.iter_mut() {
            session.as_ref().err().into_iter().for_each(|problem| item.fail(problem.clone()));
            item.keeps_finalizer = item.outcome.is_err();
        }
        progress = progress.max(report(context, batch.iter_mut().collect(), true).await);
    }
    while !work.to_apply.is_empty() {
        let mut batch: Vec<_> = work.to_apply.drain(..BATCH.min(work.to_apply.len())).collect();
        if let Ok((target, observed)) = &mut session {
            add_finalizers(context, &mut batch).await;
            batch.sort_by_key(|(item, _)| item.outcome.is_err());
            let prepared = batch.partition_point(|(item, _)| item.outcome.is_ok());
            if let Err(error) = E::apply(target, observed, &mut batch[..prepared]).await {
                session = Err(kafka_problem(&error));
            }
        }
        if let Err(problem) = &session {
            batch.iter_mut().for_each(|(item, _)| item.fail(problem.clone()));
        }
        progress =
            progress.max(report(context, batch.iter_mut().map(|(item, _)| item).collect(), true).await);
    }
    if let Err(problem) = session {
        *admin = None;
        tracing::info!(
            namespace = key.0,
            cluster = key.1,
            "cannot reconcile the {}: {}",
            E::plural(&()),
            problem.message
        );
    }
    progress
}

/// Returns the cluster with the spec that is in effect, or the problem and whether the cluster is certainly gone.
async fn find_cluster(context: &Context, (namespace, name): &Key) -> Result<Kastle, (Problem, bool)> {
    let gone = |cause: &str| {
        let message = format!("spec.cluster: the Kastle {namespace}/{name} {cause}");
        Err((Problem::error("ClusterNotFound", message), true))
    };
    let pending = |reason, message: &str| Err((Problem::transient(reason, message), false));
    let (stored, objects) =
        (context.store().get::<Kastle>(namespace, name), Objects::new(&context.client, namespace));
    let error = match stored {
        Some(cluster) if cluster.metadata.deletion_timestamp.is_some() => return gone("is being deleted"),
        Some(cluster) => match crate::cluster::in_effect(&context.client, &cluster).await {
            Ok(Some(cluster)) => return Ok(cluster),
            Ok(None) => {
                return pending(
                    "ClusterUnavailable",
                    "the Kastle has not had a valid spec yet; see its status",
                );
            }
            Err(error) => error,
        },
        None if !context.watches(namespace) => {
            return gone("is in a namespace that the operator does not watch; add it to the chart");
        }
        // Finalizers are removed without a cleanup, so the store's word is not enough.
        None => match objects.get(KASTLE, name).await {
            Ok(None) => {
                return gone("does not exist; create it, or check spec.cluster and spec.clusterNamespace");
            }
            Ok(Some(_)) => return pending("Pending", "the operator has not read the Kastle yet"),
            Err(error) => error,
        },
    };
    // The operator's Role is deleted with the namespace.
    let is_deleted =
        |found: Option<DynamicObject>| found.is_none_or(|it| it.metadata.deletion_timestamp.is_some());
    if error.code() == Some(403) && objects.get(NAMESPACE, namespace).await.is_ok_and(is_deleted) {
        return gone("was deleted with its namespace");
    }
    pending("KubernetesError", &error.to_string())
}

/// Decides the claims and validates the specs.
fn sort<E: Entity>(cluster: &Kastle, items: Vec<Item<E>>) -> Work<E> {
    let claims = claims(cluster, &items.iter().map(|item| item.entity.as_ref()).collect::<Vec<_>>());
    let mut work = Work { to_apply: Vec::new(), to_clean_up: Vec::new(), to_report: Vec::new() };
    for (mut item, claim) in items.into_iter().zip(claims) {
        item.keeps_finalizer = claim.token.is_some() && item.entity.needs_cleanup(claim.outcome.is_ok());
        if claim.token.is_none() {
            item.status.details = E::Details::default();
        }
        item.status.claim = claim.token;
        if item.is_deleted() {
            if item.keeps_finalizer { &mut work.to_clean_up } else { &mut work.to_report }.push(item);
            continue;
        }
        match claim.outcome.and_then(|()| item.entity.desired(cluster)) {
            Ok(desired) => work.to_apply.push((item, desired)),
            Err(problem) => {
                item.fail(problem);
                work.to_report.push(item);
            }
        }
    }
    work
}

/// Connects to the cluster and reads its state.
async fn open<'a, E: Reconciled>(
    context: &'a Context,
    cluster: &'a Kastle,
    cached: &'a mut CachedAdmin,
) -> Result<(Target<'a>, E::Observed), Problem> {
    let unavailable = |message: String| Problem::transient("ClusterUnavailable", message);
    if !is_available(cluster) {
        let state =
            if cluster.spec.stopped { "is stopped; start it" } else { "is not available; see its status" };
        return Err(unavailable(format!("the Kastle {state}")));
    }
    let current = match cached.take().filter(|(_, created)| created.elapsed() < ADMIN_LIFETIME) {
        Some(current) => current,
        None => {
            let access = tokio::time::timeout(
                ADMIN_LIFETIME,
                Box::pin(crate::cluster::access(&context.client, cluster)),
            )
            .await;
            let access = access.map_err(|_| unavailable("the API server did not respond".to_owned()))?;
            let (mut brokers, credentials) = access.map_err(|error| unavailable(error.to_string()))?;
            // Another broker each time, so that one with stale metadata cannot stall the worker.
            let first = crate::now().unsigned_abs() as usize % brokers.len().max(1);
            brokers.rotate_left(first);
            let admin = credentials.client(brokers).map_err(|error| kafka_problem(&error))?;
            (admin, Instant::now())
        }
    };
    let mut target = Target { context, cluster, admin: &mut cached.insert(current).0 };
    let observed = E::observe(&mut target).await.map_err(|error| kafka_problem(&error))?;
    Ok((target, observed))
}

async fn add_finalizers<E: Reconciled>(context: &Context, batch: &mut [(Item<E>, E::Desired)]) {
    let mut calls = Vec::new();
    for (item, _) in batch.iter_mut().filter(|(item, _)| item.keeps_finalizer && !item.has_finalizer()) {
        let add = async move {
            if let Err(problem) = set_finalizer(context, item, true).await {
                item.fail(problem);
            }
        };
        calls.push(add.boxed());
    }
    concurrently(calls).await;
}

/// Publishes the items. With `are_retried`, a problem is work that is left.
async fn report<E: Reconciled>(context: &Context, items: Vec<&mut Item<E>>, are_retried: bool) -> Progress {
    let mut progress = Progress::Settled;
    let mut items = items.into_iter().peekable();
    while items.peek().is_some() {
        let mut calls = Vec::new();
        for item in items.by_ref().take(BATCH) {
            let call = async move {
                match (publish(context, item).await, &item.outcome) {
                    (true, Ok(())) => Progress::Settled,
                    (true, Err(_)) if !are_retried => Progress::Settled,
                    _ if item.changes.is_empty() => Progress::Blocked,
                    _ => Progress::Advanced,
                }
            };
            calls.push(call.boxed());
        }
        progress = concurrently(calls).await.into_iter().fold(progress, Progress::max);
    }
    progress
}
