//! The offsets and sizes of partitions, from all their brokers at once.
//!
//! A value that a broker does not return stays unknown, and so does every sum that includes it.

use std::collections::{BTreeMap, BTreeSet};

use auth::Operation;
use client::Destination;
use model::ErrorCode;
use wire::messages::describe_log_dirs_request::DescribableLogDirTopic;
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::metadata_response::MetadataResponsePartition;
use wire::messages::{
    BrokerId, DescribeClusterRequest, DescribeLogDirsRequest, DescribeLogDirsResponse, ListOffsetsRequest,
    RequestKind, ResponseKind, topic,
};
use wire::{remote_sizes, upload_stalls};

use crate::api::topics::metadata::{Topic, leader};
use crate::api::topics::requests::{allows, send_each, unexpected};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult, Notice};

/// The special timestamps of ListOffsets.
const END: i64 = -1;
const START: i64 = -2;
pub(super) const LOCAL_START: i64 = -4;
pub(super) const LAST_UPLOADED: i64 = -5;

/// One value for each partition, and the reasons why some are missing.
#[derive(Default)]
pub(super) struct ByPartition<T> {
    values: BTreeMap<String, BTreeMap<i32, T>>,
    pub notices: Vec<Notice>,
}

/// The log start offsets and the high watermarks.
#[derive(Default)]
pub(super) struct Ranges {
    pub starts: ByPartition<i64>,
    pub ends: ByPartition<i64>,
}

/// The sizes of partitions, and the stalled uploads that their brokers report.
#[derive(Default)]
pub(super) struct Sizes {
    pub partitions: ByPartition<PartitionSize>,
    pub stalls: Vec<String>,
}

#[derive(Default)]
pub(super) struct PartitionSize {
    /// The size of the local log on each broker.
    replicas: Vec<(i32, i64)>,
    remote_bytes: Option<i64>,
}

impl<T> ByPartition<T> {
    pub(super) fn get(&self, topic: &Topic, partition: &MetadataResponsePartition) -> Option<&T> {
        self.values.get(&topic.name)?.get(&partition.partition_index)
    }
}

impl Ranges {
    pub(super) async fn fetch(caller: &Caller, topics: &[Topic]) -> Self {
        let (starts, ends) = tokio::join!(offsets(caller, topics, START), offsets(caller, topics, END));
        Self { starts, ends }
    }

    /// Returns the number of offsets. Transaction markers and compaction make it exceed that of records.
    pub(super) fn records(&self, topic: &Topic, partition: &MetadataResponsePartition) -> Option<i64> {
        Some((self.ends.get(topic, partition)? - self.starts.get(topic, partition)?).max(0))
    }

    pub(super) fn notices(&self) -> Vec<Notice> {
        [self.starts.notices.as_slice(), &self.ends.notices].concat()
    }
}

impl Sizes {
    pub(super) async fn fetch(caller: &Caller, topics: &[Topic]) -> Self {
        let mut sizes = Self::default();
        if topics.is_empty() {
            return sizes;
        }
        if let Err(error) = check_size_permission(caller).await {
            sizes.partitions.notices.push(error.into());
            return sizes;
        }
        for (broker, response) in send_each(caller, size_requests(topics)).await {
            let added = match response {
                Ok(ResponseKind::DescribeLogDirs(response)) => sizes.add(broker, response),
                Ok(_) => Err(unexpected()),
                Err(failure) => Err(failure.into()),
            };
            sizes.partitions.notices.extend(added.err().map(|error| broker_notice(broker, error)));
        }
        sizes
    }

    fn add(&mut self, broker: i32, response: DescribeLogDirsResponse) -> ApiResult<()> {
        ApiError::check("describe the log directories", response.error_code, None)?;
        self.stalls.extend(upload_stalls::of(&response));
        for topic in response.results.into_iter().flat_map(|dir| dir.topics) {
            let sizes = self.partitions.values.entry(topic.name.to_string()).or_default();
            for it in topic.partitions.iter().filter(|it| !it.is_future_key) {
                let size = sizes.entry(it.partition_index).or_default();
                size.replicas.push((broker, it.partition_size));
                let remote_bytes = remote_sizes::of(it).and_then(|bytes| i64::try_from(bytes).ok());
                size.remote_bytes = size.remote_bytes.max(remote_bytes);
            }
        }
        Ok(())
    }

    /// Returns the size of the leader's local log, or else that of the largest replica.
    pub(super) fn local(&self, topic: &Topic, partition: &MetadataResponsePartition) -> Option<i64> {
        let replicas = self.partitions.get(topic, partition)?.replicas.iter();
        let chosen = replicas.max_by_key(|(broker, bytes)| (Some(*broker) == leader(partition), *bytes));
        chosen.map(|(_, bytes)| *bytes)
    }

    /// Returns the size of all replicas together.
    pub(super) fn replicated(&self, topic: &Topic, partition: &MetadataResponsePartition) -> Option<i64> {
        let replicas = &self.partitions.get(topic, partition)?.replicas;
        let is_complete = replicas.len() >= partition.replica_nodes.len();
        is_complete.then(|| replicas.iter().map(|(_, bytes)| bytes).sum())
    }

    pub(super) fn remote(&self, topic: &Topic, partition: &MetadataResponsePartition) -> Option<i64> {
        self.partitions.get(topic, partition)?.remote_bytes
    }
}

/// Adds up a value of all partitions of `topic`.
pub(super) fn total(topic: &Topic, value: &dyn Fn(&MetadataResponsePartition) -> Option<i64>) -> Option<i64> {
    topic.partitions.iter().try_fold(0_i64, |sum, partition| Some(sum.saturating_add(value(partition)?)))
}

/// Returns the offsets for a special timestamp, from the partitions that have a leader.
pub(super) async fn offsets(caller: &Caller, topics: &[Topic], timestamp: i64) -> ByPartition<i64> {
    let mut offsets = ByPartition::<i64>::default();
    for (broker, response) in send_each(caller, offset_requests(topics, timestamp)).await {
        let response = match response {
            Ok(ResponseKind::ListOffsets(response)) => response,
            other => {
                offsets.notices.push(broker_notice(broker, other.map_or_else(Into::into, |_| unexpected())));
                continue;
            }
        };
        let mut codes = BTreeSet::new();
        for topic in response.topics {
            let found = offsets.values.entry(topic.name.to_string()).or_default();
            for it in topic.partitions {
                if it.error_code == 0 {
                    found.insert(it.partition_index, it.offset);
                } else if codes.insert(it.error_code) {
                    let action =
                        format!("find the offsets of {}-{}", topic.name.as_str(), it.partition_index);
                    let error = ApiError::kafka(&action, ErrorCode::from_code(it.error_code), None);
                    offsets.notices.push(error.into());
                }
            }
        }
    }
    offsets
}

/// Removes repeated notices: several requests to one broker fail for the same reason.
pub(super) fn distinct(mut notices: Vec<Notice>) -> Vec<Notice> {
    let mut seen = BTreeSet::new();
    notices.retain(|notice| seen.insert(notice.message.clone()));
    notices
}

/// Leaves out the message, which differs between requests and has the broker's address.
fn broker_notice(broker: i32, error: ApiError) -> Notice {
    let code = error.code;
    Notice::new(
        code,
        format!("Some offsets and sizes are unknown: a request to broker {broker} failed ({code})."),
    )
}

/// Checks the permission silently, so that an open page does not add a denial to the audit log on each refresh.
async fn check_size_permission(caller: &Caller) -> ApiResult<()> {
    let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    let ResponseKind::DescribeCluster(response) = caller.client().send(Destination::Any, request).await?
    else {
        return Err(unexpected());
    };
    if allows(response.cluster_authorized_operations, Operation::Describe) {
        return Ok(());
    }
    let message =
        format!("Sizes are hidden: {} lacks the Describe permission on the cluster.", caller.principal());
    Err(ApiError::new(
        axum::http::StatusCode::FORBIDDEN,
        ErrorCode::ClusterAuthorizationFailed.name(),
        message,
    ))
}

fn offset_requests(topics: &[Topic], timestamp: i64) -> Vec<(i32, RequestKind)> {
    let partition =
        |index| ListOffsetsPartition::default().with_partition_index(index).with_timestamp(timestamp);
    let entry = |(name, indexes): (&str, Vec<i32>)| {
        ListOffsetsTopic::default()
            .with_name(topic(name))
            .with_partitions(indexes.into_iter().map(partition).collect())
    };
    let by_leader = by_broker(topics, &|it| leader(it).into_iter().collect());
    let requests = by_leader.into_iter().map(|(broker, topics)| {
        let topics = topics.into_iter().map(entry).collect();
        (broker, ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics).into())
    });
    requests.collect()
}

fn size_requests(topics: &[Topic]) -> Vec<(i32, RequestKind)> {
    let online = |it: &MetadataResponsePartition| {
        it.replica_nodes.iter().filter(|id| !it.offline_replicas.contains(id)).map(|id| id.0).collect()
    };
    let entry = |(name, indexes): (&str, Vec<i32>)| {
        DescribableLogDirTopic::default().with_topic(topic(name)).with_partitions(indexes)
    };
    let requests = by_broker(topics, &online).into_iter().map(|(broker, topics)| {
        let request =
            DescribeLogDirsRequest::default().with_topics(Some(topics.into_iter().map(entry).collect()));
        (broker, upload_stalls::request(request).into())
    });
    requests.collect()
}

/// Groups the partitions by the brokers that `brokers_of` selects, and then by topic.
fn by_broker<'a>(
    topics: &'a [Topic],
    brokers_of: &dyn Fn(&MetadataResponsePartition) -> Vec<i32>,
) -> BTreeMap<i32, Vec<(&'a str, Vec<i32>)>> {
    let mut grouped: BTreeMap<i32, Vec<(&str, Vec<i32>)>> = BTreeMap::new();
    for topic in topics {
        for partition in &topic.partitions {
            for broker in brokers_of(partition) {
                let entries = grouped.entry(broker).or_default();
                match entries.last_mut().filter(|(name, _)| *name == topic.name) {
                    Some((_, indexes)) => indexes.push(partition.partition_index),
                    None => entries.push((&topic.name, vec![partition.partition_index])),
                }
            }
        }
    }
    grouped
}
