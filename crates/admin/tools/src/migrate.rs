//! `kastle migrate`: migrates a Kafka cluster to Kastle in place.
//!
//! Without a subcommand, it migrates a stopped cluster. The subcommands are the individual steps of that, the
//! steps of a live migration, and the rollback.

mod deletions;
mod effective;
mod execute;
mod export;
mod live;
mod preflight;
mod report;
mod review;
mod rollback;
mod shutdown;
mod source;
mod steps;
mod verify;
mod zookeeper;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use client::{Address, ClusterClient};
use config::{ClientSecurity, NodeConfig};
use migrate::StepError;

use self::live::is_zookeeper_mode;
pub use self::live::zookeeper::check_removed_dirs;
use crate::change::ChangeArguments;
use crate::client_config::ClientConfig;
use crate::connection::parse_addresses;
use crate::failure::{CommandResult, Failure};
use crate::progress::Progress;
use crate::units;

#[derive(Args)]
#[command(subcommand_negates_reqs = true, args_conflicts_with_subcommands = true)]
pub struct Arguments {
    #[command(subcommand)]
    step: Option<Step>,
    #[command(flatten)]
    cluster: ClusterArguments,
    /// Perform the migration. Without it, only the preflight checks run.
    #[arg(long, short = 'y', alias = "execute")]
    yes: bool,
    /// Run only the preflight checks. This is the default without --yes.
    #[arg(long)]
    dry_run: bool,
    /// Migrate a disposable copy, and leave Kafka's directories unchanged.
    #[arg(long, conflicts_with = "yes")]
    trial: bool,
    /// Time to wait for a node that is still shutting down, in the steps that need it to be stopped.
    #[arg(long, global = true, value_name = "DURATION", default_value = "60s", value_parser = units::parse_duration_or_seconds)]
    shutdown_timeout: Duration,
}

#[derive(Subcommand)]
enum Step {
    /// Check for problems that block the migration, and record Kafka's configs. Run it while Kafka runs.
    Preflight(PreflightArguments),
    /// Replace one stopped Kafka broker with Kastle, while the rest of the cluster keeps running.
    Join(JoinArguments),
    /// Return one stopped node of a live migration to Kafka, while the rest of the cluster keeps running.
    Leave(LeaveArguments),
    /// Move the cluster's metadata to Kastle's controllers, after all brokers have joined.
    Switch(LiveStepArguments),
    /// Format the log directories of a new broker or a replaced disk, during a live migration from ZooKeeper mode.
    Format(FormatArguments),
    /// Change the planned voters of a live migration from ZooKeeper mode, before the switch.
    Voters(VotersArguments),
    /// Show each node's future role and config changes. Changes nothing; Kafka may be running.
    Plan(ClusterArguments),
    /// Export Kafka's znodes from ZooKeeper to a file, for inspection or a later import.
    Export(ImportArguments),
    /// Fence the cluster in ZooKeeper, so that Kafka brokers cannot elect a controller.
    Fence(FenceArguments),
    /// Convert the cluster's metadata to a file that `adopt` reads on each machine.
    Import(ImportArguments),
    /// Migrate this machine's nodes, using the output of `import`.
    Adopt(AdoptArguments),
    /// Compare each partition's log with its state when Kafka stopped.
    Verify(LiveArguments),
    /// Show each node's migration state and next step, and the phase of a live migration.
    Status(StatusArguments),
    /// Return stopped nodes to Kafka, including all data written since the migration.
    Rollback(rollback::RollbackArguments),
    /// Show the deletions that migrated brokers have postponed, and let them proceed.
    ConfirmDeletions(ConfirmDeletionsArguments),
    /// Make the migration permanent. Rollback is impossible afterward.
    Finalize(FinalizeArguments),
    /// Delete the copies that `--trial` created.
    EndTrial(EndTrialArguments),
}

/// The Kafka cluster to migrate.
#[derive(Args)]
struct ClusterArguments {
    /// Treat the cluster as a KRaft cluster. By default, the mode is detected from the first --config.
    #[arg(long)]
    kraft: bool,
    /// ZooKeeper connect string, as HOST:PORT,...[/CHROOT]. Defaults to zookeeper.connect. For a stopped
    /// ensemble, give the path of its data directory, its zoo.cfg or an export.
    #[arg(long, value_name = "CONNECT|PATH", conflicts_with = "kraft")]
    zookeeper: Option<String>,
    /// Migrate without these nodes, which are permanently lost. Their partitions stay under-replicated until they are
    /// reassigned.
    #[arg(long, value_name = "ID,...", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    dead_brokers: Vec<i32>,
    /// Give up the records that only the dead brokers have.
    #[arg(long, requires = "dead_brokers")]
    accept_data_loss: bool,
    #[command(flatten)]
    nodes: NodeArguments,
}

#[derive(Args)]
struct PreflightArguments {
    /// Check the running cluster for a live migration, which replaces one node at a time.
    #[arg(long)]
    live: bool,
    /// Kafka's server.log files, from which the configs of a node that cannot be queried are read.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    kafka_log: Vec<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArguments,
    #[command(flatten)]
    connection: ConnectionOverrides,
    #[command(flatten)]
    voters: VoterArguments,
}

/// The future controllers of a cluster that is migrated live from ZooKeeper mode.
#[derive(Args)]
struct VoterArguments {
    /// Brokers that become the controllers of a ZooKeeper-mode cluster, each with the address of its new controller
    /// listener. Only the first `join` chooses them. Defaults to up to five brokers, each on the next port above its
    /// inter-broker listener.
    #[arg(long, value_name = "ID@HOST:PORT,...", value_delimiter = ',', value_parser = migrate::live::zookeeper::parse_voter)]
    voters: Vec<zk_mode::PlannedVoter>,
}

#[derive(Args)]
struct VotersArguments {
    /// The new voters, each with the address of its controller listener. Without it, the files of this machine's
    /// brokers get the voters that are stored in ZooKeeper.
    #[arg(long, value_name = "ID@HOST:PORT,...", value_delimiter = ',', value_parser = migrate::live::zookeeper::parse_voter)]
    voters: Vec<zk_mode::PlannedVoter>,
    #[command(flatten)]
    step: StepArguments,
}

#[derive(Args)]
struct FormatArguments {
    /// Give up the records of the partitions that have no other running in-sync replica.
    #[arg(long)]
    accept_data_loss: bool,
    #[command(flatten)]
    step: StepArguments,
}

/// Replacements for the addresses and credentials in a node's file.
#[derive(Args, Default)]
struct ConnectionOverrides {
    /// Comma-separated brokers of the running cluster. By default, it is reached as the node itself reaches it.
    #[arg(long, short = 'b', value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// Client properties file with the TLS and SASL settings for --bootstrap-server.
    #[arg(long, value_name = "FILE", requires = "bootstrap_server")]
    command_config: Option<PathBuf>,
}

/// Nodes on this machine, and the connection to their running cluster.
#[derive(Args)]
struct LiveArguments {
    #[command(flatten)]
    nodes: NodeArguments,
    #[command(flatten)]
    connection: ConnectionOverrides,
}

#[derive(Args)]
struct JoinArguments {
    #[command(flatten)]
    live: LiveArguments,
    #[command(flatten)]
    voters: VoterArguments,
    /// Convert the node. Without it, only the checks run.
    #[arg(long, short = 'y', alias = "execute")]
    yes: bool,
    /// Run only the checks. This is the default without --yes.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Args)]
struct LiveStepArguments {
    #[command(flatten)]
    live: LiveArguments,
    /// Do not ask for confirmation on a terminal.
    #[arg(long, short = 'y', alias = "execute")]
    yes: bool,
    /// Run only the checks, without changing anything.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Args)]
struct LeaveArguments {
    #[command(flatten)]
    step: LiveStepArguments,
    /// The Kafka version that will run. Defaults to the oldest one that the cluster can have run.
    #[arg(long, value_name = "VERSION")]
    kafka_version: Option<migrate::KafkaRelease>,
}

#[derive(Args)]
struct StatusArguments {
    #[command(flatten)]
    live: LiveArguments,
    /// Also show the state of the running cluster. This is the default for a node that has joined.
    #[arg(long = "live", id = "query_cluster")]
    query_cluster: bool,
    /// Wait until all nodes run and all replicas are in sync, so that the next node may be stopped. Exits
    /// with 1 if that takes longer than SECONDS, or than a duration such as 15m.
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "600", value_parser = units::parse_duration_or_seconds)]
    wait: Option<Duration>,
}

#[derive(Args)]
struct ConfirmDeletionsArguments {
    #[command(flatten)]
    step: StepArguments,
    /// Confirm without a prompt. Required without a terminal.
    #[arg(long, short = 'y')]
    yes: bool,
}

#[derive(Args)]
struct EndTrialArguments {
    #[command(flatten)]
    step: StepArguments,
    /// Do not ask for confirmation on a terminal.
    #[arg(long, short = 'y')]
    yes: bool,
}

#[derive(Args)]
struct FinalizeArguments {
    #[command(flatten)]
    step: StepArguments,
    /// Do not ask for confirmation on a terminal.
    #[arg(long, short = 'y')]
    yes: bool,
    #[command(flatten)]
    connection: ConnectionOverrides,
}

#[derive(Args)]
struct ImportArguments {
    /// Output file. It contains credentials, so only its owner can read it.
    #[arg(long, value_name = "FILE")]
    to: PathBuf,
    #[command(flatten)]
    cluster: ClusterArguments,
    /// Run the checks without writing the file.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Args)]
struct FenceArguments {
    /// Remove the fence.
    #[arg(long)]
    undo: bool,
    /// Show what would be done, without changing ZooKeeper.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Args)]
struct AdoptArguments {
    /// File written by `kastle migrate import`. For a KRaft cluster, repeat it with the file of each
    /// controller.
    #[arg(long, value_name = "FILE", required = true)]
    from: Vec<PathBuf>,
    #[command(flatten)]
    nodes: NodeArguments,
    /// Perform the migration. Without it, only the preflight checks run.
    #[arg(long, short = 'y', alias = "execute")]
    yes: bool,
    /// Run only the preflight checks. This is the default without --yes.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Args)]
struct StepArguments {
    /// Show what would be done, without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    nodes: NodeArguments,
}

/// The nodes to migrate, identified by their properties files.
#[derive(Args)]
struct NodeArguments {
    /// The server.properties files of all nodes, or of the nodes on this machine.
    #[arg(long = "config", value_name = "FILE", required = true, num_args = 1..)]
    configs: Vec<PathBuf>,
    /// JAAS file with the credentials for ZooKeeper. Defaults to the file that KAFKA_OPTS names.
    #[arg(long, value_name = "FILE")]
    jaas: Option<PathBuf>,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    // Configurations, exports and the metadata contain secrets, so create all files for the owner only.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    refuse_trial_files(arguments)?;
    confirm(arguments.step.as_ref())?;
    // The steps report their work in lines, and its amount is not known in advance.
    let _spinner = Progress::spinner("working");
    shutdown::wait(arguments);
    match &arguments.step {
        Some(Step::Preflight(arguments)) => {
            let result = match arguments.live {
                true => live::preflight(arguments),
                false => preflight::inspect(&arguments.cluster, Some(arguments)),
            };
            result.map_err(|failure| effective::explain(failure, &arguments.cluster.nodes.configs))
        }
        Some(Step::Join(it)) if is_zookeeper_mode(&it.live.nodes)? => live::zookeeper::join(it),
        Some(Step::Join(arguments)) => live::kraft::join(arguments),
        Some(Step::Leave(it)) if is_zookeeper_mode(&it.step.live.nodes)? => live::zookeeper::leave(it),
        Some(Step::Leave(arguments)) => live::kraft::leave(arguments),
        Some(Step::Switch(it)) if is_zookeeper_mode(&it.live.nodes)? => live::zookeeper::switch(it),
        Some(Step::Switch(arguments)) => live::kraft::switch(arguments),
        Some(Step::Format(arguments)) => live::zookeeper::format(arguments),
        Some(Step::Voters(arguments)) => live::zookeeper::voters(arguments),
        Some(Step::Plan(cluster)) => preflight::inspect(cluster, None),
        Some(Step::Export(arguments)) => export::run(arguments),
        Some(Step::Fence(arguments)) => zookeeper::set_fence(arguments),
        Some(Step::Import(arguments)) => execute::import(arguments),
        Some(Step::Adopt(arguments)) => execute::adopt(arguments),
        Some(Step::Verify(arguments)) => live::verify(arguments),
        Some(Step::Status(arguments)) => live::status(arguments),
        Some(Step::Rollback(arguments)) => live::roll_back(arguments),
        Some(Step::ConfirmDeletions(ConfirmDeletionsArguments { step, yes })) => {
            let change = ChangeArguments { dry_run: step.dry_run, yes: *yes };
            deletions::confirm(&step.nodes, change, &live::migrated_brokers(&step.nodes))
        }
        Some(Step::Finalize(arguments)) => live::finalize(arguments),
        Some(Step::EndTrial(arguments)) => steps::end_trial(&arguments.step),
        None if arguments.trial && !arguments.dry_run => execute::run_trial(&arguments.cluster),
        None => execute::run(arguments),
    }
}

/// Keeps a trial's state out of the real cluster.
fn refuse_trial_files(arguments: &Arguments) -> CommandResult {
    let nodes = match &arguments.step {
        None => &arguments.cluster.nodes,
        Some(Step::Rollback(it)) => &it.step.nodes,
        Some(Step::Finalize(it)) => &it.step.nodes,
        Some(Step::Join(it)) => &it.live.nodes,
        Some(Step::Leave(it)) => &it.step.live.nodes,
        Some(Step::Import(it)) => &it.cluster.nodes,
        Some(_) => return Ok(()),
    };
    let is_trial =
        |file: &&PathBuf| migrate::KafkaNode::read(&disk::RealDisk, file).is_ok_and(|it| it.is_trial());
    nodes.configs.iter().find(is_trial).map_or(Ok(()), |file| {
        let file = file.display();
        Err(migration_error(format!(
            "{file} belongs to a trial; run `kastle migrate end-trial` with Kafka's files"
        )))
    })
}

/// Asks before the steps that act without --yes and cannot simply be repeated or undone.
fn confirm(step: Option<&Step>) -> CommandResult {
    let (dry_run, yes, question) = match step {
        Some(Step::Leave(LeaveArguments { step, .. })) => {
            (step.dry_run, step.yes, "Return the nodes to Kafka?")
        }
        Some(Step::Switch(it)) => {
            (it.dry_run, it.yes, "Returning to Kafka will need downtime. Switch to Kastle's controllers?")
        }
        Some(Step::Rollback(it)) if it.to.is_none() => {
            (it.step.dry_run, it.yes, "Return the nodes to Kafka?")
        }
        Some(Step::Finalize(it)) => {
            (it.step.dry_run, it.yes, "Rollback will be impossible. Make the migration permanent?")
        }
        Some(Step::EndTrial(it)) => {
            (it.step.dry_run, it.yes, "Delete the trial's copies and the records written to them?")
        }
        _ => return Ok(()),
    };
    ChangeArguments { dry_run, yes }.confirm(question)
}

fn migration_error(cause: impl std::fmt::Display) -> Failure {
    StepError::Failed(cause.to_string()).into()
}

impl From<StepError> for Failure {
    fn from(error: StepError) -> Self {
        match error {
            StepError::Client(error) => error.into(),
            StepError::Config(error) => error.into(),
            StepError::ZooKeeperUnreachable(_) => Self::unreachable(error.to_string()),
            StepError::Failed(_) => Self::rejected(error.to_string()),
        }
    }
}

impl ConnectionOverrides {
    fn security(&self) -> CommandResult<Option<ClientSecurity>> {
        self.command_config.as_ref().map(|file| ClientConfig::read(file)?.security()).transpose()
    }

    /// Creates a client for the cluster of the node with `config`. `addresses` are the default bootstrap servers.
    fn client(&self, config: &NodeConfig, addresses: &[Address]) -> CommandResult<ClusterClient> {
        let addresses = match &self.bootstrap_server {
            Some(list) => parse_addresses(list, "--bootstrap-server")?,
            None => addresses.to_vec(),
        };
        let security = self.security()?.unwrap_or_else(|| config.security.to_brokers.clone());
        Ok(ClusterClient::with_addresses(addresses, &security, None)?)
    }
}
