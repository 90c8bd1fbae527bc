//! The routes for groups of all types: the list, one group with the causes of its lag, offset resets and deletion.

mod delete;
mod detail;
mod findings;
mod list;
mod of_topic;
mod progress;
pub(crate) mod report;
mod reset;

use axum::Router;
use axum::routing::{get, post};

use crate::state::Console;

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/api/v1/groups", get(list::get))
        .route("/api/v1/groups/of-topic", get(of_topic::get))
        .route("/api/v1/group", get(detail::get).delete(delete::delete))
        .route("/api/v1/group/reset-preview", post(reset::preview))
        .route("/api/v1/group/reset", post(reset::apply))
}
