//! Finds schemas by their ID or GUID.
//!
//! A schema is readable if one of its versions is. The response names such a version and no other.

use super::Reader;
use crate::access::Permission;
use crate::body::SchemaBody;
use crate::error::{RegistryError, Result};
use crate::ids::{ContextId, Guid, SchemaId, SubjectVersion};
use crate::image::StoredVersion;
use crate::response::version_body;
use crate::subject::Subject;

impl<'a> Reader<'a> {
    pub(super) fn schema_by_id(
        &self,
        id: SchemaId,
        hint: &Subject,
        format: Option<&str>,
        fetch_max_id: bool,
    ) -> Result<Box<SchemaBody>> {
        let version = self.version_by_id(id, hint)?;
        let mut body = version_body(self.image, version, format);
        body.max_id = self.image.highest_id(version.context()).filter(|_| fetch_max_id);
        Ok(body)
    }

    pub(super) fn versions_by_id(
        &self,
        id: SchemaId,
        hint: &Subject,
        deleted: bool,
    ) -> Result<Vec<SubjectVersion>> {
        let versions = self.image.versions_with(&self.version_by_id(id, hint)?.context_id());
        Ok(versions
            .filter(|it| (deleted || !it.deleted) && self.may_read(&it.key.subject))
            .map(|it| it.key.clone())
            .collect())
    }

    pub(super) fn schema_by_guid(&self, guid: Guid, format: Option<&str>) -> Result<Box<SchemaBody>> {
        let versions = self.image.ids_of(guid).flat_map(|id| self.image.versions_with(id));
        let mut body = version_body(self.image, self.first_readable(versions, guid)?, format);
        // Python's client would cache the ID for the default context, which may not be this one.
        body.id = None;
        Ok(body)
    }

    pub(super) fn ids_by_guid(&self, guid: Guid) -> Result<Vec<ContextId>> {
        self.schema_by_guid(guid, None)?;
        let is_readable = |id: &&ContextId| self.first_readable(self.image.versions_with(id), guid).is_ok();
        Ok(self.image.ids_of(guid).filter(is_readable).cloned().collect())
    }

    fn version_by_id(&self, id: SchemaId, hint: &Subject) -> Result<&'a StoredVersion> {
        let found = self.locate(id, hint).ok_or_else(|| RegistryError::schema_not_found(id))?;
        let hinted = self.image.versions_under(&hint.within(&found.context), id);
        self.first_readable(hinted.chain(self.image.versions_with(&found)), id)
    }

    /// Selects the context of an ID: the hint's own, one where the hinted subject has the ID, or else the first that
    /// has the ID. A deleted or lost ID counts, so that it does not turn into the schema of another context.
    fn locate(&self, id: SchemaId, hint: &Subject) -> Option<ContextId> {
        let image = self.image;
        let own = hint.context.id(id);
        if !hint.context.is_default()
            || image.has_or_had(hint, id)
            || hint.is_context() && image.schema(&own).is_some()
        {
            return Some(own);
        }
        let others = || image.used_contexts().filter(|context| !context.is_default());
        if others().next().is_some() {
            self.needs_catch_up.set(true);
        }
        let hinted = others().find(|context| image.leads_to(&hint.within(context), id));
        hinted
            .or_else(|| image.used_contexts().find(|it| image.highest_id(it) >= Some(id)))
            .map(|it| it.id(id))
    }

    fn first_readable(
        &self,
        versions: impl Iterator<Item = &'a StoredVersion>,
        id: impl std::fmt::Display,
    ) -> Result<&'a StoredVersion> {
        let mut denied = None;
        for version in versions {
            // In a conflict, other versions have the ID but not its schema.
            if !self.image.owns_id(version) {
                continue;
            }
            if self.image.is_readable(&version.key, self.authorizer) {
                return Ok(version);
            }
            denied.get_or_insert(&version.key.subject);
        }
        let subject = denied.ok_or_else(|| RegistryError::schema_not_found(&id))?;
        let message = format!(
            "authorization failed: the principal lacks Read or Write on each topic that uses schema {id}"
        );
        Err(RegistryError { message, ..RegistryError::denied(Permission::ReadOrWrite.on(subject)) })
    }
}
