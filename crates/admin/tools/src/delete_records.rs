//! `kastle records delete`: deletes the records before an offset or a time, by advancing the log start offset.
//!
//! All partitions are validated before any is changed. The request has the offsets that the user saw and
//! confirmed, so a record that is produced in the meantime is never deleted.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use client::partitions::{self, topics_of};
use client::topics::records::{self, Deletions, Plan};
use client::trash::{Estimate, Removal, is_purged_routinely};
use client::{ClusterClient, Resource, configs};
use model::{ErrorCode, TopicPartition, is_internal_topic};
use record_formats::time;
use serde_json::{Value, json};

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_note};
use crate::partition_selection::{PartitionArguments, check_existing, file, summary};
use crate::progress::Progress;
use crate::trash::notes;
use crate::{output, units};

const ACTION: &str = "delete records";
const EXAMPLE: &str = r#"{"partitions":[{"topic":"orders","partition":0,"offset":100}]}"#;
/// The offset that stands for the high watermark.
const END: i64 = -1;

#[derive(Subcommand)]
pub enum Command {
    /// Delete the oldest records of partitions, up to an offset or a time.
    Delete(Arguments),
}

#[derive(Args)]
#[command(group = ArgGroup::new("limit").required(true))]
pub struct Arguments {
    #[command(flatten)]
    partitions: PartitionArguments,
    /// Delete the records before this offset, which stays. -1 is the same as --all.
    #[arg(long, aliases = ["offset", "to-offset"], value_name = "OFFSET", group = "limit")]
    #[arg(allow_negative_numbers = true, value_parser = clap::value_parser!(i64).range(END..))]
    before_offset: Option<i64>,
    /// Delete up to the first record at or after this time: 2026-01-31T08:30:00Z, a date, or milliseconds
    /// since the Unix epoch. The default time zone is UTC.
    #[arg(long, aliases = ["before", "to-datetime"], value_name = "TIME", group = "limit", value_parser = parse_time)]
    before_time: Option<i64>,
    /// Delete up to the first record that is at most this old: 12h, 7d.
    #[arg(long, value_name = "DURATION", group = "limit", value_parser = parse_age)]
    older_than: Option<i64>,
    /// Delete all records. The topic, its configs and its offsets stay.
    #[arg(long, group = "limit")]
    all: bool,
    /// Read the partitions and offsets from a JSON file in Kafka's format, or from stdin for `-`.
    #[arg(long, alias = "offset-json-file", value_name = "FILE", group = "limit", conflicts_with = "topics")]
    from_file: Option<PathBuf>,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

type Offsets = BTreeMap<TopicPartition, i64>;

pub fn run(Command::Delete(arguments): Command) -> CommandResult {
    let from_file = match &arguments.from_file {
        Some(path) => Some(file::read_partitions(path, EXAMPLE, |entry| match entry.offset {
            Some(offset @ END..) => Ok(offset),
            Some(offset) => {
                Err(format!("has the offset {offset}, and the only negative one is -1, for the end"))
            }
            None => Err("has no \"offset\"".to_owned()),
        })?),
        None if arguments.partitions.is_empty() => {
            return Err(Failure::usage(format!(
                "cannot {ACTION}: no topic is given; write TOPIC or TOPIC:0,2"
            )));
        }
        None => None,
    };
    run_with_client(&arguments.target, |cluster| delete(cluster, from_file, &arguments))
}

async fn delete(
    mut cluster: ClusterClient,
    from_file: Option<Offsets>,
    arguments: &Arguments,
) -> CommandResult {
    let topics =
        from_file.as_ref().map_or_else(|| arguments.partitions.topic_names(), |it| topics_of(it.keys()));
    let existing = partitions::describe(&mut cluster, Some(&topics)).await?;
    let requested = match from_file {
        Some(offsets) => check_existing(offsets.keys(), &existing, ACTION).map(|()| offsets)?,
        None => {
            let offset = arguments.before_offset.unwrap_or(END);
            arguments.partitions.resolve(&existing, ACTION)?.into_iter().map(|name| (name, offset)).collect()
        }
    };
    check_topics(&mut cluster, &topics).await?;
    if let Some(name) = requested.keys().find(|name| existing[*name].leader.is_none()) {
        return Err(Failure::rejected(format!(
            "cannot {ACTION}: {name} has no leader; see `kastle cluster check`, or select other partitions"
        )));
    }
    let before_time =
        arguments.before_time.or(arguments.older_than.map(|age| units::now_ms().saturating_sub(age).max(0)));
    let note = |error: client::Error| print_note(Failure::from(error));
    let mut deletions = match records::plan(&mut cluster, &requested, before_time, note).await? {
        Plan::Ready(deletions) => deletions,
        Plan::PastEnd { partition, offset, end } => {
            return Err(Failure::rejected(format!(
                "cannot {ACTION} of {partition}: the offset {offset} is past its end, {end}; see `kastle topics offsets`"
            )));
        }
    };
    let affected: Vec<_> = deletions.iter().filter(|(_, it)| it.length() > 0).collect();
    let mut estimate = None;
    if affected.is_empty() {
        print_note("there are no such records; nothing to delete");
    } else {
        let offsets: Offsets = affected.iter().map(|(name, it)| ((*name).clone(), it.offset)).collect();
        estimate = notes::preview(&mut cluster, arguments.change, Removal::Records(&offsets)).await;
        let records = output::count(affected.iter().map(|(_, it)| it.length()).sum::<i64>(), "record");
        arguments.change.confirm(&format!("Delete up to {records} of {}?", summary(offsets.keys())))?;
    }
    if arguments.change.dry_run {
        return report(&deletions, estimate.as_ref(), arguments);
    }
    let spinner = Progress::spinner("deleting records");
    records::apply(&mut cluster, &mut deletions).await?;
    drop(spinner);
    let outcome = report(&deletions, estimate.as_ref(), arguments);
    let mut topics =
        topics_of(deletions.iter().filter(|(_, it)| it.length() > 0 && it.error.is_none()).map(|it| it.0));
    topics.retain(|name| !is_purged_routinely(name));
    notes::print_undo(&mut cluster, "kastle trash restore", &topics).await;
    outcome
}

/// Rejects the topics whose leaders would reject the deletion.
async fn check_topics(cluster: &mut ClusterClient, topics: &[String]) -> CommandResult {
    if let Some(name) = topics.iter().find(|name| is_internal_topic(name)) {
        return Err(Failure::rejected(format!(
            "cannot {ACTION} of {name}: it is an internal topic; use `kastle groups` or `kastle transactions`"
        )));
    }
    // A deletion does not require the permission to describe configs.
    for (name, policy) in configs::topic_values(cluster, topics, "cleanup.policy").await? {
        if policy.is_ok_and(|policy| policy.contains("compact") && !policy.contains("delete")) {
            let advice = match name.as_str() {
                model::SCHEMAS_TOPIC => "delete schemas with `kastle schemas delete`",
                _ => "produce tombstones, or add delete to the policy, which also enables retention",
            };
            return Err(Failure::rejected(format!(
                "cannot {ACTION} of {name}: its cleanup.policy is compact; {advice}"
            )));
        }
    }
    Ok(())
}

fn report(deletions: &Deletions, estimate: Option<&Estimate>, arguments: &Arguments) -> CommandResult {
    if arguments.target.json {
        let partitions = deletions.iter().map(|(name, it)| {
            json!({
                "topic": name.topic.as_str(), "partition": name.partition.get(), "start": it.start,
                "newStart": it.new_start(), "end": it.end, "error": it.error.map(ErrorCode::name),
            })
        });
        let result = json!({ "partitions": partitions.collect::<Value>() });
        output::json(&arguments.change.mark(notes::with_estimate(result, estimate)))?;
    } else {
        let rows = deletions.iter().map(|(name, it)| {
            let new_start =
                it.error.map_or_else(|| it.new_start().to_string(), |code| code.name().to_owned());
            vec![name.to_string(), output::or_dash(it.start), new_start, it.end.to_string()]
        });
        output::table(&["PARTITION", "START", "NEW-START", "END"], rows.collect())?;
    }
    arguments.change.note_dry_run();
    let failed = || deletions.iter().filter_map(|(name, it)| Some((name, it.error?)));
    let Some((_, code)) = failed().next() else { return Ok(()) };
    let action = format!("{ACTION} of {}", summary(failed().map(|(name, _)| name)));
    Err(Resource::Cluster.error(&action, code, unconfirmed_message(code)).into())
}

/// Explains an error that does not show whether the records were deleted.
fn unconfirmed_message(code: ErrorCode) -> Option<&'static str> {
    match code {
        ErrorCode::RequestTimedOut => {
            Some("a replica has not confirmed the deletion, which may still take effect")
        }
        _ if code.is_retriable() => Some("no leader has confirmed the deletion, which may still take effect"),
        _ => None,
    }
}

/// Rejects the future, which a mistyped year would be.
fn parse_time(text: &str) -> Result<i64, String> {
    let time = Some(time::cutoff(text)?).filter(|time| *time <= units::now_ms());
    time.ok_or_else(|| "the time is in the future; use --all to delete all records".to_owned())
}

/// Requires a unit: `7` meant as days would delete everything older than 7 ms.
fn parse_age(text: &str) -> Result<i64, String> {
    match text.contains(char::is_alphabetic) {
        true => units::parse_millis(text),
        false => Err("expected a duration with a unit, such as 500ms, 12h or 7d".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::{ErrorCode, unconfirmed_message};

    #[test]
    fn only_a_rejection_is_reported_as_final() {
        let codes = [ErrorCode::RequestTimedOut, ErrorCode::NotLeaderOrFollower, ErrorCode::PolicyViolation];
        assert_eq!(codes.map(|code| unconfirmed_message(code).is_some()), [true, true, false]);
    }
}
