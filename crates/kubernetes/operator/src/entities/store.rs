//! The watched resources, reduced to what a pass reads, and the workers whose inputs have changed.
//!
//! The operator's own status updates are not changes, so they start no pass.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Resource;
use operator_resources::Kastle;
use operator_resources::entity::{Entity, FINALIZER};
use operator_resources::mirror::KastleMirror;
use operator_resources::topic::{KastleTopic, PAUSED_ANNOTATION};
use operator_resources::user::{KastleUser, ROTATE_ANNOTATION, StoredSecret};
use serde::de::DeserializeOwned;

/// A namespace and a name.
pub(super) type Key = (String, String);

/// The entries of one kind, with their resource versions.
pub(super) type Table<T> = BTreeMap<Key, (u64, Arc<T>)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EntityKind {
    Topic,
    User,
    Mirror,
}

/// Identifies a worker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WorkerKey {
    pub cluster: Key,
    pub kind: EntityKind,
}

#[derive(Default)]
pub(super) struct Store {
    clusters: Table<Kastle>,
    topics: Table<KastleTopic>,
    users: Table<KastleUser>,
    mirrors: Table<KastleMirror>,
    secrets: Table<StoredSecret>,
    changed: BTreeSet<WorkerKey>,
    /// The number of watches that have not completed their first list. Until then, claims cannot be decided.
    pub unsynced: usize,
}

/// A watched kind.
pub(super) trait Stored:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
    type Entry: Send + Sync;

    fn table(store: &mut Store) -> &mut Table<Self::Entry>;

    fn into_entry(self) -> Self::Entry;

    /// Whether a pass would do the same with both versions.
    fn has_same_inputs(old: &Self::Entry, new: &Self::Entry) -> bool;

    /// Returns the workers that read the entry.
    fn readers(store: &Store, entry: &Self::Entry) -> Vec<WorkerKey>;
}

impl Store {
    pub fn get<K: Stored>(&mut self, namespace: &str, name: &str) -> Option<Arc<K::Entry>> {
        K::table(self).get(&(namespace.to_owned(), name.to_owned())).map(|(_, entry)| entry.clone())
    }

    /// Returns the resources of one kind in a cluster.
    pub fn entities<E: Entity + Stored<Entry = E>>(&mut self, (namespace, name): &Key) -> Vec<Arc<E>> {
        let all = E::table(self).values().map(|(_, entity)| entity);
        all.filter(|entity| entity.cluster() == (namespace.as_str(), name.as_str())).cloned().collect()
    }

    /// Whether a resource in a namespace has the finalizer or will get it. `None` until all are known.
    pub fn has_finalizers(&self, namespace: &str) -> Option<bool> {
        fn any<E: Entity>(table: &Table<E>, namespace: &str) -> bool {
            let own = table
                .range((namespace.to_owned(), String::new())..)
                .take_while(|(key, _)| key.0 == namespace);
            own.map(|(_, (_, entity))| entity).any(|entity| match entity.meta().deletion_timestamp {
                None if entity.needs_cleanup(true) => true,
                _ => entity.meta().finalizers.iter().flatten().any(|it| it == FINALIZER),
            })
        }
        (self.unsynced == 0).then(|| {
            any(&self.users, namespace) || any(&self.topics, namespace) || any(&self.mirrors, namespace)
        })
    }

    /// Stores an object from a list, which is never older than the store.
    pub fn replace<K: Stored>(&mut self, object: K) {
        let (key, version) = (key_of(object.meta()), version_of(object.meta()));
        let new = Arc::new(object.into_entry());
        match K::table(self).insert(key, (version, new.clone())) {
            Some((_, old)) if K::has_same_inputs(&old, &new) => return,
            Some((_, old)) => self.mark_changed::<K>(&old),
            None => {}
        }
        self.mark_changed::<K>(&new);
    }

    /// Stores an object from a watch, unless the response to a later write is already stored.
    pub fn apply<K: Stored>(&mut self, object: K) {
        let stored = K::table(self).get(&key_of(object.meta())).map(|(version, _)| *version);
        if stored.is_none_or(|stored| stored <= version_of(object.meta())) {
            self.replace(object);
        }
    }

    /// Stores the response to a write, so that the next pass does not depend on the watch's delay.
    pub fn write_back<K: Stored>(&mut self, object: K) {
        if K::table(self).contains_key(&key_of(object.meta())) {
            self.apply(object);
        }
    }

    pub fn remove<K: Stored>(&mut self, key: &Key) {
        if let Some((_, old)) = K::table(self).remove(key) {
            self.mark_changed::<K>(&old);
        }
    }

    /// Returns the workers that must run a pass.
    pub fn take_changed(&mut self) -> BTreeSet<WorkerKey> {
        if self.unsynced == 0 { std::mem::take(&mut self.changed) } else { BTreeSet::new() }
    }

    fn mark_changed<K: Stored>(&mut self, entry: &K::Entry) {
        let readers = K::readers(self, entry);
        self.changed.extend(readers);
    }
}

impl Stored for Kastle {
    type Entry = Self;

    fn table(store: &mut Store) -> &mut Table<Self> {
        &mut store.clusters
    }

    fn into_entry(mut self) -> Self {
        self.metadata.managed_fields = None;
        self
    }

    fn has_same_inputs(old: &Self, new: &Self) -> bool {
        // The generation and the phase show when another spec has taken effect.
        let [old_status, new_status] = [old, new]
            .map(|it| it.status.as_ref().map(|it| (&it.listeners, it.observed_generation, &it.phase)));
        same_revision(&old.metadata, &new.metadata)
            && old.metadata.annotations == new.metadata.annotations
            && old_status == new_status
            && is_available(old) == is_available(new)
    }

    fn readers(_: &Store, entry: &Self) -> Vec<WorkerKey> {
        [EntityKind::Topic, EntityKind::User, EntityKind::Mirror]
            .map(|kind| WorkerKey { cluster: key_of(&entry.metadata), kind })
            .into()
    }
}

impl Stored for KastleTopic {
    type Entry = Self;

    fn table(store: &mut Store) -> &mut Table<Self> {
        &mut store.topics
    }

    fn into_entry(mut self) -> Self {
        trim(&mut self.metadata);
        self
    }

    fn has_same_inputs(old: &Self, new: &Self) -> bool {
        same_revision(&old.metadata, &new.metadata) && old.is_paused() == new.is_paused()
    }

    fn readers(_: &Store, entry: &Self) -> Vec<WorkerKey> {
        vec![worker_of(entry, EntityKind::Topic)]
    }
}

impl Stored for KastleUser {
    type Entry = Self;

    fn table(store: &mut Store) -> &mut Table<Self> {
        &mut store.users
    }

    fn into_entry(mut self) -> Self {
        trim(&mut self.metadata);
        self
    }

    fn has_same_inputs(old: &Self, new: &Self) -> bool {
        same_revision(&old.metadata, &new.metadata) && old.rotation() == new.rotation()
    }

    fn readers(_: &Store, entry: &Self) -> Vec<WorkerKey> {
        vec![worker_of(entry, EntityKind::User)]
    }
}

impl Stored for KastleMirror {
    type Entry = Self;

    fn table(store: &mut Store) -> &mut Table<Self> {
        &mut store.mirrors
    }

    fn into_entry(mut self) -> Self {
        trim(&mut self.metadata);
        self
    }

    fn has_same_inputs(old: &Self, new: &Self) -> bool {
        same_revision(&old.metadata, &new.metadata)
    }

    fn readers(_: &Store, entry: &Self) -> Vec<WorkerKey> {
        vec![worker_of(entry, EntityKind::Mirror)]
    }
}

impl Stored for Secret {
    type Entry = StoredSecret;

    fn table(store: &mut Store) -> &mut Table<StoredSecret> {
        &mut store.secrets
    }

    fn into_entry(self) -> StoredSecret {
        StoredSecret::read(&self)
    }

    fn has_same_inputs(old: &StoredSecret, new: &StoredSecret) -> bool {
        old == new
    }

    fn readers(store: &Store, entry: &StoredSecret) -> Vec<WorkerKey> {
        let user = entry.user.as_ref().and_then(|key| store.users.get(key));
        user.map(|(_, user)| worker_of(user.as_ref(), EntityKind::User)).into_iter().collect()
    }
}

/// Whether the cluster serves requests. Unlike `Ready`, this stays true during a rolling restart.
pub(super) fn is_available(cluster: &Kastle) -> bool {
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    !cluster.spec.stopped && conditions.any(|it| it.type_ == "Available" && it.status == "True")
}

pub(super) fn key_of(metadata: &ObjectMeta) -> Key {
    (metadata.namespace.clone().unwrap_or_default(), metadata.name.clone().unwrap_or_default())
}

fn version_of(metadata: &ObjectMeta) -> u64 {
    metadata.resource_version.as_deref().and_then(|text| text.parse().ok()).unwrap_or(0)
}

fn worker_of(entity: &impl Entity, kind: EntityKind) -> WorkerKey {
    let (namespace, name) = entity.cluster();
    WorkerKey { cluster: (namespace.to_owned(), name.to_owned()), kind }
}

fn same_revision(old: &ObjectMeta, new: &ObjectMeta) -> bool {
    (&old.uid, old.generation, &old.deletion_timestamp) == (&new.uid, new.generation, &new.deletion_timestamp)
}

/// Drops the metadata that no pass reads, which is most of a resource.
fn trim(metadata: &mut ObjectMeta) {
    metadata.annotations = metadata.annotations.take().and_then(|mut all| {
        all.retain(|name, _| [ROTATE_ANNOTATION, PAUSED_ANNOTATION].contains(&name.as_str()));
        (!all.is_empty()).then_some(all)
    });
    (metadata.managed_fields, metadata.labels, metadata.owner_references) = (None, None, None);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{KastleTopic, Store};

    fn topic(version: u64, generation: i64) -> KastleTopic {
        let metadata = json!({ "namespace": "n", "name": "t", "resourceVersion": version.to_string(), "generation": generation });
        let topic = json!({
            "apiVersion": "kastle.io/v1alpha1", "kind": "KastleTopic", "metadata": metadata, "spec": { "cluster": "c" },
        });
        serde_json::from_value(topic).expect("a valid topic")
    }

    #[test]
    fn only_a_changed_spec_starts_a_pass_and_only_after_all_lists() {
        let mut store = Store { unsynced: 1, ..Store::default() };
        store.replace(topic(1, 1));
        assert!(store.take_changed().is_empty());
        store.unsynced = 0;
        assert_eq!(store.take_changed().len(), 1);
        store.apply(topic(2, 1));
        assert!(store.take_changed().is_empty());
        store.apply(topic(3, 2));
        assert_eq!(store.take_changed().len(), 1);
    }

    #[test]
    fn a_late_event_or_response_restores_neither_an_old_version_nor_a_deleted_resource() {
        let mut store = Store::default();
        store.apply(topic(1, 1));
        store.write_back(topic(10, 3));
        store.apply(topic(9, 2));
        assert_eq!(store.get::<KastleTopic>("n", "t").and_then(|it| it.metadata.generation), Some(3));
        store.remove::<KastleTopic>(&("n".to_owned(), "t".to_owned()));
        store.write_back(topic(11, 3));
        assert!(store.get::<KastleTopic>("n", "t").is_none());
    }
}
