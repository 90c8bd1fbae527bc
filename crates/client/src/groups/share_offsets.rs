//! Describes, alters and deletes the start offsets of share groups.
//!
//! Members acknowledge records in any order, so the lag can be less than the distance from the start offset
//! to the end of the log.

use std::collections::{BTreeMap, BTreeSet};

use wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use wire::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use wire::messages::{
    AlterShareGroupOffsetsRequest, ApiRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, GroupId, RequestKind, text, topic,
};

use crate::batch::request_topics;
use crate::coordinator::Coordinator;
use crate::groups::committed::AddOffset;
use crate::groups::routing::{self, GroupError};
use crate::offsets::{NamedPartition, Offsets};
use crate::{ClusterClient, Error, Resource, Result};

/// Returns the start offset of each initialized share-partition of a group.
pub async fn fetch(cluster: &mut ClusterClient, group: &str) -> Result<Offsets> {
    let mut found = Offsets::new();
    let mut add = |_: &str, partition_id, start, _, _: &str| _ = found.insert(partition_id, start);
    let mut failures = for_each(cluster, &[group.to_owned()], &mut add).await?;
    failures.remove(group).map_or(Ok(found), Err)
}

/// Calls `add` for each initialized share-partition of the groups. Returns the groups that failed.
pub async fn for_each(
    cluster: &mut ClusterClient,
    groups: &[String],
    add: AddOffset<'_>,
) -> Result<BTreeMap<String, Error>> {
    let build = |ids: Vec<GroupId>| -> RequestKind {
        let all_topics =
            |id| DescribeShareGroupOffsetsRequestGroup::default().with_group_id(id).with_topics(None);
        DescribeShareGroupOffsetsRequest::default()
            .with_groups(ids.into_iter().map(all_topics).collect())
            .into()
    };
    let mut read = |_, response| {
        let mut errors = Vec::new();
        for group in DescribeShareGroupOffsetsRequest::response(response)
            .ok_or_else(Error::unexpected_response)?
            .groups
        {
            if group.error_code != 0 {
                errors.push(GroupError::new(&group.group_id, group.error_code, group.error_message.as_ref()));
                continue;
            }
            for topic in &group.topics {
                for it in topic.partitions.iter().filter(|it| it.error_code == 0 && it.start_offset >= 0) {
                    let partition_id = NamedPartition::new(topic.topic_name.as_str(), it.partition_index);
                    let lag = Some(it.lag).filter(|lag| *lag >= 0);
                    add(&group.group_id, partition_id, it.start_offset, lag, "");
                }
            }
        }
        Ok(errors)
    };
    routing::send_all(cluster, groups, "fetch the offsets of", &build, &mut read).await
}

/// Sets the start offsets of an empty share group.
pub(super) async fn alter(cluster: &mut ClusterClient, group: &str, starts: &Offsets) -> Result {
    let partitions = starts.iter().map(|(id, start)| {
        let partition = AlterShareGroupOffsetsRequestPartition::default().with_partition_index(id.partition);
        (id.topic.as_str(), partition.with_start_offset(*start))
    });
    let entry =
        |name, all| AlterShareGroupOffsetsRequestTopic::default().with_topic_name(name).with_partitions(all);
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(request_topics(partitions, entry));
    let (_, response) = Coordinator::Group.send(cluster, group, "reset", request, |it| it.error_code).await?;
    Resource::group(group).check("reset", response.error_code, response.error_message.as_deref())?;
    let action = format!("reset {group} in");
    for topic in &response.responses {
        for it in &topic.partitions {
            let partition = Resource::Partition(topic.topic_name.to_string(), it.partition_index);
            partition.check(&action, it.error_code, it.error_message.as_deref())?;
        }
    }
    Ok(())
}

/// Deletes an empty share group's offsets for these topics. Returns the result for each topic.
pub async fn delete(
    cluster: &mut ClusterClient,
    group: &str,
    topics: &BTreeSet<&str>,
) -> Result<Vec<(String, Result)>> {
    let one = |name: &&str| DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic(name));
    let request = DeleteShareGroupOffsetsRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(topics.iter().map(one).collect());
    const VERB: &str = "delete offsets of";
    let (_, response) = Coordinator::Group.send(cluster, group, VERB, request, |it| it.error_code).await?;
    Resource::group(group).check(VERB, response.error_code, response.error_message.as_deref())?;
    let action = format!("delete the offsets of {group} for");
    let results = response.responses.iter().map(|it| {
        let name = it.topic_name.as_str();
        (name.to_owned(), Resource::topic(name).check(&action, it.error_code, it.error_message.as_deref()))
    });
    Ok(results.collect())
}
