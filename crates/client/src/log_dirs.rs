//! Describes the log directories of a broker, and the replicas in them.

use std::collections::BTreeMap;
use std::path::Path;

use model::{NodeId, TopicPartition};
use wire::messages::describe_log_dirs_request::DescribableLogDirTopic;
use wire::messages::describe_log_dirs_response::{DescribeLogDirsPartition, DescribeLogDirsResult};
use wire::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use crate::batch::request_topics;
use crate::cluster_client::{ClusterClient, Destination};
use crate::error::{Resource, Result};
use crate::partitions;

/// A replica's directory and size, and those of its future replica.
#[derive(Default)]
pub struct ReplicaLocation {
    pub current: Option<(String, u64)>,
    pub future: Option<(String, u64)>,
}

/// The online log directories of a broker, and the replicas in them.
pub struct BrokerDirs {
    pub node: NodeId,
    pub(crate) dirs: Vec<DescribeLogDirsResult>,
    pub replicas: BTreeMap<TopicPartition, ReplicaLocation>,
}

impl BrokerDirs {
    pub async fn read(cluster: &mut ClusterClient, node: NodeId) -> Result<Self> {
        let mut dirs = describe(cluster, Destination::Node(node.get()), node).await?;
        dirs.retain(|dir| dir.error_code == 0);
        let mut replicas: BTreeMap<TopicPartition, ReplicaLocation> = BTreeMap::new();
        for (dir, topic) in dirs.iter().flat_map(|dir| dir.topics.iter().map(move |topic| (dir, topic))) {
            for log in &topic.partitions {
                let location =
                    replicas.entry(partitions::name(&topic.name, log.partition_index)?).or_default();
                let slot = if log.is_future_key { &mut location.future } else { &mut location.current };
                *slot = Some((dir.log_dir.to_string(), u64::try_from(log.partition_size).unwrap_or(0)));
            }
        }
        Ok(Self { node, dirs, replicas })
    }

    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.dirs.iter().map(|dir| dir.log_dir.as_str())
    }

    /// Returns the broker's spelling of `path`, which may differ by a trailing slash.
    pub fn find(&self, path: &str) -> Option<&str> {
        self.paths().find(|name| Path::new(name) == Path::new(path))
    }

    /// Returns the free space of all directories, if the broker reports it.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.dirs.iter().map(|dir| u64::try_from(dir.usable_bytes).ok()).sum()
    }
}

impl ReplicaLocation {
    pub fn is_in(&self, dir: &str) -> bool {
        self.current.as_ref().is_some_and(|(current, _)| current == dir)
    }

    pub fn bytes(&self) -> u64 {
        self.current.as_ref().map_or(0, |(_, bytes)| *bytes)
    }

    /// Returns the number of bytes that have been copied to `dir`.
    pub(crate) fn copied(&self, dir: &str) -> u64 {
        self.future
            .as_ref()
            .filter(|(future, _)| future == dir)
            .map_or(0, |(_, bytes)| self.bytes().min(*bytes))
    }
}

/// Returns all log directories of the broker `node`, which `to` must lead to.
pub async fn describe(
    cluster: &mut ClusterClient,
    to: Destination,
    node: NodeId,
) -> Result<Vec<DescribeLogDirsResult>> {
    let response = cluster.call(to, DescribeLogDirsRequest::default().with_topics(None)).await?;
    Resource::Node(node.get()).check("describe the log directories of broker", response.error_code, None)?;
    Ok(response.results)
}

/// Builds a request for these replicas, each given as its topic and index.
pub(crate) fn request(replicas: Vec<(&str, i32)>) -> DescribeLogDirsRequest {
    let entry = |name, indexes| DescribableLogDirTopic::default().with_topic(name).with_partitions(indexes);
    DescribeLogDirsRequest::default().with_topics(Some(request_topics(replicas, entry)))
}

/// Returns the replicas in a response with their topics, without the future ones.
pub(crate) fn current_replicas(
    response: &DescribeLogDirsResponse,
) -> impl Iterator<Item = (&str, &DescribeLogDirsPartition)> {
    let topics = response.results.iter().flat_map(|dir| &dir.topics);
    topics.flat_map(|topic| {
        topic.partitions.iter().filter(|it| !it.is_future_key).map(|it| (topic.name.as_str(), it))
    })
}
