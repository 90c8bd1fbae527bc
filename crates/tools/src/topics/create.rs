//! `kastle topics create NAME...`.

use std::collections::BTreeMap;

use clap::Args;
use model::ErrorCode;
use serde_json::json;
use wire::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use wire::messages::{CreateTopicsRequest, from_wire_uuid, text, topic};

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, print_line, record_failure};
use crate::legacy::response_error;
use crate::output;
use crate::topics::assignment::ReplicaAssignment;
use crate::topics::{TIMEOUT_MS, split_config};
use client::ClusterClient;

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
    let request = request(arguments)?;
    run_with_client(&arguments.target, |cluster| create(cluster, request, arguments))
}

fn request(arguments: &Arguments) -> CommandResult<CreateTopicsRequest> {
    let mut configs = Vec::new();
    for entry in &arguments.config {
        let (key, value) = split_config("--config", entry)?;
        configs.push(CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(&value))));
    }
    let assignments = (0..).zip(arguments.replica_assignment.iter().flat_map(|it| it.0.clone()));
    let assignments: Vec<_> = assignments
        .map(|(index, ids)| {
            CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(ids)
        })
        .collect();
    let one = |name: &String| {
        CreatableTopic::default()
            .with_name(topic(name))
            .with_num_partitions(arguments.partitions.unwrap_or(-1))
            .with_replication_factor(arguments.replication_factor.unwrap_or(-1))
            .with_assignments(assignments.clone())
            .with_configs(configs.clone())
    };
    Ok(CreateTopicsRequest::default()
        .with_topics(arguments.names.iter().map(one).collect())
        .with_timeout_ms(TIMEOUT_MS)
        .with_validate_only(arguments.change.dry_run))
}

async fn create(
    mut cluster: ClusterClient,
    request: CreateTopicsRequest,
    arguments: &Arguments,
) -> CommandResult {
    let controller = cluster.controller().await?;
    let response = cluster.call(controller, request).await?;
    let mut outcome = Ok(());
    let mut created = Vec::new();
    let mut ids = BTreeMap::new();
    for result in response.topics {
        let (name, code) = (result.name.to_string(), ErrorCode::from_code(result.error_code));
        match code {
            ErrorCode::None => {
                created.push(json!({
                    "name": name, "id": from_wire_uuid(result.topic_id).to_string(), "partitions": result.num_partitions,
                    "replicationFactor": result.replication_factor,
                }));
                ids.insert(name, result.topic_id);
            }
            ErrorCode::TopicAlreadyExists if arguments.if_not_exists => {}
            _ => record_failure(
                &mut outcome,
                response_error(&format!("create {name}"), code, result.error_message.as_deref()),
            ),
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
