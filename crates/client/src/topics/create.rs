//! Creates topics, and adds partitions to them.

use model::TopicId;
use wire::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use wire::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use wire::messages::{BrokerId, CreatePartitionsRequest, CreateTopicsRequest, from_wire_uuid, text, topic};

use crate::batch::{Outcomes, batches};
use crate::cluster_client::ClusterClient;
use crate::error::{Resource, Result};

/// The number of partitions that a batch reserves for a topic that uses the cluster's default.
const DEFAULT_PARTITIONS_ESTIMATE: usize = 200;

/// A topic to create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    /// `None` for the cluster's default.
    pub partitions: Option<i32>,
    /// `None` for the cluster's default.
    pub replication_factor: Option<i16>,
    /// The replicas of each partition, instead of the two numbers.
    pub assignment: Vec<Vec<BrokerId>>,
    pub configs: Vec<(String, String)>,
}

/// A topic that was created or validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    /// Zero with Kafka before 2.8.
    pub id: TopicId,
    pub partitions: i32,
    pub replication_factor: i16,
}

/// The partitions to add to a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewPartitions {
    pub topic: String,
    /// The new total.
    pub count: i32,
    /// The replicas of each added partition, or `None` to let the controller place them.
    pub assignment: Option<Vec<Vec<BrokerId>>>,
}

/// Creates topics. Brokers learn of them a moment later: see [`ClusterClient::await_created`].
pub async fn create(
    cluster: &mut ClusterClient,
    topics: &[NewTopic],
    validate_only: bool,
) -> Result<Outcomes<String, CreatedTopic>> {
    let (controller, mut outcomes) = (cluster.controller().await?, Vec::new());
    for batch in batches(topics, NewTopic::records) {
        let request = CreateTopicsRequest::default()
            .with_topics(batch.iter().map(NewTopic::to_request).collect())
            .with_timeout_ms(cluster.operation_timeout_ms())
            .with_validate_only(validate_only);
        for it in cluster.call(controller, request).await?.topics {
            let created = CreatedTopic {
                id: from_wire_uuid(it.topic_id),
                partitions: it.num_partitions,
                replication_factor: it.replication_factor,
            };
            let checked =
                Resource::topic(&it.name).check("create", it.error_code, it.error_message.as_deref());
            outcomes.push((it.name.to_string(), checked.map(|()| created)));
        }
    }
    Ok(Outcomes(outcomes))
}

/// Raises the partition counts of topics.
pub async fn add_partitions(
    cluster: &mut ClusterClient,
    topics: &[NewPartitions],
    validate_only: bool,
) -> Result<Outcomes<String>> {
    let (controller, mut outcomes) = (cluster.controller().await?, Vec::new());
    for batch in batches(topics, |it| usize::try_from(it.count).unwrap_or(0)) {
        let request = CreatePartitionsRequest::default()
            .with_topics(batch.iter().map(NewPartitions::to_request).collect())
            .with_timeout_ms(cluster.operation_timeout_ms())
            .with_validate_only(validate_only);
        for it in cluster.call(controller, request).await?.results {
            let checked = Resource::topic(&it.name).check(
                "add partitions to",
                it.error_code,
                it.error_message.as_deref(),
            );
            outcomes.push((it.name.to_string(), checked));
        }
    }
    Ok(Outcomes(outcomes))
}

impl NewTopic {
    /// Returns the approximate number of its metadata records.
    fn records(&self) -> usize {
        let partitions = self.partitions.and_then(|count| usize::try_from(count).ok());
        1 + self.configs.len() + partitions.unwrap_or(self.assignment.len().max(DEFAULT_PARTITIONS_ESTIMATE))
    }

    fn to_request(&self) -> CreatableTopic {
        let assignments = (0..).zip(&self.assignment).map(|(index, ids)| {
            CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(ids.clone())
        });
        let configs = self.configs.iter().map(|(key, value)| {
            CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
        });
        CreatableTopic::default()
            .with_name(topic(&self.name))
            .with_num_partitions(self.partitions.unwrap_or(-1))
            .with_replication_factor(self.replication_factor.unwrap_or(-1))
            .with_assignments(assignments.collect())
            .with_configs(configs.collect())
    }
}

impl NewPartitions {
    fn to_request(&self) -> CreatePartitionsTopic {
        let replicas = |ids| CreatePartitionsAssignment::default().with_broker_ids(ids);
        CreatePartitionsTopic::default()
            .with_name(topic(&self.topic))
            .with_count(self.count)
            .with_assignments(self.assignment.clone().map(|all| all.into_iter().map(replicas).collect()))
    }
}
