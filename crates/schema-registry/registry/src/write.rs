//! Decides writes: from an image and a request to the records of one batch and a response. Changes nothing.
//!
//! The leader must append the batch directly after the last record that the image has, and respond after the commit.

mod batch;
mod delete;
mod import;
mod register;
mod settings;

use model::Timestamp;

use self::batch::Batch;
use crate::access::Authorizer;
use crate::compatibility::PassedChecks;
use crate::error::{RegistryError, Result};
use crate::ids::ContextId;
use crate::image::Image;
use crate::record::{Key, RegistryRecord};
use crate::request::WriteRequest;
use crate::response::Response;

/// An accepted write.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    /// The records of one batch. They are empty if nothing changes, as for a schema that is already registered.
    pub records: Vec<RegistryRecord>,
    pub response: Response,
    /// The highest ID of each context in which the records raise it.
    pub highest_ids: Vec<ContextId>,
}

/// Authorizes and decides a request. `now` must be the timestamp of the batch.
pub fn decide(
    image: &Image,
    request: &WriteRequest,
    authorizer: Authorizer,
    now: Timestamp,
    passed: &mut PassedChecks,
) -> Result<Decision> {
    let access = request.access(image);
    if !authorizer(&access) {
        return Err(RegistryError::denied(access));
    }
    let mut batch = Batch::new(image, now);
    let response = match request {
        WriteRequest::Register { submission, format } => {
            register::register(&mut batch, submission, format.as_deref(), authorizer, passed)?
        }
        WriteRequest::DeleteSubject { subject, permanent } => {
            delete::delete_subject(&mut batch, &image.resolve_alias(subject), *permanent)?
        }
        WriteRequest::DeleteVersion { subject, version, permanent } => {
            delete::delete_version(&mut batch, &image.resolve_alias(subject), *version, *permanent)?
        }
        WriteRequest::UpdateConfig { scope, update } => settings::update_config(&mut batch, scope, update)?,
        WriteRequest::DeleteConfig { scope } => settings::delete_config(&mut batch, scope)?,
        WriteRequest::SetMode { scope, mode, force } => settings::set_mode(&mut batch, scope, *mode, *force)?,
        WriteRequest::DeleteMode { scope, recursive } => {
            settings::delete_mode(&mut batch, scope, *recursive)?
        }
        WriteRequest::DeleteContext { context } => delete::delete_context(&mut batch, context)?,
    };
    let highest_ids =
        batch.after.highest_ids().filter(|it| image.highest_id(&it.context) < Some(it.id)).collect();
    Ok(Decision { records: batch.finish()?, response, highest_ids })
}

/// Returns the records that protect another registry's IDs from compaction: each context's highest ID, the winner of each
/// conflict, and tombstones for versions that are only forgotten.
///
/// A leader appends them, in any number of batches, once it may write. They are empty for a log that only Kastle wrote.
pub fn takeover_records(image: &Image) -> Vec<RegistryRecord> {
    let mut batch = Batch::new(image, Timestamp::default());
    image.contexts_with_unrecorded_ids().for_each(|context| batch.record_highest_id(context));
    image.conflicts().for_each(|id| batch.pin(id, false));
    for (key, bytes) in &image.foreign_keys {
        if matches!(key, Key::Schema(version) if image.version(version).is_none()) {
            batch.append(RegistryRecord { key: bytes.clone(), value: None });
        }
    }
    batch.finish().expect("no version changes")
}
