//! `kastle groups reset-offsets GROUP`: sets the offsets from which a group resumes.
//!
//! This is a dry run unless `--execute` is given. The group must have no members. A group that does not exist
//! is created, as a consumer group or, with `--type share`, as a share group. New offsets are clamped to the
//! log's range.

pub mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::{ArgGroup, Args, ValueEnum};
use model::ErrorCode;
use record_formats::time;
use serde_json::{Value, json};
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::{GroupId, OffsetCommitRequest, ResponseKind, text, topic};

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::groups::offsets::{EARLIEST, LATEST, Offsets};
use crate::groups::reset::plan::{PartitionOffsets, ResetStrategy};
use crate::groups::selection::{NamedPartition, TopicSelection};
use crate::groups::{coordinator, description, offsets, offsets_file, share_offsets};
use crate::legacy::{expect_response, response_error};
use crate::{output, units};
use client::ClusterClient;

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
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis());
    let now = i64::try_from(now).unwrap_or(i64::MAX);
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
        return Ok(ResetStrategy::Time(now.saturating_sub(span).max(0)));
    }
    if let Some(path) = &arguments.from_file {
        return Ok(ResetStrategy::FromFile(offsets_file::read(path, &arguments.group)?));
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
        let (state, members) = (&found.state, found.members.len());
        return Err(Failure::rejected(format!(
            "cannot reset {group}: it is {state} with {members} members; stop them first"
        )));
    }
    let committed = match is_share {
        true => {
            let offsets = share_offsets::describe(&mut cluster, group).await?;
            offsets.into_iter().map(|(partition_id, offsets)| (partition_id, offsets.start)).collect()
        }
        false => offsets::committed(&mut cluster, group).await?,
    };
    let partition_ids = select_partitions(&mut cluster, &strategy, &committed, arguments).await?;
    if partition_ids.is_empty() {
        return Err(Failure::rejected(format!(
            "cannot reset {group}: there is nothing to reset; see `kastle groups lag {group}` for its \
             offsets"
        )));
    }
    let changes = plan_all(&mut cluster, &strategy, &committed, partition_ids, arguments.target.json).await?;
    if !exists && !arguments.target.json {
        print_note(format_args!("group {group} does not exist; the reset creates it"));
    }
    if arguments.execute {
        arguments.change.confirm(&question(group, &changes))?;
    }
    let new_offsets: Offsets = changes.iter().map(|it| (it.partition_id.clone(), it.new)).collect();
    match (arguments.is_executed(), is_share) {
        (false, _) => {}
        (_, true) => share_offsets::alter(&mut cluster, group, &new_offsets).await?,
        (_, false) => commit(&mut cluster, group, &new_offsets).await?,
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

/// Resolves the arguments to the set of partitions to reset.
async fn select_partitions(
    cluster: &mut ClusterClient,
    strategy: &ResetStrategy,
    committed: &BTreeMap<NamedPartition, i64>,
    arguments: &Arguments,
) -> CommandResult<BTreeSet<NamedPartition>> {
    if let ResetStrategy::FromFile(offsets) = strategy {
        let is_selected = |partition_id: &&NamedPartition| {
            let matches = |scope: &TopicSelection| {
                scope.topic == partition_id.topic
                    && (scope.partitions.is_empty() || scope.partitions.contains(&partition_id.partition))
            };
            arguments.topics.is_empty() || arguments.topics.iter().any(matches)
        };
        return Ok(offsets.keys().filter(is_selected).cloned().collect());
    }
    if arguments.all_topics {
        return Ok(committed.keys().cloned().collect());
    }
    let topics: BTreeSet<String> = arguments.topics.iter().map(|scope| scope.topic.clone()).collect();
    let existing = offsets::partitions_of(cluster, &topics).await?;
    let mut partition_ids = BTreeSet::new();
    for scope in &arguments.topics {
        match scope.partitions.is_empty() {
            true => partition_ids
                .extend(existing.keys().filter(|partition_id| partition_id.topic == scope.topic).cloned()),
            false => partition_ids.extend(
                scope.partitions.iter().map(|&index| NamedPartition::new(scope.topic.as_str(), index)),
            ),
        }
        if !partition_ids.iter().any(|partition_id| partition_id.topic == scope.topic) {
            let code = ErrorCode::UnknownTopicOrPartition;
            return Err(response_error(&format!("find the topic {}", scope.topic), code, None));
        }
    }
    Ok(partition_ids)
}

async fn plan_all(
    cluster: &mut ClusterClient,
    strategy: &ResetStrategy,
    committed: &BTreeMap<NamedPartition, i64>,
    partition_ids: BTreeSet<NamedPartition>,
    as_json: bool,
) -> CommandResult<Vec<OffsetChange>> {
    let starts = offsets::list(cluster, partition_ids.clone(), EARLIEST, false).await?;
    let ends = offsets::list(cluster, partition_ids.clone(), LATEST, false).await?;
    let times = match strategy {
        ResetStrategy::Time(time) => offsets::list(cluster, partition_ids.clone(), *time, false).await?,
        _ => BTreeMap::new(),
    };
    let past_end = times.values().filter(|offset| **offset < 0).count();
    if past_end > 0 && !as_json {
        print_note(format_args!(
            "{past_end} of {} partitions have no record at or after that time, and get their latest offset",
            times.len()
        ));
    }
    let mut changes = Vec::with_capacity(partition_ids.len());
    for partition_id in partition_ids {
        let (Some(&start), Some(&end)) = (starts.get(&partition_id), ends.get(&partition_id)) else {
            let code = ErrorCode::UnknownTopicOrPartition;
            return Err(response_error(&format!("find the partition {partition_id}"), code, None));
        };
        let old = committed.get(&partition_id).copied();
        let at_time = times.get(&partition_id).copied().filter(|offset| *offset >= 0);
        let planned =
            strategy.offset(&partition_id, PartitionOffsets { start, end, committed: old, at_time });
        let planned =
            planned.map_err(|cause| Failure::rejected(format!("cannot reset {partition_id}: {cause}")))?;
        if planned.is_clamped {
            let requested = planned.requested;
            print_note(format_args!(
                "{partition_id}: offset {requested} is outside the log's range, {start} to {end}"
            ));
        }
        changes.push(OffsetChange { partition_id, old, new: planned.offset });
    }
    Ok(changes)
}

/// Commits the offsets as an admin client does, without a member id or generation.
pub async fn commit(cluster: &mut ClusterClient, group: &str, offsets: &Offsets) -> CommandResult {
    let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for (partition_id, new) in offsets {
        let one = OffsetCommitRequestPartition::default()
            .with_partition_index(partition_id.partition)
            .with_committed_offset(*new)
            .with_committed_leader_epoch(-1)
            .with_committed_metadata(Some(text("")));
        topics.entry(&partition_id.topic).or_default().push(one);
    }
    let one = |(name, partitions): (&str, Vec<OffsetCommitRequestPartition>)| {
        OffsetCommitRequestTopic::default().with_name(topic(name)).with_partitions(partitions)
    };
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(topics.into_iter().map(one).collect());
    let action = format!("reset {group}");
    let (_, response) = coordinator::send(cluster, group, &action, request, first_error).await?;
    let code = first_error(&response);
    if code.is_error() {
        return Err(response_error(&action, code, None));
    }
    let _ = expect_response!(OffsetCommit, response);
    Ok(())
}

fn first_error(response: &ResponseKind) -> ErrorCode {
    let ResponseKind::OffsetCommit(response) = response else { return ErrorCode::None };
    let codes = response.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| it.error_code));
    codes.map(ErrorCode::from_code).find(|code| code.is_error()).unwrap_or(ErrorCode::None)
}

fn show(arguments: &Arguments, changes: &[OffsetChange]) -> CommandResult {
    if arguments.export {
        let line = |it: &OffsetChange| {
            print_line(format_args!("{},{},{}", it.partition_id.topic, it.partition_id.partition, it.new))
        };
        return changes.iter().try_for_each(line);
    }
    let row = |it: &OffsetChange| {
        let old = it.old.map_or_else(|| "-".to_owned(), |old| old.to_string());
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
