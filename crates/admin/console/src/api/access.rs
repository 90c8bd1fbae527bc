//! Routes for users, ACLs and quotas, and for checking a principal's permissions.
//!
//! A change responds once this node's metadata shows it, so that a page that reloads its list sees the result.

mod acl;
mod acls;
mod authorizer;
mod check;
mod principals;
mod quotas;
mod users;
mod warnings;

use axum::Router;
use axum::routing::{get, post};

use crate::state::Console;

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/api/v1/principals", get(principals::list))
        .route("/api/v1/principal", get(principals::describe))
        .route("/api/v1/users", post(users::create).put(users::change_password).delete(users::delete))
        .route("/api/v1/acls", get(acls::list).post(acls::add).delete(acls::remove))
        .route("/api/v1/acls/check", get(check::check))
        .route("/api/v1/quotas", get(quotas::list).put(quotas::set).delete(quotas::remove))
}
