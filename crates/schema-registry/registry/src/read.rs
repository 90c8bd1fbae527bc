//! Serves the requests that change nothing, from any broker's image.
//!
//! That image may lag behind the leader's. A result that depends on something being absent is therefore marked, and the
//! broker catches up and reads again before it responds. Errors are not the only such results: an ID that is missing
//! from the default context resolves in another one, to a different schema.

mod by_id;
mod by_subject;
mod lists;

use std::cell::Cell;

use schemas::SchemaType;

use crate::access::{Authorizer, Permission};
use crate::body::SchemaBody;
use crate::error::{RegistryError, RegistryErrorCode, Result};
use crate::image::Image;
use crate::request::{ReadRequest, SchemaPart, VersionSelector};
use crate::response::Response;
use crate::subject::Subject;

/// The result of a read.
#[derive(Clone, Debug, PartialEq)]
pub struct ReadOutcome {
    pub result: Result<Response>,
    /// Whether the result is valid only if the image has every write that was acknowledged before the request arrived.
    pub needs_catch_up: bool,
}

struct Reader<'a> {
    image: &'a Image,
    authorizer: Authorizer<'a>,
    needs_catch_up: Cell<bool>,
}

/// Authorizes and serves a request.
pub fn read(image: &Image, request: &ReadRequest, authorizer: Authorizer) -> ReadOutcome {
    let reader = Reader { image, authorizer, needs_catch_up: Cell::new(false) };
    let result = match request.access(image) {
        Some(access) if !authorizer(&access) => Err(RegistryError::denied(access)),
        _ => reader.serve(request),
    };
    // Any error can come from a missing record: of the schema, a reference, an alias, or a referrer that grants access.
    ReadOutcome { needs_catch_up: result.is_err() || reader.needs_catch_up.get(), result }
}

/// Whether a lookup by ID names a subject that lacks the ID, so that a context which the image has not seen may have it.
pub fn may_belong_to_new_context(image: &Image, request: &ReadRequest) -> bool {
    matches!(request, ReadRequest::SchemaById { id, hint, .. }
        if hint.context.is_default() && !hint.is_context() && !image.has_or_had(&image.resolve_alias(hint), *id))
}

impl Reader<'_> {
    fn serve(&self, request: &ReadRequest) -> Result<Response> {
        use ReadRequest as R;
        let target = |subject| self.image.resolve_alias(subject);
        Ok(match request {
            R::Root => Response::Server(serde_json::json!({})),
            R::SchemaTypes => Response::SchemaTypes(SchemaType::ALL.map(SchemaType::name)),
            R::Contexts { prefix, page } => Response::Contexts(page.of(self.contexts(prefix))),
            R::Subjects { prefix, deleted, page } => {
                Response::Subjects(page.of(self.subjects(prefix, *deleted)))
            }
            R::Schemas { prefix, deleted, latest_only, page } => {
                self.schemas(prefix, *deleted, *latest_only, *page)
            }
            R::Versions { subject, deleted, deleted_as_negative, page } => Response::VersionNumbers(
                page.of(self.versions(&target(subject), *deleted, *deleted_as_negative)?),
            ),
            R::Version { subject, version, deleted, part, format } => {
                // Clients resolve references with this request, so an alias must not change their meaning.
                let is_referenced = matches!(version, VersionSelector::Number(number)
                    if self.image.referrers(&subject.version(*number)).next().is_some());
                let subject = if is_referenced { subject.clone() } else { target(subject) };
                let body = self.version(&subject, *version, *deleted, format.as_deref())?;
                select_part(body, *part, Response::Version)
            }
            R::ReferencedBy { subject, version, deleted, page } => {
                Response::Ids(page.of(self.referenced_by(&target(subject), *version, *deleted)?))
            }
            R::LatestWithMetadata { subject, properties, deleted, format } => Response::Version(
                self.latest_with(&target(subject), properties, *deleted, format.as_deref())?,
            ),
            R::Lookup { submission, deleted, format } => {
                Response::Version(self.lookup(submission, *deleted, format.as_deref())?)
            }
            R::TestCompatibility { submission, version, verbose } => {
                self.test_compatibility(submission, *version, *verbose)?
            }
            R::SchemaById { id, hint, part, format, fetch_max_id } => select_part(
                self.schema_by_id(*id, &target(hint), format.as_deref(), *fetch_max_id)?,
                *part,
                Response::Schema,
            ),
            R::SubjectsById { id, hint, deleted, page } => {
                let mut subjects: Vec<_> = self
                    .versions_by_id(*id, &target(hint), *deleted)?
                    .into_iter()
                    .map(|it| it.subject)
                    .collect();
                subjects.dedup();
                Response::Subjects(page.of(subjects))
            }
            R::VersionsById { id, hint, deleted, page } => {
                Response::SubjectVersions(page.of(self.versions_by_id(*id, &target(hint), *deleted)?))
            }
            R::SchemaByGuid { guid, format } => {
                Response::Schema(self.schema_by_guid(*guid, format.as_deref())?)
            }
            R::IdsByGuid { guid, page } => Response::ContextIds(page.of(self.ids_by_guid(*guid)?)),
            R::Config { scope, default_to_global } => self.config(scope, *default_to_global)?,
            R::Mode { scope, default_to_global } => self.mode(scope, *default_to_global)?,
        })
    }

    fn config(&self, scope: &Subject, default_to_global: bool) -> Result<Response> {
        let effective = self.image.effective_config(scope);
        if default_to_global || is_top_level(scope) {
            return Ok(Response::Config(effective.to_json()));
        }
        let Some(mut own) = self.image.configs.get(scope).map(|config| (**config).clone()) else {
            let message = format!("Subject '{scope}' does not have subject-level compatibility configured");
            return Err(RegistryErrorCode::ConfigNotFound.error(message));
        };
        // Clients fail on a config without a level.
        own.compatibility_level = effective.compatibility_level;
        Ok(Response::Config(own.to_json()))
    }

    fn mode(&self, scope: &Subject, default_to_global: bool) -> Result<Response> {
        if !(default_to_global || is_top_level(scope) || self.image.modes.contains_key(scope)) {
            let message = format!("Subject '{scope}' does not have subject-level mode configured");
            return Err(RegistryErrorCode::ModeNotFound.error(message));
        }
        Ok(Response::Mode { mode: self.image.effective_mode(scope) })
    }

    fn may_read(&self, subject: &Subject) -> bool {
        (self.authorizer)(&Permission::ReadOrWrite.on(subject))
    }
}

fn is_top_level(scope: &Subject) -> bool {
    scope.is_context() && (scope.context.is_default() || scope.context.is_global())
}

fn select_part(body: Box<SchemaBody>, part: SchemaPart, whole: fn(Box<SchemaBody>) -> Response) -> Response {
    match part {
        SchemaPart::Body => whole(body),
        SchemaPart::Text => Response::Text(body.schema.expect("a stored schema has a text")),
    }
}
