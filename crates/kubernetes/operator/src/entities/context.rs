//! The state that the watches and the workers share, and bounded calls to the API server.

use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use locks::{Mutex, MutexGuard};
use operator_resources::entity::Problem;
use tokio::sync::Notify;

use super::store::Store;

const API_TIMEOUT: Duration = Duration::from_secs(20);
/// The number of resources that a worker writes at once. It bounds the connections to the API server.
const WRITES_MAX: usize = 8;

pub(super) struct Context {
    pub client: kube::Client,
    /// The watched namespaces; empty for all.
    pub namespaces: Vec<String>,
    /// Signals that the store has changes for the workers.
    pub changed: Notify,
    /// Signals that a namespace may have gained or lost its finalizers.
    pub finalizers_changed: Notify,
    store: Mutex<Store>,
}

impl Context {
    pub fn new(client: kube::Client, namespaces: Vec<String>) -> Self {
        Self {
            client,
            namespaces,
            changed: Notify::new(),
            finalizers_changed: Notify::new(),
            store: Mutex::default(),
        }
    }

    pub fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock().expect("the lock is not poisoned")
    }

    pub fn watches(&self, namespace: &str) -> bool {
        self.namespaces.is_empty() || self.namespaces.iter().any(|it| it == namespace)
    }
}

/// Awaits a call to the API server, with a timeout. `action` completes "cannot ...".
pub(super) async fn api_call<T>(
    action: &str,
    call: impl Future<Output = kube::Result<T>>,
) -> Result<T, Problem> {
    match tokio::time::timeout(API_TIMEOUT, Box::pin(call)).await {
        Ok(Ok(value)) => Ok(value),
        // A quota or an admission policy does not go away by itself.
        Ok(Err(kube::Error::Api(status))) if status.is_forbidden() || status.is_invalid() => {
            Err(Problem::error("KubernetesRejected", format!("cannot {action}: {}", status.message)))
        }
        Ok(Err(error)) => Err(Problem::transient("KubernetesError", format!("cannot {action}: {error}"))),
        Err(_) => Err(Problem::transient(
            "KubernetesError",
            format!("cannot {action}: the API server did not respond"),
        )),
    }
}

/// Runs calls to the API server with bounded concurrency, and returns their results in order.
pub(super) async fn concurrently<T: Send>(calls: Vec<BoxFuture<'_, T>>) -> Vec<T> {
    stream::iter(calls).buffered(WRITES_MAX).collect().await
}
