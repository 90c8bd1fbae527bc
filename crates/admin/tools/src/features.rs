//! `kastle features`: shows and changes the finalized feature levels of a cluster (KIP-584, KIP-1022).

mod levels;
mod update;

use clap::{Args, Subcommand};
use client::ClusterClient;
use client::features::{FeatureLevels, level_name};
use client::nodes::ClusterNodes;
use record_schemas::metadata::MetadataVersion;
use serde_json::{Value, json};

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, print_note};
use crate::features::levels::{parse_release, release_levels};
use crate::features::update::Direction;
use crate::output;

#[derive(Subcommand)]
pub enum Command {
    /// Show the finalized level of each feature, and the levels that a node supports.
    #[command(alias = "list")]
    Describe(DescribeArguments),
    /// Raise feature levels, to finish an upgrade. Warns before a step that cannot be undone.
    Upgrade(update::Arguments),
    /// Lower feature levels.
    Downgrade(update::Arguments),
    /// Lower features to level 0.
    Disable(update::DisableArguments),
    /// Show the feature levels of a release, without connecting to a cluster.
    VersionMapping(MappingArguments),
}

#[derive(Args)]
pub struct DescribeArguments {
    /// Query this node. Nodes of different releases support different levels.
    #[arg(long, alias = "broker", value_name = "NODE")]
    node_id: Option<i32>,
    #[command(flatten)]
    target: ConnectionArguments,
}

#[derive(Args)]
pub struct MappingArguments {
    /// Kafka release, such as 4.4. Defaults to the latest.
    #[arg(long, value_name = "RELEASE", value_parser = parse_release)]
    release_version: Option<MetadataVersion>,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::Describe(it) => run_with_client(&it.target, |cluster| describe(cluster, &it)),
        Command::Upgrade(arguments) => update::run(Direction::Upgrade, &arguments),
        Command::Downgrade(arguments) => update::run(Direction::Downgrade, &arguments),
        Command::Disable(arguments) => update::run_disable(&arguments),
        Command::VersionMapping(arguments) => print_mapping(&arguments),
    }
}

async fn describe(mut cluster: ClusterClient, arguments: &DescribeArguments) -> CommandResult {
    if let Some(id) = arguments.node_id {
        cluster = ClusterNodes::fetch(&mut cluster).await?.client(&cluster, id)?;
    }
    let levels = FeatureLevels::fetch(&mut cluster).await?;
    if arguments.target.json {
        let features = levels.supported.iter().map(|(name, &(min, max))| {
                let level = levels.finalized(name);
                json!({ "name": name, "finalized": level, "finalizedName": level_name(name, level), "min": min, "max": max })
            });
        return output::json(&json!({ "epoch": levels.epoch, "features": features.collect::<Value>() }));
    }
    if levels.supported.is_empty() {
        print_note("this cluster has no features: it runs on ZooKeeper");
        return Ok(());
    }
    let rows = levels.supported.iter().map(|(name, &(min, max))| {
        let cells = [levels.finalized(name), min, max].map(|level| level_name(name, level));
        [name.clone()].into_iter().chain(cells).collect()
    });
    output::table(&["FEATURE", "FINALIZED", "MIN", "MAX"], rows.collect())
}

fn print_mapping(arguments: &MappingArguments) -> CommandResult {
    let levels = release_levels(arguments.release_version.unwrap_or(MetadataVersion::LATEST));
    if arguments.json {
        return output::json(&json!(levels));
    }
    let rows = levels.iter().map(|(name, &level)| vec![name.clone(), level_name(name, level)]);
    output::table(&["FEATURE", "LEVEL"], rows.collect())
}
