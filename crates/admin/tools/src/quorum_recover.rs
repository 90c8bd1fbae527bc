//! `kastle quorum recover`: rebuilds a metadata quorum that lost its majority, from the files of stopped nodes.
//!
//! Every directory stays locked from the first read to the last write, and nothing is written before the operator has
//! seen the report and confirmed it.

mod report;
mod sources;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use config::NodeConfig;
use disk::RealDisk;
use futures_util::future::join_all;
use model::{LeaderEpoch, NodeId};
use net::{Clock, SystemClock, TcpNetwork};
use node_setup::config_file;
use quorum::migration::RemoteControllers;
use quorum::{Endpoint, Voter, Voters};
use quorum_recovery::{RecoveryOptions, RecoveryPlan, Survivor, export};
use serde_json::json;

use crate::change::ChangeArguments;
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::output;
use crate::quorum_recover::report::{RecoveryReport, ReplacedLog};
use crate::quorum_recover::sources::{Sources, restore_owner};

const ACTION: &str = "recover the quorum";

/// The time after which a controller that does not respond counts as stopped.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Args)]
pub struct Arguments {
    /// Properties file of the controller that becomes the only voter. With --export, of the node to export.
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
    /// Other surviving nodes to compare, all stopped. Each is a node's properties file, a file from --export, or a
    /// log directory. Nodes given by properties file get the recovered log too; other sources are only read.
    #[arg(value_name = "SOURCE")]
    sources: Vec<PathBuf>,
    /// Comma-separated ids of the brokers whose disks are lost. Every other broker must be a source.
    #[arg(long, value_name = "IDS", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    lost: Vec<i32>,
    /// Use the metadata log of this source instead of the most advanced one.
    #[arg(long, value_name = "SOURCE")]
    log_from: Option<PathBuf>,
    /// Only write this node's state to a file, as a source for a recovery on another machine.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["sources", "lost", "log_from"])]
    export: Option<PathBuf>,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    change: ChangeArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let config = config_file::load(&arguments.config, &[], ACTION)?;
    match &arguments.export {
        Some(path) => export_node(arguments, &config, path),
        None => recover(arguments, &config),
    }
}

fn rejected(cause: impl Display) -> Failure {
    Failure::rejected(format!("cannot {ACTION}: {cause}"))
}

fn usage(cause: impl Display) -> Failure {
    Failure::usage(format!("cannot {ACTION}: {cause}"))
}

fn export_node(arguments: &Arguments, config: &NodeConfig, path: &Path) -> CommandResult {
    if path.metadata().is_ok_and(|file| file.len() > 0) && !export::is_export(&RealDisk, path) {
        return Err(usage(format!("{} exists and is not an export; choose another name", path.display())));
    }
    let sources = Sources::read(&arguments.config, config, &[], false)?;
    let survivor = &sources.survivors[0];
    if !arguments.change.dry_run {
        export::write(&RealDisk, survivor, &config.metadata_log_dir, path).map_err(rejected)?;
    }
    if arguments.json {
        let result = json!({ "file": path.display().to_string(), "source": report::source_json(survivor) });
        return output::json(&arguments.change.mark(result));
    }
    report::problems(survivor).try_for_each(print_line)?;
    let verb = arguments.change.verb("exported", "would export");
    print_line(format_args!(
        "{verb} node {} to {}; the file has the cluster's secrets",
        survivor.node,
        path.display()
    ))?;
    arguments.change.note_dry_run();
    Ok(())
}

fn recover(arguments: &Arguments, config: &NodeConfig) -> CommandResult {
    let change = arguments.change;
    if !config.roles.is_controller() {
        let file = arguments.config.display();
        return Err(usage(format!(
            "{file} is not a controller's; pass a controller as --config, and brokers as sources. If no controller \
             survived, format a new one with --no-initial-controllers"
        )));
    }
    let sources = Sources::read(&arguments.config, config, &arguments.sources, !change.dry_run)?;
    let options = RecoveryOptions {
        voters: sole_voter(config, &sources.survivors[0])?,
        lost: arguments.lost.iter().copied().map(NodeId::new).collect(),
        log_from: arguments.log_from.as_deref().map(|path| source_index(arguments, path)).transpose()?,
        now: SystemClock::new().wall(),
    };
    check_controllers_stopped(config, &sources)?;
    let plan = RecoveryPlan::new(&sources.survivors, &options).map_err(|error| {
        let problems = sources.survivors.iter().flat_map(report::problems);
        problems.fold(rejected(error), |failure, problem| failure.with_hint(&problem))
    })?;
    let report = RecoveryReport { survivors: &sources.survivors, plan: &plan, config };
    if !arguments.json {
        report.print()?;
    } else if change.will_prompt() {
        report.lines().iter().for_each(print_note);
    }
    change.require_confirmation(
        ACTION,
        "Replace the metadata quorum? This cannot be undone once a node starts.",
    )?;

    let mut replaced = Vec::new();
    for (node, dir) in &sources.targets {
        let backup = if change.dry_run { None } else { install(&plan, dir)? };
        replaced.push(ReplacedLog { node: *node, dir, backup });
    }
    if arguments.json {
        return output::json(&change.mark(report.to_json(&replaced)));
    }
    report.print_result(&replaced, change)
}

fn install(plan: &RecoveryPlan, dir: &Path) -> CommandResult<Option<PathBuf>> {
    let installed = plan.install(&RealDisk, dir).map_err(|error| error.to_string());
    let owned = restore_owner(dir)
        .map_err(|error| format!("cannot set the owner of the files in {}: {error}", dir.display()));
    let outcome = installed.and_then(|backup| owned.map(|()| backup));
    outcome.map_err(|cause| {
        rejected(format!("{cause}; fix that, and run the same command again before starting any node"))
    })
}

/// Returns the voter set that consists of the node of `config`.
fn sole_voter(config: &NodeConfig, survivor: &Survivor) -> CommandResult<Voters> {
    let Some(directory) = survivor.metadata_directory else {
        return Err(rejected(format!(
            "{} is not formatted; run `kastle storage format -t {} -c {} --no-initial-controllers --ignore-formatted`",
            config.metadata_log_dir.display(),
            survivor.cluster,
            survivor.name
        )));
    };
    let endpoint =
        |it: &config::Listener| Endpoint { listener: it.name.clone(), host: it.host.clone(), port: it.port };
    let endpoints = config.advertised_controllers.iter().map(endpoint).collect();
    Ok(Voters([(config.node_id, Voter { directory, endpoints })].into()))
}

fn source_index(arguments: &Arguments, path: &Path) -> CommandResult<usize> {
    let is_same = |source: &PathBuf| {
        source.canonicalize().is_ok_and(|it| path.canonicalize().is_ok_and(|path| path == it))
    };
    let position = [&arguments.config].into_iter().chain(&arguments.sources).position(is_same);
    position.ok_or_else(|| {
        usage(format!("--log-from {} is not among the sources; add it to them", path.display()))
    })
}

/// Fails if a controller with a log is running. It may have a newer log, or be part of a working quorum, which the
/// recovered one would take over.
fn check_controllers_stopped(config: &NodeConfig, sources: &Sources) -> CommandResult {
    let survivors = &sources.survivors;
    let listener = config.controller_listener_names.first().cloned().unwrap_or_default();
    let newest = survivors.iter().max_by_key(|survivor| survivor.copy.log.position());
    let voters = newest.iter().flat_map(|survivor| &survivor.copy.log.voters).flat_map(|voters| &voters.0);
    let remote = voters.filter(|(id, _)| !sources.targets.iter().any(|(locked, _)| locked == *id));
    let logged =
        remote.filter_map(|(_, voter)| voter.endpoint(&listener)).map(|it| (it.host.clone(), it.port));
    let addresses: BTreeSet<(String, u16)> = logged.chain(config.quorum.seeds()).collect();
    let network =
        tls::secure_network(Arc::new(TcpNetwork), &config.security.to_controllers).map_err(usage)?.network;
    let controllers =
        RemoteControllers { cluster: survivors[0].cluster.clone(), listener, addresses: Vec::new(), network };
    let probe = async |(host, port): &(String, u16)| {
        let epoch = tokio::time::timeout(PROBE_TIMEOUT, controllers.epoch(host, *port)).await.ok()??;
        (epoch > LeaderEpoch::new(0)).then(|| format!("{host}:{port}"))
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(rejected)?;
    let running = runtime.block_on(join_all(addresses.iter().map(probe)));
    // A name lookup that hangs must not delay the command.
    runtime.shutdown_background();
    let running = output::list(running.into_iter().flatten());
    if running.is_empty() {
        return Ok(());
    }
    Err(rejected(format!(
        "controllers of this cluster are running at {running}. If `kastle quorum describe` shows a majority in sync, no \
         recovery is needed. Otherwise stop them, and add them as sources"
    )))
}
