//! `kastle topics describe [NAME...]`: partitions, leaders, replicas, and configs.

use std::collections::BTreeMap;

use clap::Args;
use client::configs::{self, Configs, DescribeOptions, EntityType, TOPIC_SOURCE};
use client::topics::leader;
use client::{ClusterClient, Resource};
use serde_json::{Value, json};
use wire::messages::from_wire_uuid;
use wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, print_line};
use crate::output::{self, list};
use crate::topics::filter::{SelectedTopic, TopicFilter};

#[derive(Args)]
pub struct Arguments {
    /// Topics to describe. Defaults to all topics.
    names: Vec<String>,
    /// Show all configs, not only those set on the topic.
    #[arg(long)]
    configs: bool,
    #[command(flatten)]
    filter: TopicFilter,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let names = (!arguments.names.is_empty()).then_some(arguments.names.as_slice());
    let metadata = cluster.metadata(names, false).await?;
    let (mut topics, mut outcome) = (BTreeMap::new(), Ok(()));
    for topic in arguments.filter.apply(&mut cluster, metadata).await? {
        match Resource::topic(&topic.name).check("describe", topic.metadata.error_code, None) {
            Ok(()) => drop(topics.insert(topic.name.clone(), topic)),
            Err(error) => outcome = Err(error.into()),
        }
    }
    let names: Vec<String> = topics.keys().cloned().collect();
    // The elements are held as text, which takes a fraction of the memory of JSON values.
    let mut described = Vec::new();
    let print = |name: String, result: client::Result<Configs>| {
        let Some(topic) = topics.remove(&name) else { return Ok(()) };
        let Ok(all) = result.map_err(|error| outcome = Err(error.into())) else { return Ok(()) };
        let selected = all.iter().filter(|it| arguments.configs || it.config_source == TOPIC_SOURCE);
        let configs: Vec<_> =
            selected.map(|it| (it.name.as_str(), it.value.as_deref().unwrap_or_default())).collect();
        if arguments.target.json {
            described.push(to_json(&topic.name, &topic.metadata, &configs).to_string());
            return Ok(());
        }
        show(&topic, &configs)
    };
    configs::describe_each(&mut cluster, (EntityType::Topic, &names), DescribeOptions::default(), print)
        .await?;
    if arguments.target.json {
        print_line(format_args!("[{}]", described.join(",")))?;
    }
    outcome
}

fn to_json(name: &str, topic: &MetadataResponseTopic, configs: &[(&str, &str)]) -> Value {
    let ids = |nodes: &[wire::messages::BrokerId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
    let partition = |partition: &MetadataResponsePartition| {
        json!({
            "partition": partition.partition_index, "leader": partition.leader_id.0,
            "leaderEpoch": partition.leader_epoch, "replicas": ids(&partition.replica_nodes),
            "isr": ids(&partition.isr_nodes), "offline": ids(&partition.offline_replicas),
        })
    };
    let configs: serde_json::Map<String, Value> =
        configs.iter().map(|(key, value)| ((*key).to_owned(), json!(value))).collect();
    json!({
        "name": name, "id": from_wire_uuid(topic.topic_id).to_string(), "internal": topic.is_internal,
        "configs": configs, "partitions": topic.partitions.iter().map(partition).collect::<Vec<_>>(),
    })
}

fn show(topic: &SelectedTopic, configs: &[(&str, &str)]) -> CommandResult {
    let SelectedTopic { name, partition_count, metadata: topic } = topic;
    let id = from_wire_uuid(topic.topic_id);
    let replicas = topic.partitions.first().map_or(0, |partition| partition.replica_nodes.len());
    print_line(format_args!("{name}  id {id}  partitions {partition_count}  replication {replicas}"))?;
    for (key, value) in configs {
        print_line(format_args!("  {key}={value}"))?;
    }
    let nodes = |nodes: &[wire::messages::BrokerId]| list(nodes.iter().map(|node| node.0));
    let row = |partition: &MetadataResponsePartition| {
        vec![
            partition.partition_index.to_string(),
            leader(partition).map_or_else(|| "none".to_owned(), |id| id.to_string()),
            partition.leader_epoch.to_string(),
            nodes(&partition.replica_nodes),
            nodes(&partition.isr_nodes),
            nodes(&partition.offline_replicas),
        ]
    };
    let rows = topic.partitions.iter().map(row).collect();
    output::table(&["PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "OFFLINE"], rows)
}
