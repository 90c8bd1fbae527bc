//! `kastle groups members GROUP`: lists a group's members and their assignments.

use clap::Args;
use client::ClusterClient;
use client::groups::description::{self, MemberSummary, MemberTasks, PartitionsByTopic};
use serde_json::{Value, json};

use crate::connection::ConnectionArguments;
use crate::failure::CommandResult;
use crate::output::{self, list, or_dash};

#[derive(Args)]
pub struct Arguments {
    /// Group id.
    group: String,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let group = description::describe(&mut cluster, &arguments.group).await?;
    if arguments.target.json {
        return output::json(&group.members.iter().map(to_json).collect());
    }
    let streams_rows: Vec<Vec<String>> = group.members.iter().filter_map(streams_row).collect();
    if !streams_rows.is_empty() {
        let header =
            ["MEMBER", "INSTANCE", "CLIENT", "HOST", "EPOCH", "TASKS", "STANDBY", "WARMUP", "TARGET"];
        return output::table(&header, streams_rows);
    }
    let header = ["MEMBER", "INSTANCE", "CLIENT", "HOST", "EPOCH", "PARTITIONS", "ASSIGNED", "TARGET"];
    output::table(&header, group.members.iter().map(row).collect())
}

fn to_json(member: &MemberSummary) -> Value {
    json!({
        "member": member.id, "instance": member.instance, "client": member.client, "host": member.host,
        "rack": member.rack, "epoch": member.epoch, "topics": member.topics, "regex": member.regex,
        "assigned": member.assigned, "target": member.target, "classic": member.is_classic,
        "tasks": member.tasks.as_ref().map(|tasks| json!({
            "active": tasks.active, "standby": tasks.standby, "warmup": tasks.warmup, "target": tasks.target,
        })),
    })
}

/// Returns the columns that all group types share.
fn common_columns(MemberSummary { id, instance, client, host, epoch, .. }: &MemberSummary) -> [String; 5] {
    [id.clone(), or_dash(instance.as_ref()), client.clone(), host.clone(), or_dash(*epoch)]
}

/// Formats the target assignment, or `-` unless the member is still reconciling toward it.
fn pending_target(target: Option<&PartitionsByTopic>, current: &PartitionsByTopic) -> String {
    or_dash(target.filter(|target| *target != current).map(format_assignment))
}

fn row(member: &MemberSummary) -> Vec<String> {
    let count = member.assigned.values().map(Vec::len).sum::<usize>().to_string();
    let target = pending_target(member.target.as_ref(), &member.assigned);
    common_columns(member).into_iter().chain([count, format_assignment(&member.assigned), target]).collect()
}

/// Returns the row of a streams group member, which shows tasks instead of partitions.
fn streams_row(member: &MemberSummary) -> Option<Vec<String>> {
    let MemberTasks { active, standby, warmup, target } = member.tasks.as_ref()?;
    let task_columns = [
        format_assignment(active),
        format_assignment(standby),
        format_assignment(warmup),
        pending_target(Some(target), active),
    ];
    Some(common_columns(member).into_iter().chain(task_columns).collect())
}

/// Formats an assignment as `orders:0,1 sales:3`.
fn format_assignment(parts: &PartitionsByTopic) -> String {
    if parts.is_empty() {
        return "-".to_owned();
    }
    let one = |(topic, partitions): (&String, &Vec<i32>)| {
        let mut partitions = partitions.clone();
        partitions.sort_unstable();
        format!("{topic}:{}", list(partitions))
    };
    parts.iter().map(one).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::{MemberSummary, PartitionsByTopic, format_assignment, row};

    #[test]
    fn assignment_is_formatted_per_topic() {
        let parts = PartitionsByTopic::from([("t".to_owned(), vec![2, 0]), ("u".to_owned(), vec![1])]);
        assert_eq!(format_assignment(&parts), "t:0,2 u:1");
        assert_eq!(format_assignment(&PartitionsByTopic::new()), "-");
        let member =
            MemberSummary { assigned: parts.clone(), target: Some(parts), ..MemberSummary::default() };
        assert_eq!(row(&member)[5..], ["3", "t:0,2 u:1", "-"]);
        let member = MemberSummary { target: Some(PartitionsByTopic::new()), ..member };
        assert_eq!(row(&member)[7], "-");
    }
}
