//! Lists, sets and removes client quotas.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Query;
use client::{ClusterClient, PropagationWait};
use serde::{Deserialize, Serialize};
use wire::messages::alter_client_quotas_request::OpData;
use wire::messages::text;

use super::change_client::change_client;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::paging::{Page, PageQuery};
use crate::policy::Capability;

pub(super) const USER: &str = "user";

/// Names by entity type: `user`, `client-id` or `ip`. `None` is the default entity of its type.
type Entity = BTreeMap<String, Option<String>>;

/// The quotas of one entity.
#[derive(Serialize)]
pub(super) struct Quota {
    pub(super) entity: Entity,
    pub(super) limits: BTreeMap<String, f64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SetRequest {
    entity: Entity,
    /// `None` removes a quota. Quotas that are not named stay.
    limits: BTreeMap<String, Option<f64>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RemoveRequest {
    entity: Entity,
}

pub(super) async fn list(caller: Caller, Query(paging): Query<PageQuery>) -> ApiResult<Json<Page<Quota>>> {
    caller.require(Capability::Details)?;
    paging.sort_key(&["entity"])?;
    let mut rows = read(&mut caller.client(), None).await?;
    rows.retain(|quota| {
        let mut parts = quota.entity.iter();
        parts.any(|(kind, name)| paging.matches(kind) || paging.matches(name.as_deref().unwrap_or("default")))
    });
    paging.sort_by(&mut rows, |one, other| one.entity.iter().rev().cmp(other.entity.iter().rev()));
    Ok(Json(paging.page(rows)))
}

pub(super) async fn set(caller: Caller, Json(request): Json<SetRequest>) -> ApiResult<Json<Quota>> {
    if request.limits.is_empty() {
        return Err(ApiError::invalid("cannot set the quotas: limits is empty; name at least one quota"));
    }
    alter(&mut change_client(&caller), request.entity, &request.limits, "set the quotas").await.map(Json)
}

pub(super) async fn remove(caller: Caller, Json(request): Json<RemoveRequest>) -> ApiResult<Json<Quota>> {
    let mut client = change_client(&caller);
    let existing = read(&mut client, Some(&request.entity)).await?;
    let limits: BTreeMap<_, _> =
        existing.into_iter().flat_map(|it| it.limits.into_keys()).map(|key| (key, None)).collect();
    if limits.is_empty() {
        return Err(ApiError::not_found("cannot remove the quotas: the entity has none; reload the list"));
    }
    alter(&mut client, request.entity, &limits, "remove the quotas").await.map(Json)
}

/// Returns the quotas of exactly one entity, or of all.
pub(super) async fn read(client: &mut ClusterClient, entity: Option<&Entity>) -> ApiResult<Vec<Quota>> {
    let parts = entity.map(parts).unwrap_or_default();
    let entries = tools::quotas::describe_quotas(client, &parts, entity.is_some()).await?;
    let quotas = entries.into_iter().map(|entry| {
        let parts = entry.entity.iter();
        Quota {
            entity: parts
                .map(|it| (it.entity_type.to_string(), it.entity_name.as_deref().map(str::to_owned)))
                .collect(),
            limits: entry.values.iter().map(|it| (it.key.to_string(), it.value)).collect(),
        }
    });
    Ok(quotas.collect())
}

/// Applies `limits`, and returns the entity's quotas once this node shows the change.
async fn alter(
    client: &mut ClusterClient,
    entity: Entity,
    limits: &BTreeMap<String, Option<f64>>,
    action: &str,
) -> ApiResult<Quota> {
    let mut ops = Vec::new();
    for (key, value) in limits {
        ops.push(
            OpData::default()
                .with_key(text(key))
                .with_value(value.unwrap_or(0.0))
                .with_remove(value.is_none()),
        );
    }
    tools::quotas::alter(client, &parts(&entity), ops, action, false).await?;
    let wait = PropagationWait::start();
    while let Ok(found) = read(client, Some(&entity)).await {
        let current = found.into_iter().next().map(|it| it.limits).unwrap_or_default();
        if limits.iter().all(|(key, value)| current.get(key) == value.as_ref()) {
            return Ok(Quota { entity, limits: current });
        }
        if !wait.next_poll().await {
            break;
        }
    }
    Ok(Quota {
        entity,
        limits: limits.iter().filter_map(|(key, value)| Some((key.clone(), (*value)?))).collect(),
    })
}

fn parts(entity: &Entity) -> Vec<(&str, Option<&str>)> {
    entity.iter().map(|(kind, name)| (kind.as_str(), name.as_deref())).collect()
}
