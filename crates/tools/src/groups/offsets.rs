//! Fetches committed offsets (OffsetFetch) and partition offsets (ListOffsets).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::ErrorCode;
use tokio::time::Instant;
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::offset_fetch_request::OffsetFetchRequestGroup;
use wire::messages::{
    BrokerId, GroupId, ListOffsetsRequest, OffsetFetchRequest, RequestKind, ResponseKind, text, topic,
};

use crate::failure::{CommandResult, Failure, FailureKind};
use crate::groups::coordinator::{self, GroupError};
use crate::groups::selection::NamedPartition;
use crate::legacy::{expect_response, response_error, unexpected_response};
use client::{ClusterClient, Destination, RETRY_BACKOFF, RETRY_TIMEOUT};

/// The ListOffsets timestamps that select the start and the end of the log.
pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;
/// The first OffsetFetch version that takes a batch of groups.
const FIRST_BATCHED_VERSION: i16 = 8;
/// The time for which a report waits for the election of a leader.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(3);

/// Offsets by partition.
pub type Offsets = BTreeMap<NamedPartition, i64>;

/// Returns all committed offsets of a group.
pub async fn committed(cluster: &mut ClusterClient, group: &str) -> CommandResult<Offsets> {
    let mut found = Offsets::new();
    let mut add = |_: &str, partition_id, offset| _ = found.insert(partition_id, offset);
    let mut failures = Box::pin(for_each_committed(cluster, &[group.to_owned()], &mut add)).await?;
    failures.remove(group).map_or(Ok(found), Err)
}

/// Calls `add` with the group, partition and offset of all committed offsets. Returns the groups that failed.
pub async fn for_each_committed(
    cluster: &mut ClusterClient,
    groups: &[String],
    add: &mut (dyn FnMut(&str, NamedPartition, i64) + Send),
) -> CommandResult<BTreeMap<String, Failure>> {
    const VERB: &str = "fetch the offsets of";
    if cluster.version_for(Destination::Any, &OffsetFetchRequest::default().into()).await?
        < FIRST_BATCHED_VERSION
    {
        let mut failures = BTreeMap::new();
        for group in groups {
            if let Err(failure) = committed_unbatched(cluster, group, &format!("{VERB} {group}"), add).await {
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
        for group in expect_response!(OffsetFetch, response).groups {
            if group.error_code != 0 {
                errors.push(GroupError::new(&group.group_id, group.error_code, None));
                continue;
            }
            for topic in &group.topics {
                for it in topic.partitions.iter().filter(|it| it.error_code == 0 && it.committed_offset >= 0)
                {
                    let partition_id = NamedPartition::new(topic.name.as_str(), it.partition_index);
                    add(&group.group_id, partition_id, it.committed_offset);
                }
            }
        }
        Ok(errors)
    };
    coordinator::send_all(cluster, groups, VERB, &build, &mut read).await
}

/// Fetches the offsets of one group from a broker older than Kafka 3.0.
async fn committed_unbatched(
    cluster: &mut ClusterClient,
    group: &str,
    action: &str,
    add: &mut (dyn FnMut(&str, NamedPartition, i64) + Send),
) -> CommandResult {
    let request = OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(None);
    let code = |response: &ResponseKind| match response {
        ResponseKind::OffsetFetch(response) => ErrorCode::from_code(response.error_code),
        _ => ErrorCode::None,
    };
    let (_, response) = coordinator::send(cluster, group, action, request, code).await?;
    if code(&response).is_error() {
        return Err(response_error(action, code(&response), None));
    }
    for topic in expect_response!(OffsetFetch, response).topics {
        for it in topic.partitions.iter().filter(|it| it.error_code == 0 && it.committed_offset >= 0) {
            add(group, NamedPartition::new(topic.name.as_str(), it.partition_index), it.committed_offset);
        }
    }
    Ok(())
}

/// A partition's leader, and its topic's id.
#[derive(Clone, Copy, Debug)]
pub struct PartitionRoute {
    pub leader: i32,
    pub topic: wire::messages::WireUuid,
}

/// Returns the partitions of these topics with their leaders. Unknown topics are omitted.
pub async fn partitions_of(
    cluster: &mut ClusterClient,
    topics: &BTreeSet<String>,
) -> CommandResult<BTreeMap<NamedPartition, PartitionRoute>> {
    let mut found = BTreeMap::new();
    if topics.is_empty() {
        return Ok(found);
    }
    let names: Vec<String> = topics.iter().cloned().collect();
    for topic in cluster.metadata(Some(&names), false).await?.topics {
        let Some(name) = &topic.name else { return Err(unexpected_response()) };
        for partition in &topic.partitions {
            let route = PartitionRoute { leader: partition.leader_id.0, topic: topic.topic_id };
            found.insert(NamedPartition::new(name.as_str(), partition.partition_index), route);
        }
    }
    Ok(found)
}

/// Returns each partition's offset for `timestamp`, [`EARLIEST`] or [`LATEST`]. With `committed_only`, the
/// latest offset is the last stable offset. Unknown partitions are omitted, and the offset is negative if no
/// record is as recent as `timestamp`.
pub async fn list(
    cluster: &mut ClusterClient,
    partition_ids: impl IntoIterator<Item = NamedPartition>,
    timestamp: i64,
    committed_only: bool,
) -> CommandResult<Offsets> {
    let remaining = partition_ids.into_iter().collect();
    let (found, failure) = list_within(cluster, remaining, timestamp, committed_only, RETRY_TIMEOUT).await?;
    failure.map_or(Ok(found), Err)
}

/// Like [`list`], but returns the offsets of the available partitions, and a failure that names one of the others.
pub async fn list_available(
    cluster: &mut ClusterClient,
    partition_ids: BTreeSet<NamedPartition>,
    timestamp: i64,
    committed_only: bool,
) -> CommandResult<(Offsets, Option<Failure>)> {
    list_within(cluster, partition_ids, timestamp, committed_only, LEADERLESS_TIMEOUT).await
}

async fn list_within(
    cluster: &mut ClusterClient,
    mut remaining: BTreeSet<NamedPartition>,
    timestamp: i64,
    committed_only: bool,
    leaderless_timeout: Duration,
) -> CommandResult<(Offsets, Option<Failure>)> {
    let mut found = BTreeMap::new();
    let start = Instant::now();
    loop {
        let topics = remaining.iter().map(|partition_id| partition_id.topic.clone()).collect();
        let routes = partitions_of(cluster, &topics).await?;
        remaining.retain(|partition_id| routes.contains_key(partition_id));
        let mut last_error = None;
        for (leader, request) in requests(&remaining, &routes, timestamp, committed_only) {
            match cluster.send(Destination::Node(leader), request).await.map_err(Failure::from) {
                Ok(response) => {
                    for topic in expect_response!(ListOffsets, response).topics {
                        for it in topic.partitions {
                            let partition_id = NamedPartition::new(topic.name.as_str(), it.partition_index);
                            match ErrorCode::from_code(it.error_code) {
                                ErrorCode::None => {
                                    remaining.remove(&partition_id);
                                    found.insert(partition_id, it.offset);
                                }
                                code => last_error = Some((partition_id, code)),
                            }
                        }
                    }
                }
                Err(failure) if failure.kind == FailureKind::Unreachable => {}
                Err(failure) => return Err(failure),
            }
        }
        if remaining.is_empty() {
            return Ok((found, None));
        }
        let is_leaderless = remaining.iter().all(|partition_id| routes[partition_id].leader < 0);
        let is_fatal = last_error.as_ref().is_some_and(|(_, code)| !code.is_retriable());
        if is_fatal || start.elapsed() >= if is_leaderless { leaderless_timeout } else { RETRY_TIMEOUT } {
            let first = remaining.first().expect("at least one partition remains").clone();
            let (partition_id, code) = last_error.unwrap_or((first, ErrorCode::LeaderNotAvailable));
            return Ok((
                found,
                Some(response_error(&format!("find the offsets of {partition_id}"), code, None)),
            ));
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

/// Builds one ListOffsets request per leader. Leaderless partitions are left for the next attempt.
pub fn requests(
    partition_ids: &BTreeSet<NamedPartition>,
    routes: &BTreeMap<NamedPartition, PartitionRoute>,
    timestamp: i64,
    committed_only: bool,
) -> Vec<(i32, ListOffsetsRequest)> {
    let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
    for partition_id in partition_ids {
        let Some(leader) = routes.get(partition_id).map(|route| route.leader).filter(|leader| *leader >= 0)
        else {
            continue;
        };
        let one = ListOffsetsPartition::default().with_partition_index(partition_id.partition);
        let leader_topics = by_leader.entry(leader).or_default();
        leader_topics.entry(&partition_id.topic).or_default().push(one.with_timestamp(timestamp));
    }
    let request = |topics: BTreeMap<&str, Vec<ListOffsetsPartition>>| {
        let one = |(name, partitions): (&str, Vec<ListOffsetsPartition>)| {
            ListOffsetsTopic::default().with_name(topic(name)).with_partitions(partitions)
        };
        ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_isolation_level(i8::from(committed_only))
            .with_topics(topics.into_iter().map(one).collect())
    };
    by_leader.into_iter().map(|(leader, topics)| (leader, request(topics))).collect()
}
