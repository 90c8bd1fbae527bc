//! Reads the offsets, sizes and configs for an estimate.
//!
//! Each broker gets one attempt with a short timeout, and all are queried at the same time. A value that a broker
//! does not return is missing from the result.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use model::{ErrorCode, PartitionIndex, TopicName, TopicPartition};
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::describe_configs_response::DescribeConfigsResourceResult;
use wire::messages::describe_log_dirs_request::DescribableLogDirTopic;
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::{
    BrokerId, DescribeConfigsRequest, DescribeLogDirsRequest, ListOffsetsRequest, RequestKind, ResponseKind,
    text, topic,
};

use crate::legacy::within;
use client::{ClusterClient, Destination};

/// The ListOffsets timestamps that select the start and the end of the log.
pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;
/// The resource types in DescribeConfigs.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// The longest wait for one response. A broker that is frozen must not delay the change for long.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Bounds the size of a DescribeConfigs response.
const TOPICS_PER_REQUEST: usize = 5_000;

pub type ByPartition<T> = BTreeMap<TopicPartition, T>;
pub type Configs = Vec<DescribeConfigsResourceResult>;

/// The partitions of some topics, and a client for each broker that has responded so far.
pub struct Survey {
    brokers: BTreeMap<i32, ClusterClient>,
    /// The leader, or -1, and the replicas.
    pub partitions: ByPartition<(i32, Vec<i32>)>,
    /// Whether the principal may not describe one of the named topics.
    pub has_hidden_topics: bool,
}

impl Survey {
    /// Fetches the metadata of `topics`, or of all topics.
    pub async fn start(cluster: &mut ClusterClient, topics: Option<&[String]>) -> Option<Self> {
        let metadata = within(TIMEOUT, cluster.metadata(topics, false)).await.ok()?;
        let mut survey =
            Self { brokers: BTreeMap::new(), partitions: BTreeMap::new(), has_hidden_topics: false };
        for broker in &metadata.brokers {
            let address = (broker.host.to_string(), u16::try_from(broker.port).ok()?);
            survey.brokers.insert(broker.node_id.0, cluster.for_node(address));
        }
        for topic in &metadata.topics {
            survey.has_hidden_topics |= topic.error_code == ErrorCode::TopicAuthorizationFailed.code();
            for it in &topic.partitions {
                let name = name(topic.name.as_ref()?, it.partition_index)?;
                let replicas = it.replica_nodes.iter().map(|node| node.0).collect();
                survey.partitions.insert(name, (it.leader_id.0, replicas));
            }
        }
        Some(survey)
    }

    /// Returns the values of `keys` on each broker that may be described.
    pub async fn broker_configs(&mut self, keys: &[&str]) -> Vec<Configs> {
        let requests =
            self.brokers.keys().map(|id| (*id, describe(BROKER, &[id.to_string()], keys))).collect();
        self.send(requests).await.into_iter().flat_map(configs_of).map(|(_, configs)| configs).collect()
    }

    /// Returns the values of `keys` for each topic, as `broker` or else any broker resolves them.
    pub async fn topic_configs(&mut self, broker: Option<i32>, keys: &[&str]) -> BTreeMap<String, Configs> {
        let mut names: Vec<String> = self.partitions.keys().map(|it| it.topic.to_string()).collect();
        names.dedup();
        let mut found = BTreeMap::new();
        for names in names.chunks(TOPICS_PER_REQUEST) {
            let Some(id) = broker.or(self.brokers.keys().next().copied()) else { break };
            let responses = self.send(BTreeMap::from([(id, describe(TOPIC, names, keys))])).await;
            found.extend(responses.into_iter().flat_map(configs_of));
        }
        found
    }

    /// Returns the offset for each partition's timestamp. It is negative if no record is as recent.
    pub async fn offsets(&mut self, timestamps: &ByPartition<i64>) -> ByPartition<i64> {
        let mut requests = BTreeMap::new();
        for (leader, topics) in self.by_leader(timestamps) {
            let mut request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1));
            for (name, partitions) in topics {
                let partitions = partitions.into_iter().map(|(index, timestamp)| {
                    ListOffsetsPartition::default().with_partition_index(index).with_timestamp(timestamp)
                });
                let entry = ListOffsetsTopic::default().with_name(topic(&name));
                request.topics.push(entry.with_partitions(partitions.collect()));
            }
            requests.insert(leader, request.into());
        }
        let mut found = BTreeMap::new();
        for response in self.send(requests).await {
            let ResponseKind::ListOffsets(response) = response else { continue };
            for topic in &response.topics {
                for it in topic.partitions.iter().filter(|it| it.error_code == 0) {
                    found.extend(name(&topic.name, it.partition_index).map(|name| (name, it.offset)));
                }
            }
        }
        found
    }

    /// Returns the size of the leader's local log for each of `partitions`.
    pub async fn sizes(&mut self, partitions: &ByPartition<i64>) -> ByPartition<u64> {
        let mut requests = BTreeMap::new();
        for (leader, topics) in self.by_leader(partitions) {
            let topics = topics.into_iter().map(|(name, partitions)| {
                let indexes = partitions.into_iter().map(|(index, _)| index).collect();
                DescribableLogDirTopic::default().with_topic(topic(&name)).with_partitions(indexes)
            });
            requests
                .insert(leader, DescribeLogDirsRequest::default().with_topics(Some(topics.collect())).into());
        }
        let mut found = BTreeMap::new();
        for response in self.send(requests).await {
            let ResponseKind::DescribeLogDirs(response) = response else { continue };
            for topic in response.results.iter().flat_map(|dir| &dir.topics) {
                for it in topic.partitions.iter().filter(|it| !it.is_future_key) {
                    found.extend(
                        name(&topic.name, it.partition_index).zip(u64::try_from(it.partition_size).ok()),
                    );
                }
            }
        }
        found
    }

    fn by_leader(&self, values: &ByPartition<i64>) -> BTreeMap<i32, BTreeMap<String, Vec<(i32, i64)>>> {
        let mut leaders: BTreeMap<i32, BTreeMap<String, Vec<_>>> = BTreeMap::new();
        for (name, value) in values {
            let Some((leader, _)) = self.partitions.get(name) else { continue };
            let topics = leaders.entry(*leader).or_default();
            topics.entry(name.topic.to_string()).or_default().push((name.partition.get(), *value));
        }
        leaders
    }

    /// Sends each broker its request, and drops the brokers that do not respond.
    async fn send(&mut self, mut requests: BTreeMap<i32, RequestKind>) -> Vec<ResponseKind> {
        let mut pending = Vec::new();
        for (id, client) in &mut self.brokers {
            let Some(request) = requests.remove(id) else { continue };
            pending.push(async move { (*id, within(TIMEOUT, client.send(Destination::Any, request)).await) });
        }
        let mut responses = Vec::new();
        for (id, response) in join_all(pending).await {
            match response {
                Ok(response) => responses.push(response),
                Err(_) => drop(self.brokers.remove(&id)),
            }
        }
        responses
    }
}

fn name(topic: &str, index: i32) -> Option<TopicPartition> {
    Some(TopicPartition { topic: TopicName::new(topic).ok()?, partition: PartitionIndex::new(index) })
}

fn describe(kind: i8, names: &[String], keys: &[&str]) -> RequestKind {
    let resources = names.iter().map(|name| {
        DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configuration_keys(Some(keys.iter().map(|key| text(key)).collect()))
    });
    DescribeConfigsRequest::default().with_resources(resources.collect()).with_include_synonyms(true).into()
}

fn configs_of(response: ResponseKind) -> Vec<(String, Configs)> {
    let ResponseKind::DescribeConfigs(response) = response else { return Vec::new() };
    let described = response.results.into_iter().filter(|it| it.error_code == 0);
    described.map(|it| (it.resource_name.to_string(), it.configs)).collect()
}
