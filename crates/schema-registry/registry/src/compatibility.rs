//! Selects the versions and directions that a compatibility level checks, and explains the failures.

use std::collections::BTreeSet;

use schemas::{Budget, CheckTooComplex, Policy, Schema};

use crate::candidate::Candidate;
use crate::error::{RegistryErrorCode, Result};
use crate::image::StoredVersion;
use crate::record::Fingerprint;
use crate::settings::CompatibilityLevel as Level;

/// The total size of the versions, with their references, that one check parses. That takes a few seconds.
const PARSED_BYTES_MAX: usize = 128 << 20;

/// The comparisons that passed for one request.
///
/// The leader decides a registration on a snapshot while other writes proceed. If the image has changed by then, it
/// decides again with the same `PassedChecks`, which compares only the versions that are new.
#[derive(Debug, Default)]
pub struct PassedChecks(BTreeSet<(Fingerprint, Fingerprint, Direction, bool)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Direction {
    NewReadsOld,
    OldReadsNew,
}

impl<'a> Candidate<'a> {
    pub fn level(&self) -> Level {
        self.config.compatibility_level.expect("an effective config has a level")
    }

    /// Returns the live versions that the level checks, newest first.
    pub fn versions_to_check(&self) -> Vec<&'a StoredVersion> {
        let is_transitive = matches!(
            self.level(),
            Level::BackwardTransitive | Level::ForwardTransitive | Level::FullTransitive
        );
        let group = self.config.compatibility_group.as_deref();
        (self.image.versions_of(&self.subject).rev())
            .filter(|version| !version.deleted)
            .filter(|it| {
                group.is_none_or(|name| it.schema.definition.property(name) == self.effective.property(name))
            })
            .take(if is_transitive { usize::MAX } else { 1 })
            .collect()
    }

    /// Returns the incompatibilities with the first of `versions` that has any.
    pub fn incompatibilities(
        &self,
        versions: &[&StoredVersion],
        passed: &mut PassedChecks,
    ) -> Result<Vec<String>> {
        let directions: &[Direction] = match self.level() {
            Level::None => &[],
            Level::Backward | Level::BackwardTransitive => &[Direction::NewReadsOld],
            Level::Forward | Level::ForwardTransitive => &[Direction::OldReadsNew],
            Level::Full | Level::FullTransitive => &[Direction::NewReadsOld, Direction::OldReadsNew],
        };
        let is_lenient = self.config.compatibility_policy.as_deref() == Some("LENIENT");
        let policy = if is_lenient { Policy::Lenient } else { Policy::Strict };
        let context = &self.subject.context;
        let own = self.image.fingerprint(context, &self.submitted);
        let (mut budget, mut parsed_bytes) = (Budget::default(), 0);
        for version in versions {
            let old = self.image.fingerprint(context, &version.schema.definition);
            let checks =
                directions.iter().map(|&direction| (own.clone(), old.clone(), direction, is_lenient));
            let checks: Vec<_> = checks.filter(|check| !passed.0.contains(check)).collect();
            if checks.is_empty() {
                continue;
            }
            let number = version.key.version;
            let old = match self.parse_counting(version, &mut parsed_bytes) {
                _ if parsed_bytes > PARSED_BYTES_MAX => {
                    return Err(RegistryErrorCode::TooLarge.error(CheckTooComplex));
                }
                Ok(old) => old,
                Err(error) => {
                    return Ok(vec![format!(
                        "cannot parse version {number}; delete it, or use the level NONE: {error}"
                    )]);
                }
            };
            let mut messages = Vec::new();
            for check in checks {
                let (reader, writer, roles) = match check.2 {
                    Direction::NewReadsOld => (
                        &self.schema,
                        &old,
                        format!("The new schema (reader) cannot read version {number} (writer)"),
                    ),
                    Direction::OldReadsNew => (
                        &old,
                        &self.schema,
                        format!("Version {number} (reader) cannot read the new schema (writer)"),
                    ),
                };
                let found = reader.incompatibilities_with(writer, policy, &mut budget);
                let found = found.map_err(|error| RegistryErrorCode::TooLarge.error(error))?;
                if found.is_empty() {
                    passed.0.insert(check);
                }
                messages.extend(found.iter().map(|reason| format!("{roles}: {reason}")));
            }
            if !messages.is_empty() {
                return Ok(messages);
            }
        }
        Ok(Vec::new())
    }

    fn parse_counting(&self, version: &StoredVersion, bytes: &mut usize) -> Result<Schema> {
        let definition = &version.schema.definition;
        let references = self.image.resolve_references(version.context(), definition)?;
        *bytes += definition.text.len() + references.iter().map(|it| it.text.len()).sum::<usize>();
        Ok(Schema::parse(definition.schema_type, &definition.text, &references)?)
    }
}
