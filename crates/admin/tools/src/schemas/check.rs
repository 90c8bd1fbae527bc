//! `kastle schemas check [SUBJECT [FILE]]`: tests a new schema, or reports the problems of the stored ones.

use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::submission::{SchemaArguments, Submission, Verdict};
use super::versions;
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, print_line};
use crate::output;
use crate::registry_client::{RegistryClient, parse_subject};

#[derive(Args)]
pub struct Arguments {
    /// Subject to test the schema against, at its compatibility level.
    #[arg(value_parser = parse_subject)]
    subject: Option<String>,
    #[command(flatten)]
    schema: SchemaArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

/// The response to `GET /kastle/check`.
#[derive(Deserialize, Serialize)]
struct StorageReport {
    versions: u64,
    ids: u64,
    read_only_reason: Option<String>,
    findings: Vec<String>,
}

pub async fn run(registry: RegistryClient, arguments: &Arguments) -> CommandResult {
    let as_json = arguments.target.json;
    let has_passed = match &arguments.subject {
        Some(subject) => {
            check_schema(&registry, subject, &arguments.schema.read(subject).await?, as_json).await?
        }
        None => check_storage(&registry, as_json).await?,
    };
    // The problems are printed already; only the exit status remains.
    if has_passed { Ok(()) } else { Err(Failure::rejected("")) }
}

async fn check_schema(
    registry: &RegistryClient,
    subject: &str,
    submission: &Submission<'_>,
    as_json: bool,
) -> CommandResult<bool> {
    let (line, version, reasons) = match submission.test(registry).await? {
        Verdict::Registered(it) => {
            (format!("already registered as {}", versions::label(&it)), it.version, None)
        }
        Verdict::Compatible => (format!("compatible with {subject}"), None, None),
        Verdict::Rejected(reasons) => (format!("not compatible with {subject}:"), None, Some(reasons)),
    };
    let (is_compatible, reasons) = (reasons.is_none(), reasons.unwrap_or_default());
    if as_json {
        output::json(&json!({"compatible": is_compatible, "version": version, "problems": reasons}))?;
    } else {
        [line].iter().chain(&reasons).try_for_each(print_line)?;
    }
    Ok(is_compatible)
}

async fn check_storage(registry: &RegistryClient, as_json: bool) -> CommandResult<bool> {
    let report: StorageReport = registry.get("/kastle/check", "check the stored schemas").await?.parse()?;
    if as_json {
        output::json(&json!(report))?;
    } else {
        let (versions, ids) = (output::count(report.versions, "version"), output::count(report.ids, "ID"));
        print_line(format_args!("{versions}, {ids}, {}", output::count(report.findings.len(), "problem")))?;
        report
            .read_only_reason
            .iter()
            .try_for_each(|reason| print_line(format_args!("read-only: {reason}")))?;
        report.findings.iter().try_for_each(print_line)?;
    }
    Ok(report.findings.is_empty())
}
