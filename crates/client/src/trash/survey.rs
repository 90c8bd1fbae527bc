//! Reads the offsets, sizes and configs for an estimate.
//!
//! Each broker gets one attempt with a short timeout, and all are queried at the same time. A value that a broker
//! does not return is missing from the result.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use model::{ErrorCode, TopicPartition};
use wire::messages::{ApiRequest, DescribeConfigsRequest, DescribeConfigsResponse};

use crate::batch::per_broker;
use crate::cluster_client::{ClusterClient, Destination, within};
use crate::configs::{Configs, DescribeOptions, EntityType, describe_request};
use crate::{log_dirs, offsets, partitions};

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
                let name = partitions::name(topic.name.as_ref()?, it.partition_index).ok()?;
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

    /// Returns the offsets for the partitions that have a `timestamp`. One is negative if no record is as recent.
    pub async fn offsets(&mut self, timestamp: impl Fn(&TopicPartition) -> Option<i64>) -> ByPartition<i64> {
        let led = self.partitions.iter().filter_map(|(name, (leader, _))| {
            Some((*leader, (name.topic.as_str(), name.partition.get(), timestamp(name)?)))
        });
        let requests = per_broker(led, offsets::request);
        let results = self.send(requests).await.into_iter().flat_map(offsets::results);
        results
            .filter_map(|(id, offset)| partitions::name(&id.topic, id.partition).ok().zip(offset.ok()))
            .collect()
    }

    /// Returns the size of each leader's local log.
    pub async fn sizes(&mut self) -> ByPartition<u64> {
        let led =
            self.partitions.iter().map(|(name, it)| (it.0, (name.topic.as_str(), name.partition.get())));
        let requests = per_broker(led, log_dirs::request);
        let responses = self.send(requests).await;
        let sizes = responses.iter().flat_map(log_dirs::current_replicas).filter_map(|(topic, it)| {
            partitions::name(topic, it.partition_index).ok().zip(u64::try_from(it.partition_size).ok())
        });
        sizes.collect()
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

fn describe(kind: EntityType, names: &[String], keys: &[&str]) -> DescribeConfigsRequest {
    describe_request(kind, names, DescribeOptions { keys, synonyms: true, documentation: false })
}

fn configs_of(response: DescribeConfigsResponse) -> Vec<(String, Configs)> {
    let described = response.results.into_iter().filter(|it| it.error_code == 0);
    described.map(|it| (it.resource_name.to_string(), it.configs)).collect()
}
