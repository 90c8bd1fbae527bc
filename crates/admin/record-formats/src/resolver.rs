//! Collects a schema and its references from the responses of a registry's REST API. The caller sends the requests.

use std::collections::BTreeSet;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use registry::{Context, SchemaBody, SchemaId, SchemaIdentifier, SchemaReference, Subject};
use schemas::SchemaType;
use schemas::limits::{REFERENCES_MAX, TOTAL_BYTES_MAX};

use crate::{Encoder, FormatError, FormatResult, Reference, Schema};

/// All but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Resolves one schema: `GET` each [`Self::target`], pass the body to [`Self::accept`], and then [`Self::compile`].
pub struct SchemaResolver {
    /// The request for the schema itself.
    root_target: String,
    /// The context of a schema whose response does not name its subject.
    context: Context,
    root: Option<SchemaBody>,
    /// The last step is next.
    pending: Vec<Step>,
    /// The names of the references that were requested. The first use of a name wins.
    names: BTreeSet<String>,
    /// Each is after those that it depends on.
    references: Vec<Reference>,
    size_bytes: usize,
    /// JSON is readable without the references of its schema.
    needs_json_references: bool,
}

enum Step {
    /// Requests a reference, whose subject is qualified.
    Request(SchemaReference),
    /// Adds a reference whose own references are complete.
    Add(Reference),
}

impl SchemaResolver {
    /// Resolves a record's schema for decoding. `subject`, such as `TOPIC-value`, selects the context of an ID.
    pub fn new(schema: SchemaIdentifier, subject: Option<&str>) -> Self {
        let context = Subject::parse(subject.unwrap_or_default()).context;
        Self { context, needs_json_references: false, ..Self::for_encoding(schema_target(schema, subject)) }
    }

    /// Resolves the schema that a request for `target` returns, with all its references.
    pub fn for_encoding(target: String) -> Self {
        Self {
            root_target: target,
            context: Context::default(),
            root: None,
            pending: Vec::new(),
            names: BTreeSet::new(),
            references: Vec::new(),
            size_bytes: 0,
            needs_json_references: true,
        }
    }

    /// Returns the percent-encoded path and query of the next request, or `None` if the schema is complete.
    pub fn target(&self) -> Option<String> {
        if self.root.is_none() {
            return Some(self.root_target.clone());
        }
        let Step::Request(SchemaReference { subject, version, .. }) = self.pending.last()? else {
            return None;
        };
        // Old records can use a version that has been soft-deleted since.
        Some(format!("/subjects/{}/versions/{version}?deleted=true", percent_encode(subject)))
    }

    /// Accepts the body of a successful response to [`Self::target`].
    pub fn accept(&mut self, body: &[u8]) -> Result<(), ResolveError> {
        let body: SchemaBody = serde_json::from_slice(body).map_err(|_| ResolveError::NotASchema)?;
        let source = body.schema.as_ref().ok_or(ResolveError::NotASchema)?;
        let names = body.references.iter().map(|it| it.name.len() + it.subject.len());
        self.size_bytes += source.len() + names.sum::<usize>();
        if self.size_bytes > TOTAL_BYTES_MAX {
            return Err(ResolveError::TooLarge);
        }
        let mut subject = body.subject.clone();
        if let Some(Step::Request(requested)) = self.pending.pop() {
            self.pending.push(Step::Add(Reference { name: requested.name, source: source.clone() }));
            subject.get_or_insert(requested.subject);
        }
        let context = subject.map_or_else(|| self.context.clone(), |it| Subject::parse(&it).context);
        if self.needs_json_references || body.schema_type.as_deref() != Some("JSON") {
            if body.references.len() > REFERENCES_MAX {
                return Err(ResolveError::TooManyReferences);
            }
            self.pending.extend(body.references.iter().rev().map(|it| {
                Step::Request(SchemaReference {
                    subject: context.subject(&it.subject).to_string(),
                    ..it.clone()
                })
            }));
        }
        self.root.get_or_insert(body);
        // Stops at the next name that has not been requested.
        while let Some(step) =
            self.pending.pop_if(|it| !matches!(it, Step::Request(it) if self.names.insert(it.name.clone())))
        {
            if let Step::Add(reference) = step {
                self.references.push(reference);
            }
        }
        if self.names.len() > REFERENCES_MAX { Err(ResolveError::TooManyReferences) } else { Ok(()) }
    }

    /// Returns the size of the schema's text and those of its references.
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Compiles the complete schema, which may need [`crate::STACK_BYTES`].
    pub fn compile(&self) -> Result<Schema, FormatError> {
        let (kind, source) = self.source()?;
        Schema::compile(kind, source, &self.references)
    }

    /// Compiles a complete schema of [`Self::for_encoding`], which has this `id`.
    pub fn encoder(&self, id: SchemaId, message: Option<&str>) -> Result<Encoder, FormatError> {
        let (kind, source) = self.source()?;
        Encoder::compile(id, kind, source, &self.references, message)
    }

    /// Returns `text` as the registry would store it with this schema's type and references, if it can be parsed.
    pub fn canonical_text(&self, text: &str) -> Option<String> {
        let references = self.references.iter().map(Reference::borrowed);
        let kind = SchemaType::from_name(self.source().ok()?.0)?;
        Some(
            schemas::Schema::parse(kind, text, &Vec::from_iter(references)).ok()?.canonical_text().to_owned(),
        )
    }

    /// Returns the response for the schema itself.
    pub fn root(&self) -> Option<&SchemaBody> {
        self.root.as_ref()
    }

    /// Returns the schema's type and text.
    fn source(&self) -> FormatResult<(&str, &str)> {
        let root = self.root.as_ref().ok_or_else(|| FormatError::new("the schema was not fetched"))?;
        Ok((root.schema_type.as_deref().unwrap_or("AVRO"), root.schema.as_deref().unwrap_or_default()))
    }
}

/// The reason why a response is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResolveError {
    /// The server is probably not a registry.
    #[error("the response is not a schema")]
    NotASchema,
    #[error("it is larger than {} MiB", TOTAL_BYTES_MAX >> 20)]
    TooLarge,
    #[error("it has more than {REFERENCES_MAX} references")]
    TooManyReferences,
}

/// Returns the path and query that return a schema. `subject` selects the context of an ID.
pub fn schema_target(schema: SchemaIdentifier, subject: Option<&str>) -> String {
    match (schema, subject) {
        (SchemaIdentifier::Id(id), Some(it)) => format!("/schemas/ids/{id}?subject={}", percent_encode(it)),
        (SchemaIdentifier::Id(id), None) => format!("/schemas/ids/{id}"),
        (SchemaIdentifier::Guid(guid), _) => format!("/schemas/guids/{guid}"),
    }
}

/// Encodes a path segment or the value of a query parameter.
pub fn percent_encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}
