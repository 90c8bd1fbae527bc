//! Reads the versions of a subject, and formats them.

use std::fmt::Display;

use record_formats::{SchemaResolver, json_text};
use registry::{SchemaBody, SchemaReference, Version};
use serde_json::{Value, json};

use crate::failure::CommandResult;
use crate::output::or_dash;
use crate::registry_client::{RegistryClient, subject_path};

/// Returns the path and query of a version. `latest` is never a soft-deleted one.
pub fn version_target(subject: impl Display, version: impl Display) -> String {
    let version = version.to_string();
    format!("{}/versions/{version}?deleted={}", subject_path(subject), version != "latest")
}

/// Returns the numbers of a subject's versions, in ascending order.
pub async fn numbers(registry: &RegistryClient, subject: &str, deleted: bool) -> CommandResult<Vec<Version>> {
    let target = format!("{}/versions?deleted={deleted}", subject_path(subject));
    registry.get(&target, "list the versions").await?.parse()
}

pub async fn read_all(
    registry: &RegistryClient,
    subject: &str,
    numbers: &[Version],
) -> CommandResult<Vec<SchemaBody>> {
    let mut versions = Vec::new();
    for number in numbers {
        versions.push(registry.get(&version_target(subject, number), "read the version").await?.parse()?);
    }
    Ok(versions)
}

/// Fetches a version with its references.
pub async fn resolve(
    registry: &RegistryClient,
    subject: &str,
    version: &str,
) -> CommandResult<(SchemaBody, SchemaResolver)> {
    let resolver = SchemaResolver::for_encoding(version_target(subject, version));
    let resolver = registry.resolve(resolver, "read the version").await?;
    Ok((resolver.root().cloned().unwrap_or_default(), resolver))
}

pub fn type_name(body: &SchemaBody) -> &str {
    body.schema_type.as_deref().unwrap_or("AVRO")
}

pub fn is_deleted(body: &SchemaBody) -> bool {
    body.deleted == Some(true)
}

/// Names a version: `orders-value version 2`.
pub fn label(body: &SchemaBody) -> String {
    format!("{} version {}", or_dash(body.subject.as_ref()), or_dash(body.version))
}

/// Formats a schema's text for reading.
pub fn pretty(body: &SchemaBody, text: &str) -> String {
    if type_name(body) == "PROTOBUF" { text.trim_end().to_owned() } else { json_text::indent(text) }
}

/// Returns a line for each reference, and for the metadata and the rules.
pub fn attribute_lines(body: &SchemaBody) -> impl Iterator<Item = String> {
    let references = body
        .references
        .iter()
        .map(|SchemaReference { name, subject, version }| format!("reference {name}={subject}:{version}"));
    let metadata = body.metadata.as_ref().map(|it| format!("metadata {}", json!(it)));
    references.chain(metadata).chain(body.rule_set.as_ref().map(|it| format!("rules {}", json!(it))))
}

/// Describes a version without its schema.
pub fn to_json(body: &SchemaBody) -> Value {
    let SchemaBody { subject, version, id, guid, .. } = body;
    json!({"subject": subject, "version": version, "id": id, "guid": guid, "type": type_name(body), "deleted": is_deleted(body)})
}
