//! The routes for transactions: the open ones, those that hang, and aborting one of those.

mod hanging;
mod open;

use axum::Router;
use axum::routing::{get, post};

use crate::state::Console;

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/api/v1/transactions", get(open::get))
        .route("/api/v1/transactions/hanging", get(hanging::get))
        .route("/api/v1/transactions/abort", post(hanging::abort))
}
