//! Reads the offsets, sizes and configs for an estimate.
//!
//! Each broker gets one attempt with a short timeout, and all are queried at the same time. A value that a broker
//! does not return is missing from the result.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use model::{ErrorCode, PartitionIndex, TopicName, TopicPartition};
use wire::messages::{ApiRequest, DescribeConfigsRequest, DescribeConfigsResponse};

use crate::cluster_client::{ClusterClient, Destination, within};
use crate::configs::{Configs, DescribeOptions, EntityType, describe_request};
use crate::topics::logs::{offset_requests, size_requests};

/// The longest wait for one response. A broker that is frozen must not delay the change for long.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Bounds the size of a DescribeConfigs response.
const TOPICS_PER_REQUEST: usize = 5_000;

pub type ByPartition<T> = BTreeMap<TopicPartition, T>;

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
        let requests = self
            .brokers
            .keys()
            .map(|id| (*id, describe(EntityType::Broker, &[id.to_string()], keys)))
            .collect();
        self.send(requests).await.into_iter().flat_map(configs_of).map(|(_, configs)| configs).collect()
    }

    /// Returns the values of `keys` for each topic, as `broker` or else any broker resolves them.
    pub async fn topic_configs(&mut self, broker: Option<i32>, keys: &[&str]) -> BTreeMap<String, Configs> {
        let mut names: Vec<String> = self.partitions.keys().map(|it| it.topic.to_string()).collect();
        names.dedup();
        let mut found = BTreeMap::new();
        for names in names.chunks(TOPICS_PER_REQUEST) {
            let Some(id) = broker.or(self.brokers.keys().next().copied()) else { break };
            let responses = self.send(vec![(id, describe(EntityType::Topic, names, keys))]).await;
            found.extend(responses.into_iter().flat_map(configs_of));
        }
        found
    }

    /// Returns the offset for each partition's timestamp. It is negative if no record is as recent.
    pub async fn offsets(&mut self, timestamps: &ByPartition<i64>) -> ByPartition<i64> {
        let requests = offset_requests(self.with_leaders(timestamps));
        let mut found = BTreeMap::new();
        for response in self.send(requests).await {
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
        let replicas =
            self.with_leaders(partitions).into_iter().map(|(leader, name, index, _)| (leader, name, index));
        let requests = size_requests(replicas.collect());
        let mut found = BTreeMap::new();
        for response in self.send(requests).await {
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

    fn with_leaders<'a>(&self, values: &'a ByPartition<i64>) -> Vec<(i32, &'a str, i32, i64)> {
        let known = values.iter().filter_map(|(name, value)| {
            Some((self.partitions.get(name)?.0, name.topic.as_str(), name.partition.get(), *value))
        });
        known.collect()
    }

    /// Sends each broker its request, and drops the brokers that do not respond.
    async fn send<R: ApiRequest>(&mut self, requests: Vec<(i32, R)>) -> Vec<R::Response> {
        let (mut requests, mut pending) = (BTreeMap::from_iter(requests), Vec::new());
        for (id, client) in &mut self.brokers {
            let Some(request) = requests.remove(id) else { continue };
            pending.push(async move { (*id, within(TIMEOUT, client.call(Destination::Any, request)).await) });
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

fn describe(kind: EntityType, names: &[String], keys: &[&str]) -> DescribeConfigsRequest {
    describe_request(kind, names, DescribeOptions { keys, synonyms: true, documentation: false })
}

fn configs_of(response: DescribeConfigsResponse) -> Vec<(String, Configs)> {
    let described = response.results.into_iter().filter(|it| it.error_code == 0);
    described.map(|it| (it.resource_name.to_string(), it.configs)).collect()
}
