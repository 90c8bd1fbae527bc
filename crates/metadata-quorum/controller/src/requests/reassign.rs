//! AlterPartitionReassignments and ListPartitionReassignments (KIP-455).
//!
//! A reassignment first sets the replicas to the target replicas followed by those to be removed. Those
//! are removed once the adding replicas are in the ISR, and its remaining members have verified and synced their
//! logs. Canceling restores the original replicas.

use std::collections::BTreeSet;

use metadata::{PartitionRegistration, Topic};
use model::{ErrorCode, NodeId, PartitionIndex};
use record_schemas::metadata::{ChangeCause, MetadataRecord};
use wire::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use wire::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use wire::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, BrokerId,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, topic as topic_name,
};

use crate::cause::set_cause;
use crate::decision::{ApiError, Decision};
use crate::fence::TopicElectionConfig;
use crate::partition_change::PartitionChangeBuilder;
use crate::topics::{ReplicaAssignmentError, check_manual, replica_list};
use crate::view::ControllerView;

/// The reason a partition cannot be reassigned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReassignError {
    /// The topic does not exist.
    #[error("Unable to find a topic named {0}.")]
    UnknownTopic(String),
    /// The partition does not exist.
    #[error("Unable to find partition {0}:{1}.")]
    UnknownPartition(String, i32),
    /// There is no reassignment to cancel.
    #[error("No partition reassignment is in progress.")]
    NotReassigning,
    /// Canceling would leave the ISR empty.
    #[error(
        "Unable to revert partition assignment for {0}:{1} because it would require an unclean leader election."
    )]
    Unclean(String, i32),
    /// Canceling would remove an ISR member, and leave only damaged ones.
    #[error(
        "Unable to revert partition assignment for {0}:{1} until a damaged original replica is repaired."
    )]
    Damaged(String, i32),
    /// The replication factor would change, and the request does not allow that.
    #[error("The replication factor is changed from {current} to {requested}")]
    ReplicationFactor {
        /// The current replication factor.
        current: usize,
        /// The requested replication factor.
        requested: usize,
    },
    /// The target replicas are invalid.
    #[error(transparent)]
    Layout(#[from] ReplicaAssignmentError),
}

impl ReassignError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownTopic(_) | Self::UnknownPartition(..) => ErrorCode::UnknownTopicOrPartition,
            Self::NotReassigning => ErrorCode::NoReassignmentInProgress,
            Self::Unclean(..) | Self::Damaged(..) | Self::Layout(_) => ErrorCode::InvalidReplicaAssignment,
            Self::ReplicationFactor { .. } => ErrorCode::InvalidReplicationFactor,
        }
    }
}

/// Starts or cancels the reassignment of each partition independently.
pub fn decide(
    view: &ControllerView<'_>,
    request: &AlterPartitionReassignmentsRequest,
) -> Decision<AlterPartitionReassignmentsResponse> {
    let mut records: Vec<MetadataRecord> = Vec::new();
    let mut responses = Vec::with_capacity(request.topics.len());
    for requested in &request.topics {
        let partitions = requested.partitions.iter().map(|partition| {
            let target = partition.replicas.as_deref().map(replica_list);
            let allow_rf_change = request.allow_replication_factor_change;
            let response = ReassignablePartitionResponse::default()
                .with_partition_index(partition.partition_index)
                .with_error_message(None);
            let cause =
                if target.is_some() { ChangeCause::Reassignment } else { ChangeCause::ReassignmentCanceled };
            match reassign(view, &requested.name, partition.partition_index, target, allow_rf_change) {
                Ok(mut record) => {
                    set_cause(record.as_mut_slice(), cause, None);
                    records.extend(record);
                    response
                }
                // This error has no message.
                Err(error @ ReassignError::NotReassigning) => response.with_error_code(error.code().code()),
                Err(error) => {
                    let api_error = ApiError::new(error.code(), error);
                    response
                        .with_error_code(api_error.code.code())
                        .with_error_message(api_error.error_message())
                }
            }
        });
        let partitions = partitions.collect();
        let response = ReassignableTopicResponse::default().with_name(requested.name.clone());
        responses.push(response.with_partitions(partitions));
    }
    let response = AlterPartitionReassignmentsResponse::default()
        .with_error_message(None)
        .with_allow_replication_factor_change(request.allow_replication_factor_change)
        .with_responses(responses);
    Decision::new(records, response).divisible()
}

fn reassign(
    view: &ControllerView<'_>,
    name: &str,
    index: i32,
    target: Option<Vec<NodeId>>,
    allow_rf_change: bool,
) -> Result<Option<MetadataRecord>, ReassignError> {
    let topic = view.image.topic(name).ok_or_else(|| ReassignError::UnknownTopic(name.to_owned()))?;
    let partition_index = PartitionIndex::new(index);
    let partition = topic
        .partition(partition_index)
        .ok_or_else(|| ReassignError::UnknownPartition(name.to_owned(), index))?;
    let rules = TopicElectionConfig::for_topic(view, topic);
    let mut change = PartitionChangeBuilder::new(partition, rules.for_partition(partition));
    match target {
        None => {
            if !partition.is_reassigning() {
                return Err(ReassignError::NotReassigning);
            }
            let remains = |node: &NodeId| !partition.adding.contains(node);
            change.replicas.retain(remains);
            change.isr.retain(remains);
            if change.isr.is_empty() && !view.unclean_allowed(name) {
                return Err(ReassignError::Unclean(name.to_owned(), index));
            }
            let shrinks_isr = (1..partition.isr.len()).contains(&change.isr.len());
            if shrinks_isr && change.isr.iter().all(|node| change.damaged.contains(node)) {
                return Err(ReassignError::Damaged(name.to_owned(), index));
            }
            change.removing.clear();
            change.adding.clear();
        }
        Some(target) => {
            check_target(view, partition_index, partition, &target, allow_rf_change)?;
            set_target(&mut change, partition, target);
        }
    }
    let record = change.build(
        (topic.id, partition_index),
        |node, dir| view.can_lead(node, dir),
        |node| view.default_dir(node),
    );
    Ok(record.map(MetadataRecord::from))
}

fn check_target(
    view: &ControllerView<'_>,
    partition_index: PartitionIndex,
    partition: &PartitionRegistration,
    target: &[NodeId],
    allow_rf_change: bool,
) -> Result<(), ReassignError> {
    match check_manual(view, partition_index, target, None) {
        // The target brokers may be temporarily down.
        Ok(()) | Err(ReplicaAssignmentError::NoActiveBroker(_)) => {}
        Err(error) => return Err(error.into()),
    }
    let current = partition.replicas.iter().filter(|node| !partition.adding.contains(node)).count();
    if !allow_rf_change && current != target.len() {
        return Err(ReassignError::ReplicationFactor { current, requested: target.len() });
    }
    Ok(())
}

/// Sets the target replicas. Replicas that are not in `target` stay at the end of the list until the new ones
/// are in sync. This includes replicas that an earlier reassignment was adding, because one of them may be
/// the leader.
pub(crate) fn set_target(
    change: &mut PartitionChangeBuilder<'_>,
    partition: &PartitionRegistration,
    target: Vec<NodeId>,
) {
    let is_new = |node: &NodeId| !partition.replicas.contains(node) || partition.adding.contains(node);
    change.removing = partition.replicas.iter().copied().filter(|node| !target.contains(node)).collect();
    change.removing.sort_unstable();
    change.adding = target.iter().copied().filter(is_new).collect();
    change.adding.sort_unstable();
    let leaving = change.removing.clone();
    change.replicas = target.into_iter().chain(leaving).collect();
}

/// Lists the ongoing reassignments of the requested partitions, or of all partitions.
pub fn list(
    view: &ControllerView<'_>,
    request: &ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let requested: Option<BTreeSet<(&str, i32)>> =
        request.topics.as_ref().map(|topics| topics.iter().flat_map(indexes).collect());
    let is_requested = |topic: &Topic, index: PartitionIndex| {
        requested.as_ref().is_none_or(|requested| requested.contains(&(topic.name.as_str(), index.get())))
    };
    let mut topics: Vec<OngoingTopicReassignment> = Vec::new();
    for (topic, index, partition) in view.partitions() {
        if !partition.is_reassigning() || !is_requested(topic, index) {
            continue;
        }
        if topics.last().is_none_or(|last| last.name.as_str() != topic.name.as_str()) {
            topics.push(OngoingTopicReassignment::default().with_name(topic_name(topic.name.as_str())));
        }
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| BrokerId(node.get())).collect();
        let ongoing = OngoingPartitionReassignment::default()
            .with_partition_index(index.get())
            .with_replicas(ids(&partition.replicas))
            .with_adding_replicas(ids(&partition.adding))
            .with_removing_replicas(ids(&partition.removing));
        topics.last_mut().expect("pushed above").partitions.push(ongoing);
    }
    ListPartitionReassignmentsResponse::default().with_error_message(None).with_topics(topics)
}

fn indexes(
    topic: &wire::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics,
) -> Vec<(&str, i32)> {
    topic.partition_indexes.iter().map(|index| (topic.name.as_str(), *index)).collect()
}

#[cfg(test)]
mod tests;
