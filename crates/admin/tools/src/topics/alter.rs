//! `kastle topics alter NAME`: adds partitions and changes configs.

use clap::Args;
use client::configs::{self, DescribeOptions, Edit, EntityType};
use client::topics::{self, NewPartitions};
use client::trash::{self, ConfigTarget, Removal};
use client::{ClusterClient, Destination};

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure};
use crate::topics::assignment::ReplicaAssignment;
use crate::topics::split_config;
use crate::trash::notes;

#[derive(Args)]
pub struct Arguments {
    /// Topic to alter.
    name: String,
    /// New total number of partitions. It can only be increased.
    #[arg(long, short)]
    partitions: Option<i32>,
    /// Brokers of all partitions, such as 1:2,2:3. Only the entries of the new partitions take effect.
    #[arg(long, value_name = "LIST", requires = "partitions")]
    replica_assignment: Option<ReplicaAssignment>,
    /// Set a topic config, such as retention.ms=7d. Can be repeated.
    #[arg(long, aliases = ["config", "add-config"], value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Reset a topic config to its default. Can be repeated.
    #[arg(long, alias = "delete-config", value_name = "KEY")]
    unset: Vec<String>,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let configs = configs(arguments)?;
    if configs.is_empty() && arguments.partitions.is_none() {
        let name = &arguments.name;
        return Err(Failure::usage(format!(
            "cannot alter {name}: no change is given; use --partitions, --set or --unset"
        )));
    }
    run_with_client(&arguments.target, |cluster| alter(cluster, configs, arguments))
}

fn configs(arguments: &Arguments) -> CommandResult<Vec<Edit>> {
    let mut configs = Vec::new();
    for entry in &arguments.set {
        let (key, value) = split_config("--set", entry)?;
        configs.push(configs::change(key, Some(&value)));
    }
    configs.extend(arguments.unset.iter().map(|key| configs::change(key, None)));
    Ok(configs)
}

async fn alter(mut cluster: ClusterClient, configs: Vec<Edit>, arguments: &Arguments) -> CommandResult {
    let (name, change) = (&arguments.name, arguments.change);
    let mut estimate = None;
    if change.will_prompt() || change.dry_run {
        send(&mut cluster, &configs, arguments, true).await?;
        let (risks, is_estimated) = risks(&mut cluster, &configs, arguments).await;
        if is_estimated {
            let new = |it: &Edit| (it.key.clone(), it.result(None));
            let changes: Vec<_> = configs.iter().map(new).collect();
            estimate =
                notes::preview(&mut cluster, change, Removal::Configs(ConfigTarget::Topic(name), &changes))
                    .await;
        }
        if !risks.is_empty() {
            change.confirm(&format!("{}. Alter topic {name}?", risks.join(". ")))?;
        }
    }
    if !change.dry_run {
        send(&mut cluster, &configs, arguments, false).await?;
    }
    let json = arguments
        .target
        .json
        .then(|| notes::with_estimate(serde_json::json!({"altered": name}), estimate.as_ref()));
    change.print_result(&format!("{} {name}", change.verb("altered", "would alter")), json)
}

/// Describes the risky changes, and says whether an estimate covers one of them.
async fn risks(cluster: &mut ClusterClient, changes: &[Edit], arguments: &Arguments) -> (Vec<String>, bool) {
    // Without permission to read the old values, every such change counts as a risk.
    let topic = (EntityType::Topic, arguments.name.as_str());
    let old = configs::describe(cluster, Destination::Any, topic, DescribeOptions::default()).await;
    let old = old.unwrap_or_default();
    let (mut risks, mut is_estimated) = (Vec::new(), false);
    for change in changes {
        let (key, old, new) = (&change.key, configs::value(&old, &change.key), change.result(None));
        if configs::can_delete_records(key, old, new.as_deref()) {
            let (old, new) = (old.unwrap_or("its value"), new.as_deref().unwrap_or("the default"));
            risks.push(format!("Changing {key} from {old} to {new} can delete records"));
            is_estimated |= trash::is_estimated(key);
        }
    }
    if arguments.partitions.is_some() {
        risks.push("New partitions change the partition of each key, and cannot be removed".to_owned());
    }
    (risks, is_estimated)
}

async fn send(
    cluster: &mut ClusterClient,
    edits: &[Edit],
    arguments: &Arguments,
    validate_only: bool,
) -> client::Result {
    let name = &arguments.name;
    if !edits.is_empty() {
        configs::alter(cluster, Destination::Any, (EntityType::Topic, name), edits, validate_only, "alter")
            .await?;
    }
    let Some(count) = arguments.partitions else { return Ok(()) };
    let mut new = NewPartitions { topic: name.clone(), count, assignment: None };
    if let Some(ReplicaAssignment(all)) = &arguments.replica_assignment {
        let topics = cluster.metadata(Some(std::slice::from_ref(name)), false).await?.topics;
        new.assignment =
            Some(all.iter().skip(topics.first().map_or(0, |it| it.partitions.len())).cloned().collect());
    }
    topics::add_partitions(cluster, &[new], validate_only)
        .await?
        .single()
        .map_err(|error| error.with_action("alter"))
}
