//! Completes DescribeShareGroupOffsets with start offsets from the share coordinator and lag from the
//! partition leaders.

use std::collections::{BTreeMap, BTreeSet};

use auth::RequestContext;
use futures_util::future::join_all;
use model::{ErrorCode, PartitionIndex};
use wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use wire::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as Described,
    DescribeShareGroupOffsetsResponsePartition as Partition,
};
use wire::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, GroupId, ResponseKind,
    from_wire_uuid,
};

use crate::groups::GroupCoordinator;
use crate::groups::end_offsets::EndOffsetClient;
use crate::groups::share_state_ops::ShareStateOps;
use crate::shares::admin::{ShareStateSummary, TopicIdPartition};

/// The progress of a share group on one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharePosition {
    /// The group ID.
    pub group: String,
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The start offset plus the number of completed records above it.
    pub offset: i64,
}

type Summaries = BTreeMap<TopicIdPartition, ShareStateSummary>;

/// Adds the start offset and lag to each partition of the response.
pub async fn add_offsets_and_lag(
    share_state_ops: &ShareStateOps,
    ends: &EndOffsetClient,
    mut response: DescribeShareGroupOffsetsResponse,
) -> DescribeShareGroupOffsetsResponse {
    let summaries =
        join_all(response.groups.iter().map(|group| read_summaries(share_state_ops, group))).await;
    let with_position: BTreeSet<TopicIdPartition> = summaries
        .iter()
        .flatten()
        .filter(|(_, summary)| position(summary).is_some())
        .map(|(topic_partition, _)| *topic_partition)
        .collect();
    let ends = ends.fetch(&with_position).await;
    for (group, summaries) in response.groups.iter_mut().zip(summaries) {
        for topic in &mut group.topics {
            let id = from_wire_uuid(topic.topic_id);
            for partition in &mut topic.partitions {
                let topic_partition =
                    TopicIdPartition { topic: id, partition: PartitionIndex::new(partition.partition_index) };
                if let Some(summary) = summaries.get(&topic_partition) {
                    *partition =
                        partition_result(std::mem::take(partition), summary, ends.get(&topic_partition));
                }
            }
        }
    }
    response
}

/// Reads the state summaries of a group's partitions. Omits partitions whose summary cannot be read.
async fn read_summaries(share_state_ops: &ShareStateOps, group: &Described) -> Summaries {
    let Some(client) = share_state_ops.client() else { return Summaries::new() };
    let topics = group.topics.iter().filter(|topic| !topic.topic_id.is_nil());
    let topic_partitions: BTreeSet<TopicIdPartition> = topics
        .flat_map(|topic| {
            let id = from_wire_uuid(topic.topic_id);
            let partitions = topic.partitions.iter();
            partitions.map(move |it| TopicIdPartition {
                topic: id,
                partition: PartitionIndex::new(it.partition_index),
            })
        })
        .collect();
    if topic_partitions.is_empty() {
        return Summaries::new();
    }
    let topic_partitions: Vec<TopicIdPartition> = topic_partitions.into_iter().collect();
    let results = client.summarize(group.group_id.to_string(), topic_partitions.clone()).await;
    topic_partitions
        .into_iter()
        .zip(results)
        .filter_map(|(topic_partition, summary)| Some((topic_partition, summary.ok()?)))
        .collect()
}

/// Returns the start offset plus the number of completed records above it, if both are known.
fn position(summary: &ShareStateSummary) -> Option<i64> {
    Some(summary.start_offset?.get() + i64::from(summary.delivery_complete_count?))
}

fn partition_result(
    partition: Partition,
    summary: &ShareStateSummary,
    end: Option<&Result<i64, ErrorCode>>,
) -> Partition {
    let start = summary.start_offset.map_or(-1, |start| start.get());
    let result = partition.with_start_offset(start).with_leader_epoch(summary.leader_epoch.get());
    match (end, position(summary)) {
        (Some(Ok(end)), Some(position)) => result.with_lag((end - position).max(0)),
        (Some(Err(code)), _) => {
            let index = result.partition_index;
            Partition::default().with_partition_index(index).with_error_code(code.code())
        }
        _ => result,
    }
}

impl GroupCoordinator {
    /// Returns the positions of the given share groups that this broker coordinates.
    pub async fn share_positions(&self, ctx: &RequestContext, groups: Vec<GroupId>) -> Vec<SharePosition> {
        let all = |id| DescribeShareGroupOffsetsRequestGroup::default().with_group_id(id).with_topics(None);
        let request =
            DescribeShareGroupOffsetsRequest::default().with_groups(groups.into_iter().map(all).collect());
        let response = self.submit_and_wait(ctx, request.into()).await;
        let ResponseKind::DescribeShareGroupOffsets(response) = response else { return Vec::new() };
        let mut positions = Vec::new();
        for group in &response.groups {
            let summaries = read_summaries(&self.share_state_ops, group).await;
            for topic in &group.topics {
                let id = from_wire_uuid(topic.topic_id);
                let of_topic = summaries
                    .range(first_partition(id)..)
                    .take_while(|(topic_partition, _)| topic_partition.topic == id);
                positions.extend(of_topic.filter_map(|(topic_partition, summary)| {
                    Some(SharePosition {
                        group: group.group_id.to_string(),
                        topic: topic.topic_name.to_string(),
                        partition: topic_partition.partition.get(),
                        offset: position(summary)?,
                    })
                }));
            }
        }
        positions
    }
}

fn first_partition(topic: model::TopicId) -> TopicIdPartition {
    TopicIdPartition { topic, partition: PartitionIndex::new(0) }
}

#[cfg(test)]
mod tests {
    use model::{ErrorCode, LeaderEpoch, Offset};

    use super::{Partition, ShareStateSummary, partition_result};

    /// Checks the (start offset, lag, error code) for a start offset, a count of completed records and an end
    /// offset.
    fn check(
        start: Option<i64>,
        done: Option<i32>,
        end: Option<Result<i64, ErrorCode>>,
        expected: (i64, Option<i64>, i16),
    ) {
        let summary = ShareStateSummary {
            state_epoch: 3,
            leader_epoch: LeaderEpoch::new(0),
            start_offset: start.map(Offset::new),
            delivery_complete_count: done,
        };
        let result = partition_result(Partition::default(), &summary, end.as_ref());
        assert_eq!(
            (result.start_offset, Some(result.lag).filter(|lag| *lag >= 0), result.error_code),
            expected
        );
    }

    #[test]
    fn lag_excludes_completed_records_above_start_offset() {
        check(Some(2), Some(0), Some(Ok(5)), (2, Some(3), 0));
        check(Some(2), Some(2), Some(Ok(5)), (2, Some(1), 0));
        check(Some(9), Some(0), Some(Ok(5)), (9, Some(0), 0));
    }

    #[test]
    fn unknown_offsets_and_lag_are_omitted() {
        check(None, None, None, (-1, None, 0));
        check(Some(2), None, None, (2, None, 0));
        check(Some(2), Some(0), Some(Err(ErrorCode::LeaderNotAvailable)), (0, None, 5));
    }
}
