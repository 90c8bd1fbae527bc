//! Describes the metadata quorum.

pub mod voters;

use std::time::Duration;

use diagnosis::health::{QuorumObservation, VoterState};
use model::{LeaderEpoch, METADATA_TOPIC, NodeId, Offset, Timestamp};
use wire::messages::describe_quorum_request::{PartitionData as RequestPartition, TopicData};
use wire::messages::describe_quorum_response::{Node, PartitionData, ReplicaState};
use wire::messages::{DescribeQuorumRequest, from_wire_uuid, topic};
use wire::quorum::{QuorumDescription, VoterHealth};

use crate::address::Address;
use crate::cluster_client::{ClusterClient, Destination};
use crate::error::{Error, Resource, Result};

/// The metadata quorum, as its leader describes it.
pub struct Quorum {
    /// The replicas, as the response has them.
    pub partition: PartitionData,
    /// The controllers' listeners.
    pub nodes: Vec<Node>,
    /// The replicas in the type that defines the health of a voter.
    pub description: QuorumDescription,
}

/// Describes the quorum. A broker holds the request while it knows no active controller.
pub async fn describe(cluster: &mut ClusterClient) -> Result<Quorum> {
    const ACTION: &str = "describe the quorum";
    let partitions = vec![RequestPartition::default().with_partition_index(0)];
    let topics =
        vec![TopicData::default().with_topic_name(topic(METADATA_TOPIC)).with_partitions(partitions)];
    let response =
        cluster.call(Destination::Any, DescribeQuorumRequest::default().with_topics(topics)).await?;
    Resource::Cluster.check(ACTION, response.error_code, response.error_message.as_deref())?;
    let found = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
    let partition = found.ok_or_else(Error::unexpected_response)?;
    Resource::Cluster.check(ACTION, partition.error_code, partition.error_message.as_deref())?;
    Ok(Quorum::new(partition, response.nodes))
}

/// Returns `None` if no active controller describes the quorum within `timeout`. Fails only if the node is
/// unreachable or denies the request.
pub(crate) async fn describe_active(
    cluster: &mut ClusterClient,
    timeout: Duration,
) -> Result<Option<Quorum>> {
    match tokio::time::timeout(timeout, describe(cluster)).await {
        Ok(Ok(quorum)) if quorum.partition.leader_id.0 >= 0 => Ok(Some(quorum)),
        Ok(Err(error)) if error.is_unreachable() || error.is_security_related() => Err(error),
        _ => Ok(None),
    }
}

/// Converts the result of [`describe_active`] to the input of the health checks.
pub(crate) fn observation(quorum: Option<&Quorum>) -> QuorumObservation {
    quorum.map_or(QuorumObservation::NoLeader, |quorum| QuorumObservation::Voters(quorum.voter_states()))
}

impl Quorum {
    /// Interprets the parts of a DescribeQuorum response.
    pub fn new(partition: PartitionData, nodes: Vec<Node>) -> Self {
        let description = QuorumDescription {
            leader: NodeId::new(partition.leader_id.0),
            epoch: LeaderEpoch::new(partition.leader_epoch),
            high_watermark: Offset::new(partition.high_watermark),
            voters: partition.current_voters.iter().map(replica_state).collect(),
            observers: partition.observers.iter().map(replica_state).collect(),
        };
        Self { partition, nodes, description }
    }

    /// Returns the id and the state of each voter.
    pub fn voter_states(&self) -> Vec<(i32, VoterState)> {
        let voters = self.description.voters.iter().map(|voter| {
            let state = match self.description.health(voter) {
                VoterHealth::InSync => VoterState::InSync,
                VoterHealth::NewDirectory(_) => VoterState::NewDirectory,
                VoterHealth::Unresponsive => VoterState::Unresponsive,
                VoterHealth::Lagging => VoterState::Lagging(self.description.lag(voter)),
            };
            (voter.id.get(), state)
        });
        voters.collect()
    }

    /// Returns the address of a controller's first listener.
    pub fn address_of(&self, id: i32) -> Option<Address> {
        let listener = self.nodes.iter().find(|it| it.node_id.0 == id)?.listeners.first()?;
        Some((listener.host.to_string(), listener.port))
    }
}

fn replica_state(state: &ReplicaState) -> wire::quorum::ReplicaState {
    let time = |millis: i64| (millis >= 0).then(|| Timestamp::new(millis));
    wire::quorum::ReplicaState {
        id: NodeId::new(state.replica_id.0),
        directory: from_wire_uuid(state.replica_directory_id),
        log_end: Offset::from_wire(state.log_end_offset),
        last_fetch: time(state.last_fetch_timestamp),
        last_caught_up: time(state.last_caught_up_timestamp),
    }
}
