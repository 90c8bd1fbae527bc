//! Parses a submitted schema, and finds the stored versions that equal it.
//!
//! Stored texts may come from another registry's printer. Versions of the subject are therefore compared first by their
//! text, and only then by their text as Kastle prints it, which is computed once for each schema.

use schemas::limits::REFERENCES_MAX;
use schemas::{InvalidSchema, Schema, SchemaType};

use crate::access::{Authorizer, Permission};
use crate::body::SchemaBody;
use crate::definition::SchemaDefinition;
use crate::error::{RegistryError, Result};
use crate::ids::Version;
use crate::image::{Image, StoredVersion};
use crate::metadata::{Metadata, VERSION_PROPERTY};
use crate::references::text_digest;
use crate::request::{Submission, VersionSelector};
use crate::settings::RegistryConfig;
use crate::subject::Subject;

/// A submitted schema, parsed in the subject that its alias leads to.
pub struct Candidate<'a> {
    pub image: &'a Image,
    pub subject: Subject,
    pub config: RegistryConfig,
    pub schema: Schema,
    /// The schema as it was submitted, with each reference's version resolved.
    pub submitted: SchemaDefinition,
    /// The schema as a registration stores it: reprinted, with inherited and configured metadata and rules.
    pub effective: SchemaDefinition,
    normalize: bool,
    /// The only version that can match.
    selector: Option<VersionSelector>,
}

impl<'a> Candidate<'a> {
    pub fn new(
        image: &'a Image,
        subject: Subject,
        submission: &Submission,
        authorizer: Authorizer,
    ) -> Result<Self> {
        let config = image.effective_config(&subject);
        let latest = image.latest(&subject).map(|version| &version.schema.definition);
        let mut submitted = submitted_definition(&submission.body, latest)?;
        if submitted.references.len() > REFERENCES_MAX {
            return Err(InvalidSchema::TooLarge { limit: REFERENCES_MAX, unit: "references" }.into());
        }
        for reference in &mut submitted.references {
            // A referrer makes its references readable, so its author must be able to read them.
            let target = image.referenced(&subject.context, reference).map(|target| target.key.clone());
            let key = target.clone().unwrap_or_else(|_| reference.target(&subject.context));
            if !image.is_readable(&key, authorizer) {
                return Err(RegistryError::denied(Permission::ReadOrWrite.on(&key.subject)));
            }
            reference.version = target?.version;
        }
        let schema = image.parse(&subject.context, &submitted)?;
        let normalize = submission.normalize || config.normalize == Some(true);
        let mut effective = with_contract(submitted.clone(), latest, &config);
        effective.text =
            if normalize { schema.normalized_text() } else { schema.canonical_text().to_owned() };
        if normalize {
            effective.references.sort();
            effective.references.dedup();
        }
        let numbered =
            submitted.property(VERSION_PROPERTY).and_then(|it| it.parse().ok()).filter(|&it| it > 0);
        let selector =
            submission.explicit_version().or(numbered.map(|it| VersionSelector::Number(Version(it))));
        Ok(Self { image, subject, config, schema, submitted, effective, normalize, selector })
    }

    /// Applies the rules that only new schemas must follow.
    pub fn validate(&self) -> Result {
        for reference in &self.effective.references {
            let target = self.image.referenced(&self.subject.context, reference)?;
            if target.deleted {
                let reason = format!("reference '{}' needs {}, which is deleted", reference.name, target.key);
                return Err(RegistryError::invalid_schema(reason));
            }
            let alias = self.image.resolve_alias(&target.key.subject);
            if alias != target.key.subject {
                let reason =
                    format!("reference '{}' names an alias; refer to subject '{alias}'", reference.name);
                return Err(RegistryError::invalid_schema(reason));
            }
        }
        if self.config.validate_new_schemas != Some(false) {
            self.schema.validate()?;
        }
        self.effective.rule_set.as_ref().map_or(Ok(()), |rules| rules.validate())
    }

    /// Returns the newest eligible version with this schema, and with the metadata and rules of `contract`.
    pub fn find(
        &self,
        contract: &SchemaDefinition,
        is_eligible: impl Fn(&StoredVersion) -> bool,
    ) -> Option<&'a StoredVersion> {
        let only = match self.selector {
            Some(VersionSelector::Number(number)) => Some(number),
            Some(VersionSelector::Latest) => Some(self.image.latest(&self.subject)?.key.version),
            None => None,
        };
        let versions: Vec<_> = (self.image.versions_of(&self.subject).rev())
            .filter(|it| only.is_none_or(|only| only == it.key.version) && is_eligible(it))
            .filter(|it| has_same_contract(&it.schema.definition, contract))
            .collect();
        self.first_with_same_schema(&versions).or_else(|| self.first_inlined(&versions))
    }

    /// Returns the first version with this format, text and references.
    pub fn first_with_same_schema(&self, versions: &[&'a StoredVersion]) -> Option<&'a StoredVersion> {
        let comparable = versions.iter().copied().filter(|version| {
            let SchemaDefinition { schema_type, references, .. } = &version.schema.definition;
            let (stored, own) = (references, &self.effective.references);
            let has_same_references = stored == own
                || self.normalize
                    && stored.iter().all(|it| own.binary_search(it).is_ok())
                    && own.iter().all(|it| stored.contains(it));
            *schema_type == self.effective.schema_type && has_same_references
        });
        let texts = [&self.effective.text, &self.submitted.text];
        comparable.clone().find(|it| texts.contains(&&it.schema.definition.text)).or_else(|| {
            let digest = text_digest(&self.effective.text);
            comparable.clone().find(|version| {
                let reprint = self.image.reprint(version);
                reprint.is_some_and(|it| digest == if self.normalize { it.normalized } else { it.canonical })
            })
        })
    }

    /// Returns the first Avro version that has references, and equals this schema once they are inlined. Serializers
    /// that derive the schema from a class send that form.
    fn first_inlined(&self, versions: &[&'a StoredVersion]) -> Option<&'a StoredVersion> {
        if self.schema.schema_type() != SchemaType::Avro || !self.effective.references.is_empty() {
            return None;
        }
        let digest = Some(text_digest(self.schema.canonical_text()));
        let mut referrers = versions.iter().copied().filter(|it| !it.schema.definition.references.is_empty());
        referrers.find(|version| self.image.reprint(version).is_some_and(|it| it.resolved == digest))
    }
}

/// A body with only metadata or rules applies them to the latest version's schema.
fn submitted_definition(body: &SchemaBody, latest: Option<&SchemaDefinition>) -> Result<SchemaDefinition> {
    let SchemaBody { schema, metadata, rule_set, .. } = body;
    let has_only_contract =
        schema.as_ref().is_none_or(String::is_empty) && (metadata.is_some() || rule_set.is_some());
    match latest.filter(|_| has_only_contract) {
        Some(latest) => {
            SchemaBody { metadata: metadata.clone(), rule_set: rule_set.clone(), ..SchemaBody::new(latest) }
        }
        None => body.clone(),
    }
    .into_definition()
}

/// Inherits omitted metadata and rules, and merges the config's defaults below them and its overrides above them.
fn with_contract(
    own: SchemaDefinition,
    latest: Option<&SchemaDefinition>,
    config: &RegistryConfig,
) -> SchemaDefinition {
    let metadata = own.metadata.or_else(|| latest?.metadata.clone());
    let metadata = [config.default_metadata.clone(), metadata, config.override_metadata.clone()];
    let rules = own.rule_set.or_else(|| latest?.rule_set.clone()).map(|rules| *rules);
    let rules = [config.default_rule_set.clone(), rules, config.override_rule_set.clone()];
    SchemaDefinition {
        metadata: metadata.into_iter().flatten().reduce(Metadata::merge),
        rule_set: rules
            .into_iter()
            .flatten()
            .reduce(|lower, upper| lower.merge(upper))
            .map(|it| Box::new(it.with_defaults())),
        ..own
    }
}

/// Compares metadata and rules, except for the version number that a registration adds.
fn has_same_contract(one: &SchemaDefinition, other: &SchemaDefinition) -> bool {
    let unnumbered = |definition: &SchemaDefinition| {
        let mut metadata = definition.metadata.clone().unwrap_or_default();
        metadata.properties.remove(VERSION_PROPERTY);
        metadata
    };
    let is_numbered = one.property(VERSION_PROPERTY).or(other.property(VERSION_PROPERTY)).is_some();
    one.rule_set == other.rule_set
        && (one.metadata == other.metadata || is_numbered && unnumbered(one) == unnumbered(other))
}
