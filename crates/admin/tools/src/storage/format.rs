//! `kastle storage format`: initializes a node's log directories before its first start.

use std::path::PathBuf;

use clap::Args;
use config::NodeConfig;
use disk::RealDisk;
use log::dirs::identity::MetaProperties;
use model::Uuid;
use node_setup::config_file;
use node_setup::features::InitialFeatures;
use node_setup::format::{FormatPlan, InitialVoters, find_unformatted, format};
use quorum::Voters;
use record_schemas::metadata::UserScramCredentialRecord;

use crate::change::ChangeArguments;
use crate::failure::{CommandResult, Failure, print_line};
use crate::storage::scram;

#[derive(Args)]
pub struct Arguments {
    /// Cluster id, the same on every node. Generate one with `kastle storage random-uuid`.
    #[arg(short = 't', long, value_name = "ID", allow_hyphen_values = true, value_parser = id_not_option)]
    cluster_id: String,
    /// Path of the node's server.properties.
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
    /// Make this controller the only initial voter of a dynamic quorum.
    #[arg(short, long, group = "voters")]
    standalone: bool,
    /// Initial voters of a dynamic quorum, as ID@HOST:PORT:DIRECTORY-ID,... Use the same list on every
    /// controller.
    #[arg(short = 'I', long, value_name = "LIST", group = "voters")]
    initial_controllers: Option<String>,
    /// Format without initial voters, for a controller that joins an existing dynamic quorum.
    #[arg(short = 'N', long, group = "voters")]
    no_initial_controllers: bool,
    /// Declare that no controller of this cluster has ever run, so that the first election needs only a
    /// majority of the voters instead of all. Never use it for a replaced disk: two of three controllers
    /// formatted this way would start an empty cluster and discard the third one's metadata.
    #[arg(long)]
    new_cluster: bool,
    /// Skip directories that are already formatted.
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// Release that determines the initial metadata.version, such as 4.4. Defaults to the latest.
    #[arg(short, long, value_name = "VERSION")]
    release_version: Option<String>,
    /// Initial feature level, as FEATURE=LEVEL. Can be repeated.
    #[arg(short, long, value_name = "FEATURE=LEVEL")]
    feature: Vec<String>,
    /// Initial SCRAM credential, as SCRAM-SHA-256=[name=alice,password=alice-secret]. Can be repeated.
    #[arg(short = 'S', long, value_name = "CREDENTIAL")]
    add_scram: Vec<String>,
    #[command(flatten)]
    change: ChangeArguments,
}

/// Accepts a value that starts with `-` only if it is a UUID, as 1 in 64 ids of ZooKeeper-based clusters do.
/// Any other such value is the next option, consumed because a script's variable was empty.
fn id_not_option(text: &str) -> Result<String, &'static str> {
    if text.starts_with('-') && text.parse::<Uuid>().is_err() {
        return Err("expected a cluster id, but found an option");
    }
    Ok(text.to_owned())
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let config = config_file::load(&arguments.config, &[], "format the directories")?;
    let cluster = arguments.cluster_id.parse().map_err(|error| {
        format_error(format!("--cluster-id: {error}; generate an id with `kastle storage random-uuid`"))
    })?;
    let levels = InitialFeatures::resolve(arguments.release_version.as_deref(), &arguments.feature)
        .map_err(format_error)?;
    let voters = choose_voters(arguments, &config)?;
    check_kraft(&levels, &config, arguments)?;
    let users = users(&arguments.add_scram).map_err(format_error)?;
    let (is_new_cluster, ignore_formatted) = (arguments.new_cluster, arguments.ignore_formatted);
    let plan =
        FormatPlan { config: &config, cluster, voters, is_new_cluster, ignore_formatted, levels, users };
    let written = match arguments.change.dry_run {
        true => find_unformatted(&RealDisk, &plan)?.into_iter().map(|dir| (dir, "directory")).collect(),
        false => format(&RealDisk, &plan)?,
    };
    if written.is_empty() {
        print_line("All of the log directories are already formatted.")?;
    }
    for (dir, role) in written {
        let (verb, release) = (arguments.change.verb("Formatting", "Would format"), plan.levels.release());
        print_line(format_args!("{verb} {role} {} with metadata.version {release}.", dir.display()))?;
    }
    arguments.change.note_dry_run();
    Ok(())
}

fn users(credentials: &[String]) -> Result<Vec<UserScramCredentialRecord>, String> {
    let fill_salt = |salt: &mut [u8]| {
        getrandom::fill(salt)
            .map_err(|error| format!("cannot generate a salt: {error}; specify one with salt="))
    };
    credentials.iter().map(|text| scram::credential(text, fill_salt)).collect()
}

fn format_error(cause: impl std::fmt::Display) -> Failure {
    node_setup::Error::Format(cause.to_string()).into()
}

fn choose_voters(arguments: &Arguments, config: &NodeConfig) -> CommandResult<InitialVoters> {
    let is_dynamic = config.quorum.voters.is_empty();
    let has_initial_voters = arguments.standalone || arguments.initial_controllers.is_some();
    if has_initial_voters && !is_dynamic {
        return Err(format_error(
            "controller.quorum.voters is set, but --initial-controllers and --standalone require a dynamic \
             quorum; remove controller.quorum.voters and set controller.quorum.bootstrap.servers instead",
        ));
    }
    if arguments.standalone && !config.roles.is_controller() {
        return Err(format_error(
            "--standalone is for controllers; omit it, or add controller to process.roles",
        ));
    }
    // Adding a log directory does not concern the quorum.
    let keeps_metadata = arguments.ignore_formatted
        && matches!(MetaProperties::read(&RealDisk, &config.metadata_log_dir), Ok(Some(_)));
    if !has_initial_voters
        && !arguments.no_initial_controllers
        && !keeps_metadata
        && is_dynamic
        && config.roles.is_controller()
    {
        return Err(format_error(
            "controller.quorum.voters is not set on this controller; specify one of --standalone, \
             --initial-controllers or --no-initial-controllers",
        ));
    }
    let Some(list) = &arguments.initial_controllers else {
        return Ok(if arguments.standalone { InitialVoters::Standalone } else { InitialVoters::None });
    };
    let listener = config.controller_listener_names.first().map_or("", String::as_str);
    Voters::parse_initial(list, listener).map(InitialVoters::Listed).map_err(format_error)
}

/// Rejects a `kraft.version` that contradicts the type of quorum: 0 is static and 1 is dynamic.
fn check_kraft(levels: &InitialFeatures, config: &NodeConfig, arguments: &Arguments) -> CommandResult {
    let has_voter_option =
        arguments.standalone || arguments.initial_controllers.is_some() || arguments.no_initial_controllers;
    let is_dynamic = config.quorum.voters.is_empty() && has_voter_option;
    match levels.kraft {
        Some(0) if is_dynamic => Err(format_error(
            "kraft.version=0 requires a static quorum; omit --feature kraft.version, or set \
             controller.quorum.voters and omit the options for initial controllers",
        )),
        Some(1) if !is_dynamic => Err(format_error(
            "kraft.version=1 requires a dynamic quorum; use --standalone, --initial-controllers or \
             --no-initial-controllers and remove controller.quorum.voters",
        )),
        Some(level) if !(0..=1).contains(&level) => {
            Err(format_error(format!("kraft.version has no level {level}; choose 0 or 1")))
        }
        _ => Ok(()),
    }
}
