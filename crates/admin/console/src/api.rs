//! The router of the JSON API. `docs/reference/console-api.md` describes every route, and a test compares the two.

mod access;
mod balancer;
mod groups;
mod history;
mod mirrors;
mod overview;
mod records;
mod session;
mod subjects;
mod topics;
mod transactions;
mod trash;

use axum::Router;
use axum::extract::DefaultBodyLimit;

use crate::state::Console;

pub(crate) fn router(console: Console) -> Router {
    Router::new()
        .merge(session::routes())
        .merge(overview::routes())
        .merge(topics::routes())
        .merge(records::routes())
        .merge(subjects::routes())
        .merge(groups::routes())
        .merge(transactions::routes())
        .merge(mirrors::routes())
        .merge(balancer::routes())
        .merge(access::routes())
        .merge(trash::routes())
        .merge(history::routes())
        // The guards have already limited the body.
        .layer(DefaultBodyLimit::disable())
        .with_state(console)
}
