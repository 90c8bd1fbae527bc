//! Registers a schema: returns the version that has it, or checks it and adds a version.

use std::sync::Arc;

use md5::{Digest, Md5};

use super::batch::Batch;
use super::import::import;
use crate::access::Authorizer;
use crate::body::SchemaBody;
use crate::candidate::Candidate;
use crate::compatibility::PassedChecks;
use crate::definition::{SchemaDefinition, StoredSchema};
use crate::error::{RegistryError, RegistryErrorCode, Result};
use crate::ids::{Guid, SchemaId, SubjectVersion};
use crate::image::{Image, StoredVersion};
use crate::metadata::VERSION_PROPERTY;
use crate::request::{Submission, VersionSelector};
use crate::response::{Response, version_body};
use crate::settings::RegistryMode;
use crate::subject::{Context, Subject};

pub fn register(
    batch: &mut Batch,
    submission: &Submission,
    format: Option<&str>,
    authorizer: Authorizer,
    passed: &mut PassedChecks,
) -> Result<Response> {
    let image = batch.before;
    let is_import = image.effective_mode(&submission.subject) == RegistryMode::Import;
    // An import copies the subject that it names, even if the subject's alias was copied first.
    let imported_id = submission.explicit_id().filter(|_| is_import);
    let subject = if imported_id.is_some() {
        submission.subject.clone()
    } else {
        image.resolve_alias(&submission.subject)
    };
    if !subject.is_valid() || subject.is_context() || subject.context.is_global() {
        return Err(RegistryError::invalid_subject());
    }
    let candidate = Candidate::new(image, subject, submission, authorizer)?;
    let key = match imported_id {
        Some(id) => import(batch, &candidate, id, submission)?,
        None => match find_registered(&candidate, submission) {
            Some(version) => version.key.clone(),
            None => add_version(batch, &candidate, submission, passed)?,
        },
    };
    let version = batch.after.version(&key).expect("the registered version exists");
    assert!(!version.deleted || imported_id.is_some(), "a registration returned a deleted version");
    assert!(batch.after.owns_id(version), "a registration returned the ID of another schema");
    Ok(Response::Registered(version_body(&batch.after, version, format)))
}

/// Finds a live version in any mode, because producers register their schemas at each start.
fn find_registered<'a>(candidate: &Candidate<'a>, submission: &Submission) -> Option<&'a StoredVersion> {
    let is_eligible = |it: &StoredVersion| {
        !it.deleted && submission.explicit_id().is_none_or(|id| id == it.id) && candidate.image.owns_id(it)
    };
    let as_submitted = (!candidate.config.has_defaults_or_overrides()).then_some(&candidate.submitted);
    as_submitted
        .into_iter()
        .chain([&candidate.effective])
        .find_map(|contract| candidate.find(contract, is_eligible))
}

fn add_version(
    batch: &mut Batch,
    candidate: &Candidate,
    submission: &Submission,
    passed: &mut PassedChecks,
) -> Result<SubjectVersion> {
    let (image, subject) = (batch.before, &candidate.subject);
    batch.require_writable(subject)?;
    if image.effective_mode(subject) == RegistryMode::Import {
        return Err(RegistryError::not_permitted(format_args!(
            "Subject '{subject}' is in IMPORT mode, which requires an explicit ID"
        )));
    }
    if submission.explicit_id().is_some() {
        return Err(RegistryError::not_permitted(format_args!(
            "Subject '{subject}' is not in IMPORT mode, which an explicit ID requires"
        )));
    }
    let key = image.next_version(subject)?;
    if matches!(submission.explicit_version(), Some(VersionSelector::Number(number)) if number != key.version)
    {
        return Err(RegistryError::invalid_schema(format_args!(
            "the next version of subject '{subject}' is {}",
            key.version
        )));
    }
    candidate.validate()?;
    let messages = candidate.incompatibilities(&candidate.versions_to_check(), passed)?;
    if !messages.is_empty() {
        return Err(RegistryErrorCode::Incompatible.error(format_args!(
            "Schema being registered is incompatible with an earlier schema for subject \"{subject}\" at level {}. {}",
            candidate.level().name(),
            messages.join(". ")
        )));
    }
    let mut definition = candidate.effective.clone();
    if submission.explicit_version().is_some() || definition.property(VERSION_PROPERTY).is_some() {
        let properties = &mut definition.metadata.get_or_insert_default().properties;
        properties.insert(VERSION_PROPERTY.to_owned(), key.version.to_string());
    }
    let guid = unambiguous_guid(image, &subject.context, &definition);
    let identical =
        find_identical(candidate, &definition, guid).filter(|(id, _)| !shadows(image, subject, *id));
    let (id, schema) = match identical {
        Some(found) => found,
        None => (new_id(image, subject)?, Arc::new(StoredSchema::new(definition, Some(guid)))),
    };
    batch.put_version(&key, id, &schema, false);
    for replaced in image.versions_under(subject, id).filter(|it| it.deleted && it.schema == schema) {
        if image.referrers(&replaced.key).next().is_none() {
            batch.remove_version(replaced);
        }
    }
    Ok(key)
}

fn new_id(image: &Image, subject: &Subject) -> Result<SchemaId> {
    let mut free = (image.next_id(&subject.context)?.0..=i32::MAX).map(SchemaId);
    let exhausted =
        || RegistryError::not_permitted(format_args!("context '{}' has no ID left", subject.context));
    free.find(|id| !shadows(image, subject, *id)).ok_or_else(exhausted)
}

/// Whether a lookup of `id` with the subject's unqualified name leads to another context now, and would lead here instead.
fn shadows(image: &Image, subject: &Subject, id: SchemaId) -> bool {
    let has_id = |context: &Context| {
        let namesake = Subject { context: context.clone(), ..subject.clone() };
        image.leads_to(&namesake, id)
    };
    image.used_contexts().find(|context| has_id(context)).is_some_and(|first| *first > subject.context)
}

/// Returns Confluent's GUID, unless that may stand for another schema. It omits the format and the referenced texts.
fn unambiguous_guid(image: &Image, context: &Context, definition: &SchemaDefinition) -> Guid {
    let guid = definition.guid();
    // After a loss, a referenced version may have had another schema, and that a referrer with this GUID.
    let targets = definition.references.iter().filter_map(|it| image.referenced(context, it).ok());
    let may_be_reused =
        targets.map(StoredVersion::context_id).max().is_some_and(|id| image.has_gap_below(&id));
    if !may_be_reused && !image.has_other_meaning(guid, context, definition) {
        return guid;
    }
    let identity = (context, SchemaBody::new(definition), image.fingerprint(context, definition));
    Guid(Md5::digest(serde_json::to_vec(&identity).expect("all keys are strings")).into())
}

/// Finds the schema among the subject's soft-deleted versions, or by its GUID in the whole context.
///
/// Other subjects are not reprinted, which would parse the whole context. A text from another printer is still found if
/// the client submits it unchanged. Otherwise the schema gets a second ID, which is harmless.
fn find_identical(
    candidate: &Candidate,
    definition: &SchemaDefinition,
    guid: Guid,
) -> Option<(SchemaId, Arc<StoredSchema>)> {
    let (image, subject) = (candidate.image, &candidate.subject);
    let has_same_contract =
        |it: &SchemaDefinition| it.metadata == definition.metadata && it.rule_set == definition.rule_set;
    let deleted: Vec<_> = (image.versions_of(subject).rev())
        .filter(|it| it.deleted && has_same_contract(&it.schema.definition) && image.owns_id(it))
        .collect();
    if let Some(version) = candidate.first_with_same_schema(&deleted) {
        return Some((version.id, version.schema.clone()));
    }
    let is_only_reprinted = candidate.schema.canonical_text() == definition.text;
    let unchanged = is_only_reprinted
        .then(|| SchemaDefinition { text: candidate.submitted.text.clone(), ..definition.clone() });
    [definition].into_iter().chain(&unchanged).find_map(|definition| {
        let ids = image
            .ids_of(definition.guid())
            .chain(image.ids_of(guid))
            .filter(|id| id.context == subject.context);
        ids.filter_map(|id| Some((id.id, image.schema(id)?.clone())))
            .find(|(_, schema)| schema.definition == *definition)
    })
}
