//! Registers a schema with an explicit ID, in IMPORT mode.
//!
//! The schema is stored as submitted, because its GUID depends on the text. It must parse, but is not validated or
//! checked for compatibility, inherits nothing, and may refer to soft-deleted versions.

use std::sync::Arc;

use super::batch::Batch;
use crate::candidate::Candidate;
use crate::definition::StoredSchema;
use crate::error::{RegistryError, RegistryErrorCode, Result};
use crate::ids::{ContextId, Guid, SchemaId, SubjectVersion};
use crate::request::{Submission, VersionSelector};

pub fn import(
    batch: &mut Batch,
    candidate: &Candidate,
    id: SchemaId,
    submission: &Submission,
) -> Result<SubjectVersion> {
    let (image, subject) = (batch.before, &candidate.subject);
    let schema = schema_for(candidate, &subject.context.id(id), submission.body.guid)?;
    let key = match submission.explicit_version() {
        Some(VersionSelector::Number(number)) => subject.version(number),
        _ => match image.versions_under(subject, id).find(|it| !it.deleted && it.schema == schema) {
            Some(version) => version.key.clone(),
            None => image.next_version(subject)?,
        },
    };
    match image.version(&key) {
        Some(existing) if existing.id != id => {
            let message = format!("cannot import {key} with ID {id}: it exists with ID {}", existing.id);
            return Err(RegistryErrorCode::IdMismatch.error(message));
        }
        Some(existing) if existing.schema != schema => {
            return Err(RegistryError::not_permitted(format_args!(
                "cannot import {key}: it has a different schema"
            )));
        }
        Some(existing) if !existing.deleted => {}
        // Kastle's own import adds a soft-deleted version in one write, so that it is never the latest.
        _ => batch.put_version(&key, id, &schema, submission.body.deleted == Some(true)),
    }
    Ok(key)
}

/// Returns the schema to store under an ID, unless the ID or the GUID has or had another meaning.
fn schema_for(candidate: &Candidate, id: &ContextId, guid: Option<Guid>) -> Result<Arc<StoredSchema>> {
    let (image, submitted) = (candidate.image, &candidate.submitted);
    let taken = |reason: &str| {
        RegistryError::not_permitted(format_args!("cannot import a schema with {id}: {reason}"))
    };
    if let Some(holder) = image.versions_with(id).find(|it| image.owns_id(it)) {
        let stored = &holder.schema.definition;
        let is_same = stored == submitted
            || (&stored.metadata, &stored.rule_set) == (&submitted.metadata, &submitted.rule_set)
                && candidate.first_with_same_schema(&[holder]).is_some();
        return if is_same {
            Ok(holder.schema.clone())
        } else {
            Err(taken("a different schema has this ID"))
        };
    }
    let schema = StoredSchema::new(submitted.clone(), guid);
    if image.pins.get(id).is_some_and(|pin| pin.fingerprint != image.fingerprint(&id.context, submitted)) {
        return Err(taken(
            "a different schema had this ID until it was permanently deleted, and records may still use it",
        ));
    }
    // The source's GUID may be ambiguous there too, between its own contexts. One that the first context has wins.
    let holder = image.ids_of(schema.guid).next().map(|it| &it.context);
    let is_hidden = schema.guid == submitted.guid() && holder.is_some_and(|it| *it <= id.context);
    if !is_hidden && image.has_other_meaning(schema.guid, &id.context, submitted) {
        return Err(RegistryError::not_permitted(format_args!(
            "cannot import GUID {}: a different schema has or had it",
            schema.guid
        )));
    }
    Ok(Arc::new(schema))
}
