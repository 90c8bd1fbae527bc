//! Fetches, commits and deletes the offsets of all groups but share groups.

use std::collections::BTreeMap;

use model::ErrorCode;
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use wire::messages::offset_fetch_request::OffsetFetchRequestGroup;
use wire::messages::{
    ApiRequest, GroupId, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetFetchRequest,
    RequestKind, text, topic,
};

use crate::batch::request_topics;
use crate::coordinator::Coordinator;
use crate::groups::routing::{self, GroupError};
use crate::offsets::{NamedPartition, Offsets};
use crate::{ClusterClient, Destination, Error, Resource, Result};

/// The first OffsetFetch version that takes a batch of groups.
const FIRST_BATCHED_VERSION: i16 = 8;
const FETCH: &str = "fetch the offsets of";

/// Receives a group, a partition, its offset, the lag that a share group's coordinator reports, and the commit's metadata.
pub type AddOffset<'a> = &'a mut (dyn FnMut(&str, NamedPartition, i64, Option<i64>, &str) + Send);

/// Returns all committed offsets of a group.
pub async fn fetch(cluster: &mut ClusterClient, group: &str) -> Result<Offsets> {
    let mut found = Offsets::new();
    let mut add = |_: &str, partition_id, offset, _, _: &str| _ = found.insert(partition_id, offset);
    let mut failures = for_each(cluster, &[group.to_owned()], &mut add).await?;
    failures.remove(group).map_or(Ok(found), Err)
}

/// Calls `add` with the group, partition and offset of all committed offsets. Returns the groups that failed.
pub async fn for_each(
    cluster: &mut ClusterClient,
    groups: &[String],
    add: AddOffset<'_>,
) -> Result<BTreeMap<String, Error>> {
    if cluster.version_for(Destination::Any, &OffsetFetchRequest::default().into()).await?
        < FIRST_BATCHED_VERSION
    {
        let mut failures = BTreeMap::new();
        for group in groups {
            if let Err(failure) = fetch_unbatched(cluster, group, add).await {
                failures.insert(group.clone(), failure);
            }
        }
        return Ok(failures);
    }
    let build = |ids: Vec<GroupId>| -> RequestKind {
        let all_topics = |id| OffsetFetchRequestGroup::default().with_group_id(id).with_topics(None);
        OffsetFetchRequest::default().with_groups(ids.into_iter().map(all_topics).collect()).into()
    };
    let mut read = |_, response| {
        let mut errors = Vec::new();
        for group in OffsetFetchRequest::response(response).ok_or_else(Error::unexpected_response)?.groups {
            if group.error_code != 0 {
                errors.push(GroupError::new(&group.group_id, group.error_code, None));
                continue;
            }
            for topic in &group.topics {
                for it in topic.partitions.iter().filter(|it| it.error_code == 0 && it.committed_offset >= 0)
                {
                    let partition_id = NamedPartition::new(topic.name.as_str(), it.partition_index);
                    add(
                        &group.group_id,
                        partition_id,
                        it.committed_offset,
                        None,
                        it.metadata.as_deref().unwrap_or_default(),
                    );
                }
            }
        }
        Ok(errors)
    };
    routing::send_all(cluster, groups, FETCH, &build, &mut read).await
}

/// Fetches the offsets of one group from a broker older than Kafka 3.0.
async fn fetch_unbatched(cluster: &mut ClusterClient, group: &str, add: AddOffset<'_>) -> Result {
    let request = OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(None);
    let (_, response) = Coordinator::Group.send(cluster, group, FETCH, request, |it| it.error_code).await?;
    Resource::group(group).check(FETCH, response.error_code, None)?;
    for topic in response.topics {
        for it in topic.partitions.iter().filter(|it| it.error_code == 0 && it.committed_offset >= 0) {
            add(
                group,
                NamedPartition::new(topic.name.as_str(), it.partition_index),
                it.committed_offset,
                None,
                it.metadata.as_deref().unwrap_or_default(),
            );
        }
    }
    Ok(())
}

/// Commits the offsets as an admin client does, without a member id or generation.
pub async fn commit(cluster: &mut ClusterClient, group: &str, offsets: &Offsets) -> Result {
    let (_, response) =
        Coordinator::Group.send(cluster, group, "reset", commit_request(group, offsets), first_error).await?;
    Resource::group(group).check("reset", first_error(&response), None)
}

pub(crate) fn commit_request(group: &str, offsets: &Offsets) -> OffsetCommitRequest {
    let partitions = offsets.iter().map(|(id, offset)| {
        let partition = OffsetCommitRequestPartition::default().with_partition_index(id.partition);
        (id.topic.as_str(), partition.with_committed_offset(*offset))
    });
    let entry = |name, all| OffsetCommitRequestTopic::default().with_name(name).with_partitions(all);
    OffsetCommitRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(request_topics(partitions, entry))
}

fn first_error(response: &OffsetCommitResponse) -> i16 {
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|it| it.error_code).find(|code| *code != 0).unwrap_or(0)
}

/// Deletes the offsets of partitions whose topics the group does not subscribe to. Returns the result for each.
pub async fn delete(
    cluster: &mut ClusterClient,
    group: &str,
    selected: &BTreeMap<String, Vec<i32>>,
) -> Result<Vec<Result<NamedPartition>>> {
    const VERB: &str = "delete offsets of";
    let one = |(name, partitions): (&String, &Vec<i32>)| {
        let partition = |&index: &i32| OffsetDeleteRequestPartition::default().with_partition_index(index);
        OffsetDeleteRequestTopic::default()
            .with_name(topic(name))
            .with_partitions(partitions.iter().map(partition).collect())
    };
    let request = OffsetDeleteRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(selected.iter().map(one).collect());
    let (_, response) = Coordinator::Group.send(cluster, group, VERB, request, |it| it.error_code).await?;
    Resource::group(group).check(VERB, response.error_code, None)?;
    let mut results = Vec::new();
    for found in response.topics {
        for it in found.partitions {
            let partition_id = NamedPartition::new(found.name.as_str(), it.partition_index);
            results.push(match ErrorCode::from_code(it.error_code) {
                ErrorCode::None => Ok(partition_id),
                code => Err(partition_id.error(&format!("delete the offset of {group} for"), code, None)),
            });
        }
    }
    Ok(results)
}
