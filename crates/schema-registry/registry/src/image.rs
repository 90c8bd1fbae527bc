//! The registry's state at one offset of `_schemas`, and the queries on it.
//!
//! Invariants: each version is in the indexes by ID, GUID and reference, and no ID is above its context's highest.

mod replay;

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::{Offset, Timestamp};

use crate::definition::StoredSchema;
use crate::error::{RegistryError, Result};
use crate::ids::{ContextId, Guid, SchemaId, SubjectVersion, Version};
use crate::record::{Fingerprint, Key, Pin, SkipReason};
use crate::settings::{CompatibilityLevel, RegistryConfig, RegistryMode};
use crate::subject::{Context, Subject};

/// The registry's state. Cheap to clone, because clones share their data.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Image {
    default_level: CompatibilityLevel,
    versions: OrdMap<SubjectVersion, Arc<StoredVersion>>,
    /// The schemas that claim each ID, in the order of the log. Only faults of other registries cause more than one.
    claims: OrdMap<ContextId, Vec<Claim>>,
    by_id: OrdSet<(ContextId, SubjectVersion)>,
    by_guid: OrdSet<(Guid, ContextId)>,
    /// Pairs of a referenced version and its referrer.
    by_reference: OrdSet<(SubjectVersion, SubjectVersion)>,
    highest_ids: OrdMap<Context, SchemaId>,
    pub(crate) recorded_highest_ids: OrdMap<Context, SchemaId>,
    pub(crate) pins: OrdMap<ContextId, Pin>,
    pub(crate) configs: OrdMap<Subject, Arc<RegistryConfig>>,
    pub(crate) modes: OrdMap<Subject, RegistryMode>,
    /// The contexts that have a `CONTEXT` record.
    pub(crate) marked_contexts: OrdSet<Context>,
    /// The bytes of keys that have a value in the log, and that Kastle's next record for the key would not replace
    /// or that no longer have a version.
    pub(crate) foreign_keys: OrdSet<(Key, Vec<u8>)>,
    /// The keys whose last record was skipped.
    pub(crate) skipped: OrdMap<Vec<u8>, (Offset, SkipReason)>,
}

/// A version of a subject.
#[derive(Debug, PartialEq)]
pub struct StoredVersion {
    pub key: SubjectVersion,
    pub id: SchemaId,
    pub schema: Arc<StoredSchema>,
    /// Whether it is soft-deleted. Other versions are called live.
    pub deleted: bool,
    pub timestamp: Timestamp,
}

#[derive(Clone, Debug, PartialEq)]
struct Claim {
    schema: Arc<StoredSchema>,
    versions: usize,
}

impl StoredVersion {
    pub fn context(&self) -> &Context {
        &self.key.subject.context
    }

    pub fn context_id(&self) -> ContextId {
        self.context().id(self.id)
    }
}

impl Image {
    /// Creates the image of an empty log. `default_level` applies where no config sets one.
    pub fn new(default_level: CompatibilityLevel) -> Self {
        Self { default_level, ..Self::default() }
    }

    /// Returns the image for a new replay of the log. It keeps the highest IDs, in case the log has lost them.
    pub fn emptied(&self) -> Self {
        Self { highest_ids: self.highest_ids.clone(), ..Self::new(self.default_level) }
    }

    /// Returns the highest ID that each context has ever had.
    pub fn highest_ids(&self) -> impl Iterator<Item = ContextId> {
        self.highest_ids.iter().map(|(context, id)| context.id(*id))
    }

    /// Returns the contexts whose highest ID a new replay of the log might not find.
    pub(crate) fn contexts_with_unrecorded_ids(&self) -> impl Iterator<Item = &Context> {
        let is_unrecorded = |(context, id): &(&Context, &SchemaId)| {
            self.schema(&context.id(**id)).is_none() && self.recorded_highest_ids.get(*context) != Some(*id)
        };
        self.highest_ids.iter().filter(is_unrecorded).map(|(context, _)| context)
    }

    /// Returns the contexts whose own mode is IMPORT.
    pub fn importing_contexts(&self) -> impl Iterator<Item = &Context> {
        let importing =
            self.modes.iter().filter(|(it, mode)| it.is_context() && **mode == RegistryMode::Import);
        importing.map(|(scope, _)| &scope.context)
    }

    /// Returns the number of IDs that resolved in `earlier`, and that have lost their schema without being deleted.
    pub fn count_lost_ids(&self, earlier: &Self) -> usize {
        let is_lost = |id: &&ContextId| match self.schema(id) {
            Some(schema) => earlier.schema(id) != Some(schema),
            None => !self.pins.contains_key(*id),
        };
        earlier.claims.keys().filter(is_lost).count()
    }

    /// Whether a lower ID of the context has no schema and was not deleted. It may have been lost.
    pub(crate) fn has_gap_below(&self, id: &ContextId) -> bool {
        (1..id.id.0)
            .map(|it| id.context.id(SchemaId(it)))
            .any(|it| !self.claims.contains_key(&it) && !self.pins.contains_key(&it))
    }

    /// Returns the number of IDs that several schemas claim, and that of the skipped records.
    pub fn problem_counts(&self) -> (usize, usize) {
        (self.conflicts().count(), self.skipped.len())
    }

    /// Returns the number of versions, including soft-deleted ones.
    pub fn version_count(&self) -> usize {
        self.versions.len()
    }

    /// Returns the number of IDs that resolve.
    pub fn id_count(&self) -> usize {
        self.claims.len()
    }

    /// Returns all versions, ordered by context, subject and number.
    pub fn all_versions(&self) -> impl Iterator<Item = &StoredVersion> {
        self.versions.values().map(Arc::as_ref)
    }

    pub fn version(&self, key: &SubjectVersion) -> Option<&StoredVersion> {
        self.versions.get(key).map(Arc::as_ref)
    }

    /// Returns a subject's versions in ascending order, including soft-deleted ones.
    pub fn versions_of(
        &self,
        subject: &Subject,
    ) -> impl DoubleEndedIterator<Item = &StoredVersion> + use<'_> {
        let range = subject.version(Version(i32::MIN))..=subject.version(Version(i32::MAX));
        self.versions.range(range).map(|(_, version)| &**version)
    }

    pub fn latest(&self, subject: &Subject) -> Option<&StoredVersion> {
        self.versions_of(subject).rfind(|version| !version.deleted)
    }

    /// Returns the version after a subject's highest, including soft-deleted ones.
    pub(crate) fn next_version(&self, subject: &Subject) -> Result<SubjectVersion> {
        let highest = self.versions_of(subject).next_back().map_or(0, |it| it.key.version.0.max(0));
        let exhausted =
            || RegistryError::not_permitted(format_args!("subject '{subject}' has no version number left"));
        Ok(subject.version(Version(highest.checked_add(1).ok_or_else(exhausted)?)))
    }

    /// Returns the ID after the highest that a context has ever had.
    pub(crate) fn next_id(&self, context: &Context) -> Result<SchemaId> {
        let highest = self.highest_id(context).map_or(0, |id| id.0.max(0));
        let exhausted = || RegistryError::not_permitted(format_args!("context '{context}' has no ID left"));
        Ok(SchemaId(highest.checked_add(1).ok_or_else(exhausted)?))
    }

    /// Returns the schema that an ID stands for. In a conflict, that is the pinned one or else the first.
    pub fn schema(&self, id: &ContextId) -> Option<&Arc<StoredSchema>> {
        let claims = self.claims.get(id)?;
        let pin = (claims.len() > 1).then(|| self.pins.get(id)).flatten();
        let is_pinned = |claim: &&Claim| {
            pin.is_some_and(|pin| {
                let Fingerprint { schema_type, guid, .. } = &pin.fingerprint;
                *guid == claim.schema.definition.guid()
                    && schema_type == claim.schema.definition.schema_type.name()
            })
        };
        Some(&claims.iter().find(is_pinned).unwrap_or(&claims[0]).schema)
    }

    /// Returns the IDs of the schemas with a GUID, with those of the default context first.
    pub fn ids_of(&self, guid: Guid) -> impl Iterator<Item = &ContextId> {
        let entries = self.by_guid.range((guid, Context::default().id(SchemaId(i32::MIN)))..);
        let ids = entries.take_while(move |(found, _)| *found == guid).map(|(_, id)| id);
        ids.filter(move |id| self.schema(id).is_some_and(|schema| schema.guid == guid))
    }

    /// Returns the highest ID that the context has ever had.
    pub fn highest_id(&self, context: &Context) -> Option<SchemaId> {
        self.highest_ids.get(context).copied()
    }

    /// Returns the versions that have an ID.
    pub(crate) fn versions_with(&self, id: &ContextId) -> impl Iterator<Item = &StoredVersion> + use<'_> {
        self.versions_from(id, Subject::default())
    }

    /// Returns the versions of one subject that have an ID.
    pub(crate) fn versions_under(
        &self,
        subject: &Subject,
        id: SchemaId,
    ) -> impl Iterator<Item = &StoredVersion> + use<'_> {
        let subject = subject.clone();
        self.versions_from(&subject.context.id(id), subject.clone())
            .take_while(move |it| it.key.subject == subject)
    }

    /// Whether a subject has an ID, or had it until the ID was permanently deleted.
    pub(crate) fn has_or_had(&self, subject: &Subject, id: SchemaId) -> bool {
        let pin = self.pins.get(&subject.context.id(id));
        self.versions_under(subject, id).next().is_some()
            || pin.is_some_and(|pin| pin.subjects.iter().any(|name| **name == *subject.name))
    }

    /// Like [`Self::has_or_had`], but also for the target of the subject's alias, if that is in the same context.
    pub(crate) fn leads_to(&self, subject: &Subject, id: SchemaId) -> bool {
        let target = self.resolve_alias(subject);
        self.has_or_had(subject, id) || (target.context == subject.context && self.has_or_had(&target, id))
    }

    /// Returns the versions of a subject, of a context, or of all contexts for the global one.
    pub(crate) fn versions_in<'a>(&'a self, scope: &'a Subject) -> impl Iterator<Item = &'a StoredVersion> {
        let start = if scope.is_context() && scope.context.is_global() { &Subject::default() } else { scope };
        let versions = self.versions.range(start.version(Version(i32::MIN))..).map(|(_, version)| &**version);
        versions.take_while(|version| scope.contains(&version.key.subject))
    }

    /// Returns the versions that refer directly to `target`, including soft-deleted ones.
    pub(crate) fn referrers<'a>(
        &'a self,
        target: &'a SubjectVersion,
    ) -> impl Iterator<Item = &'a StoredVersion> {
        let pairs =
            self.by_reference.range((target.clone(), Subject::default().version(Version(i32::MIN)))..);
        pairs.take_while(move |(found, _)| found == target).map(|(_, referrer)| &*self.versions[referrer])
    }

    pub(crate) fn has_conflict(&self, id: &ContextId) -> bool {
        self.claims.get(id).is_some_and(|claims| claims.len() > 1)
    }

    pub(crate) fn conflicts(&self) -> impl Iterator<Item = &ContextId> {
        self.claims.iter().filter(|(_, claims)| claims.len() > 1).map(|(id, _)| id)
    }

    /// Returns whether a version's ID resolves to the version's own schema, which it does except in a conflict.
    pub(crate) fn owns_id(&self, version: &StoredVersion) -> bool {
        self.schema(&version.context_id()) == Some(&version.schema)
    }

    /// Returns the contexts that have ever had a schema, with the default context first.
    pub(crate) fn used_contexts(&self) -> impl Iterator<Item = &Context> {
        self.highest_ids.keys()
    }

    /// Returns the default context, and those that have a marker or a version.
    pub(crate) fn contexts(&self) -> BTreeSet<Context> {
        let used = self.used_contexts().filter(|context| self.versions_in(&context.scope()).next().is_some());
        used.chain(&self.marked_contexts).cloned().chain([Context::default()]).collect()
    }

    /// Returns the config that applies to a subject or a context. It always has a level.
    pub fn effective_config(&self, scope: &Subject) -> RegistryConfig {
        let mut config = self.configs.get(scope).map(|config| (**config).clone()).unwrap_or_default();
        let parents = [scope.context.scope(), Context::global().scope()];
        parents
            .iter()
            .filter_map(|parent| self.configs.get(parent))
            .for_each(|parent| config.inherit(parent));
        config.compatibility_level.get_or_insert(self.default_level);
        config
    }

    /// Returns the mode that applies to a subject or a context.
    pub fn effective_mode(&self, scope: &Subject) -> RegistryMode {
        let modes =
            [scope, &scope.context.scope(), &Context::global().scope()].map(|it| self.modes.get(it).copied());
        match modes.contains(&Some(RegistryMode::ReadonlyOverride)) {
            true => RegistryMode::ReadonlyOverride,
            false => modes.into_iter().flatten().next().unwrap_or_default(),
        }
    }

    /// Returns the target of a subject's alias, or the subject itself. The target's own alias is not followed.
    pub fn resolve_alias(&self, subject: &Subject) -> Subject {
        match self.configs.get(subject).and_then(|config| config.alias.as_deref()) {
            Some(alias) if !alias.is_empty() && !subject.is_context() => subject.context.subject(alias),
            _ => subject.clone(),
        }
    }

    fn versions_from(
        &self,
        id: &ContextId,
        start: Subject,
    ) -> impl Iterator<Item = &StoredVersion> + use<'_> {
        let id = id.clone();
        let pairs =
            self.by_id.range((id.clone(), SubjectVersion { subject: start, version: Version(i32::MIN) })..);
        pairs.take_while(move |(found, _)| *found == id).map(|(_, key)| &*self.versions[key])
    }
}
