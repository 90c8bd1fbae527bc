//! The routes that list, restore and purge the trash. One broker handles each request for the whole cluster.

mod list;
mod purge;
mod restore;
mod selection;

use axum::Router;
use axum::routing::get;

use crate::state::Console;

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/api/v1/trash", get(list::groups).delete(purge::purge))
        .route("/api/v1/trash/entries", get(list::entries))
        .route("/api/v1/trash/restore", get(restore::plan).post(restore::restore))
}
