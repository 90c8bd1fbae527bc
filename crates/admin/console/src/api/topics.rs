//! The routes that list, describe and change topics.
//!
//! No read creates a topic. A change names the topic's id, so a stale page cannot affect a new topic of the same name,
//! and it returns once the brokers have applied it, so the next read shows it.

mod configs;
mod create;
mod delete;
mod details;
mod errors;
mod list;
mod metadata;
mod partitions;
mod purge;
mod removal;
mod summary;

use axum::Router;
use axum::routing::get;

use crate::state::Console;

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/api/v1/topics", get(list::list).post(create::create))
        .route("/api/v1/topics/defaults", get(create::defaults))
        .route("/api/v1/topic", get(details::describe).delete(delete::delete))
        .route("/api/v1/topic/deletion", get(delete::plan))
        .route("/api/v1/topic/traffic", get(details::traffic))
        .route("/api/v1/topic/tiering", get(details::tiering))
        .route("/api/v1/topic/partitions", get(partitions::list).post(partitions::grow))
        .route("/api/v1/topic/configs", get(configs::list).patch(configs::alter))
        .route("/api/v1/topic/purge", get(purge::plan).post(purge::purge))
}
