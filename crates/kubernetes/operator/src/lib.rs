//! The Kubernetes operator: clusters, topics and users as resources.
//!
//! [`cluster`] observes each `Kastle` and executes the steps that `operator-plan` chooses. All state is stored in
//! Kubernetes or in the clusters, so the operator can be stopped or killed at any time.

pub mod ca;
pub mod cluster;
mod connector;
mod entities;
mod error;
pub mod health;
pub mod lease;
mod objects;

use std::time::{SystemTime, UNIX_EPOCH};

pub use entities::CleanupBinding;
pub use error::Error;

/// Reconciles the resources in `namespaces`, or in all namespaces if it is empty. Never returns.
pub async fn run(
    client: kube::Client,
    namespaces: Vec<String>,
    default_image: String,
    cleanup: Option<CleanupBinding>,
) {
    let entities = Box::pin(entities::run(client.clone(), namespaces.clone(), cleanup));
    tokio::join!(cluster::run(client, namespaces, default_image), entities);
}

/// Returns the Unix time in seconds.
pub fn now() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs().cast_signed())
}
