//! DescribeShareGroupOffsets: lists the partitions of a share group.
//!
//! The runtime adds the start offsets from the share coordinator and the lag from the partition leaders.

use wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use wire::messages::describe_share_group_offsets_response::*;
use wire::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, to_wire_uuid, topic,
};

use crate::call::ShardRequest;
use crate::groups::handlers::share::heartbeat;
use crate::groups::operation::Operation;

/// The start offset of a partition that the group has not consumed.
const NO_OFFSET: i64 = -1;

/// Returns the requested partitions, or all partitions with an initialized state.
pub(crate) fn handle(
    op: &mut Operation<'_>,
    call: &ShardRequest,
    request: &DescribeShareGroupOffsetsRequest,
) {
    op.awaits_commit = true;
    let enabled = heartbeat::check_enabled(op);
    let describe = |requested: &DescribeShareGroupOffsetsRequestGroup| {
        let group =
            DescribeShareGroupOffsetsResponseGroup::default().with_group_id(requested.group_id.clone());
        match (&enabled, &requested.topics) {
            (Err(error), _) => {
                group.with_error_code(error.code().code()).with_error_message(heartbeat::error_message(error))
            }
            (Ok(()), None) => group.with_topics(initialized_topics(op, &requested.group_id)),
            (Ok(()), Some(topics)) => {
                let topics = topics.iter().map(|topic| {
                    let id = op.cluster.topic_id(&topic.topic_name);
                    DescribeShareGroupOffsetsResponseTopic::default()
                        .with_topic_name(topic.topic_name.clone())
                        .with_topic_id(id.map(to_wire_uuid).unwrap_or_default())
                        .with_partitions(
                            topic.partitions.iter().map(|&index| without_offset(index)).collect(),
                        )
                });
                group.with_topics(topics.collect())
            }
        }
    };
    let groups = request.groups.iter().map(describe).collect();
    op.reply(call.caller, DescribeShareGroupOffsetsResponse::default().with_groups(groups));
}

fn initialized_topics(op: &Operation<'_>, group: &str) -> Vec<DescribeShareGroupOffsetsResponseTopic> {
    let group = op.share_group(group);
    let states = group.states();
    let topics = states.initialized.iter().filter_map(|(&id, of_topic)| {
        // Omit deleted topics.
        let name = op.cluster.topic_name(id)?;
        let partitions = of_topic.partitions.iter().map(|&index| without_offset(index)).collect();
        let response = DescribeShareGroupOffsetsResponseTopic::default().with_topic_name(topic(name));
        Some(response.with_topic_id(to_wire_uuid(id)).with_partitions(partitions))
    });
    topics.collect()
}

fn without_offset(index: i32) -> DescribeShareGroupOffsetsResponsePartition {
    DescribeShareGroupOffsetsResponsePartition::default()
        .with_partition_index(index)
        .with_start_offset(NO_OFFSET)
}
