//! An admin client that creates, grows and deletes topics, elects leaders, reassigns replicas and changes
//! configs while the other clients run.
//!
//! It never deletes a topic that must exist at the end, and never changes a setting that determines a topic's
//! guarantees (`min.insync.replicas`, `flush.messages`). A deleted topic's name is not reused, so a name
//! identifies one log.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::ErrorCode;
use wire::api::ApiKey;
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use wire::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use wire::messages::delete_topics_request::DeleteTopicState;
use wire::messages::describe_topic_partitions_request::TopicRequest;
use wire::messages::elect_leaders_request::TopicPartitions;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteTopicsRequest, DescribeTopicPartitionsRequest, ElectLeadersRequest, IncrementalAlterConfigsRequest,
    RequestKind, ResponseKind, text, topic,
};

use crate::workload::client::{PartitionName, RequestFailure, SimClient, await_response, start_request};
use crate::workload::queue::{StopSignal, TopicPlan};
use crate::workload::record::{AdminOutcome, Recorder};
use crate::workload::shared::{SharedState, TopicEntry};

const TIMEOUT_MS: i32 = 5_000;
/// Limit on concurrent topics. Each costs files on every node and requests from every client.
const TOPICS_MAX: usize = 6;
const PARTITIONS_MAX: i32 = 4;
const CREATE_ATTEMPTS: u32 = 40;

/// The admin client.
pub struct SimAdmin {
    client: SimClient,
    recorder: Recorder,
    shared: Arc<Mutex<SharedState>>,
    think: Duration,
    /// Whether to enable tiering for every topic that supports it.
    is_tiered: bool,
    created: u32,
    /// Partitions of private topics that it also elects leaders for and reassigns, with their replication
    /// factors.
    private: Vec<(PartitionName, i16)>,
}

impl SimAdmin {
    /// Creates an admin client.
    pub fn new(
        client: SimClient,
        recorder: Recorder,
        shared: Arc<Mutex<SharedState>>,
        think: Duration,
        is_tiered: bool,
    ) -> Self {
        Self { client, recorder, shared, think, is_tiered, created: 0, private: Vec::new() }
    }

    /// Creates the initial topics. Returns whether all were created.
    pub async fn set_up(&mut self, plans: &[TopicPlan], stop: &StopSignal) -> bool {
        for (at, plan) in plans.iter().enumerate() {
            let name = format!("q{at}");
            if !self.create_private(&name, plan, stop).await {
                return false;
            }
            self.publish(&name, plan, false);
        }
        true
    }

    /// Creates a private topic, which the general producers and consumers do not use. Returns whether it
    /// exists.
    pub async fn create_private(&mut self, name: &str, plan: &TopicPlan, stop: &StopSignal) -> bool {
        let mut attempt = 0;
        while self.create_topic(name, plan).await != AdminOutcome::Done {
            attempt += 1;
            if attempt == CREATE_ATTEMPTS || stop.is_set() {
                return false;
            }
            self.client.back_off(attempt).await;
        }
        true
    }

    /// Deletes a private topic. Returns whether it no longer exists.
    pub async fn delete_private(&mut self, name: &str, stop: &StopSignal) -> bool {
        let mut attempt = 0;
        loop {
            let outcome = self.delete_topic(name).await;
            let is_missing = outcome == AdminOutcome::Rejected(ErrorCode::UnknownTopicOrPartition);
            if is_missing || outcome == AdminOutcome::Done {
                return true;
            }
            attempt += 1;
            if attempt == CREATE_ATTEMPTS || stop.is_set() {
                return false;
            }
            self.client.back_off(attempt).await;
        }
    }

    /// Includes a private topic in leader elections and reassignments.
    pub fn include_in_reassignments(&mut self, name: &str, plan: &TopicPlan) {
        self.private.extend((0..plan.partitions).map(|index| ((name.to_owned(), index), plan.replicas)));
    }

    /// Makes random changes until `stop` is set.
    pub async fn run(mut self, stop: StopSignal) {
        while !stop.is_set() {
            let max = u64::try_from(self.think.as_millis()).unwrap_or(u64::MAX).max(1) * 2;
            tokio::time::sleep(Duration::from_millis(self.client.rng.u64(1..=max))).await;
            self.client.refresh_if_stale().await;
            match self.client.rng.u8(..16) {
                0..=1 => self.create_temporary().await,
                2 => self.delete_temporary().await,
                3 => self.grow().await,
                4..=7 => self.elect().await,
                8..=10 => self.alter_config().await,
                11..=13 => self.reassign().await,
                _ => self.describe().await,
            }
        }
    }

    async fn create_temporary(&mut self) {
        if self.live_topics().len() < TOPICS_MAX {
            self.created += 1;
            let plan = TopicPlan::random(&mut self.client.rng);
            let name = format!("p{}", self.created);
            if self.create_topic(&name, &plan).await == AdminOutcome::Done {
                self.publish(&name, &plan, true);
            }
        }
    }

    /// Makes a topic available to the other clients.
    fn publish(&self, name: &str, plan: &TopicPlan, is_temporary: bool) {
        let (partitions, replicas, has_retention) =
            (plan.partitions, plan.replicas, plan.retention_bytes.is_some());
        let entry = TopicEntry { partitions, replicas, is_deleting: false, has_retention, is_temporary };
        self.shared.lock().expect("the lock is not poisoned").add(name, entry);
    }

    async fn create_topic(&mut self, name: &str, plan: &TopicPlan) -> AdminOutcome {
        let plan = &if self.is_tiered { plan.with_tiering() } else { plan.clone() };
        let config = |(name, value): &(&str, String)| {
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
        };
        let mut configs = plan.configs();
        if self.client.expects_zookeeper {
            // Kafka has no such key in ZooKeeper mode, so segments are rolled by time.
            configs.retain(|(key, _)| *key != "internal.segment.bytes");
            configs.push(("segment.ms", "10000".to_owned()));
        }
        let mut item = CreatableTopic::default()
            .with_name(topic(name))
            .with_num_partitions(plan.partitions)
            .with_replication_factor(plan.replicas)
            .with_configs(configs.iter().map(config).collect());
        if self.client.expects_zookeeper {
            (item.num_partitions, item.replication_factor) = (-1, -1);
            for index in 0..plan.partitions {
                let Some(replicas) = self.place(plan.replicas).await else { return AdminOutcome::NotSent };
                let assignment = CreatableReplicaAssignment::default().with_partition_index(index);
                item.assignments.push(assignment.with_broker_ids(replicas));
            }
        }
        let request = CreateTopicsRequest::default().with_topics(vec![item]).with_timeout_ms(TIMEOUT_MS);
        let description = format!("create {name} {plan}");
        let outcome = self.execute(&description, ApiKey::CreateTopics, request).await;
        let exists = outcome == AdminOutcome::Rejected(ErrorCode::TopicAlreadyExists);
        let outcome = if exists { AdminOutcome::Done } else { outcome };
        if outcome == AdminOutcome::Done {
            self.recorder.topic(name, plan);
            self.client.invalidate_metadata();
        }
        outcome
    }

    async fn delete_temporary(&mut self) {
        let temporary: Vec<String> = self
            .live_topics()
            .into_iter()
            .filter(|(_, entry)| entry.is_temporary)
            .map(|(name, _)| name)
            .collect();
        if temporary.is_empty() {
            return;
        }
        let name = temporary[self.client.rng.usize(..temporary.len())].clone();
        // Record this before sending, because the records may be deleted from then on.
        self.shared.lock().expect("the lock is not poisoned").mark_deleting(&name);
        self.recorder.deleting(&name);
        self.delete_topic(&name).await;
    }

    async fn delete_topic(&mut self, name: &str) -> AdminOutcome {
        let state = DeleteTopicState::default().with_name(Some(topic(name)));
        let by_state = DeleteTopicsRequest::default().with_timeout_ms(TIMEOUT_MS).with_topics(vec![state]);
        self.execute(&format!("delete {name}"), ApiKey::DeleteTopics, by_state).await
    }

    async fn grow(&mut self) {
        let Some((name, entry)) = self.any_topic() else { return };
        if entry.partitions >= PARTITIONS_MAX {
            return;
        }
        let count = entry.partitions + 1;
        let item = CreatePartitionsTopic::default().with_name(topic(&name)).with_count(count);
        let mut item = item.with_assignments(None);
        if self.client.expects_zookeeper {
            let Some(replicas) = self.place(entry.replicas).await else { return };
            item.assignments = Some(vec![CreatePartitionsAssignment::default().with_broker_ids(replicas)]);
        }
        let request = CreatePartitionsRequest::default().with_topics(vec![item]).with_timeout_ms(TIMEOUT_MS);
        let outcome =
            self.execute(&format!("grow {name} to {count}"), ApiKey::CreatePartitions, request).await;
        if outcome == AdminOutcome::Done {
            self.shared.lock().expect("the lock is not poisoned").grow(&name, count);
        }
    }

    /// Chooses the replicas of a new partition. A controller might choose a Kafka broker, which hosts none.
    async fn place(&mut self, count: i16) -> Option<Vec<BrokerId>> {
        self.client.invalidate_metadata();
        self.client.refresh_if_stale().await;
        let mut nodes = self.client.nodes();
        self.client.rng.shuffle(&mut nodes);
        Some(nodes.get(..count.unsigned_abs().into())?.iter().copied().map(BrokerId).collect())
    }

    async fn elect(&mut self) {
        let Some(key) = self.any_partition() else { return };
        let item = TopicPartitions::default().with_topic(topic(&key.0)).with_partitions(vec![key.1]);
        let request = ElectLeadersRequest::default().with_timeout_ms(TIMEOUT_MS);
        let request = request.with_topic_partitions(Some(vec![item]));
        self.execute(&format!("elect {}-{}", key.0, key.1), ApiKey::ElectLeaders, request).await;
    }

    async fn alter_config(&mut self) {
        const TOPIC: i8 = 2;
        let Some((name, _)) = self.any_topic() else { return };
        let (key, value) = match self.client.rng.u8(..5) {
            0 => ("internal.segment.bytes", Some((1 << self.client.rng.u8(11..=16)).to_string())),
            1 => ("compression.type", Some("lz4".to_owned())),
            2 => ("compression.type", Some("producer".to_owned())),
            3 => ("segment.ms", Some(self.client.rng.i64(2_000..=20_000).to_string())),
            _ => ("segment.ms", None),
        };
        let operation = i8::from(value.is_none());
        let description = format!("alter {name} {key}={}", value.as_deref().unwrap_or("default"));
        let config = AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(operation)
            .with_value(value.as_deref().map(text));
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text(&name))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        self.execute(&description, ApiKey::IncrementalAlterConfigs, request).await;
    }

    /// Reassigns a partition to random replicas of the same number, or cancels its reassignment.
    async fn reassign(&mut self) {
        let Some(key) = self.any_partition() else { return };
        let replicas = {
            let shared = self.shared.lock().expect("the lock is not poisoned");
            let factor =
                shared.live_topics().find(|(name, _)| **name == key.0).map(|(_, entry)| entry.replicas);
            let factor =
                factor.or_else(|| self.private.iter().find(|(private, _)| *private == key).map(|it| it.1));
            usize::try_from(factor.unwrap_or(1)).unwrap_or(1)
        };
        let mut nodes = self.client.nodes();
        if nodes.len() < replicas {
            return;
        }
        self.client.rng.shuffle(&mut nodes);
        nodes.truncate(replicas);
        let target = (self.client.rng.u8(..5) > 0).then_some(nodes);
        let description = format!("reassign {}-{} to {target:?}", key.0, key.1);
        let item = ReassignablePartition::default()
            .with_partition_index(key.1)
            .with_replicas(target.map(|nodes| nodes.into_iter().map(BrokerId).collect()));
        let item = ReassignableTopic::default().with_name(topic(&key.0)).with_partitions(vec![item]);
        let request = AlterPartitionReassignmentsRequest::default().with_timeout_ms(TIMEOUT_MS);
        let request = request.with_topics(vec![item]);
        self.execute(&description, ApiKey::AlterPartitionReassignments, request).await;
    }

    async fn describe(&mut self) {
        let names = self.live_topics();
        let topics = names.iter().map(|(name, _)| TopicRequest::default().with_name(topic(name))).collect();
        let request = DescribeTopicPartitionsRequest::default().with_topics(topics);
        let request = request.with_response_partition_limit(self.client.rng.i32(1..=20));
        self.execute("describe", ApiKey::DescribeTopicPartitions, request).await;
        self.client.invalidate_metadata();
    }

    /// Sends a request to any node, which forwards it, and records the outcome.
    async fn execute(
        &mut self,
        description: &str,
        api: ApiKey,
        request: impl Into<RequestKind>,
    ) -> AdminOutcome {
        let op = self.recorder.admin_began(description);
        let outcome = match self.send(api, request.into()).await {
            Ok(response) => outcome_of(&response),
            Err(RequestFailure::NotSent(_)) => AdminOutcome::NotSent,
            Err(RequestFailure::Sent(_)) => AdminOutcome::Unknown,
        };
        if let AdminOutcome::Rejected(code) = outcome {
            self.recorder.count_error(code);
        }
        self.recorder.admin_ended(op, outcome);
        if outcome != AdminOutcome::Done {
            self.client.invalidate_metadata();
        }
        outcome
    }

    async fn send(&mut self, api: ApiKey, mut request: RequestKind) -> Result<ResponseKind, RequestFailure> {
        /// Before this version, DeleteTopics takes a list of names.
        const DELETE_STATES_FROM: i16 = 6;
        let any_broker_serves =
            matches!(api, ApiKey::IncrementalAlterConfigs | ApiKey::DescribeTopicPartitions);
        let address = match self.client.expects_zookeeper && !any_broker_serves {
            true => self.client.controller_address().await,
            false => self.client.any_address(),
        };
        let link = self.client.link(&address).await?;
        let version = link
            .any_version(api)
            .ok_or_else(|| RequestFailure::NotSent(format!("{api:?} is not supported")))?;
        if let RequestKind::DeleteTopics(delete) = &mut request
            && version < DELETE_STATES_FROM
        {
            let states = std::mem::take(&mut delete.topics);
            delete.topic_names = states.into_iter().filter_map(|state| state.name).collect();
        }
        // The controller may use the request's whole timeout.
        let timeout = self.client.request_timeout + Duration::from_millis(1_000);
        await_response(start_request(&link, version, request, timeout)).await
    }

    fn live_topics(&self) -> Vec<(String, TopicEntry)> {
        let shared = self.shared.lock().expect("the lock is not poisoned");
        shared.live_topics().map(|(name, entry)| (name.clone(), entry.clone())).collect()
    }

    fn any_topic(&mut self) -> Option<(String, TopicEntry)> {
        let live_topics = self.live_topics();
        (!live_topics.is_empty()).then(|| live_topics[self.client.rng.usize(..live_topics.len())].clone())
    }

    fn any_partition(&mut self) -> Option<PartitionName> {
        let mut keys = self.shared.lock().expect("the lock is not poisoned").partitions();
        keys.extend(self.private.iter().map(|(key, _)| key.clone()));
        (!keys.is_empty()).then(|| keys[self.client.rng.usize(..keys.len())].clone())
    }
}

/// Classifies a response by its first error. An error that can occur after the controller has started the
/// change leaves the outcome unknown.
pub(crate) fn outcome_of(response: &ResponseKind) -> AdminOutcome {
    let code = match response {
        ResponseKind::CreateTopics(it) => it.topics.first().map(|result| result.error_code),
        ResponseKind::DeleteTopics(it) => it.responses.first().map(|result| result.error_code),
        ResponseKind::CreatePartitions(it) => it.results.first().map(|result| result.error_code),
        ResponseKind::IncrementalAlterConfigs(it) => it.responses.first().map(|result| result.error_code),
        ResponseKind::ElectLeaders(it) if it.error_code != 0 => Some(it.error_code),
        ResponseKind::ElectLeaders(it) => {
            let result = it.replica_election_results.iter().flat_map(|topic| &topic.partition_result).next();
            Some(result.map_or(0, |result| result.error_code))
        }
        ResponseKind::AlterPartitionReassignments(it) if it.error_code != 0 => Some(it.error_code),
        ResponseKind::AlterPartitionReassignments(it) => {
            let result = it.responses.iter().flat_map(|topic| &topic.partitions).next();
            Some(result.map_or(0, |result| result.error_code))
        }
        ResponseKind::DescribeTopicPartitions(_) => Some(0),
        _ => None,
    };
    match code.map(ErrorCode::from_code) {
        None => AdminOutcome::Unknown,
        Some(ErrorCode::None) => AdminOutcome::Done,
        Some(
            ErrorCode::RequestTimedOut
            | ErrorCode::UnknownServerError
            | ErrorCode::NotController
            | ErrorCode::NetworkException,
        ) => AdminOutcome::Unknown,
        Some(code) => AdminOutcome::Rejected(code),
    }
}

#[cfg(test)]
mod tests {
    use model::ErrorCode;
    use wire::messages::create_topics_response::CreatableTopicResult;
    use wire::messages::{CreateTopicsResponse, ElectLeadersResponse, ResponseKind};

    use super::{AdminOutcome, outcome_of};

    #[test]
    fn a_timeout_leaves_the_outcome_unknown() {
        let classify = |code: ErrorCode| {
            let result = CreatableTopicResult::default().with_error_code(code.code());
            outcome_of(&ResponseKind::CreateTopics(CreateTopicsResponse::default().with_topics(vec![result])))
        };
        assert_eq!(classify(ErrorCode::None), AdminOutcome::Done);
        assert_eq!(classify(ErrorCode::RequestTimedOut), AdminOutcome::Unknown);
        let rejected = AdminOutcome::Rejected(ErrorCode::InvalidReplicationFactor);
        assert_eq!(classify(ErrorCode::InvalidReplicationFactor), rejected);
        let empty = ResponseKind::ElectLeaders(ElectLeadersResponse::default());
        assert_eq!(outcome_of(&empty), AdminOutcome::Done, "an empty election result is not an error");
    }
}
