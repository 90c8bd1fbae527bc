//! `kastle topics create NAME...`.

use std::collections::BTreeMap;

use clap::Args;
use client::ClusterClient;
use client::topics::{self, NewTopic};
use model::ErrorCode;
use serde_json::json;
use wire::messages::to_wire_uuid;

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, print_line, record_failure};
use crate::output;
use crate::topics::assignment::ReplicaAssignment;
use crate::topics::split_config;

#[derive(Args)]
pub struct Arguments {
    /// Topics to create.
    #[arg(required = true)]
    names: Vec<String>,
    /// Number of partitions. Defaults to the cluster's num.partitions.
    #[arg(long, short)]
    partitions: Option<i32>,
    /// Replication factor. Defaults to the cluster's default.replication.factor.
    #[arg(long, short)]
    replication_factor: Option<i16>,
    /// Brokers of each partition, such as 1:2,2:3 for two partitions with two replicas.
    #[arg(long, value_name = "LIST", conflicts_with_all = ["partitions", "replication_factor"])]
    replica_assignment: Option<ReplicaAssignment>,
    /// Set a topic config, such as retention.ms=7d. Can be repeated.
    #[arg(long, short, value_name = "KEY=VALUE")]
    config: Vec<String>,
    /// Ignore topics that already exist.
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let mut configs = Vec::new();
    for entry in &arguments.config {
        let (key, value) = split_config("--config", entry)?;
        configs.push((key.to_owned(), value));
    }
    let new = arguments.names.iter().map(|name| NewTopic {
        name: name.clone(),
        partitions: arguments.partitions,
        replication_factor: arguments.replication_factor,
        assignment: arguments.replica_assignment.clone().map(|it| it.0).unwrap_or_default(),
        configs: configs.clone(),
    });
    let new: Vec<_> = new.collect();
    run_with_client(&arguments.target, |cluster| create(cluster, &new, arguments))
}

async fn create(mut cluster: ClusterClient, new: &[NewTopic], arguments: &Arguments) -> CommandResult {
    let (mut outcome, mut created, mut ids) = (Ok(()), Vec::new(), BTreeMap::new());
    for (name, result) in topics::create(&mut cluster, new, arguments.change.dry_run).await? {
        match result {
            Ok(topic) => {
                created.push(json!({
                    "name": name, "id": topic.id.to_string(), "partitions": topic.partitions,
                    "replicationFactor": topic.replication_factor,
                }));
                ids.insert(name, to_wire_uuid(topic.id));
            }
            Err(error) if arguments.if_not_exists && error.code() == Some(ErrorCode::TopicAlreadyExists) => {}
            Err(error) => record_failure(&mut outcome, error.into()),
        }
    }
    if !arguments.change.dry_run {
        cluster.await_created(&ids).await?;
    }
    if arguments.target.json {
        output::json(&arguments.change.mark(json!({"created": created})))?;
    } else {
        for topic in &created {
            let verb = arguments.change.verb("created", "can create");
            print_line(format_args!("{verb} {}", topic["name"].as_str().unwrap_or_default()))?;
        }
        arguments.change.note_dry_run();
    }
    outcome
}
