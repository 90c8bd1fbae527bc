//! `kastle schemas show SUBJECT|--id ID`. Only the schema goes to stdout, so that it can be saved as a file.

use clap::Args;
use record_formats::{SchemaIdentifier, schema_target};
use registry::{Guid, SchemaBody, SchemaId};
use serde_json::json;

use super::versions;
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, print_lines, print_note};
use crate::output::{self, or_dash};
use crate::registry_client::{RegistryClient, parse_subject, parse_version};

#[derive(Args)]
pub struct Arguments {
    /// Subject of the schema. With --id, it selects the context of the ID.
    #[arg(required_unless_present = "id", value_parser = parse_subject)]
    subject: Option<String>,
    /// Version of the subject.
    #[arg(long, default_value = "latest", value_parser = parse_version)]
    version: String,
    /// ID or GUID of the schema.
    #[arg(long, alias = "guid", conflicts_with = "version", value_parser = parse_identifier)]
    id: Option<SchemaIdentifier>,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(registry: RegistryClient, arguments: &Arguments) -> CommandResult {
    let subject = arguments.subject.as_deref();
    let target = match arguments.id {
        Some(id) => schema_target(id, subject),
        None => versions::version_target(subject.unwrap_or_default(), &arguments.version),
    };
    let body: SchemaBody = registry.get(&target, "read the schema").await?.parse()?;
    if arguments.target.json {
        let mut result = versions::to_json(&body);
        (result["schema"], result["references"]) = (json!(body.schema), json!(body.references));
        (result["metadata"], result["rule_set"]) = (json!(body.metadata), json!(body.rule_set));
        return output::json(&result);
    }
    let id = body.id.map_or_else(|| format!("GUID {}", or_dash(body.guid)), |id| format!("ID {id}"));
    let state = if versions::is_deleted(&body) { ", soft-deleted" } else { "" };
    print_note(format_args!("{}, {id}, {}{state}", versions::label(&body), versions::type_name(&body)));
    versions::attribute_lines(&body).for_each(print_note);
    print_lines(&versions::pretty(&body, body.schema.as_deref().unwrap_or_default()))
}

fn parse_identifier(text: &str) -> Result<SchemaIdentifier, &'static str> {
    let id = text.parse().ok().map(|id| SchemaIdentifier::Id(SchemaId(id)));
    id.or_else(|| Guid::parse(text).map(SchemaIdentifier::Guid)).ok_or("expected a number or a GUID")
}
