//! `kastle migrate verify`: compares the nodes' logs, and what they serve, with their state when Kafka stopped.

use disk::RealDisk;
use log::trash::MigrationFile;
use migrate::running::served;
use migrate::{Severity, VerifyReport};
use serde_json::{Value, json};

use super::NodeArguments;
use super::deletions::MigratedBrokers;
use super::report::{self, findings_json};
use crate::failure::{CommandResult, Failure, print_note};
use crate::output;

/// Runs `kastle migrate verify`. Fails if records are missing.
pub fn run(nodes: &NodeArguments, migrated: &MigratedBrokers) -> CommandResult {
    let failure = |cause: String| Failure::rejected(format!("cannot verify the nodes: {cause}"));
    let mut reports =
        migrate::verify(&RealDisk, &nodes.configs).map_err(|error| failure(error.to_string()))?;
    if reports.is_empty() {
        return Err(failure("none of them is being migrated; see `kastle migrate status`".to_owned()));
    }
    let statuses = migrate::status(&RealDisk, &nodes.configs).map_err(|error| failure(error.to_string()))?;
    for report in &mut reports {
        if statuses.iter().any(|status| status.node == Some(report.node) && status.is_running) {
            let findings = served::check(report);
            report.findings.extend(findings);
        }
        report.findings.extend(migrated.check_losses(report.node));
        report.findings.sort_by_key(|finding| finding.severity);
    }
    if nodes.json {
        output::json(&reports.iter().map(|it| to_json(it, migrated)).collect::<Value>())?;
    } else {
        output::table(&["NODE", "PARTITIONS", "GROWN", "DIFFERING"], reports.iter().map(to_row).collect())?;
        for report in &reports {
            report::print_findings(&report.findings);
            print_set_aside("set aside until `kastle migrate finalize`:", &report.set_aside);
        }
        report::print_findings(&migrated.findings());
    }
    let findings = reports.iter().flat_map(|report| &report.findings);
    match findings.filter(|finding| finding.severity == Severity::Blocker).count() {
        0 => Ok(()),
        count => Err(Failure::rejected(format!(
            "{count} partitions differ from their state when Kafka stopped; stop the nodes before more \
             data is written"
        ))),
    }
}

fn to_row(report: &VerifyReport) -> Vec<String> {
    let differing = report.findings.iter().filter(|finding| finding.severity != Severity::Info).count();
    [report.node.get() as usize, report.partitions, report.grown, differing]
        .map(|cell| cell.to_string())
        .into()
}

fn to_json(report: &VerifyReport, migrated: &MigratedBrokers) -> Value {
    json!({
        "node": report.node.get(),
        "partitions": report.partitions,
        "grown": report.grown,
        "findings": findings_json(&report.findings),
        "deletion_hold": migrated.to_json(Some(report.node), &report.file),
        "set_aside": set_aside_json(&report.set_aside),
    })
}

/// Prints one line on stderr for each file, starting with `action`.
pub fn print_set_aside(action: &str, files: &[MigrationFile]) {
    for file in files {
        print_note(format_args!(
            "{action} {} ({} bytes, {})",
            file.path.display(),
            file.bytes,
            file.reason()
        ));
    }
}

/// Converts files that were set aside to JSON.
pub fn set_aside_json(files: &[MigrationFile]) -> Value {
    let file = |file: &MigrationFile| json!({"file": file.path.display().to_string(), "bytes": file.bytes, "reason": file.reason()});
    files.iter().map(file).collect()
}
