//! `kastle trash list [TOPIC]`: shows one row per topic and cause, or each entry.

use clap::Args;
use client::ClusterClient;
use client::trash::{self, TrashGroup, summarize};
use private_rpc::diagnosis::{TrashEntry, TrashListing};
use record_formats::time;
use serde_json::{Value, json};

use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, print_note};
use crate::trash::notes;
use crate::trash::selection::{EntryFilter, parse_name};
use crate::{output, size};

#[derive(Args)]
pub struct Arguments {
    /// Show only this topic.
    #[arg(value_parser = parse_name)]
    topic: Option<String>,
    /// Show each entry of each broker, with its ID, offsets and path.
    #[arg(long)]
    entries: bool,
    #[command(flatten)]
    filter: EntryFilter,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let query = arguments.filter.query(arguments.topic.as_deref().unwrap_or_default());
    let mut listing = trash::list(&mut cluster, query).await.map_err(notes::failure)?;
    listing.entries.sort_by_cached_key(|it| (it.topic.clone(), it.partition, it.start_offset, it.broker_id));
    let groups = summarize(&listing);
    if arguments.target.json {
        let mut result = to_json(&listing, &groups);
        if arguments.entries {
            result["entries"] = listing.entries.iter().map(entry_json).collect();
        }
        output::json(&result)?;
    } else if groups.is_empty() {
        print_note("no entries in the trash");
    } else if arguments.entries {
        print_entries(&listing.entries)?;
    } else {
        print_groups(&groups)?;
    }
    for id in &listing.unreachable {
        print_note(format_args!("broker {id} is unreachable, so its entries are not shown"));
    }
    if let Some(unread) = notes::unread_storage(&listing) {
        print_note(format_args!("{unread}, so its entries are not shown"));
    }
    for id in &listing.outdated {
        print_note(format_args!("broker {id} runs Kafka or an earlier release, which has no trash"));
    }
    Ok(())
}

pub(super) fn to_json(listing: &TrashListing, groups: &[TrashGroup]) -> Value {
    let groups = groups.iter().map(|it| {
        json!({
            "topic": it.topic, "topicId": it.topic_id.to_string(), "cause": it.cause, "partitions": it.amount.partitions,
            "brokers": it.brokers, "records": it.amount.records, "bytes": it.amount.size_bytes, "time": it.time,
            "expiresAt": it.expires_at, "principal": known(&it.principal), "detail": known(&it.detail),
            "isTopicRestorable": it.is_deleted_topic,
        })
    });
    json!({
        "trash": groups.collect::<Value>(), "unreachable": listing.unreachable, "outdated": listing.outdated,
        "unreadTopics": listing.unread_topics,
    })
}

pub(super) fn print_groups(groups: &[TrashGroup]) -> CommandResult {
    let rows = groups.iter().map(|it| {
        vec![
            it.topic.clone(),
            it.topic_id.to_string(),
            it.cause.clone(),
            it.amount.partitions.to_string(),
            cell(&output::list(&it.brokers)),
            it.amount.records.to_string(),
            size::text(it.amount.size_bytes),
            time::seconds_text(it.time),
            expiry(it.expires_at),
            cell(&it.principal),
            it.detail.clone(),
        ]
    });
    let header = "TOPIC TOPIC-ID CAUSE PARTITIONS BROKERS RECORDS SIZE TIME EXPIRES PRINCIPAL DETAIL";
    output::table(&header.split(' ').collect::<Vec<_>>(), rows.collect())
}

fn print_entries(entries: &[TrashEntry]) -> CommandResult {
    let rows = entries.iter().map(|it| {
        vec![
            format!("{}-{}", it.topic, it.partition),
            it.broker_id.to_string(),
            it.id.clone(),
            it.cause.clone(),
            it.start_offset.to_string(),
            it.end_offset.to_string(),
            size::text(u64::try_from(it.bytes).unwrap_or(0)),
            time::seconds_text(it.time),
            expiry(Some(it.expires_at).filter(|time| *time >= 0)),
            if it.is_remote { format!("remote:{}", it.path) } else { it.path.clone() },
        ]
    });
    let header = ["PARTITION", "BROKER", "ENTRY", "CAUSE", "START", "END", "SIZE", "TIME", "EXPIRES", "PATH"];
    output::table(&header, rows.collect())
}

fn entry_json(it: &TrashEntry) -> Value {
    json!({
        "id": it.id, "broker": it.broker_id, "topic": it.topic, "topicId": it.topic_id.to_string(),
        "partition": it.partition, "start": it.start_offset, "end": it.end_offset, "bytes": it.bytes, "time": it.time,
        "expiresAt": Some(it.expires_at).filter(|time| *time >= 0), "cause": it.cause, "detail": known(&it.detail),
        "principal": known(&it.principal), "path": it.path, "isContiguous": it.is_contiguous, "isRemote": it.is_remote,
    })
}

fn expiry(time: Option<i64>) -> String {
    time.map_or_else(|| "never".to_owned(), time::seconds_text)
}

fn known(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

fn cell(text: &str) -> String {
    known(text).unwrap_or("-").to_owned()
}
