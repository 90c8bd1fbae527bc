//! `kastle schemas diff SUBJECT`. Both sides are in canonical form, so white space and spelling make no difference.

use std::path::PathBuf;

use clap::Args;
use record_formats::SchemaResolver;
use registry::SchemaBody;
use serde_json::json;

use super::{line_diff, submission, versions};
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, print_line, print_lines, print_note};
use crate::output;
use crate::registry_client::{RegistryClient, parse_subject, parse_version};

#[derive(Args)]
pub struct Arguments {
    /// Subject whose versions to compare.
    #[arg(value_parser = parse_subject)]
    subject: String,
    /// File to compare with the old version, or - for stdin.
    #[arg(conflicts_with = "to")]
    file: Option<PathBuf>,
    /// Old version. Defaults to the one before the new version, or to the latest one if a file is given.
    #[arg(long, value_name = "VERSION", value_parser = parse_version)]
    from: Option<String>,
    /// New version.
    #[arg(long, value_name = "VERSION", default_value = "latest", value_parser = parse_version)]
    to: String,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(registry: RegistryClient, arguments: &Arguments) -> CommandResult {
    let Arguments { subject, file, from, to, target } = arguments;
    let [(old_name, old), (new_name, new)] = match file {
        Some(file) => {
            let text = submission::read_text(Some(file)).await?;
            let (old, resolver) =
                versions::resolve(&registry, subject, from.as_deref().unwrap_or("latest")).await?;
            // A file has no references of its own.
            let new = SchemaBody { schema: Some(text), ..old.clone() };
            [
                (versions::label(&old), render(&old, &resolver)),
                (file.display().to_string(), render(&new, &resolver)),
            ]
        }
        None => {
            let new = versions::resolve(&registry, subject, to).await?;
            let from = match from {
                Some(from) => from.clone(),
                None => previous(&registry, subject, &new.0).await?,
            };
            [versions::resolve(&registry, subject, &from).await?, new]
                .map(|(it, resolver)| (versions::label(&it), render(&it, &resolver)))
        }
    };
    let lines = line_diff::unified(&old, &new);
    if target.json {
        return output::json(
            &json!({"from": old_name, "to": new_name, "equal": lines.is_empty(), "lines": lines}),
        );
    }
    if lines.is_empty() {
        print_note(format_args!("no differences between {old_name} and {new_name}"));
        return Ok(());
    }
    print_line(format_args!("--- {old_name}"))?;
    print_line(format_args!("+++ {new_name}"))?;
    print_lines(&lines.join("\n"))
}

/// Returns the live version before `new`.
async fn previous(registry: &RegistryClient, subject: &str, new: &SchemaBody) -> CommandResult<String> {
    let found =
        versions::numbers(registry, subject, false).await?.into_iter().rfind(|it| Some(*it) < new.version);
    found.map(|version| version.to_string()).ok_or_else(|| {
        Failure::rejected(format!(
            "cannot compare {}: there is no earlier version; specify a file or --from",
            versions::label(new)
        ))
    })
}

fn render(body: &SchemaBody, resolver: &SchemaResolver) -> String {
    let stored = body.schema.as_deref().unwrap_or_default();
    let text = versions::pretty(body, resolver.canonical_text(stored).as_deref().unwrap_or(stored));
    Vec::from_iter([text].into_iter().chain(versions::attribute_lines(body))).join("\n")
}
