//! `kastle topics restore NAME` and `kastle trash restore TOPIC`.
//!
//! A restore removes nothing, so it asks for no confirmation.

use clap::Args;
use client::ClusterClient;
use client::trash::{self, restored_count, restored_start};
use model::TopicId;
use private_rpc::diagnosis::{RestorePlan, RestoredPartition, TrashQuery};
use serde_json::{Value, json};

use crate::change::ChangeArguments;
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, print_note};
use crate::progress::Progress;
use crate::trash::notes;
use crate::trash::selection::{EntryFilter, parse_name, parse_topic_id};
use crate::{output, size};

const VERIFYING: &str = "verifying the trash entries";

#[derive(Args)]
pub struct TopicArguments {
    /// Name of the deleted topic.
    #[arg(value_parser = parse_name)]
    name: String,
    /// Restore it under this name, for example because the old one is in use again.
    #[arg(long = "as", value_name = "NEW", value_parser = parse_name)]
    new_name: Option<String>,
    /// Select the topic with this ID, if several had the name. `kastle trash list` shows the IDs.
    #[arg(long, value_name = "ID", value_parser = parse_topic_id, allow_hyphen_values = true)]
    topic_id: Option<TopicId>,
    /// Restore the topic even if some partitions have no copy on any broker or lack remote segments, or if a broker lacks disk space.
    #[arg(long)]
    allow_missing: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

#[derive(Args)]
pub struct RecordsArguments {
    /// Topic whose records to restore.
    #[arg(value_parser = parse_name)]
    topic: String,
    /// Restore the records into this new topic. If they cannot return in place, the default is TOPIC-restored.
    #[arg(long = "as", value_name = "NEW", value_parser = parse_name)]
    new_name: Option<String>,
    /// Accept a damaged copy or a shortage of disk space or, without a Kastle controller, omit missing partitions and transactions in doubt.
    #[arg(long)]
    allow_missing: bool,
    #[command(flatten)]
    filter: EntryFilter,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run_topic(mut cluster: ClusterClient, arguments: &TopicArguments) -> CommandResult {
    let query = TrashQuery {
        topic: arguments.name.clone(),
        topic_id: arguments.topic_id.unwrap_or_default(),
        target: arguments.new_name.clone().unwrap_or_default(),
        allows_missing: arguments.allow_missing,
        is_dry_run: arguments.change.dry_run,
        ..TrashQuery::default()
    };
    let spinner = Progress::spinner(VERIFYING);
    let mut plan = trash::restore_topic(&mut cluster, query).await.map_err(notes::failure)?;
    drop(spinner);
    report(&mut cluster, &mut plan, arguments.change, arguments.target.json).await
}

pub async fn run_records(mut cluster: ClusterClient, arguments: &RecordsArguments) -> CommandResult {
    let query = TrashQuery {
        target: arguments.new_name.clone().unwrap_or_default(),
        is_dry_run: arguments.change.dry_run,
        allows_missing: arguments.allow_missing,
        ..arguments.filter.query(&arguments.topic)
    };
    if Box::pin(trash::is_restore_deferred(&mut cluster)).await {
        let plan = Box::pin(copy(&mut cluster, query)).await?;
        return print_plan(&plan, true, arguments.change, arguments.target.json);
    }
    let spinner = Progress::spinner(VERIFYING);
    let mut plan = trash::restore_records(&mut cluster, query).await.map_err(notes::failure)?;
    drop(spinner);
    report(&mut cluster, &mut plan, arguments.change, arguments.target.json).await
}

/// Copies the records into a new topic, which needs no Kastle controller.
async fn copy(cluster: &mut ClusterClient, query: TrashQuery) -> CommandResult<RestorePlan> {
    let spinner = Progress::spinner(VERIFYING);
    let plan = trash::prepare_copy(cluster, query.clone()).await.map_err(notes::failure)?;
    drop(spinner);
    let partitions = output::count(plan.partitions.len(), "partition");
    let factor = plan.partitions.first().map_or(0, |it| it.holders.len());
    print_note(format_args!("the copy has {partitions} and replication factor {factor}"));
    if !query.is_dry_run {
        let target = &plan.target;
        print_note(format_args!("created {target}, which is incomplete until this command succeeds"));
        let _spinner = Progress::spinner("copying the records");
        let hint = format!(
            "{target} is incomplete, and the trash is unchanged; repeat this with another name (--as)"
        );
        trash::copy(cluster, &plan, query.allows_missing)
            .await
            .map_err(|error| notes::failure(error).with_hint(&hint))?;
    }
    Ok(plan)
}

async fn report(
    cluster: &mut ClusterClient,
    plan: &mut RestorePlan,
    change: ChangeArguments,
    json: bool,
) -> CommandResult {
    let is_served = change.dry_run || await_serving(cluster, plan).await;
    print_plan(plan, is_served, change, json)
}

fn print_plan(plan: &RestorePlan, is_served: bool, change: ChangeArguments, json: bool) -> CommandResult {
    for warning in &plan.warnings {
        print_note(format_args!("warning: {warning}"));
    }
    let (topic, target) = (&plan.topic, &plan.target);
    let sum = |field: fn(&RestoredPartition) -> i64| {
        plan.partitions.iter().map(|it| u64::try_from(field(it)).unwrap_or(0)).fold(0, u64::saturating_add)
    };
    let (records, bytes) = (sum(restored_count), sum(|it| it.bytes));
    // Records that stayed in a segment of the live log have no size of their own.
    let size = if bytes > 0 { format!(" ({})", size::text(bytes)) } else { String::new() };
    let bound = if plan.partitions.iter().all(|it| it.is_available) { "" } else { "at least " };
    let amount = format!("{bound}{}{size}", output::count(records, "record"));
    let verb = change.verb(if is_served { "restored" } else { "started to restore" }, "would restore");
    let line = match (plan.is_deleted_topic, plan.is_in_place) {
        (true, _) if topic == target => format!("{verb} {topic} with {amount}"),
        (true, _) => format!("{verb} {topic} as {target} with {amount}"),
        (false, true) => format!("{verb} {amount} of {topic} in place"),
        (false, false) => format!("{verb} {amount} of {topic} into the new topic {target}"),
    };
    change.print_result(&line, json.then(|| to_json(plan, records, bytes)))
}

async fn await_serving(cluster: &mut ClusterClient, plan: &mut RestorePlan) -> bool {
    let _spinner = Progress::spinner("waiting for the leaders");
    trash::await_serving(cluster, plan).await
}

fn to_json(plan: &RestorePlan, records: u64, bytes: u64) -> Value {
    let partitions = plan.partitions.iter().map(|it| {
        let known = |value: i64| Some(value).filter(|value| *value >= 0);
        json!({
            "partition": it.partition, "brokers": it.holders, "isAvailable": it.is_available, "start": known(restored_start(it)),
            "end": known(it.end_offset), "bytes": known(it.bytes),
        })
    });
    json!({
        "restored": plan.target, "topic": plan.topic, "topicId": plan.topic_id.to_string(), "isInPlace": plan.is_in_place,
        "records": records, "bytes": bytes, "partitions": partitions.collect::<Value>(), "warnings": plan.warnings,
    })
}
