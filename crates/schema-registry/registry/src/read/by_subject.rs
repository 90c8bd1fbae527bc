//! Finds the versions of a subject, and tests a schema's compatibility with them.

use std::collections::BTreeSet;

use super::Reader;
use crate::access::Permission;
use crate::body::SchemaBody;
use crate::candidate::Candidate;
use crate::compatibility::PassedChecks;
use crate::error::{RegistryError, RegistryErrorCode, Result};
use crate::ids::{SchemaId, Version};
use crate::image::StoredVersion;
use crate::request::{Deleted, Submission, VersionSelector};
use crate::response::{Response, version_body};
use crate::subject::Subject;

impl<'a> Reader<'a> {
    pub(super) fn versions(
        &self,
        subject: &Subject,
        deleted: Deleted,
        as_negative: bool,
    ) -> Result<Vec<Version>> {
        let deleted = if as_negative && deleted == Deleted::Exclude { Deleted::Include } else { deleted };
        VersionSelector::Latest.find(self.image, subject, deleted != Deleted::Exclude)?;
        let number = |it: &StoredVersion| {
            Version(it.key.version.0.saturating_mul(if as_negative && it.deleted { -1 } else { 1 }))
        };
        Ok(self.image.versions_of(subject).filter(|it| deleted.selects(it.deleted)).map(number).collect())
    }

    pub(super) fn version(
        &self,
        subject: &Subject,
        selector: VersionSelector,
        deleted: bool,
        format: Option<&str>,
    ) -> Result<Box<SchemaBody>> {
        let version =
            self.find_in_contexts(subject, |subject| selector.find(self.image, subject, deleted))?;
        Ok(version_body(self.image, version, format))
    }

    pub(super) fn referenced_by(
        &self,
        subject: &Subject,
        selector: VersionSelector,
        deleted: bool,
    ) -> Result<BTreeSet<SchemaId>> {
        let target = selector.find(self.image, subject, selector != VersionSelector::Latest)?;
        let referrers = self
            .image
            .referrers(&target.key)
            .filter(|it| (deleted || !it.deleted) && self.may_read(&it.key.subject));
        Ok(referrers.map(|referrer| referrer.id).collect())
    }

    pub(super) fn latest_with(
        &self,
        subject: &Subject,
        properties: &[(String, String)],
        deleted: bool,
        format: Option<&str>,
    ) -> Result<Box<SchemaBody>> {
        VersionSelector::Latest.find(self.image, subject, deleted)?;
        let found = self.image.versions_of(subject).filter(|it| deleted || !it.deleted).rfind(|version| {
            properties.iter().all(|(name, value)| version.schema.definition.property(name) == Some(value))
        });
        let found = found.ok_or_else(|| {
            RegistryError::schema_not_found(format_args!("with these properties in subject '{subject}'"))
        })?;
        Ok(version_body(self.image, found, format))
    }

    pub(super) fn lookup(
        &self,
        submission: &Submission,
        deleted: bool,
        format: Option<&str>,
    ) -> Result<Box<SchemaBody>> {
        let version = self.find_in_contexts(&self.image.resolve_alias(&submission.subject), |subject| {
            VersionSelector::Latest.find(self.image, subject, deleted)?;
            let candidate = Candidate::new(self.image, subject.clone(), submission, self.authorizer)?;
            let find = |deleted: bool| {
                let contracts = [&candidate.submitted, &candidate.effective];
                contracts.into_iter().find_map(|contract| {
                    candidate.find(contract, |it| it.deleted == deleted && self.image.owns_id(it))
                })
            };
            let found = find(false).or_else(|| deleted.then(|| find(true))?);
            found.ok_or_else(|| {
                RegistryErrorCode::SchemaNotFound
                    .error(format_args!("Schema not found in subject '{subject}'"))
            })
        })?;
        Ok(version_body(self.image, version, format))
    }

    pub(super) fn test_compatibility(
        &self,
        submission: &Submission,
        selector: Option<VersionSelector>,
        verbose: bool,
    ) -> Result<Response> {
        // The verdict depends on the absence of later versions and configs.
        self.needs_catch_up.set(true);
        let subject = self.image.resolve_alias(&submission.subject);
        let selected = match selector {
            Some(VersionSelector::Latest) => Some(self.image.latest(&subject).into_iter().collect()),
            Some(number) => Some(vec![number.find(self.image, &subject, false)?]),
            None => None,
        };
        let result = Candidate::new(self.image, subject, submission, self.authorizer).and_then(|candidate| {
            candidate.validate()?;
            let versions = selected.unwrap_or_else(|| candidate.versions_to_check());
            candidate.incompatibilities(&versions, &mut PassedChecks::default())
        });
        let messages = match result {
            Err(error) if verbose && error.code == RegistryErrorCode::InvalidSchema => vec![error.message],
            result => result?,
        };
        Ok(Response::Compatibility {
            is_compatible: messages.is_empty(),
            messages: verbose.then_some(messages),
        })
    }

    /// Finds a readable version in a subject. If an unqualified subject has none, tries its name in the other contexts,
    /// because clients request references without the context of their referrer.
    fn find_in_contexts(
        &self,
        subject: &Subject,
        find: impl Fn(&Subject) -> Result<&'a StoredVersion>,
    ) -> Result<&'a StoredVersion> {
        let is_readable = |version: &&StoredVersion| self.image.is_readable(&version.key, self.authorizer);
        let denied = || RegistryError::denied(Permission::ReadOrWrite.on(subject));
        let error = match find(subject) {
            Ok(version) => return Some(version).filter(is_readable).ok_or_else(denied),
            Err(error) => error,
        };
        self.needs_catch_up.set(true);
        let others = self.image.used_contexts().filter(|it| subject.context.is_default() && !it.is_default());
        let found = others.filter_map(|context| find(&subject.within(context)).ok()).find(is_readable);
        found.ok_or_else(|| if self.may_read(subject) { error } else { denied() })
    }
}
