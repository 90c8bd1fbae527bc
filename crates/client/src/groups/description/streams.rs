//! Describes a streams group: its members' tasks, and the source partitions of the active ones.

use std::collections::{BTreeMap, BTreeSet};

use wire::messages::StrBytes;
pub use wire::messages::streams_group_describe_response::DescribedGroup;
use wire::messages::streams_group_describe_response::{
    Assignment, Member as StreamsMember, Subtopology, TaskIds,
};

use super::{GroupSummary, MemberSummary, PartitionsByTopic, rebalances};
use crate::offsets::{self, NamedPartition};
use crate::{ClusterClient, Result};

/// A member's tasks, by subtopology.
#[derive(Debug, Default, PartialEq)]
pub struct MemberTasks {
    /// Active tasks.
    pub active: PartitionsByTopic,
    /// Standby tasks.
    pub standby: PartitionsByTopic,
    /// Warm-up tasks.
    pub warmup: PartitionsByTopic,
    /// The active tasks of the target assignment.
    pub target: PartitionsByTopic,
}

/// Converts the descriptions of streams groups, each with its coordinator.
pub async fn summarize(
    cluster: &mut ClusterClient,
    groups: &[(i32, DescribedGroup)],
) -> Result<Vec<GroupSummary>> {
    let topics: BTreeSet<String> =
        groups.iter().flat_map(|(_, group)| subtopologies(group)).flat_map(sources).collect();
    let existing = offsets::partitions_of(cluster, &topics).await?;
    let exists = |partition_id: &NamedPartition| existing.contains_key(partition_id);
    Ok(groups.iter().map(|(node, group)| from_streams(*node, group, exists)).collect())
}

fn subtopologies(group: &DescribedGroup) -> impl Iterator<Item = &Subtopology> {
    group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten())
}

/// Returns a subtopology's source and repartition source topics.
fn sources(subtopology: &Subtopology) -> impl Iterator<Item = String> {
    let repartition = subtopology.repartition_source_topics.iter().map(|info| &info.name);
    subtopology.source_topics.iter().chain(repartition).map(|name| name.to_string())
}

fn from_streams(
    coordinator: i32,
    group: &DescribedGroup,
    exists: impl Fn(&NamedPartition) -> bool,
) -> GroupSummary {
    let source_topics: BTreeMap<&str, Vec<String>> =
        subtopologies(group).map(|it| (it.subtopology_id.as_str(), sources(it).collect())).collect();
    GroupSummary {
        id: group.group_id.to_string(),
        kind: "streams",
        protocol_type: String::new(),
        state: group.group_state.to_string(),
        assignor: group.assignor_name.as_ref().map(StrBytes::to_string).unwrap_or_default(),
        epochs: Some((group.group_epoch, group.assignment_epoch)),
        coordinator,
        rebalances: rebalances(&group.unknown_tagged_fields),
        members: group.members.iter().map(|member| member_summary(member, &source_topics, &exists)).collect(),
    }
}

fn member_summary(
    member: &StreamsMember,
    source_topics: &BTreeMap<&str, Vec<String>>,
    exists: impl Fn(&NamedPartition) -> bool,
) -> MemberSummary {
    let partitions = |assignment: &Assignment| {
        let mut parts = PartitionsByTopic::new();
        for tasks in &assignment.active_tasks {
            for topic in source_topics.get(tasks.subtopology_id.as_str()).into_iter().flatten() {
                // A source topic with fewer partitions than the subtopology has tasks lacks some of them.
                let assigned =
                    tasks.partitions.iter().filter(|&&it| exists(&NamedPartition::new(topic.as_str(), it)));
                parts.entry(topic.clone()).or_default().extend(assigned);
            }
        }
        parts.retain(|_, assigned| !assigned.is_empty());
        parts
    };
    let tasks = |tasks: &[TaskIds]| {
        tasks.iter().map(|it| (it.subtopology_id.to_string(), it.partitions.clone())).collect()
    };
    MemberSummary {
        id: member.member_id.to_string(),
        instance: member.instance_id.as_ref().map(StrBytes::to_string),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        rack: member.rack_id.as_ref().map(StrBytes::to_string),
        epoch: Some(member.member_epoch),
        target: Some(partitions(&member.target_assignment)),
        topics: source_topics.values().flatten().cloned().collect(),
        assigned: partitions(&member.assignment),
        tasks: Some(MemberTasks {
            active: tasks(&member.assignment.active_tasks),
            standby: tasks(&member.assignment.standby_tasks),
            warmup: tasks(&member.assignment.warmup_tasks),
            target: tasks(&member.target_assignment.active_tasks),
        }),
        ..MemberSummary::default()
    }
}

#[cfg(test)]
mod tests {
    use wire::messages::streams_group_describe_response::Topology;
    use wire::messages::{text, topic};

    use super::*;

    #[test]
    fn task_is_assigned_its_partition_of_each_source_topic() {
        let subtopology = Subtopology {
            subtopology_id: text("0"),
            source_topics: vec![topic("big"), topic("small")],
            ..Default::default()
        };
        let topology = Topology { subtopologies: Some(vec![subtopology]), ..Default::default() };
        let active = TaskIds { subtopology_id: text("0"), partitions: vec![0, 1], ..Default::default() };
        let assignment = Assignment { active_tasks: vec![active], ..Default::default() };
        let member = StreamsMember { assignment, ..Default::default() };
        let group = DescribedGroup { topology: Some(topology), members: vec![member], ..Default::default() };
        let exists =
            |partition_id: &NamedPartition| partition_id.topic == "big" || partition_id.partition == 0;
        let summary = from_streams(1, &group, exists);
        let expected = [("big".to_owned(), vec![0, 1]), ("small".to_owned(), vec![0])];
        assert_eq!(summary.members[0].assigned, PartitionsByTopic::from(expected));
        let tasks = summary.members[0].tasks.as_ref().map(|tasks| &tasks.active);
        assert_eq!(tasks, Some(&PartitionsByTopic::from([("0".to_owned(), vec![0, 1])])));
    }
}
