//! `kastle groups describe GROUP...`: prints a summary of each group, with the reasons for its recent
//! rebalances.

use std::collections::BTreeMap;

use clap::Args;
use client::groups::description::{self, GroupSummary};
use client::groups::lag::TotalLag;
use client::groups::observe::{self, Group};
use client::{ClusterClient, FanOut};
use private_rpc::rebalances::Rebalance;
use record_formats::time;
use serde_json::{Value, json};

use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, print_line};
use crate::output;

#[derive(Args)]
pub struct Arguments {
    /// Groups to describe.
    #[arg(required = true)]
    groups: Vec<String>,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let mut documents = Vec::new();
    let mut described = description::find_all(&mut cluster, &arguments.groups).await?;
    let mut found: BTreeMap<String, Group> =
        described.found.into_iter().map(|(id, it)| (id, it.into())).collect();
    let mut brokers = FanOut::sequential(cluster);
    observe::measure(&mut brokers, &mut Vec::from_iter(found.values_mut())).await;
    let mut outcome = brokers.check();
    for name in &arguments.groups {
        let Some(group) = found.get(name) else {
            outcome = Err(described.failures.remove(name).unwrap_or_else(|| description::not_found(name)));
            continue;
        };
        let Group { description: Some(summary), has_offsets: true, partitions, .. } = group else { continue };
        let lag = TotalLag::of(partitions.values()).records.unwrap_or(0);
        if arguments.target.json {
            documents.push(to_json(summary, partitions.len(), lag));
        } else {
            print_group(summary, partitions.len(), lag)?;
        }
    }
    if arguments.target.json {
        output::json(&Value::Array(documents))?;
    }
    Ok(outcome?)
}

fn to_json(group: &GroupSummary, partitions: usize, lag: i64) -> Value {
    json!({
        "group": group.id, "type": group.kind, "state": group.state, "assignor": group.assignor,
        "coordinator": group.coordinator, "members": group.members.len(),
        "epoch": group.epochs.map(|(epoch, _)| epoch), "assignmentEpoch": group.epochs.map(|(_, target)| target),
        "partitions": partitions, "lag": lag,
        "rebalances": group.rebalances.iter().map(rebalance_json).collect::<Vec<_>>(),
    })
}

pub fn rebalance_json(rebalance: &Rebalance) -> Value {
    json!({
        "at": rebalance.at, "epoch": rebalance.epoch, "member": rebalance.member, "client": rebalance.client_id,
        "host": rebalance.client_host, "reason": rebalance.reason,
    })
}

/// Formats the first line of a group's description.
pub fn headline(GroupSummary { id, kind, state, coordinator, members, .. }: &GroupSummary) -> String {
    format!("{id}  type {kind}  state {state}  members {}  coordinator {coordinator}", members.len())
}

fn print_group(group: &GroupSummary, partitions: usize, lag: i64) -> CommandResult {
    let GroupSummary { assignor, epochs, rebalances, .. } = group;
    print_line(headline(group))?;
    if !assignor.is_empty() {
        print_line(format_args!("  assignor {assignor}"))?;
    }
    if let Some((epoch, target)) = epochs {
        print_line(format_args!("  epoch {epoch}  assignment epoch {target}"))?;
    }
    print_line(format_args!("  partitions {partitions}  lag {lag}"))?;
    rebalances.iter().try_for_each(|rebalance| print_line(format_args!("  {}", line(rebalance))))
}

/// Formats a rebalance as one line: time, epoch, reason, and the member and client that caused it.
fn line(rebalance: &Rebalance) -> String {
    let mut line = format!("{}  epoch {}  {}", time::text(rebalance.at), rebalance.epoch, rebalance.reason);
    if !rebalance.member.is_empty() {
        line += &format!("  member {}", rebalance.member);
    }
    if !rebalance.client_host.is_empty() {
        line += &format!("  client {} at {}", rebalance.client_id, rebalance.client_host);
    }
    line
}

#[cfg(test)]
mod tests {
    use super::{Rebalance, line};

    #[test]
    fn rebalance_is_formatted_as_one_line() {
        let text = str::to_owned;
        let mut rebalance = Rebalance {
            at: 1_769_848_200_000,
            epoch: 4,
            member: text("c-1"),
            client_id: text("c"),
            client_host: text("/127.0.0.1"),
            reason: text("a member left: closing"),
        };
        let all =
            "2026-01-31T08:30:00.000Z  epoch 4  a member left: closing  member c-1  client c at /127.0.0.1";
        assert_eq!(line(&rebalance), all);
        (rebalance.member, rebalance.client_host) = (text(""), text(""));
        assert_eq!(line(&rebalance), "2026-01-31T08:30:00.000Z  epoch 4  a member left: closing");
    }
}
