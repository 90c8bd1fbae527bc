//! The offsets and sizes of partitions, from all their brokers at once.
//!
//! A value that a broker does not return stays unknown, and so does every sum that includes it.

use std::collections::{BTreeMap, BTreeSet};

use auth::Operation;
use wire::messages::metadata_response::MetadataResponsePartition;
use wire::messages::{DescribeLogDirsResponse, ListOffsetsRequest};
use wire::{remote_sizes, upload_stalls};

use crate::batch::per_broker;
use crate::cluster_client::ClusterClient;
use crate::error::{Error, Resource, Result};
use crate::log_dirs;
use crate::nodes::Registered;
use crate::offsets::{self, EARLIEST, LAST_UPLOADED, LATEST, LOCAL_START};
use crate::topics::describe::{Topic, leader};

/// One value for each partition, and the reasons why some are missing.
#[derive(Default)]
pub struct ByPartition<T> {
    values: BTreeMap<String, BTreeMap<i32, T>>,
    pub failures: Vec<LookupFailure>,
}

/// The reason why some values are missing.
#[derive(Clone, Debug)]
pub enum LookupFailure {
    /// The request to this broker failed.
    Broker(i32, Error),
    /// The principal lacks Describe on the cluster, which sizes require.
    SizesDenied,
    /// A partition's leader or the check of that permission returned an error.
    Other(Error),
}

/// The offsets at which a partition's tiers start and end.
pub struct TierOffsets {
    pub start: i64,
    pub local_start: i64,
    /// The offset after the last uploaded record, or the start if there is none.
    pub remote_end: i64,
    pub end: i64,
}

/// The log start offsets and the high watermarks.
#[derive(Default)]
pub struct Ranges {
    pub starts: ByPartition<i64>,
    pub ends: ByPartition<i64>,
}

/// The sizes of partitions, and the stalled uploads that their brokers report.
#[derive(Default)]
pub struct Sizes {
    pub partitions: ByPartition<PartitionSize>,
    pub stalls: Vec<String>,
}

/// The offsets and sizes of partitions in local and remote storage.
pub struct Tiers {
    pub ranges: Ranges,
    pub local_starts: ByPartition<i64>,
    /// The offsets of the last uploaded records.
    pub uploaded: ByPartition<i64>,
    pub sizes: Sizes,
}

#[derive(Default)]
pub struct PartitionSize {
    /// The size of the local log on each broker.
    replicas: Vec<(i32, i64)>,
    remote_bytes: Option<i64>,
}

impl<T> ByPartition<T> {
    pub fn get(&self, topic: &Topic, partition: &MetadataResponsePartition) -> Option<&T> {
        self.values.get(&topic.name)?.get(&partition.partition_index)
    }
}

impl Ranges {
    pub async fn fetch(cluster: &ClusterClient, topics: &[Topic]) -> Self {
        let (starts, ends) =
            tokio::join!(offsets(cluster, topics, EARLIEST), offsets(cluster, topics, LATEST));
        Self { starts, ends }
    }

    /// Returns the number of offsets. Transaction markers and compaction make it exceed that of records.
    pub fn records(&self, topic: &Topic, partition: &MetadataResponsePartition) -> Option<i64> {
        Some((self.ends.get(topic, partition)? - self.starts.get(topic, partition)?).max(0))
    }

    pub fn failures(&self) -> Vec<LookupFailure> {
        [self.starts.failures.as_slice(), &self.ends.failures].concat()
    }
}

impl Tiers {
    pub async fn fetch(cluster: &ClusterClient, topics: &[Topic]) -> Self {
        let (ranges, local_starts, uploaded, sizes) = tokio::join!(
            Ranges::fetch(cluster, topics),
            offsets(cluster, topics, LOCAL_START),
            offsets(cluster, topics, LAST_UPLOADED),
            Sizes::fetch(cluster, topics),
        );
        Self { ranges, local_starts, uploaded, sizes }
    }

    pub fn failures(&self) -> Vec<LookupFailure> {
        let Self { ranges, local_starts, uploaded, sizes } = self;
        [&ranges.failures()[..], &local_starts.failures, &uploaded.failures, &sizes.partitions.failures]
            .concat()
    }
}

impl Sizes {
    pub async fn fetch(cluster: &ClusterClient, topics: &[Topic]) -> Self {
        let mut sizes = Self::default();
        if topics.is_empty() {
            return sizes;
        }
        if let Err(failure) = check_size_permission(cluster).await {
            sizes.partitions.failures.push(failure);
            return sizes;
        }
        let mut replicas = Vec::new();
        for topic in topics {
            for it in &topic.partitions {
                let online = it.replica_nodes.iter().filter(|id| !it.offline_replicas.contains(id));
                replicas.extend(online.map(|id| (id.0, (topic.name.as_str(), it.partition_index))));
            }
        }
        let requests = per_broker(replicas, |it| upload_stalls::request(log_dirs::request(it)));
        for (broker, response) in cluster.call_each(requests).await {
            let added = response.and_then(|response| sizes.add(broker, response));
            sizes.partitions.failures.extend(added.err().map(|error| LookupFailure::Broker(broker, error)));
        }
        sizes
    }

    fn add(&mut self, broker: i32, response: DescribeLogDirsResponse) -> Result {
        Resource::Node(broker).check("describe the log directories of broker", response.error_code, None)?;
        self.stalls.extend(upload_stalls::of(&response));
        for (topic, it) in log_dirs::current_replicas(&response) {
            let sizes = self.partitions.values.entry(topic.to_owned()).or_default();
            let size = sizes.entry(it.partition_index).or_default();
            size.replicas.push((broker, it.partition_size));
            let remote_bytes = remote_sizes::of(it).and_then(|bytes| i64::try_from(bytes).ok());
            size.remote_bytes = size.remote_bytes.max(remote_bytes);
        }
        Ok(())
    }

    /// Returns the size of the leader's local log, or else that of the largest replica.
    pub fn local(&self, topic: &Topic, partition: &MetadataResponsePartition) -> Option<i64> {
        let replicas = self.partitions.get(topic, partition)?.replicas.iter();
        let chosen = replicas.max_by_key(|(broker, bytes)| (Some(*broker) == leader(partition), *bytes));
        chosen.map(|(_, bytes)| *bytes)
    }

    /// Returns the size of all replicas together.
    pub fn replicated(&self, topic: &Topic, partition: &MetadataResponsePartition) -> Option<i64> {
        let replicas = &self.partitions.get(topic, partition)?.replicas;
        let is_complete = replicas.len() >= partition.replica_nodes.len();
        is_complete.then(|| replicas.iter().map(|(_, bytes)| bytes).sum())
    }

    pub fn remote(&self, topic: &Topic, partition: &MetadataResponsePartition) -> Option<i64> {
        self.partitions.get(topic, partition)?.remote_bytes
    }
}

/// Adds up a value of all partitions of `topic`.
pub fn total(topic: &Topic, value: &dyn Fn(&MetadataResponsePartition) -> Option<i64>) -> Option<i64> {
    topic.partitions.iter().try_fold(0_i64, |sum, partition| Some(sum.saturating_add(value(partition)?)))
}

/// Returns the offsets for a special timestamp, from the partitions that have a leader.
async fn offsets(cluster: &ClusterClient, topics: &[Topic], timestamp: i64) -> ByPartition<i64> {
    let partitions =
        topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic.name.as_str(), it)));
    let led = partitions.filter_map(|(name, it)| Some((leader(it)?, (name, it.partition_index, timestamp))));
    let requests = per_broker(led, offsets::request);
    list_offsets(cluster, requests).await
}

/// Returns the offsets of all partitions of a topic. Waits for leader elections, and fails unless all leaders respond.
pub async fn tier_offsets(cluster: &mut ClusterClient, name: &str) -> Result<BTreeMap<i32, TierOffsets>> {
    let (leaders, mut columns) = (cluster.partitions(name, false).await?.leaders, Vec::new());
    for timestamp in [EARLIEST, LOCAL_START, LAST_UPLOADED, LATEST] {
        let partitions = leaders.iter().map(|(index, leader)| (*leader, (name, *index, timestamp)));
        let requests = per_broker(partitions, offsets::request);
        let mut found = list_offsets(cluster, requests).await;
        if let Some(LookupFailure::Broker(_, error) | LookupFailure::Other(error)) =
            found.failures.into_iter().next()
        {
            return Err(error);
        }
        columns.push(found.values.remove(name).unwrap_or_default());
    }
    let offsets = leaders.keys().map(|index| {
        let [start, local_start, uploaded, end] =
            [0, 1, 2, 3].map(|at| columns[at].get(index).copied().unwrap_or(-1));
        let remote_end = if uploaded < 0 { start } else { uploaded + 1 };
        (*index, TierOffsets { start, local_start, remote_end, end })
    });
    Ok(offsets.collect())
}

async fn list_offsets(cluster: &ClusterClient, requests: Vec<(i32, ListOffsetsRequest)>) -> ByPartition<i64> {
    let mut found = ByPartition::<i64>::default();
    for (broker, response) in cluster.call_each(requests).await {
        let response = response.map_err(|error| found.failures.push(LookupFailure::Broker(broker, error)));
        let mut codes = BTreeSet::new();
        for (id, result) in offsets::results(response.unwrap_or_default()) {
            match result {
                Ok(offset) => _ = found.values.entry(id.topic).or_default().insert(id.partition, offset),
                Err(code) if codes.insert(code.code()) => {
                    found.failures.push(LookupFailure::Other(id.error("find the offsets of", code, None)));
                }
                Err(_) => {}
            }
        }
    }
    found
}

/// Checks the permission silently, so that repeated lookups do not each add a denial to the audit log.
async fn check_size_permission(cluster: &ClusterClient) -> Result<(), LookupFailure> {
    let registered = Registered::fetch(&mut cluster.fork()).await.map_err(LookupFailure::Other)?;
    if registered.allows(Operation::Describe) { Ok(()) } else { Err(LookupFailure::SizesDenied) }
}
