//! `kastle migrate format`: prepares the log directories of a new broker, or those on a replaced disk.

use std::path::Path;

use config::NodeConfig;
use disk::RealDisk;
use migrate::live::zookeeper::{NewDirectories, check_losses};
use migrate::ownership;
use serde_json::json;

use super::machine::{Machine, check_writable};
use crate::failure::{CommandResult, Failure, print_line};
use crate::migrate::{FormatArguments, NodeArguments, StepArguments, migration_error, report};
use crate::output;

pub fn format(arguments: &FormatArguments) -> CommandResult {
    let StepArguments { dry_run, nodes } = &arguments.step;
    let machine = Machine::read(nodes)?;
    if machine.nodes.iter().any(|node| node.value("zookeeper.connect").is_none()) {
        return Err(Failure::usage(
            "cannot format: the node is not in ZooKeeper mode; see docs/migration/from-kafka.md#replace-a-brokers-disk",
        ));
    }
    let cluster = machine.cluster(&machine.location()?)?;
    let (mut all, mut findings, mut next) = (Vec::new(), Vec::new(), Vec::new());
    for old in &machine.nodes {
        let kastle = machine.kastle_node(old)?;
        let (node, file) = (kastle.as_ref().unwrap_or(old), old.file.display());
        let id = node.id.or_else(|| migrate::stored_id(&RealDisk, node));
        let id =
            id.ok_or_else(|| Failure::usage(format!("cannot format: {file} has no broker.id; add one")))?;
        let mut new = NewDirectories::inspect(&RealDisk, &cluster, (id, node), arguments.accept_data_loss);
        new.dirs.iter().try_for_each(|dir| check_writable(dir))?;
        findings.append(&mut new.findings);
        all.push(new);
        next.push(match &kastle {
            Some(kastle) => format!("kastle start {}", kastle.file.display()),
            None if cluster.is_switched() => {
                return Err(Failure::rejected(
                    "cannot format: the cluster has been switched; add a broker with `kastle storage format` instead",
                ));
            }
            None => format!("kastle migrate join --config {file} --yes"),
        });
    }
    report::print_and_check(&findings)?;
    let dirs: Vec<_> = all.iter().flat_map(|new| &new.dirs).collect();
    if !dry_run {
        all.iter().try_for_each(|new| new.format(&RealDisk)).map_err(migration_error)?;
        dirs.iter().try_for_each(|dir| ownership::restore_directory(dir))?;
    }
    let dirs: Vec<String> = dirs.iter().map(|dir| dir.display().to_string()).collect();
    if nodes.json {
        let findings = report::findings_json(&findings);
        return output::json(&json!({"dry_run": dry_run, "formatted": dirs, "findings": findings}));
    }
    match (dirs.join(", "), dry_run) {
        (dirs, _) if dirs.is_empty() => print_line("Nothing to do: all directories are formatted."),
        (dirs, true) => print_line(format_args!("Would format {dirs}. Nothing was changed.")),
        (dirs, false) => {
            print_line(format_args!("Formatted {dirs}, which must belong to the broker's user. Next:"))?;
            next.iter().try_for_each(|command| print_line(format_args!("  {command}")))
        }
    }
}

/// Runs the check of `format` for a starting broker whose lost disk was removed from `log.dirs` instead.
pub fn check_removed_dirs(config: &NodeConfig, file: &Path) -> CommandResult {
    let arguments = NodeArguments { configs: vec![file.to_owned()], jaas: None, json: false };
    // The start itself reports files that it cannot read.
    let Ok(machine) = Machine::read(&arguments) else { return Ok(()) };
    let journaled = machine.journals.iter().flat_map(|journal| journal.identities.keys());
    let removed = journaled.chain(&machine.nodes[0].log_dirs).find(|dir| !config.all_dirs().contains(dir));
    // The first directory had the journal. If it was replaced instead, no broker has run on the new one.
    let is_first_removed = config.log_dirs.iter().all(|dir| {
        dir.join(".kastle_running").exists()
            && matches!(migrate::MigrationJournal::read(&RealDisk, dir), Ok(None))
    });
    let removed = match removed {
        Some(dir) => dir.display().to_string(),
        None if is_first_removed => "its first log directory".to_owned(),
        None => return Ok(()),
    };
    let node = migrate::KafkaNode { log_dirs: config.log_dirs.clone(), ..machine.nodes[0].clone() };
    if config.all_dirs().iter().any(|dir| dir.join(zk_mode::SWITCHED_FILE).exists()) {
        return Ok(());
    }
    let cluster = machine.cluster(&machine.location()?)?;
    match check_losses(&RealDisk, &cluster, (config.node_id, &node), false).filter(|_| !cluster.is_switched())
    {
        Some(finding) => Err(Failure::rejected(format!(
            "cannot start the node without {removed}: {}; add it to log.dirs again, and mount its disk or run `kastle \
             migrate format`",
            finding.description
        ))),
        None => Ok(()),
    }
}
