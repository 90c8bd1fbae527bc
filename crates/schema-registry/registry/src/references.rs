//! Follows references through an image: to parse a schema, and to decide whether a principal may read one.

use std::collections::BTreeSet;

use schemas::limits::REFERENCES_MAX;
use schemas::{InvalidSchema, Reference, Schema};
use sha2::{Digest, Sha256};

use crate::access::{Authorizer, Permission};
use crate::definition::{Reprint, SchemaDefinition, SchemaReference, StoredSchema};
use crate::error::{RegistryError, Result};
use crate::ids::{ContextId, Guid, SubjectVersion, Version};
use crate::image::{Image, StoredVersion};
use crate::record::{Fingerprint, Pin};
use crate::subject::Context;

impl Image {
    /// Parses a schema of `context` with its references.
    pub fn parse(&self, context: &Context, definition: &SchemaDefinition) -> Result<Schema> {
        Ok(Schema::parse(
            definition.schema_type,
            &definition.text,
            &self.resolve_references(context, definition)?,
        )?)
    }

    /// Returns the direct and indirect references, each after those that it depends on. The first use of a name wins.
    pub fn resolve_references<'a>(
        &'a self,
        context: &'a Context,
        definition: &'a SchemaDefinition,
    ) -> Result<Vec<Reference<'a>>> {
        let (mut resolved, mut names) = (Vec::new(), BTreeSet::new());
        let mut stack = vec![(None, context, definition.references.iter())];
        while let Some((parent, context, references)) = stack.last_mut() {
            let Some(reference) = references.next() else {
                resolved.extend(*parent);
                stack.pop();
                continue;
            };
            let target = self.referenced(context, reference)?;
            if names.insert(&reference.name) {
                let SchemaDefinition { text, references, .. } = &target.schema.definition;
                stack.push((
                    Some(Reference { name: &reference.name, text }),
                    target.context(),
                    references.iter(),
                ));
            }
            if names.len() > REFERENCES_MAX {
                return Err(InvalidSchema::TooLarge { limit: REFERENCES_MAX, unit: "references" }.into());
            }
        }
        Ok(resolved)
    }

    /// Returns the target of a reference, which may be soft-deleted.
    pub(crate) fn referenced(
        &self,
        context: &Context,
        reference: &SchemaReference,
    ) -> Result<&StoredVersion> {
        let key = reference.target(context);
        let target =
            if key.version == Version::LATEST { self.latest(&key.subject) } else { self.version(&key) };
        target.ok_or_else(|| {
            RegistryError::invalid_schema(format_args!(
                "reference '{}' needs {key}, which does not exist",
                reference.name
            ))
        })
    }

    /// Parses a stored version once. A failure is not cached, because a missing reference may still be replayed.
    pub(crate) fn reprint<'a>(&self, version: &'a StoredVersion) -> Option<&'a Reprint> {
        let StoredSchema { definition, reprint, .. } = &*version.schema;
        if let Some(cached) = reprint.get() {
            return Some(cached);
        }
        let schema = self.parse(version.context(), definition).ok()?;
        let resolved = (!definition.references.is_empty()).then(|| schema.formatted("resolved")).flatten();
        Some(reprint.get_or_init(|| {
            Box::new(Reprint {
                canonical: text_digest(schema.canonical_text()),
                normalized: text_digest(&schema.normalized_text()),
                resolved: resolved.as_deref().map(text_digest),
                record_names: schema.record_names(),
            })
        }))
    }

    pub(crate) fn fingerprint(&self, context: &Context, definition: &SchemaDefinition) -> Fingerprint {
        let targets = definition.references.iter().filter_map(|it| self.referenced(context, it).ok());
        Fingerprint {
            schema_type: definition.schema_type.name().to_owned(),
            guid: definition.guid(),
            references: targets.map(|target| target.id).collect(),
        }
    }

    /// Whether a GUID stands for another schema than `definition`, or did so until a permanent delete.
    pub(crate) fn has_other_meaning(
        &self,
        guid: Guid,
        context: &Context,
        definition: &SchemaDefinition,
    ) -> bool {
        let referenced = |context: &Context, definition: &SchemaDefinition| {
            let references = self.resolve_references(context, definition).unwrap_or_default();
            references.into_iter().map(|it| it.text.to_owned()).collect::<Vec<_>>()
        };
        let is_other = |id: &ContextId| {
            let holder = &self.schema(id).expect("the ID has the GUID").definition;
            holder != definition || referenced(&id.context, holder) != referenced(context, definition)
        };
        let own = self.fingerprint(context, definition);
        // The IDs of references mean something else in each context.
        let was_other = |(id, pin): (&ContextId, &Pin)| {
            let is_same = pin.fingerprint == own && (id.context == *context || own.references.is_empty());
            pin.retired && pin.fingerprint.guid == guid && !is_same
        };
        self.ids_of(guid).any(is_other)
            || (self.ids_of(guid).next().is_none() && self.pins.iter().any(was_other))
    }

    /// Returns whether a principal may read a version's subject, or that of a direct or indirect referrer.
    pub(crate) fn is_readable(&self, key: &SubjectVersion, authorizer: Authorizer) -> bool {
        let (mut pending, mut visited) = (vec![key], BTreeSet::new());
        while let Some(key) = pending.pop() {
            if authorizer(&Permission::ReadOrWrite.on(&key.subject)) {
                return true;
            }
            pending.extend(self.referrers(key).map(|it| &it.key).filter(|&it| visited.insert(it)));
        }
        false
    }
}

pub fn text_digest(text: &str) -> [u8; 32] {
    Sha256::digest(text).into()
}
