//! `kastle schemas list [SUBJECT]`.

use clap::Args;
use record_formats::percent_encode;
use registry::SchemaBody;

use super::versions;
use crate::connection::ConnectionArguments;
use crate::failure::CommandResult;
use crate::output::{self, or_dash};
use crate::registry_client::{RegistryClient, parse_subject};

#[derive(Args)]
pub struct Arguments {
    /// List all versions of this subject.
    #[arg(value_parser = parse_subject)]
    subject: Option<String>,
    /// List only the subjects that start with this text. `:.team:` selects a context.
    #[arg(long, value_name = "TEXT", conflicts_with = "subject")]
    prefix: Option<String>,
    /// Include soft-deleted subjects and versions.
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(registry: RegistryClient, arguments: &Arguments) -> CommandResult {
    let Arguments { subject, prefix, deleted, target } = arguments;
    let listed: Vec<SchemaBody> = match subject {
        Some(subject) => {
            versions::read_all(&registry, subject, &versions::numbers(&registry, subject, *deleted).await?)
                .await?
        }
        None => {
            let prefix = prefix.as_deref().unwrap_or_default();
            let prefix =
                percent_encode(&format!("{}{prefix}", if prefix.starts_with(':') { "" } else { ":*:" }));
            let target = format!("/schemas?subjectPrefix={prefix}&latestOnly=true&deleted={deleted}");
            registry.list(&target, "list the subjects").await?.unwrap_or_default()
        }
    };
    let columns = if *deleted { 5 } else { 4 };
    let row = |it: &SchemaBody| {
        let state = if versions::is_deleted(it) { "deleted" } else { "live" };
        let cells = [
            or_dash(it.subject.as_ref()),
            or_dash(it.version),
            or_dash(it.id),
            versions::type_name(it).into(),
            state.into(),
        ];
        cells[..columns].to_vec()
    };
    let header = &["SUBJECT", "VERSION", "ID", "TYPE", "STATE"][..columns];
    output::json_or_table(target.json, &listed, versions::to_json, header, row)
}
