//! Soft and permanent deletes of versions and subjects, and deletes of contexts.

use std::collections::BTreeSet;

use super::batch::Batch;
use crate::error::{RegistryError, RegistryErrorCode, Result};
use crate::image::{Image, StoredVersion};
use crate::record::Key;
use crate::request::VersionSelector;
use crate::response::Response;
use crate::subject::{Context, Subject};

pub fn delete_version(
    batch: &mut Batch,
    subject: &Subject,
    selector: VersionSelector,
    permanent: bool,
) -> Result<Response> {
    let image = batch.before;
    let version = selector.find(image, subject, permanent || selector != VersionSelector::Latest)?;
    let key = &version.key;
    batch.require_writable(subject)?;
    match (permanent, version.deleted) {
        (false, true) => {
            let message =
                format!("{key} is already soft-deleted; set permanent=true to delete it permanently");
            return Err(RegistryErrorCode::VersionSoftDeleted.error(message));
        }
        (true, false) => {
            let message = format!("{key} must be soft-deleted before it is deleted permanently");
            return Err(RegistryErrorCode::VersionNotSoftDeleted.error(message));
        }
        (false, false) => {
            require_unreferenced(image, &[version], false)?;
            batch.put_version(key, version.id, &version.schema, true);
        }
        (true, true) => {
            remove_versions(batch, &[version])?;
            remove_settings_if_empty(batch, subject);
        }
    }
    Ok(Response::VersionNumber(key.version))
}

pub fn delete_subject(batch: &mut Batch, subject: &Subject, permanent: bool) -> Result<Response> {
    let image = batch.before;
    let highest = VersionSelector::Latest.find(image, subject, true)?;
    batch.require_writable(subject)?;
    let versions: Vec<_> = image.versions_of(subject).filter(|it| permanent || !it.deleted).collect();
    match (permanent, image.latest(subject).is_none()) {
        (false, true) => {
            let message = format!(
                "Subject '{subject}' is already soft-deleted; set permanent=true to delete it permanently"
            );
            return Err(RegistryErrorCode::SubjectSoftDeleted.error(message));
        }
        (true, false) => {
            let message =
                format!("Subject '{subject}' must be soft-deleted before it is deleted permanently");
            return Err(RegistryErrorCode::SubjectNotSoftDeleted.error(message));
        }
        // A key without a subject would be malformed. Only other registries accept an empty name.
        (false, false) if *subject == Subject::default() => return Err(RegistryError::invalid_subject()),
        (false, false) => {
            require_unreferenced(image, &versions, false)?;
            // Compaction drops the subject's previous such record, so this one must also cover the versions of that one.
            batch.put(Key::DeleteSubject(subject.clone()), &highest.key);
            assert!(batch.after.latest(subject).is_none(), "a deleted subject has a live version");
        }
        (true, true) => {
            remove_versions(batch, &versions)?;
            remove_settings_if_empty(batch, subject);
        }
    }
    Ok(Response::VersionNumbers(versions.iter().map(|it| it.key.version).collect()))
}

/// Removes a context's marker. Its highest ID stays, in case the name is used again.
pub fn delete_context(batch: &mut Batch, context: &Context) -> Result<Response> {
    batch.require_writable(&context.scope())?;
    if batch.before.versions_in(&context.scope()).next().is_some() {
        let message =
            format!("cannot delete context '{context}': it has subjects; permanently delete them first");
        return Err(RegistryErrorCode::ContextNotEmpty.error(message));
    }
    if batch.before.marked_contexts.contains(context) {
        batch.delete(Key::Context(context.clone()));
    }
    Ok(Response::NoContent)
}

/// Permanently deletes soft-deleted versions.
pub fn remove_versions(batch: &mut Batch, versions: &[&StoredVersion]) -> Result {
    require_unreferenced(batch.before, versions, true)?;
    versions.iter().for_each(|version| batch.remove_version(version));
    Ok(())
}

fn remove_settings_if_empty(batch: &mut Batch, subject: &Subject) {
    if subject.is_context() || batch.after.versions_of(subject).next().is_some() {
        return;
    }
    if batch.before.configs.contains_key(subject) {
        batch.delete(Key::Config(subject.clone()));
    }
    if batch.before.modes.contains_key(subject) {
        batch.delete(Key::Mode(subject.clone()));
    }
}

/// Fails if a version outside of `versions` refers to one of them. Soft-deleted referrers block only permanent deletes.
///
/// The message names the referrer's ID but not its subject, which the principal may not be allowed to see.
fn require_unreferenced(image: &Image, versions: &[&StoredVersion], permanent: bool) -> Result {
    let keys: BTreeSet<_> = versions.iter().map(|version| &version.key).collect();
    for &key in &keys {
        if let Some(referrer) =
            image.referrers(key).find(|it| (permanent || !it.deleted) && !keys.contains(&it.key))
        {
            let (state, id) = (if referrer.deleted { "soft-deleted " } else { "" }, referrer.context_id());
            let message = format!(
                "cannot delete {key}: the {state}schema with {id} refers to it; delete that one first"
            );
            return Err(RegistryErrorCode::StillReferenced.error(message));
        }
    }
    Ok(())
}
