//! The routes for the subjects of the built-in schema registry. They only read.

mod detail;
mod list;
mod reader;

use axum::Router;
use axum::routing::get;

pub(super) use self::reader::error_message;
use crate::state::Console;

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/api/v1/subjects", get(list::get))
        .route("/api/v1/subject", get(detail::get))
        .route("/api/v1/subject/version", get(detail::version))
}
