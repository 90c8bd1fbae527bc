//! Applies the records of `_schemas` to an image.
//!
//! Replay never fails, because other registries and any producer may have written the topic. It parses no schema and
//! resolves no reference: compaction can leave a referrer before the version that it refers to.

use std::sync::Arc;

use model::{Offset, Timestamp};

use super::{Claim, Image, StoredVersion};
use crate::ids::{ContextId, SchemaId, SubjectVersion};
use crate::record::{
    self, DeleteSubjectValue, HighestIdValue, IdValue, Key, ModeValue, Pin, SchemaValue, SkipReason,
};
use crate::subject::{Context, Subject};

impl Image {
    /// Applies one record, or returns why it was skipped. Publish the image only at the end of a batch.
    pub fn replay(
        &mut self,
        offset: Offset,
        timestamp: Timestamp,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Option<SkipReason> {
        let key = key.unwrap_or_default();
        let reason = self.apply(offset, timestamp, key, value).err().filter(|_| value.is_some());
        match &reason {
            Some(reason) => self.skipped.insert(key.to_vec(), (offset, reason.clone())),
            None => self.skipped.remove(key),
        };
        reason
    }

    fn apply(
        &mut self,
        offset: Offset,
        timestamp: Timestamp,
        bytes: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), SkipReason> {
        let (key, expected_offset) = Key::decode(bytes)?;
        if let Some(value) = value {
            let result = match expected_offset.filter(|&expected| expected != offset) {
                Some(expected) => Err(SkipReason::WrongOffset(expected)),
                None => self.put(&key, timestamp, value),
            };
            // Records may carry the ID of a skipped schema, so no other schema may get it.
            if let (Err(_), Key::Schema(key)) = (&result, &key)
                && let Ok(IdValue { id }) = record::decode(value)
            {
                self.raise_highest_id(&key.subject.context, id);
            }
            result?;
        } else {
            self.delete(&key);
        }
        let is_replaceable = matches!(key, Key::Schema(_) | Key::Config(_) | Key::Mode(_) | Key::Context(_));
        if value.is_some() && is_replaceable && key.encode() != bytes {
            self.foreign_keys.insert((key, bytes.to_vec()));
        } else if !self.foreign_keys.is_empty() {
            self.foreign_keys.remove(&(key, bytes.to_vec()));
        }
        Ok(())
    }

    fn put(&mut self, key: &Key, timestamp: Timestamp, value: &[u8]) -> Result<(), SkipReason> {
        match key {
            Key::Schema(key) => self.put_version(key, timestamp, SchemaValue::decode(value)?),
            Key::Config(scope) => _ = self.configs.insert(scope.clone(), Arc::new(record::decode(value)?)),
            Key::Mode(scope) => {
                _ = self.modes.insert(scope.clone(), record::decode::<ModeValue>(value)?.mode)
            }
            Key::DeleteSubject(subject) => self.soft_delete(subject, &record::decode(value)?),
            Key::ClearSubject(scope) => self.clear(scope),
            Key::Context(context) => _ = self.marked_contexts.insert(context.clone()),
            Key::HighestId(context) => {
                let HighestIdValue { highest_id } = record::decode(value)?;
                self.recorded_highest_ids.insert(context.clone(), highest_id);
                self.raise_highest_id(context, highest_id);
            }
            Key::Pin(id) => self.pin(id, record::decode(value)?),
            Key::Noop => {}
        }
        Ok(())
    }

    fn delete(&mut self, key: &Key) {
        match key {
            Key::Schema(key) => self.remove_version(key),
            Key::Config(scope) => _ = self.configs.remove(scope),
            Key::Mode(scope) => _ = self.modes.remove(scope),
            Key::Context(context) => _ = self.marked_contexts.remove(context),
            Key::HighestId(context) => _ = self.recorded_highest_ids.remove(context),
            Key::Pin(id) => _ = self.pins.remove(id),
            Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::Noop => {}
        }
    }

    fn put_version(&mut self, key: &SubjectVersion, timestamp: Timestamp, value: SchemaValue) {
        let SchemaValue { id, schema, deleted } = value;
        let context = &key.subject.context;
        let context_id = context.id(id);
        // The claim comes before the removal, so that a rewritten version keeps its rank in a conflict.
        let claims = self.claims.entry(context_id.clone()).or_insert_with(|| Vec::with_capacity(1));
        let index = claims.iter().position(|claim| *claim.schema == schema).unwrap_or_else(|| {
            claims.push(Claim { schema: Arc::new(schema), versions: 0 });
            claims.len() - 1
        });
        claims[index].versions += 1;
        let schema = claims[index].schema.clone();
        self.remove_version(key);
        for reference in &schema.definition.references {
            self.by_reference.insert((reference.target(context), key.clone()));
        }
        self.by_guid.insert((schema.guid, context_id.clone()));
        self.by_id.insert((context_id, key.clone()));
        self.versions.insert(
            key.clone(),
            Arc::new(StoredVersion { key: key.clone(), id, schema, deleted, timestamp }),
        );
        self.raise_highest_id(context, id);
        assert_eq!(self.by_id.len(), self.versions.len(), "a version is missing from the index by ID");
    }

    fn remove_version(&mut self, key: &SubjectVersion) {
        let Some(version) = self.versions.get(key).cloned() else { return };
        self.versions.remove(key);
        for reference in &version.schema.definition.references {
            self.by_reference.remove(&(reference.target(version.context()), key.clone()));
        }
        let id = version.context_id();
        self.by_id.remove(&(id.clone(), key.clone())).expect("each version is in the index by ID");
        let claims = self.claims.get_mut(&id).expect("each version claims its ID");
        let claim = claims.iter_mut().find(|claim| claim.schema == version.schema);
        claim.expect("each version's schema has a claim").versions -= 1;
        claims.retain(|claim| claim.versions > 0);
        if claims.iter().all(|claim| claim.schema.guid != version.schema.guid) {
            self.by_guid
                .remove(&(version.schema.guid, id.clone()))
                .expect("each claim is in the index by GUID");
        }
        if claims.is_empty() {
            self.claims.remove(&id);
        }
    }

    fn soft_delete(&mut self, subject: &Subject, value: &DeleteSubjectValue) {
        let covered =
            |it: &&StoredVersion| !it.deleted && value.version.is_none_or(|last| it.key.version <= last);
        let deleted: Vec<StoredVersion> = (self.versions_of(subject).filter(covered))
            .map(|it| StoredVersion { key: it.key.clone(), schema: it.schema.clone(), deleted: true, ..*it })
            .collect();
        self.versions.extend(deleted.into_iter().map(|it| (it.key.clone(), Arc::new(it))));
    }

    /// Forgets soft-deleted versions. Their records stay in the log until they get tombstones.
    fn clear(&mut self, scope: &Subject) {
        let cleared: Vec<_> =
            self.versions_in(scope).filter(|it| it.deleted).map(|it| it.key.clone()).collect();
        for version in cleared {
            self.remove_version(&version);
            let key = Key::Schema(version);
            let bytes = key.encode();
            self.foreign_keys.insert((key, bytes));
        }
    }

    fn pin(&mut self, id: &ContextId, pin: Pin) {
        // A broker that fell behind may have missed the tombstones, which compaction removes. A pin stays.
        if pin.retired {
            let stale: Vec<_> = self.versions_with(id).map(|version| version.key.clone()).collect();
            stale.iter().for_each(|key| self.remove_version(key));
            assert!(self.schema(id).is_none(), "a retired ID still resolves");
        }
        self.pins.insert(id.clone(), pin);
    }

    /// Ensures that no new schema of `context` gets an ID up to `id`.
    pub fn raise_highest_id(&mut self, context: &Context, id: SchemaId) {
        if self.highest_id(context) < Some(id) {
            self.highest_ids.insert(context.clone(), id);
        }
    }
}
