//! Changes the configs and modes of subjects and contexts.

use super::batch::Batch;
use super::delete::remove_versions;
use crate::error::{RegistryError, Result};
use crate::record::{self, Key};
use crate::response::Response;
use crate::settings::{ConfigUpdate, RegistryMode};
use crate::subject::Subject;

pub fn update_config(batch: &mut Batch, scope: &Subject, update: &ConfigUpdate) -> Result<Response> {
    if !scope.is_valid() {
        return Err(RegistryError::invalid_subject());
    }
    batch.require_writable(scope)?;
    let previous = batch.before.configs.get(scope).cloned().unwrap_or_default();
    batch.put(Key::Config(scope.clone()), &record::config_value(scope, &update.apply(&previous)));
    Ok(Response::Config(update.to_json()))
}

/// Returns the config that applied until now.
pub fn delete_config(batch: &mut Batch, scope: &Subject) -> Result<Response> {
    batch.require_writable(scope)?;
    if batch.before.configs.contains_key(scope) {
        batch.delete(Key::Config(scope.clone()));
    } else if !scope.is_context() {
        return Err(RegistryError::subject_not_found(scope));
    }
    Ok(Response::Config(batch.before.effective_config(scope).to_json()))
}

pub fn set_mode(batch: &mut Batch, scope: &Subject, mode: RegistryMode, force: bool) -> Result<Response> {
    let image = batch.before;
    if !scope.is_valid() {
        return Err(RegistryError::invalid_subject());
    }
    if mode == RegistryMode::Import && !force && image.effective_mode(scope) != RegistryMode::Import {
        let versions: Vec<_> = image.versions_in(scope).collect();
        if versions.iter().any(|version| !version.deleted) {
            return Err(RegistryError::not_permitted(format_args!(
                "cannot set the mode IMPORT: {} has schemas; delete them, or set force=true",
                scope.describe()
            )));
        }
        remove_versions(batch, &versions)?;
    }
    batch.put(Key::Mode(scope.clone()), &record::mode_value(scope, mode));
    Ok(Response::Mode { mode })
}

/// Returns the mode that applied until now. `recursive` includes the subjects of a context.
pub fn delete_mode(batch: &mut Batch, scope: &Subject, recursive: bool) -> Result<Response> {
    let image = batch.before;
    if !scope.is_context() && !image.modes.contains_key(scope) {
        return Err(RegistryError::subject_not_found(scope));
    }
    for subject in image.modes.keys().filter(|&it| it == scope || recursive && scope.contains(it)) {
        batch.delete(Key::Mode(subject.clone()));
    }
    Ok(Response::Mode { mode: image.effective_mode(scope) })
}
