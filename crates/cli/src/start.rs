//! `kastle start FILE`: runs the node that a server.properties describes.

use std::path::{Path, PathBuf};

use clap::Args;
use config::NodeConfig;
use disk::RealDisk;
use log::dirs::identity::{META_PROPERTIES, MetaProperties};
use migrate::NodeMigrationState;
use node_setup::config_file;
use server::Node;
use tools::failure::{CommandResult, Failure};

use crate::{live_start, run};

#[derive(Args)]
pub struct Arguments {
    /// Path of the node's server.properties.
    file: PathBuf,
    /// Override a property of the file. Can be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let mut config = config_file::load(&arguments.file, &arguments.overrides, "start the node")
        .map_err(|error| with_rollback_hint(error.into(), &arguments.file))?;
    check_formatted(&config, arguments)?;
    check_not_interrupted(&arguments.file)?;
    check_trial_is_current(&config)?;
    live_start::adjust(&mut config, &arguments.file)?;
    if let Err(error) = config.log_dirs.iter().try_for_each(|dir| crate::dev::mark_configured(dir)) {
        config
            .warnings
            .push(format!("cannot update kastle-dev.json: {error}; do not run `kastle dev` on this data"));
    }
    run::run(config, ready_line)
}

/// Returns the migration state of the node that `file` configures, or `None` if it cannot be determined.
fn migration_state(file: &Path) -> Option<NodeMigrationState> {
    migrate::migration_state(&RealDisk, file).ok()
}

/// Adds a rollback hint to the configuration error of a migrated node, which may need a feature that Kastle
/// lacks.
fn with_rollback_hint(failure: Failure, file: &Path) -> Failure {
    match migration_state(file) {
        Some(NodeMigrationState::Migrated | NodeMigrationState::HasRun) => failure.with_hint(
            "This node was migrated from Kafka. To return to Kafka, run `kastle migrate rollback` with the \
             same --config as the migration, and start Kafka.",
        ),
        _ => failure,
    }
}

/// Refuses to start during an interrupted migration or rollback. ZooKeeper may already hold the state that
/// Kafka will resume from, so new writes would be lost.
fn check_not_interrupted(file: &Path) -> CommandResult {
    match migrate::read_journal(&RealDisk, file).ok().flatten().and_then(|journal| journal.remedy()) {
        Some(remedy) => {
            Err(Failure::rejected(format!("cannot start the node: its migration was interrupted; {remedy}")))
        }
        None => Ok(()),
    }
}

/// Refuses to start a trial whose records Kafka has changed through a shared segment.
fn check_trial_is_current(config: &NodeConfig) -> CommandResult {
    for dir in &config.log_dirs {
        let cause = match migrate::changed_trial_segment(dir) {
            Ok(None) => continue,
            Ok(Some(segment)) => {
                format!("Kafka has changed {}, which the trial shares with it", segment.display())
            }
            Err(error) => format!("cannot check the trial in {}: {error}", dir.display()),
        };
        return Err(Failure::rejected(format!(
            "cannot start the node: {cause}; create the trial again with `kastle migrate --trial`"
        )));
    }
    Ok(())
}

/// Fails with the `storage format` command to run, if the metadata directory or all log directories are
/// unformatted. Any other unformatted directory may be an unmounted disk: the node logs it and starts without
/// it.
fn check_formatted(config: &NodeConfig, arguments: &Arguments) -> CommandResult {
    let mut cluster = None;
    let mut missing = Vec::new();
    for dir in config.all_dirs() {
        match MetaProperties::read(&RealDisk, &dir) {
            Ok(Some(found)) => cluster = Some(found.cluster),
            Ok(None) => missing.push(dir),
            // The node reports this error itself.
            Err(_) => {}
        }
    }
    if !missing.contains(&config.metadata_log_dir) && !config.log_dirs.iter().all(|dir| missing.contains(dir))
    {
        return Ok(());
    }
    let missing = missing.iter().map(|dir| dir.join(META_PROPERTIES).display().to_string());
    let missing: Vec<String> = missing.collect();
    let is_migrated = arguments.file.to_string_lossy().ends_with(".kastle.properties");
    let new_id = if is_migrated { "CLUSTER-ID" } else { "$(kastle storage random-uuid)" };
    let id = cluster.as_ref().map_or_else(|| new_id.to_owned(), |id| shell_quote(id.as_str()));
    let voters = match (config.quorum.voters.is_empty(), config.roles.is_controller(), &cluster) {
        (true, true, None) if is_migrated => " --no-initial-controllers",
        (true, true, None) => " --standalone",
        _ => "",
    };
    let ignore_formatted = if cluster.is_some() { " --ignore-formatted" } else { "" };
    let file = arguments.file.display();
    let command = match config.zookeeper {
        Some(_) => format!("migrate format --config {file}"),
        None => format!("storage format -t {id} -c {file}{voters}{ignore_formatted}"),
    };
    Err(Failure::rejected(format!(
        "cannot start the node: not formatted, there is no {}; if a disk is not mounted or a path is wrong, \
         correct that; for a new directory, run: kastle {command}",
        missing.join(" and no ")
    )))
}

/// Quotes `text` as one shell word.
fn shell_quote(text: &str) -> String {
    let is_plain =
        text.chars().all(|character| character.is_ascii_alphanumeric() || "-_.".contains(character));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// Returns the line that is printed when the node is ready.
pub fn ready_line(node: &Node) -> String {
    let config = node.config();
    let addresses: Vec<String> =
        node.addresses().iter().map(|(name, address)| format!("{name} {address}")).collect();
    format!("kastle node {} serves: {}", config.node_id, addresses.join(", "))
}
