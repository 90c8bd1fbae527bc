//! Collects the records of one write, and adds those that protect IDs from compaction.
//!
//! Compaction leaves only the last record of each key, and eventually removes tombstones. So that this changes nothing:
//! - A write deletes the other spellings of its keys, which compaction would not replace.
//! - A write that removes versions records the context's highest ID.
//! - A write pins the meaning of an ID that loses its last version, or whose conflict depends on the order of records.

use std::collections::BTreeSet;

use model::{Offset, Timestamp, is_planted};
use serde::Serialize;

use crate::definition::StoredSchema;
use crate::error::{RegistryError, Result};
use crate::ids::{ContextId, SchemaId, SubjectVersion};
use crate::image::{Image, StoredVersion};
use crate::record::{self, HighestIdValue, Key, Pin, RegistryRecord};
use crate::settings::RegistryMode;
use crate::subject::{Context, Subject};

/// The records of one write.
pub struct Batch<'a> {
    /// The image that the request is decided on.
    pub before: &'a Image,
    /// That image with the records so far.
    pub after: Image,
    now: Timestamp,
    records: Vec<RegistryRecord>,
    /// The IDs whose versions were written or removed.
    changed_ids: BTreeSet<ContextId>,
}

impl<'a> Batch<'a> {
    pub fn new(image: &'a Image, now: Timestamp) -> Self {
        Self { before: image, after: image.clone(), now, records: Vec::new(), changed_ids: BTreeSet::new() }
    }

    /// Fails if the mode of a subject or a context is read-only.
    pub fn require_writable(&self, scope: &Subject) -> Result {
        match self.before.effective_mode(scope) {
            RegistryMode::Readwrite | RegistryMode::Import => Ok(()),
            mode => Err(RegistryError::not_permitted(format_args!(
                "cannot change {}: it is read-only in mode {}",
                scope.describe(),
                mode.name()
            ))),
        }
    }

    pub fn put_version(&mut self, key: &SubjectVersion, id: SchemaId, schema: &StoredSchema, deleted: bool) {
        let context = &key.subject.context;
        assert!(self.after.version(key).is_none_or(|old| old.id == id), "a version got another ID");
        if !context.is_default() && !self.after.marked_contexts.contains(context) {
            self.put(Key::Context(context.clone()), &record::context_value(context));
        }
        self.put(Key::Schema(key.clone()), &record::schema_value(key, id, schema, deleted));
        self.changed_ids.insert(context.id(id));
    }

    pub fn remove_version(&mut self, version: &StoredVersion) {
        assert!(version.deleted, "a live version was removed");
        self.record_highest_id(version.context());
        self.delete(Key::Schema(version.key.clone()));
        self.changed_ids.insert(version.context_id());
    }

    pub fn put(&mut self, key: Key, value: &impl Serialize) {
        self.delete_foreign_keys(&key);
        self.append(key.with_value(value));
    }

    pub fn delete(&mut self, key: Key) {
        self.delete_foreign_keys(&key);
        self.append(RegistryRecord { key: key.encode(), value: None });
    }

    pub fn record_highest_id(&mut self, context: &Context) {
        let highest_id = self.after.highest_id(context).expect("the context has had a version");
        let is_recorded = self.after.recorded_highest_ids.get(context) == Some(&highest_id);
        if !is_recorded && !is_planted!(HighestSchemaIdForgotten) {
            self.put(Key::HighestId(context.clone()), &HighestIdValue { highest_id });
        }
    }

    /// Records the meaning that an ID had before this write.
    pub fn pin(&mut self, id: &ContextId, retired: bool) {
        let schema = self.before.schema(id).expect("only an ID that resolves is pinned");
        let earlier = self.before.pins.get(id).into_iter().flat_map(|it| it.subjects.iter().cloned());
        let subjects = BTreeSet::from_iter(earlier.chain(self.former_subjects(id))).into_iter().collect();
        let pin =
            Pin { fingerprint: self.before.fingerprint(&id.context, &schema.definition), retired, subjects };
        // A retirement is always written, because it must follow the records of the versions that it ends.
        if retired || self.after.pins.get(id) != Some(&pin) {
            self.put(Key::Pin(id.clone()), &pin);
        }
    }

    /// Returns the names of the subjects that lose an ID in this write.
    fn former_subjects(&self, id: &ContextId) -> impl Iterator<Item = String> {
        let subjects = self.before.versions_with(id).map(|it| &it.key.subject);
        subjects
            .filter(|it| self.after.versions_under(it, id.id).next().is_none())
            .map(|it| it.name.to_string())
    }

    pub fn append(&mut self, record: RegistryRecord) {
        let skipped = self.after.replay(Offset::ZERO, self.now, Some(&record.key), record.value.as_deref());
        assert_eq!(skipped, None, "replay skips a record that was decided");
        self.records.push(record);
    }

    pub fn finish(mut self) -> Result<Vec<RegistryRecord>> {
        for id in std::mem::take(&mut self.changed_ids) {
            let Some(schema) = self.before.schema(&id) else { continue };
            let (is_retired, had_conflict) =
                (self.after.schema(&id).is_none(), self.before.has_conflict(&id));
            assert!(had_conflict || !self.after.has_conflict(&id), "a second schema got {id}");
            // Records name no context, so only the subject's name leads to this one.
            let loses_subject = !id.context.is_default() && self.former_subjects(&id).next().is_some();
            if is_retired || had_conflict || loses_subject {
                self.pin(&id, is_retired);
            }
            if self.after.schema(&id).is_some_and(|now| now != schema) {
                assert!(had_conflict, "{id} changed its meaning");
                let other = &self.after.versions_with(&id).next().expect("the ID resolves").key;
                return Err(RegistryError::not_permitted(format_args!(
                    "cannot remove the schema of {id}: the ID would then mean the different schema of {other}; \
                     permanently delete that version first"
                )));
            }
        }
        Ok(self.records)
    }

    fn delete_foreign_keys(&mut self, key: &Key) {
        let entries =
            self.after.foreign_keys.range((key.clone(), Vec::new())..).take_while(|(found, _)| found == key);
        for key in entries.map(|(_, bytes)| bytes.clone()).collect::<Vec<_>>() {
            self.append(RegistryRecord { key, value: None });
        }
    }
}
