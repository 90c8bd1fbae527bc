//! The metadata of topics. No request here creates a topic.

use auth::Operation;
use model::ErrorCode;
use wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use wire::messages::{MetadataResponse, WireUuid, from_wire_uuid};

use crate::batch::Outcomes;
use crate::cluster_client::{ClusterClient, Destination, metadata_request};
use crate::error::{Resource, Result};

/// A topic with all or some of its partitions, in order.
#[derive(Clone, Debug)]
pub struct Topic {
    pub name: String,
    pub id: WireUuid,
    pub is_internal: bool,
    pub partitions: Vec<MetadataResponsePartition>,
    /// The principal's permissions, if they were requested.
    pub operations: Option<i32>,
}

/// Describes these topics, or all that the principal may describe. Its permissions are expensive to compute, so they
/// are included only `with_operations`.
pub async fn describe(
    cluster: &mut ClusterClient,
    names: Option<&[String]>,
    with_operations: bool,
) -> Result<Outcomes<String, Topic>> {
    let request = metadata_request(names).with_include_topic_authorized_operations(true);
    let response = match with_operations {
        true => cluster.call(Destination::Any, request).await?,
        false => cluster.metadata(names, false).await?,
    };
    let topics = response.topics.into_iter().map(|found| {
        let (code, topic) = (found.error_code, Topic::new(found, with_operations));
        (
            topic.name.clone(),
            Resource::topic(&topic.name).check("describe the topic", code, None).map(|()| topic),
        )
    });
    Ok(Outcomes(topics.collect()))
}

/// Waits until the metadata of the topic satisfies `is_applied` on all reachable brokers. A timeout is not an error.
pub async fn await_metadata(
    cluster: &ClusterClient,
    name: &str,
    is_applied: &(dyn Fn(&MetadataResponseTopic) -> bool + Sync),
) {
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    let shows_change = |response: &MetadataResponse| {
        response.topics.iter().all(|it| it.error_code == denied || is_applied(it))
    };
    cluster.await_on_all(metadata_request(Some(&[name.to_owned()])), shows_change).await;
}

impl Topic {
    fn new(found: MetadataResponseTopic, has_operations: bool) -> Self {
        let mut partitions = found.partitions;
        partitions.sort_by_key(|it| it.partition_index);
        Self {
            name: found.name.map(|name| name.to_string()).unwrap_or_default(),
            id: found.topic_id,
            is_internal: found.is_internal,
            partitions,
            operations: has_operations.then_some(found.topic_authorized_operations),
        }
    }

    pub fn id_text(&self) -> String {
        from_wire_uuid(self.id).to_string()
    }

    pub fn allows(&self, operation: Operation) -> bool {
        self.operations.is_some_and(|operations| operations & (1 << operation as i32) != 0)
    }

    pub fn offline_partitions(&self) -> usize {
        self.partitions.iter().filter(|it| leader(it).is_none()).count()
    }

    /// Counts the partitions that have a leader, and a replica outside the ISR.
    pub fn under_replicated_partitions(&self) -> usize {
        self.partitions.iter().filter(|it| leader(it).is_some() && !is_healthy(it)).count()
    }
}

pub fn leader(partition: &MetadataResponsePartition) -> Option<i32> {
    Some(partition.leader_id.0).filter(|leader| *leader >= 0)
}

pub fn is_healthy(partition: &MetadataResponsePartition) -> bool {
    leader(partition).is_some() && partition.isr_nodes.len() >= partition.replica_nodes.len()
}
