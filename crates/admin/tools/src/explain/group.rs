//! `kastle explain group GROUP`: prints a group's recent rebalances and coordinator changes with their causes.
//!
//! The coordinator keeps the rebalances in memory. Its changes are those of the leader of the group's partition of
//! `__consumer_offsets`, which are in the metadata log.

use clap::Args;
use client::ClusterClient;
use client::groups::description;
use diagnosis::history::{Action, Event};
use diagnosis::rebalances::RebalanceReason;
use model::OFFSETS_TOPIC;
use private_rpc::rebalances::Rebalance;
use record_formats::time;
use serde_json::{Value, json};

use crate::connection::ConnectionArguments;
use crate::explain::partition::{self, BOOTSTRAP_TIMEOUT, RecentChanges};
use crate::failure::{CommandResult, print_line};
use crate::groups::describe;
use crate::metadata_history::format;
use crate::{output, units};

/// The number of coordinator changes that are shown, which is that of the rebalances that a coordinator keeps.
const CHANGES_MAX: usize = 16;

#[derive(Args)]
pub struct Arguments {
    /// Group to explain.
    group: String,
    /// Start at this time (2026-01-31T08:30, in UTC without a zone) or this long ago (2h).
    #[arg(long, value_name = "TIME", value_parser = units::parse_time)]
    since: Option<i64>,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    cluster.find_responsive(BOOTSTRAP_TIMEOUT).await?;
    let group = description::describe(&mut cluster, &arguments.group).await?;
    let is_recent = |at: i64| arguments.since.is_none_or(|since| at >= since);
    let rebalances: Vec<&Rebalance> = group.rebalances.iter().filter(|it| is_recent(it.at)).collect();
    let mut notes = vec![format!(
        "a Kastle coordinator keeps the last {CHANGES_MAX} rebalances until it changes or restarts; the causes of others are unknown"
    )];
    let moves = match coordinator_changes(&mut cluster, &group.id, &is_recent).await {
        Ok(RecentChanges { log, events, .. }) => {
            notes.extend(format::extent_lines(&log));
            Vec::from(events)
        }
        Err(failure) => {
            notes.push(format!("the coordinator's changes are unknown: {failure}"));
            Vec::new()
        }
    };
    if arguments.target.json {
        return output::json(&json!({
            "group": group.id, "type": group.kind, "state": group.state, "members": group.members.len(),
            "coordinator": group.coordinator, "rebalances": rebalances.into_iter().map(rebalance_json).collect::<Value>(),
            "coordinatorChanges": moves.iter().map(format::event_json).collect::<Value>(), "notes": notes,
        }));
    }
    print_line(describe::headline(&group))?;
    let mut entries: Vec<(i64, Vec<String>)> =
        rebalances.iter().map(|it| (it.at, rebalance_lines(it))).collect();
    entries.extend(moves.iter().map(|event| (event.time, move_lines(event))));
    entries.sort_by_key(|(at, _)| *at);
    entries.iter().flat_map(|(_, lines)| lines).try_for_each(print_line)?;
    if rebalances.is_empty() {
        print_line("the coordinator has recorded no rebalance in this period")?;
    }
    notes.iter().try_for_each(print_line)
}

async fn coordinator_changes(
    cluster: &mut ClusterClient,
    group: &str,
    is_recent: &dyn Fn(i64) -> bool,
) -> CommandResult<RecentChanges> {
    let count = partition::partitions(cluster, OFFSETS_TOPIC, None).await?.len();
    let index = model::partition_for(group, i32::try_from(count).unwrap_or(i32::MAX));
    let is_move = |event: &Event| {
        let has_leader = event.change.fields.iter().any(|field| field.name == "leader");
        has_leader && event.change.action == Action::Changed && is_recent(event.time)
    };
    partition::recent_changes(cluster, OFFSETS_TOPIC, Some(index), CHANGES_MAX, &is_move).await
}

fn rebalance_lines(rebalance: &Rebalance) -> Vec<String> {
    let Rebalance { at, epoch, member, client_id, client_host, reason } = rebalance;
    let mut lines =
        vec![format!("{}  rebalance after epoch {epoch}", time::text(*at)), format!("  cause: {reason}")];
    if !member.is_empty() {
        let client = if client_host.is_empty() {
            String::new()
        } else {
            format!("  client {client_id} at {client_host}")
        };
        lines.push(format!("  member: {member}{client}"));
    }
    lines.extend(RebalanceReason::parse(reason).advice().map(|advice| format!("  fix: {advice}")));
    lines
}

fn move_lines(event: &Event) -> Vec<String> {
    let leader = event.change.fields.iter().filter(|field| field.name == "leader");
    let lines =
        leader.map(|it| format!("{}  coordinator {} -> {}", time::text(event.time), it.before, it.after));
    lines.chain(event.cause.iter().map(|cause| format!("  cause: {}", cause.text))).collect()
}

fn rebalance_json(rebalance: &Rebalance) -> Value {
    let mut object = describe::rebalance_json(rebalance);
    object["fix"] = json!(RebalanceReason::parse(&rebalance.reason).advice());
    object
}
