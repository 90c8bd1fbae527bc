//! The topic that `perf produce` and `perf latency` write to.
//!
//! Invariant: only a topic that this run created under a random name is deleted.

use std::collections::BTreeMap;

use clap::Args;
use client::topics::{self, NewTopic};
use client::{ClusterClient, Outcomes, Resource};
use model::ErrorCode;
use node_setup::format::random_id;
use serde_json::json;
use wire::messages::to_wire_uuid;

use crate::change::ChangeArguments;
use crate::failure::{CommandResult, Failure, print_note};

/// The retention of a temporary topic, which frees its disk space if the command is killed.
const TEMPORARY_RETENTION_MS: &str = "3600000";

#[derive(Args)]
pub struct TopicArguments {
    /// Topic to write to. It is created if necessary, and keeps the records. By default, a temporary topic is created
    /// and deleted.
    topic: Option<String>,
    /// Number of partitions of a new topic. Defaults to the number of brokers.
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Replication factor of a new topic. Defaults to the cluster's default.replication.factor.
    #[arg(long, value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    #[command(flatten)]
    change: ChangeArguments,
}

/// Runs `measure` on the topic, and then deletes the topic if it is temporary. A dry run prints the plan instead.
pub async fn with_topic(
    cluster: &mut ClusterClient,
    arguments: &TopicArguments,
    amount: &str,
    is_json: bool,
    measure: impl AsyncFnOnce(&mut ClusterClient, &str) -> CommandResult,
) -> CommandResult {
    let random_name = format!("kastle-perf-{}", hex::encode(&random_id().as_bytes()[..6]));
    let name = arguments.topic.clone().unwrap_or(random_name);
    prepare(cluster, &name, arguments, amount).await?;
    if arguments.change.dry_run {
        let line =
            format!("would write {amount} to {}", arguments.topic.as_deref().unwrap_or("a temporary topic"));
        let json = is_json.then(|| json!({"topic": arguments.topic, "plan": amount}));
        return arguments.change.print_result(&line, json);
    }
    let outcome = measure(cluster, &name).await;
    if arguments.topic.is_none()
        && let Err(error) =
            topics::delete(cluster, std::slice::from_ref(&name)).await.and_then(Outcomes::single)
    {
        let advice = format!("delete the temporary topic with `kastle topics delete {name}`");
        return Err(outcome.err().unwrap_or(Failure::from(error)).with_hint(&advice));
    }
    outcome
}

/// Creates the topic, or asks before `amount` is written to an existing one.
async fn prepare(
    cluster: &mut ClusterClient,
    name: &str,
    arguments: &TopicArguments,
    amount: &str,
) -> CommandResult {
    let (change, is_temporary) = (arguments.change, arguments.topic.is_none());
    let metadata = cluster.metadata(Some(&[name.to_owned()]), false).await?;
    let is_unknown =
        metadata.topics.iter().any(|it| it.error_code == ErrorCode::UnknownTopicOrPartition.code());
    if is_temporary || is_unknown {
        let partitions = arguments.partitions.unwrap_or(metadata.brokers.len() as i32);
        create(cluster, name, partitions, arguments).await?;
        if !is_temporary {
            let verb = change.verb("created it", "it would be created");
            print_note(format_args!(
                "topic {name} did not exist; {verb}, and `kastle topics delete` removes it"
            ));
        }
    } else {
        metadata
            .topics
            .iter()
            .try_for_each(|it| Resource::topic(name).check("write to", it.error_code, None))?;
        if arguments.partitions.is_some() || arguments.replication_factor.is_some() {
            print_note(format_args!("--partitions and --replication-factor have no effect: {name} exists"));
        }
        print_note(format_args!(
            "topic {name} exists: the generated records stay in it, and reach its consumers"
        ));
        change.confirm(&format!("Write {amount} to {name}?"))?;
    }
    Ok(())
}

async fn create(
    cluster: &mut ClusterClient,
    name: &str,
    partitions: i32,
    arguments: &TopicArguments,
) -> CommandResult {
    let retention = ("retention.ms".to_owned(), TEMPORARY_RETENTION_MS.to_owned());
    let new = NewTopic {
        name: name.to_owned(),
        partitions: Some(partitions),
        replication_factor: arguments.replication_factor,
        assignment: Vec::new(),
        configs: arguments.topic.is_none().then_some(retention).into_iter().collect(),
    };
    let created = topics::create(cluster, &[new], arguments.change.dry_run).await?.single()?;
    if !arguments.change.dry_run {
        cluster.await_created(&BTreeMap::from([(name.to_owned(), to_wire_uuid(created.id))])).await?;
    }
    Ok(())
}
