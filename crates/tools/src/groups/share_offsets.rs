//! Describes, alters and deletes the start offsets of share groups.
//!
//! Members acknowledge records in any order, so the lag can be less than the distance from the start offset
//! to the end of the log.

use std::collections::{BTreeMap, BTreeSet};

use model::ErrorCode;
use wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use wire::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use wire::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, GroupId,
    RequestKind, ResponseKind, text, topic,
};

use crate::failure::{CommandResult, Failure};
use crate::groups::coordinator::{self, GroupError};
use crate::groups::offsets::Offsets;
use crate::groups::selection::NamedPartition;
use crate::legacy::{expect_response, response_error};
use client::ClusterClient;

/// A share group's start offset and lag in one partition.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ShareOffset {
    pub start: i64,
    /// The number of unprocessed records, if the coordinator reports it.
    pub lag: Option<i64>,
}

/// Returns the offsets of each initialized share-partition of a group.
pub async fn describe(
    cluster: &mut ClusterClient,
    group: &str,
) -> CommandResult<BTreeMap<NamedPartition, ShareOffset>> {
    let mut found = BTreeMap::new();
    let mut add = |_: &str, partition_id, offset| _ = found.insert(partition_id, offset);
    let mut failures = Box::pin(for_each(cluster, &[group.to_owned()], &mut add)).await?;
    failures.remove(group).map_or(Ok(found), Err)
}

/// Calls `add` for each initialized share-partition of the groups. Returns the groups that failed.
pub async fn for_each(
    cluster: &mut ClusterClient,
    groups: &[String],
    add: &mut (dyn FnMut(&str, NamedPartition, ShareOffset) + Send),
) -> CommandResult<BTreeMap<String, Failure>> {
    let build = |ids: Vec<GroupId>| -> RequestKind {
        let all_topics =
            |id| DescribeShareGroupOffsetsRequestGroup::default().with_group_id(id).with_topics(None);
        DescribeShareGroupOffsetsRequest::default()
            .with_groups(ids.into_iter().map(all_topics).collect())
            .into()
    };
    let mut read = |_, response| {
        let mut errors = Vec::new();
        for group in expect_response!(DescribeShareGroupOffsets, response).groups {
            if group.error_code != 0 {
                errors.push(GroupError::new(&group.group_id, group.error_code, group.error_message.as_ref()));
                continue;
            }
            for topic in &group.topics {
                for it in topic.partitions.iter().filter(|it| it.error_code == 0 && it.start_offset >= 0) {
                    let partition_id = NamedPartition::new(topic.topic_name.as_str(), it.partition_index);
                    let lag = Some(it.lag).filter(|lag| *lag >= 0);
                    add(&group.group_id, partition_id, ShareOffset { start: it.start_offset, lag });
                }
            }
        }
        Ok(errors)
    };
    coordinator::send_all(cluster, groups, "fetch the offsets of", &build, &mut read).await
}

/// Sets the start offsets of an empty share group.
pub async fn alter(cluster: &mut ClusterClient, group: &str, starts: &Offsets) -> CommandResult {
    let mut topics: BTreeMap<&str, Vec<AlterShareGroupOffsetsRequestPartition>> = BTreeMap::new();
    for (partition_id, &start) in starts {
        let one =
            AlterShareGroupOffsetsRequestPartition::default().with_partition_index(partition_id.partition);
        topics.entry(&partition_id.topic).or_default().push(one.with_start_offset(start));
    }
    let one = |(name, partitions): (&str, Vec<AlterShareGroupOffsetsRequestPartition>)| {
        AlterShareGroupOffsetsRequestTopic::default().with_topic_name(topic(name)).with_partitions(partitions)
    };
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(topics.into_iter().map(one).collect());
    let code = |response: &ResponseKind| match response {
        ResponseKind::AlterShareGroupOffsets(response) => ErrorCode::from_code(response.error_code),
        _ => ErrorCode::None,
    };
    let action = format!("reset {group}");
    let (_, response) = coordinator::send(cluster, group, &action, request, code).await?;
    let response = expect_response!(AlterShareGroupOffsets, response);
    let code = ErrorCode::from_code(response.error_code);
    if code.is_error() {
        return Err(response_error(&action, code, response.error_message.as_deref()));
    }
    for topic in &response.responses {
        if let Some(it) = topic.partitions.iter().find(|it| it.error_code != 0) {
            let action = format!("reset {group} in {}-{}", topic.topic_name.as_str(), it.partition_index);
            return Err(response_error(
                &action,
                ErrorCode::from_code(it.error_code),
                it.error_message.as_deref(),
            ));
        }
    }
    Ok(())
}

/// Deletes an empty share group's offsets for these topics. Returns the result for each topic.
pub async fn delete(
    cluster: &mut ClusterClient,
    group: &str,
    topics: &BTreeSet<&str>,
) -> CommandResult<Vec<(String, CommandResult)>> {
    let one = |name: &&str| DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic(name));
    let request = DeleteShareGroupOffsetsRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(topics.iter().map(one).collect());
    let code = |response: &ResponseKind| match response {
        ResponseKind::DeleteShareGroupOffsets(response) => ErrorCode::from_code(response.error_code),
        _ => ErrorCode::None,
    };
    let action = format!("delete offsets of {group}");
    let (_, response) = coordinator::send(cluster, group, &action, request, code).await?;
    let response = expect_response!(DeleteShareGroupOffsets, response);
    let code = ErrorCode::from_code(response.error_code);
    if code.is_error() {
        return Err(response_error(&action, code, response.error_message.as_deref()));
    }
    let outcome = |code: i16, message: Option<&str>, name: &str| -> Result<(), Failure> {
        match ErrorCode::from_code(code) {
            ErrorCode::None => Ok(()),
            code => Err(response_error(&format!("delete the offsets of {group} for {name}"), code, message)),
        }
    };
    let results = response.responses.iter().map(|it| {
        (
            it.topic_name.to_string(),
            outcome(it.error_code, it.error_message.as_deref(), it.topic_name.as_str()),
        )
    });
    Ok(results.collect())
}
