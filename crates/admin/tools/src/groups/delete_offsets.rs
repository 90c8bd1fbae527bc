//! `kastle groups delete-offsets GROUP --topic TOPIC[:PARTITIONS]`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use client::groups::description::{self, GroupSummary};
use client::groups::{committed, share_offsets};
use client::offsets::NamedPartition;
use client::{ClusterClient, Resource};
use model::ErrorCode;
use serde_json::json;

use crate::change::{ChangeArguments, describe_names};
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, print_note, record_failure};
use crate::groups::selection::TopicSelection;

#[derive(Args)]
pub struct Arguments {
    /// Group id. No member may subscribe to the topics, and a share group must have no members.
    group: String,
    /// Topic, optionally with partitions, whose offsets to delete. Can be repeated.
    #[arg(long = "topic", short, required = true, value_name = "TOPIC[:0,2]")]
    topics: Vec<TopicSelection>,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let group = &arguments.group;
    let found = description::find(&mut cluster, group).await?.unwrap_or_default();
    if found.is_share() {
        return delete_share_offsets(&mut cluster, arguments, &found).await;
    }
    let committed = committed::fetch(&mut cluster, group).await?;
    let selected = select_partitions(&arguments.topics, committed.keys());
    if selected.is_empty() {
        return Err(Failure::rejected(format!(
            "cannot delete offsets of {group}: the group has no committed offsets for these topics; see `kastle groups lag \
             {group}`"
        )));
    }
    for scope in arguments.topics.iter().filter(|scope| !selected.contains_key(&scope.topic)) {
        print_note(format_args!("group {group} has no committed offsets for {}", scope.topic));
    }
    if arguments.change.dry_run {
        return predict(arguments, &found, &selected);
    }
    confirm(arguments, selected.keys().cloned().collect())?;
    let (mut deleted, mut outcome) = (Vec::new(), Ok(()));
    for result in committed::delete(&mut cluster, group, &selected).await? {
        match result {
            Ok(partition_id) => deleted.push(partition_id),
            Err(error) => record_failure(&mut outcome, error.into()),
        }
    }
    print_deleted(arguments, &deleted)?;
    outcome
}

fn confirm(arguments: &Arguments, topics: Vec<String>) -> CommandResult {
    let (group, topics) = (&arguments.group, describe_names("topic", &topics));
    arguments.change.confirm(&format!("Delete offsets of group {group} for {topics}?"))
}

/// Prints the result that a deletion would have.
fn predict(
    arguments: &Arguments,
    group: &GroupSummary,
    selected: &BTreeMap<String, Vec<i32>>,
) -> CommandResult {
    let (mut deleted, mut outcome) = (Vec::new(), Ok(()));
    for (name, partitions) in selected {
        if group
            .members
            .iter()
            .any(|member| member.topics.contains(name) || member.assigned.contains_key(name))
        {
            let action = format!("delete the offsets of {} for", arguments.group);
            let error = Resource::topic(name).error(&action, ErrorCode::GroupSubscribedToTopic, None);
            record_failure(&mut outcome, error.into());
        } else {
            deleted.extend(partitions.iter().map(|&index| NamedPartition::new(name, index)));
        }
    }
    print_deleted(arguments, &deleted)?;
    outcome
}

/// Deletes a share group's offsets, which is only possible for whole topics.
async fn delete_share_offsets(
    cluster: &mut ClusterClient,
    arguments: &Arguments,
    found: &GroupSummary,
) -> CommandResult {
    let group = &arguments.group;
    if let Some(scope) = arguments.topics.iter().find(|scope| !scope.partitions.is_empty()) {
        return Err(Failure::usage(format!(
            "cannot delete offsets of {group}: a share group's offsets can only be deleted for whole \
             topics; use --topic {}",
            scope.topic
        )));
    }
    let topics: BTreeSet<&str> = arguments.topics.iter().map(|scope| scope.topic.as_str()).collect();
    let existing = share_offsets::fetch(cluster, group).await?;
    if arguments.change.dry_run {
        if !found.is_inactive() {
            return Err(Resource::group(group)
                .error("delete offsets of", ErrorCode::NonEmptyGroup, None)
                .into());
        }
        return predict(arguments, found, &select_partitions(&arguments.topics, existing.keys()));
    }
    confirm(arguments, topics.iter().map(|name| (*name).to_owned()).collect())?;
    let (mut deleted, mut outcome): (Vec<NamedPartition>, CommandResult) = (Vec::new(), Ok(()));
    for (name, result) in share_offsets::delete(cluster, group, &topics).await? {
        match result {
            Ok(()) => {
                deleted.extend(existing.keys().filter(|partition_id| partition_id.topic == name).cloned())
            }
            Err(error) => record_failure(&mut outcome, error.into()),
        }
    }
    print_deleted(arguments, &deleted)?;
    outcome
}

fn print_deleted(arguments: &Arguments, deleted: &[NamedPartition]) -> CommandResult {
    let objects = deleted.iter().map(|it| json!({"topic": it.topic, "partition": it.partition}));
    let json = json!({"group": arguments.group, "deleted": objects.collect::<Vec<_>>()});
    let verb = arguments.change.verb("deleted", "would delete");
    let lines = deleted.iter().map(|it| format!("{verb} the offset for {it}"));
    arguments.change.print_results(lines, arguments.target.json.then_some(json))
}

/// Returns the partitions to delete: those that are named, or all partitions of a topic that have a committed
/// offset.
fn select_partitions<'a>(
    scopes: &[TopicSelection],
    committed: impl Iterator<Item = &'a NamedPartition> + Clone,
) -> BTreeMap<String, Vec<i32>> {
    let mut selected: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for scope in scopes {
        let partitions: Vec<i32> = match scope.partitions.is_empty() {
            true => committed.clone().filter(|it| it.topic == scope.topic).map(|it| it.partition).collect(),
            false => scope.partitions.clone(),
        };
        if !partitions.is_empty() {
            selected.entry(scope.topic.clone()).or_default().extend(partitions);
        }
    }
    selected
}

#[cfg(test)]
mod tests {
    use super::{NamedPartition, TopicSelection, select_partitions};

    #[test]
    fn topic_selects_its_partitions_with_committed_offsets() {
        let committed =
            [NamedPartition::new("t", 1), NamedPartition::new("t", 4), NamedPartition::new("u", 0)];
        let scopes = ["t", "u:3", "v"].map(|text| text.parse::<TopicSelection>().expect("well formed"));
        let selected = select_partitions(&scopes, committed.iter());
        assert_eq!(
            selected.into_iter().collect::<Vec<_>>(),
            [("t".to_owned(), vec![1, 4]), ("u".to_owned(), vec![3])]
        );
    }
}
