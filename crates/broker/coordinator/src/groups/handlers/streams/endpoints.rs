//! Maps members' interactive query endpoints to the partitions that they host (KIP-535).

use std::collections::BTreeSet;

use wire::messages::streams_group_heartbeat_response::{Endpoint, EndpointToPartitions, TopicPartition};
use wire::messages::{text, topic};

use crate::groups::operation::Operation;
use crate::groups::streams::StreamsTopology;
use crate::groups::streams::task::{TaskRole, TasksByRole};
use crate::groups::streams::topics::{ConfiguredTopology, sources};

/// Returns the partitions of every member that has an endpoint.
pub(crate) fn endpoint_partitions(
    op: &Operation<'_>,
    id: &str,
    configured: &ConfiguredTopology,
) -> Vec<EndpointToPartitions> {
    let group = op.streams_group(id);
    let Some(topology) = group.topology().filter(|_| !configured.tasks.is_empty()) else { return Vec::new() };
    let result = group.members_with_endpoint().filter_map(|(id, member)| {
        let endpoint = member.user_endpoint.as_ref()?;
        let assigned = &group.current(id).assigned;
        Some(EndpointToPartitions {
            user_endpoint: Endpoint { host: text(&endpoint.host), port: endpoint.port, ..Default::default() },
            active_partitions: partitions(op, topology, assigned, &[TaskRole::Active]),
            standby_partitions: partitions(op, topology, assigned, &[TaskRole::Standby, TaskRole::Warmup]),
            ..Default::default()
        })
    });
    result.collect()
}

/// Returns the input partitions of the tasks with these roles.
fn partitions(
    op: &Operation<'_>,
    topology: &StreamsTopology,
    tasks: &TasksByRole,
    roles: &[TaskRole],
) -> Vec<TopicPartition> {
    let mut result = Vec::new();
    for subtopology in &topology.subtopologies {
        let owned = roles.iter().flat_map(|role| tasks.get(*role));
        let owned = owned.filter(|task| *task.subtopology == *subtopology.subtopology_id);
        let owned: BTreeSet<i32> = owned.map(|task| task.partition).collect();
        for name in sources(subtopology).collect::<BTreeSet<&str>>() {
            let count = op.cluster.topic(name).map_or(0, |topic| topic.partitions);
            let partitions: Vec<i32> = owned.range(..count).copied().collect();
            if !partitions.is_empty() {
                result.push(TopicPartition { topic: topic(name), partitions, ..Default::default() });
            }
        }
    }
    result
}
