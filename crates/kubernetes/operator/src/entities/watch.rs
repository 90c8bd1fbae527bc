//! Fills the store from watches of the clusters, the topics, the mirrors, the users and their Secrets.

use std::collections::BTreeSet;

use futures_util::future::{BoxFuture, join_all};
use futures_util::{FutureExt, StreamExt};
use k8s_openapi::api::core::v1::Secret;
use kube::core::DeserializeGuard;
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Resource};
use operator_resources::Kastle;
use operator_resources::mirror::KastleMirror;
use operator_resources::topic::KastleTopic;
use operator_resources::user::{KastleUser, SECRET_LABEL};

use super::context::Context;
use super::store::{Key, Stored, key_of};

/// The number of objects in a page of a list. It bounds the memory of a response.
const PAGE_SIZE: u32 = 100;

/// Runs the watches. They retry after errors, so this never returns.
pub(super) async fn run(context: &Context) {
    let mut scopes: Vec<Option<&str>> = context.namespaces.iter().map(|it| Some(it.as_str())).collect();
    if scopes.is_empty() {
        scopes.push(None);
    }
    let config = watcher::Config::default().page_size(PAGE_SIZE);
    let mut watches: Vec<BoxFuture<'_, ()>> = Vec::new();
    for scope in scopes {
        watches.push(watch::<Kastle>(context, scope, config.clone()).boxed());
        watches.push(watch::<KastleTopic>(context, scope, config.clone()).boxed());
        watches.push(watch::<KastleUser>(context, scope, config.clone()).boxed());
        watches.push(watch::<KastleMirror>(context, scope, config.clone()).boxed());
        watches.push(watch::<Secret>(context, scope, config.clone().labels(SECRET_LABEL)).boxed());
    }
    context.store().unsynced = watches.len();
    join_all(watches).await;
}

async fn watch<K: Stored>(context: &Context, namespace: Option<&str>, config: watcher::Config) {
    // One object that cannot be parsed must not stop the watch of the others.
    let api: Api<DeserializeGuard<K>> = match namespace {
        Some(namespace) => Api::namespaced(context.client.clone(), namespace),
        None => Api::all(context.client.clone()),
    };
    let mut events = watcher::watcher(api, config).default_backoff().boxed();
    let (mut unlisted, mut is_synced) = (BTreeSet::<Key>::new(), false);
    while let Some(event) = events.next().await {
        let mut store = context.store();
        // A namespace that the operator has no access to, such as a deleted one, must not hold up the others. Nor
        // must a kind whose CRD belongs to a release that is not upgraded yet.
        let is_listed = match &event {
            Err(watcher::Error::InitialListFailed(kube::Error::Api(it))) => {
                (it.is_forbidden() && namespace.is_some()) || it.code == 404
            }
            other => matches!(other, Ok(Event::InitDone)),
        };
        store.unsynced -= usize::from(is_listed && !is_synced);
        is_synced |= is_listed;
        match event {
            Ok(Event::Init) => {
                let keys = K::table(&mut store).keys();
                unlisted = keys.filter(|key| namespace.is_none_or(|it| it == key.0)).cloned().collect();
            }
            Ok(Event::InitApply(object)) => {
                unlisted.remove(&key_of(object.meta()));
                parsed(object).into_iter().for_each(|object| store.replace(object));
            }
            Ok(Event::InitDone) => {
                std::mem::take(&mut unlisted).iter().for_each(|key| store.remove::<K>(key));
            }
            Ok(Event::Apply(object)) => parsed(object).into_iter().for_each(|object| store.apply(object)),
            Ok(Event::Delete(object)) => store.remove::<K>(&key_of(object.meta())),
            Err(error) => tracing::warn!(namespace, "cannot watch {}: {error}; retrying", K::plural(&())),
        }
        context.changed.notify_one();
        context.finalizers_changed.notify_one();
    }
}

fn parsed<K: Stored>(object: DeserializeGuard<K>) -> Option<K> {
    let log = |invalid: &kube::core::error_boundary::InvalidObject| {
        let (namespace, name) = key_of(&invalid.metadata);
        tracing::warn!(
            namespace,
            name,
            "cannot read the {}: {invalid}; correct it, or upgrade the operator",
            K::kind(&())
        );
    };
    object.0.inspect_err(log).ok()
}
