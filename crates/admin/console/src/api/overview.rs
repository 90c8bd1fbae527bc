//! The routes of the overview and of the broker pages.
//!
//! Each part of a page has its own route, so that an unresponsive broker delays only the parts that need it.

mod activity;
mod broker;
mod health;
mod logs;
mod migration;
mod view;

use axum::extract::Query;
use axum::routing::get;
use axum::{Json, Router};
use client::health::Survey;
use serde::Deserialize;

use self::view::Overview;
use crate::caller::Caller;
use crate::error::ApiResult;
use crate::policy::Capability;
use crate::state::Console;

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/api/v1/overview", get(overview))
        .route("/api/v1/overview/check", get(health::full_check))
        .route("/api/v1/overview/traffic", get(activity::traffic))
        .route("/api/v1/overview/activity", get(activity::activity))
        .route("/api/v1/broker", get(broker::describe))
        .route("/api/v1/broker/configs", get(broker::configs))
        .route("/api/v1/broker/restart", get(broker::restart))
        .route("/api/v1/logs", get(logs::get))
}

#[derive(Deserialize)]
struct OverviewQuery {
    /// Whether to query each broker and the quorum, which takes seconds if one is unresponsive.
    probe: Option<bool>,
}

async fn overview(caller: Caller, Query(query): Query<OverviewQuery>) -> ApiResult<Json<Overview>> {
    let (mut client, has_details) = (caller.client(), caller.can(Capability::Details));
    let mut survey = Survey::start(&mut client).await?;
    if query.probe == Some(false) {
        return Ok(Json(Overview::new(&survey, has_details)));
    }
    survey.probe(&client).await;
    let mut overview = Overview::new(&survey, has_details);
    overview.health = Some(health::of(&survey, has_details));
    overview.migration = migration::of(&survey, &client, &caller.console.shared()).await;
    Ok(Json(overview))
}
