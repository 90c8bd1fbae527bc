//! `kastle schemas register SUBJECT [FILE]`.

use clap::Args;
use model::escape_controls;
use serde_json::json;

use super::submission::{SchemaArguments, Verdict};
use super::versions;
use crate::change::ChangeArguments;
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure};
use crate::output::or_dash;
use crate::registry_client::{RegistryClient, parse_subject};

#[derive(Args)]
pub struct Arguments {
    /// Subject, such as orders-value for the values of the topic orders.
    #[arg(value_parser = parse_subject)]
    subject: String,
    #[command(flatten)]
    schema: SchemaArguments,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(registry: RegistryClient, arguments: &Arguments) -> CommandResult {
    let Arguments { subject, schema, change, target } = arguments;
    let submission = schema.read(subject).await?;
    let (version, is_new) = match submission.test(&registry).await? {
        Verdict::Rejected(reasons) => {
            let failure = Failure::rejected(format!("cannot register the schema in {subject}:"));
            return Err(reasons.iter().fold(failure, |failure, it| failure.with_hint(&escape_controls(it))));
        }
        Verdict::Registered(version) => (*version, false),
        Verdict::Compatible if change.dry_run => {
            let json = target.json.then(|| json!({"subject": subject, "created": true}));
            return change.print_result(&format!("would register a new version of {subject}"), json);
        }
        Verdict::Compatible => (submission.register(&registry).await?, true),
    };
    let verb = if is_new { "registered" } else { "already registered as" };
    let mut json = versions::to_json(&version);
    json["created"] = is_new.into();
    let line = format!("{verb} {} with ID {}", versions::label(&version), or_dash(version.id));
    change.print_result(&line, target.json.then_some(json))
}
