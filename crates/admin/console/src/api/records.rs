//! Routes for browsing, searching, following, exporting and producing records.
//!
//! A list, a search and each interval of a live view are all a [`scan::Scan`]. The routes that return record contents
//! get their connections only from [`source::Source::open`], which requires the capability.

mod batches;
mod browse;
mod cursor;
mod decoder;
mod export;
mod limits;
mod lines;
mod live;
mod lookup;
mod matcher;
mod partition_scan;
mod produce;
mod query;
mod scan;
mod schema_loader;
mod source;
mod view;

use axum::Router;
use axum::routing::{get, post};

use crate::state::Console;

/// A cursor of thousands of partitions does not fit a URL, so the streams also accept their parameters in a body.
pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/api/v1/records", get(browse::stream).post(browse::stream))
        .route("/api/v1/records/live", get(live::stream).post(live::stream))
        .route("/api/v1/records/one", get(lookup::get))
        .route("/api/v1/records/export", post(export::post))
        .route("/api/v1/records/produce", post(produce::post))
}
