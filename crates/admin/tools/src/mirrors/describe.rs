//! `kastle mirrors list` and `kastle mirrors describe`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use clap::Args;
use client::ClusterClient;
use mirror::status::{Summary, by_topic, is_copying, lag, state_name};
use private_rpc::diagnosis::{MirrorPartitionStatus, MirrorStatus};
use record_formats::time::format_duration;
use serde_json::{Map, Value, json};

use super::selection::{POLL_INTERVAL, Selection};
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::output::{self, count, or_dash};
use crate::progress::Progress;
use crate::units::now_ms;

/// The wait for the first group offsets after the records. An open transaction can delay them for long.
const SYNC_WAIT: Duration = Duration::from_secs(15);

#[derive(Args)]
pub struct ListArguments {
    #[command(flatten)]
    pub target: ConnectionArguments,
}

#[derive(Args)]
pub struct Arguments {
    /// Show each partition.
    #[arg(long)]
    partitions: bool,
    /// First wait until the records that the source has now are copied, and show the progress.
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    pub selection: Selection,
}

pub async fn list(mut cluster: ClusterClient, arguments: &ListArguments) -> CommandResult {
    let mirrors = client::mirrors::describe(&mut cluster, "").await?;
    let header = ["NAME", "SOURCE", "STATE", "TOPICS", "LAG", "TIME-LAG"];
    output::json_or_table(
        arguments.target.json,
        &mirrors,
        |it| Value::Object(summary_json(it)),
        &header,
        |it| {
            let Summary { state, lag, lag_ms, .. } = Summary::of(&it.partitions);
            vec![
                it.name.clone(),
                it.bootstrap_servers.clone(),
                state.to_owned(),
                by_topic(it).count().to_string(),
                or_dash(lag),
                duration(lag_ms),
            ]
        },
    )
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let selection = &arguments.selection;
    if arguments.wait {
        wait_for_copy(&mut cluster, selection).await?;
    }
    let status = selection.visible_status(&mut cluster).await?;
    let problems = mirror::problems::problems(&status);
    if selection.target.json {
        let mut result = summary_json(&status);
        let problems =
            problems.iter().map(|it| json!({"kind": it.kind, "message": it.message, "fix": it.fix}));
        result.insert("problems".to_owned(), problems.collect());
        result.insert("partitions".to_owned(), status.partitions.iter().map(partition_json).collect());
        return output::json(&result.into());
    }
    let synced = known(status.offsets_synced_at)
        .map(|it| format!("{}, as of {} ago", count(status.groups, "group"), duration(Some(now_ms() - it))));
    let options = Vec::from_iter(status.options.iter().map(|it| format!("{}={}", it.name, it.value)));
    print_line(format_args!(
        "Source:   {} (cluster {})",
        status.bootstrap_servers, status.source_cluster_id
    ))?;
    print_line(format_args!("Options:  {}", or_dash(Some(options.join(" ")).filter(|it| !it.is_empty()))))?;
    print_line(format_args!("Offsets:  {}", or_dash(synced)))?;
    print_line("")?;
    if arguments.partitions {
        let header =
            ["TOPIC", "PARTITION", "LEADER", "STATE", "END-OFFSET", "SOURCE-END-OFFSET", "LAG", "TIME-LAG"];
        output::table(&header, status.partitions.iter().map(partition_row).collect())?;
    } else {
        let row = |all: &[MirrorPartitionStatus]| {
            let Summary { state, lag, lag_ms, .. } = Summary::of(all);
            vec![
                all[0].topic.clone(),
                all.len().to_string(),
                state.to_owned(),
                or_dash(lag),
                duration(lag_ms),
            ]
        };
        output::table(
            &["TOPIC", "PARTITIONS", "STATE", "LAG", "TIME-LAG"],
            by_topic(&status).map(row).collect(),
        )?;
    }
    problems.iter().try_for_each(|it| {
        ["", &it.message, &format!("  fix: {}", it.fix)].into_iter().try_for_each(print_line)
    })
}

/// Waits until each partition has reached the end that its source had when it was first seen, and for the first group offsets.
pub async fn wait_for_copy(cluster: &mut ClusterClient, selection: &Selection) -> CommandResult {
    let (progress, mut targets) = (Progress::items("copying offsets", 0), BTreeMap::new());
    let mut copied_at = None;
    loop {
        let status = selection.status(cluster).await?;
        let (mut remaining, mut is_known) = (0, true);
        for it in status.partitions.iter().filter(|it| is_copying(it)) {
            if matches!(state_name(it), "failed" | "paused") {
                let (name, state) = (&selection.name, state_name(it));
                return Err(Failure::rejected(format!(
                    "{}-{} is {state}; see `kastle mirrors describe {name}`",
                    it.topic, it.partition
                )));
            }
            let key = (it.topic.clone(), it.partition);
            // The source may have grown since an earlier contact.
            let first = targets.entry(key).or_insert((it.contact_at, None));
            if first.1.is_none() && it.is_current && it.contact_at != first.0 {
                first.1 = Some((it.source_end_offset, lag(it).unwrap_or_default()));
            }
            is_known &= first.1.is_some();
            remaining += first.1.map_or(0, |(end, lag)| (end - it.end_offset).clamp(0, lag));
        }
        let has_offsets = status.offsets_synced_at >= 0 || targets.is_empty();
        if is_known
            && remaining == 0
            && (has_offsets || copied_at.get_or_insert_with(Instant::now).elapsed() > SYNC_WAIT)
        {
            if !has_offsets {
                print_note("the group offsets are not synced yet, so start no consumer here");
            }
            return Ok(());
        }
        let total: i64 = targets.values().filter_map(|(_, target)| Some(target.as_ref()?.1)).sum();
        progress.set_total(total.unsigned_abs());
        progress.set_position((total - remaining).unsigned_abs());
        progress.set_message(
            status
                .partitions
                .iter()
                .map(|it| it.error.as_str())
                .find(|it| !it.is_empty())
                .unwrap_or_default(),
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn summary_json(status: &MirrorStatus) -> Map<String, Value> {
    let Summary { state, lag, lag_ms, .. } = Summary::of(&status.partitions);
    let summary = json!({
        "name": status.name,
        "source": status.bootstrap_servers,
        "source_cluster_id": status.source_cluster_id,
        "options": Map::from_iter(status.options.iter().map(|it| (it.name.clone(), json!(it.value)))),
        "state": state,
        "topics": by_topic(status).count(),
        "lag": lag,
        "lag_ms": lag_ms,
        "groups": status.groups,
        "offsets_synced_at": known(status.offsets_synced_at),
    });
    summary.as_object().cloned().unwrap_or_default()
}

fn partition_json(it: &MirrorPartitionStatus) -> Value {
    json!({
        "topic": it.topic,
        "partition": it.partition,
        "leader": known(it.leader.into()),
        "state": state_name(it),
        "end_offset": known(it.end_offset),
        "source_end_offset": known(it.source_end_offset),
        "lag": lag(it).filter(|_| it.is_current),
        "lag_ms": known(it.lag_ms),
        "contact_at": known(it.contact_at),
        "open_transactions": it.open_transactions,
        "missed_offsets": it.missed_offsets,
        "diverged_at": known(it.diverged_at),
        "promoted_end_offset": known(it.promoted_end),
    })
}

fn partition_row(it: &MirrorPartitionStatus) -> Vec<String> {
    let offsets =
        [known(it.end_offset), known(it.source_end_offset), lag(it).filter(|_| it.is_current)].map(or_dash);
    let names = [
        it.topic.clone(),
        it.partition.to_string(),
        or_dash(known(it.leader.into())),
        state_name(it).to_owned(),
    ];
    names.into_iter().chain(offsets).chain([duration(known(it.lag_ms))]).collect()
}

fn known(value: i64) -> Option<i64> {
    (value >= 0).then_some(value)
}

/// Formats milliseconds as whole seconds.
pub fn duration(ms: Option<i64>) -> String {
    or_dash(ms.map(|it| format_duration(Duration::from_secs(it.max(0).unsigned_abs() / 1_000))))
}
