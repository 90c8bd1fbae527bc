//! `kastle groups reset-offsets GROUP`: sets the offsets from which a group resumes.
//!
//! This is a dry run unless `--execute` is given. The group must have no members. A group that does not exist
//! is created, as a consumer group or, with `--type share`, as a share group. New offsets are clamped to the
//! log's range.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::{ArgGroup, Args, ValueEnum};
use client::groups::description;
use client::groups::reset::{self, PartitionOffsets, PlannedOffset, ResetStrategy};
use client::offsets::{NamedPartition, Offsets, Topics};
use client::{ClusterClient, FanOut};
use record_formats::time;
use serde_json::{Value, json};

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::groups::offsets_file;
use crate::groups::selection::TopicSelection;
use crate::{output, units};

#[derive(Args)]
#[command(group = ArgGroup::new("strategy").required(true))]
pub struct Arguments {
    /// Group id.
    group: String,
    /// Expected group type. A group that does not exist is created with this type, by default as a consumer
    /// group.
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<ResetGroupType>,
    /// Topic to reset, optionally with partitions. Can be repeated.
    #[arg(long = "topic", short, value_name = "TOPIC[:0,2]")]
    topics: Vec<TopicSelection>,
    /// Reset all topics for which the group has offsets.
    #[arg(long, conflicts_with = "topics")]
    all_topics: bool,
    /// Reset to the earliest offset.
    #[arg(long, group = "strategy")]
    to_earliest: bool,
    /// Reset to the latest offset.
    #[arg(long, group = "strategy")]
    to_latest: bool,
    /// Keep the current offset, or use the latest offset if there is none.
    #[arg(long, group = "strategy")]
    to_current: bool,
    /// Reset to this offset.
    #[arg(long, group = "strategy", value_name = "OFFSET")]
    to_offset: Option<i64>,
    /// Shift the current offset by this many records. A negative value moves it back.
    #[arg(long, group = "strategy", value_name = "RECORDS", allow_hyphen_values = true)]
    shift_by: Option<i64>,
    /// Reset to the first record at or after this time: 2026-01-31T08:30:00Z, a date, or milliseconds since
    /// the Unix epoch.
    #[arg(long, group = "strategy", value_name = "TIME")]
    to_datetime: Option<String>,
    /// Reset to the first record that is at most this old: 90s, 15m, 2h, 7d or P1DT2H.
    #[arg(long, group = "strategy", value_name = "DURATION")]
    by_duration: Option<String>,
    /// Reset to the offsets in a CSV file with lines TOPIC,PARTITION,OFFSET.
    #[arg(long, group = "strategy", value_name = "FILE")]
    from_file: Option<PathBuf>,
    /// Apply the new offsets. Without it, they are only printed.
    #[arg(long)]
    execute: bool,
    /// Print CSV for --from-file instead of a table.
    #[arg(long, conflicts_with = "json")]
    export: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

/// The group types that `--type` distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ResetGroupType {
    /// Consumer group.
    Consumer,
    /// Share group.
    Share,
}

/// One partition's old and new offset.
struct OffsetChange {
    partition_id: NamedPartition,
    old: Option<i64>,
    new: i64,
}

impl Arguments {
    fn is_executed(&self) -> bool {
        self.execute && !self.change.dry_run
    }
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let strategy = strategy(arguments)?;
    let has_topics = arguments.all_topics || !arguments.topics.is_empty();
    if !has_topics && arguments.from_file.is_none() {
        return Err(Failure::usage(format!(
            "cannot reset {}: no topics are given; use --topic or --all-topics",
            arguments.group
        )));
    }
    run_with_client(&arguments.target, |cluster| reset(cluster, strategy, arguments))
}

fn strategy(arguments: &Arguments) -> CommandResult<ResetStrategy> {
    let invalid =
        |flag: &str, text: &str, cause: &str| Failure::usage(format!("invalid {flag} {text}: {cause}"));
    if let Some(text) = &arguments.to_datetime {
        return time::cutoff(text)
            .map(ResetStrategy::Time)
            .map_err(|cause| invalid("--to-datetime", text, &cause));
    }
    if let Some(text) = &arguments.by_duration {
        let expected = "expected a duration with a unit, such as 15m, 2h, 30d or P1DT2H";
        let span = units::span_ms(text).ok_or_else(|| invalid("--by-duration", text, expected))?;
        return Ok(ResetStrategy::Time(units::now_ms().saturating_sub(span).max(0)));
    }
    if let Some(path) = &arguments.from_file {
        return Ok(ResetStrategy::PerPartition(offsets_file::read(path, &arguments.group)?));
    }
    Ok(match (arguments.to_offset, arguments.shift_by) {
        (Some(offset), _) => ResetStrategy::Offset(offset),
        (_, Some(by)) => ResetStrategy::ShiftBy(by),
        _ if arguments.to_earliest => ResetStrategy::Earliest,
        _ if arguments.to_latest => ResetStrategy::Latest,
        _ => ResetStrategy::Current,
    })
}

async fn reset(mut cluster: ClusterClient, strategy: ResetStrategy, arguments: &Arguments) -> CommandResult {
    let group = &arguments.group;
    let found = description::find(&mut cluster, group).await?;
    let is_share = match (&found, arguments.kind) {
        (None, kind) => kind == Some(ResetGroupType::Share),
        (Some(found), Some(kind)) if found.is_share() != (kind == ResetGroupType::Share) => {
            let actual_type = if found.is_share() { "a share group" } else { "a consumer group" };
            return Err(Failure::rejected(format!(
                "cannot reset {group}: it is {actual_type}; omit --type, or specify another group"
            )));
        }
        (Some(found), _) => found.is_share(),
    };
    let exists = found.is_some();
    if let Some(found) = found.filter(|found| !found.is_inactive()) {
        let (state, members) = (&found.state, output::count(found.members.len(), "member"));
        return Err(Failure::rejected(format!(
            "cannot reset {group}: it is {state} with {members}; stop them first"
        )));
    }
    let committed = reset::current_offsets(&mut cluster, group, is_share).await?;
    let mut brokers = FanOut::sequential(cluster);
    let (topics, partition_ids) = select_partitions(&mut brokers, &strategy, &committed, arguments).await?;
    if partition_ids.is_empty() {
        return Err(Failure::rejected(format!(
            "cannot reset {group}: there is nothing to reset; see `kastle groups lag {group}` for its \
             offsets"
        )));
    }
    let current = reset::look_up(&mut brokers, &topics, &partition_ids, &committed, strategy.time()).await?;
    let changes = plan_all(&strategy, current, arguments.target.json)?;
    if !exists && !arguments.target.json {
        print_note(format_args!("group {group} does not exist; the reset creates it"));
    }
    if arguments.execute {
        arguments.change.confirm(&question(group, &changes))?;
    }
    let new_offsets: Offsets = changes.iter().map(|it| (it.partition_id.clone(), it.new)).collect();
    if arguments.is_executed() {
        reset::apply(&mut brokers.client, group, is_share, &new_offsets).await?;
    }
    if arguments.target.json {
        let mut result = to_json(arguments, &changes);
        if !exists {
            result["isNewGroup"] = Value::Bool(true);
        }
        return output::json(&result);
    }
    show(arguments, &changes)?;
    arguments.change.note_dry_run();
    Ok(())
}

fn question(group: &str, changes: &[OffsetChange]) -> String {
    let shifts = changes.iter().filter_map(|it| Some(it.new.saturating_sub(it.old?)));
    let skipped = shifts.clone().filter(|shift| *shift > 0).fold(0, i64::saturating_add);
    let repeated = shifts.filter(|shift| *shift < 0).fold(0, i64::saturating_sub);
    format!(
        "Partitions: {}, records to skip: {skipped}, records to consume again: {repeated}. Reset group {group}?",
        changes.len()
    )
}

/// Resolves the arguments to the partitions to reset, with the metadata of their topics.
async fn select_partitions(
    brokers: &mut FanOut,
    strategy: &ResetStrategy,
    committed: &Offsets,
    arguments: &Arguments,
) -> CommandResult<(Topics, BTreeSet<NamedPartition>)> {
    let is_selected = |partition_id: &&NamedPartition| {
        let matches = |scope: &TopicSelection| {
            scope.topic == partition_id.topic
                && (scope.partitions.is_empty() || scope.partitions.contains(&partition_id.partition))
        };
        arguments.topics.is_empty() || arguments.topics.iter().any(matches)
    };
    let (mut partition_ids, scopes): (BTreeSet<NamedPartition>, &[TopicSelection]) = match strategy {
        ResetStrategy::PerPartition(offsets) => (offsets.keys().filter(is_selected).cloned().collect(), &[]),
        _ if arguments.all_topics => (committed.keys().cloned().collect(), &[]),
        _ => (BTreeSet::new(), &arguments.topics),
    };
    let names = partition_ids.iter().map(|it| &it.topic).chain(scopes.iter().map(|it| &it.topic));
    let topics = brokers.topics(Some(&names.cloned().collect())).await?;
    for scope in scopes {
        partition_ids.extend(topics.select(&scope.topic, &scope.partitions)?);
    }
    Ok((topics, partition_ids))
}

fn plan_all(
    strategy: &ResetStrategy,
    partitions: BTreeMap<NamedPartition, PartitionOffsets>,
    as_json: bool,
) -> CommandResult<Vec<OffsetChange>> {
    let past_end = partitions.values().filter(|it| it.at_time.is_none()).count();
    if strategy.time().is_some() && past_end > 0 && !as_json {
        print_note(format_args!(
            "{past_end} of {} partitions have no record at or after that time, and get their latest offset",
            partitions.len()
        ));
    }
    let mut changes = Vec::with_capacity(partitions.len());
    for (partition_id, current) in partitions {
        let Some(PlannedOffset { offset, requested }) = strategy.offset(&partition_id, current) else {
            return Err(Failure::rejected(format!(
                "cannot reset {partition_id}: it has no offset to shift; use --to-offset for this partition"
            )));
        };
        let PartitionOffsets { start, end, committed, .. } = current;
        if offset != requested {
            print_note(format_args!(
                "{partition_id}: offset {requested} is outside the log's range, {start} to {end}"
            ));
        }
        changes.push(OffsetChange { partition_id, old: committed, new: offset });
    }
    Ok(changes)
}

fn show(arguments: &Arguments, changes: &[OffsetChange]) -> CommandResult {
    if arguments.export {
        let line = |it: &OffsetChange| {
            print_line(format_args!("{},{},{}", it.partition_id.topic, it.partition_id.partition, it.new))
        };
        return changes.iter().try_for_each(line);
    }
    let row = |it: &OffsetChange| {
        let old = output::or_dash(it.old);
        vec![it.partition_id.topic.clone(), it.partition_id.partition.to_string(), old, it.new.to_string()]
    };
    output::table(&["TOPIC", "PARTITION", "OLD", "NEW"], changes.iter().map(row).collect())?;
    if !arguments.execute && !arguments.change.dry_run {
        print_note("dry run: nothing was changed; add --execute to apply");
    }
    Ok(())
}

fn to_json(arguments: &Arguments, changes: &[OffsetChange]) -> Value {
    let one = |it: &OffsetChange| json!({"topic": it.partition_id.topic, "partition": it.partition_id.partition, "old": it.old, "new": it.new});
    let offsets: Vec<Value> = changes.iter().map(one).collect();
    arguments
        .change
        .mark(json!({"group": arguments.group, "executed": arguments.is_executed(), "offsets": offsets}))
}
