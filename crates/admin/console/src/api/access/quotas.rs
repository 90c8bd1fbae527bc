//! Lists, sets and removes client quotas.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Query;
use client::ClusterClient;
use client::quotas::{self, Entity, QuotaChange};
use serde::{Deserialize, Serialize};

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::paging::{Page, PageQuery};
use crate::policy::Capability;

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
    let mut rows = read(&mut caller.client()).await?;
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
    let change = QuotaChange { entity: request.entity, limits: request.limits.into_iter().collect() };
    alter(&mut caller.change_client(), change, "set the quotas").await.map(Json)
}

pub(super) async fn remove(caller: Caller, Json(request): Json<RemoveRequest>) -> ApiResult<Json<Quota>> {
    let mut client = caller.change_client();
    let existing = quotas::limits(&mut client, &request.entity).await?;
    let limits: Vec<_> = existing.into_iter().map(|(key, _)| (key, None)).collect();
    if limits.is_empty() {
        return Err(ApiError::not_found("cannot remove the quotas: the entity has none; reload the list"));
    }
    alter(&mut client, QuotaChange { entity: request.entity, limits }, "remove the quotas").await.map(Json)
}

/// Returns the quotas of all entities.
pub(super) async fn read(client: &mut ClusterClient) -> ApiResult<Vec<Quota>> {
    let all = quotas::describe(client, &Entity::new(), false).await?.into_iter();
    Ok(all.map(|it| Quota { entity: it.entity, limits: it.limits.into_iter().collect() }).collect())
}

/// Applies the change, and returns the entity's quotas once this node shows it.
async fn alter(client: &mut ClusterClient, change: QuotaChange, action: &str) -> ApiResult<Quota> {
    quotas::alter(client, std::slice::from_ref(&change), false, action).await?.single()?;
    let current = quotas::await_applied(client, &change).await;
    let requested = change.limits.into_iter().filter_map(|(key, value)| Some((key, value?)));
    Ok(Quota { entity: change.entity, limits: current.unwrap_or_else(|| requested.collect()) })
}
