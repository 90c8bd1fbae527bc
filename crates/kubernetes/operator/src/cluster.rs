//! The reconciler of `Kastle` resources.
//!
//! ```text
//!   inventory + state --> metadata --> accept --> apply --> plan --> status --> execute one step
//! ```
//!
//! Watches only trigger a reconciliation; each one reads its objects from the API server, because a stale cache could
//! show a deleted pod as ready. It never waits for a step to take effect.

mod accept;
mod apply;
mod certificates;
mod dry_run;
mod execute;
mod inventory;
mod memory;
mod metadata;
mod nodes;
mod reconcile;
mod state;
mod status;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use kube::core::{DynamicObject, PartialObjectMeta};
use kube::runtime::controller::{self, Action, Controller};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher;
use kube::{Api, Client};
use locks::{Mutex, MutexGuard};
use model::NodeId;
use operator_resources::{Kastle, Role, names};
use tracing::Instrument;

use self::memory::Memory;
use self::state::Accepted;
use crate::ca::{Authority, Purpose};
use crate::connector::Credentials;
use crate::error::Error;
use crate::objects::{
    CLAIM, CONFIG_MAP, KASTLE, Kind, Objects, POD, SECRET, SERVICE, STATEFUL_SET, label, name_of, typed,
};

/// Merges the many events of one pod's start into few reconciliations.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// The number of clusters that are reconciled at once, per watch. An unreachable one takes seconds.
const CONCURRENCY_MAX: u16 = 16;

/// Only metadata is watched, so an object that cannot be parsed does not stop the watch of all others.
type Watched = PartialObjectMeta<DynamicObject>;

struct Context {
    client: Client,
    default_image: String,
    /// By the UID of the resource.
    memories: Mutex<BTreeMap<String, Memory>>,
}

/// Reconciles the clusters in `namespaces`, or in all namespaces if it is empty. Never returns.
pub async fn run(client: Client, namespaces: Vec<String>, default_image: String) {
    let context = Arc::new(Context { client, default_image, memories: Mutex::default() });
    let mut scopes: Vec<Option<String>> = namespaces.into_iter().map(Some).collect();
    if scopes.is_empty() {
        scopes.push(None);
    }
    join_all(scopes.into_iter().map(|namespace| watch(context.clone(), namespace))).await;
}

/// Returns a cluster with the spec that is in effect, which is an earlier one while its own is invalid. `None` if it has
/// not had a valid one.
pub async fn in_effect(client: &Client, cluster: &Kastle) -> Result<Option<Kastle>, Error> {
    let objects = Objects::new(client, cluster.metadata.namespace.as_deref().unwrap_or_default());
    let stored = objects.get(CONFIG_MAP, &state::config_map_name(name_of(&cluster.metadata))).await?;
    let is_own = |map: &DynamicObject| {
        let mut owners = map.metadata.owner_references.iter().flatten();
        owners.all(|owner| owner.kind != KASTLE.name || Some(&owner.uid) == cluster.metadata.uid.as_ref())
    };
    let stored = stored.filter(is_own).map(|map| typed(CONFIG_MAP, &map)).transpose()?;
    Ok(stored
        .as_ref()
        .and_then(Accepted::read)
        .map(|accepted| Kastle { spec: accepted.spec, ..cluster.clone() }))
}

/// Returns the addresses of a cluster's brokers, and credentials with full access.
pub async fn access(client: &Client, cluster: &Kastle) -> Result<(Vec<(String, u16)>, Credentials), Error> {
    let (name, namespace) =
        (name_of(&cluster.metadata), cluster.metadata.namespace.as_deref().unwrap_or_default());
    let nodes = cluster.status.iter().flat_map(|status| &status.nodes);
    let brokers = nodes.filter(|node| node.ready && node.roles.contains(&Role::Broker));
    let hosts = brokers.map(|node| names::host(name, namespace, NodeId::new(node.id)));
    let hosts = hosts.chain([names::bootstrap_host(name, namespace)]);
    let addresses = hosts.map(|host| (host, names::REPLICATION_PORT)).collect();
    let authority = Authority::load(client, cluster, Purpose::Cluster).await?;
    Ok((addresses, certificates::credentials(&authority)?))
}

async fn watch(context: Arc<Context>, namespace: Option<String>) {
    let api = |kind: Kind| -> Api<Watched> {
        match &namespace {
            Some(namespace) => Api::namespaced_with(context.client.clone(), namespace, &kind.resource()),
            None => Api::all_with(context.client.clone(), &kind.resource()),
        }
    };
    let config = controller::Config::default().debounce(DEBOUNCE).concurrency(CONCURRENCY_MAX);
    let mut controller = Controller::new_with(api(KASTLE), watcher::Config::default(), KASTLE.resource());
    let selector = format!("{}={},{}", names::MANAGED_BY_LABEL, names::MANAGER, names::CLUSTER_LABEL);
    for kind in [POD, CLAIM, STATEFUL_SET, SERVICE, SECRET] {
        let labeled = watcher::Config::default().labels(&selector);
        controller = controller.watches_with(api(kind), kind.resource(), labeled, cluster_of);
    }
    let never_fails = |_, error: &Infallible, _| match *error {};
    let mut results = Box::pin(controller.with_config(config).run(reconcile_one, never_fails, context));
    while let Some(result) = results.next().await {
        if let Err(controller::Error::QueueError(error)) = result {
            tracing::warn!(
                namespace,
                "cannot watch the clusters: {error}; check the CRDs and the operator's role"
            );
        }
    }
}

fn cluster_of(object: Watched) -> Option<ObjectRef<Watched>> {
    let name = label(&object.metadata, names::CLUSTER_LABEL)?;
    Some(ObjectRef::new_with(name, KASTLE.resource()).within(object.metadata.namespace.as_deref()?))
}

async fn reconcile_one(watched: Arc<Watched>, context: Arc<Context>) -> Result<Action, Infallible> {
    let (name, uid) = (name_of(&watched.metadata), watched.metadata.uid.clone().unwrap_or_default());
    let namespace = watched.metadata.namespace.as_deref().unwrap_or_default();
    let objects = Objects::new(&context.client, namespace);
    let mut memory = context.memories().remove(&uid).unwrap_or_else(Memory::new);
    let reconciled = reconcile::reconcile(&objects, name, &context.default_image, &mut memory);
    let delay =
        Box::pin(reconciled).instrument(tracing::info_span!("cluster", namespace, cluster = name)).await;
    memory.touch();
    let mut memories = context.memories();
    memories.retain(|_, other| !other.is_abandoned());
    memories.insert(uid, memory);
    Ok(delay.map_or_else(Action::await_change, Action::requeue))
}

impl Context {
    fn memories(&self) -> MutexGuard<'_, BTreeMap<String, Memory>> {
        self.memories.lock().expect("a panic stops the process")
    }
}
