//! The control requests of Kafka's controller: LeaderAndIsr, UpdateMetadata and StopReplica.
//!
//! A request supplies leaders and ISRs, and starts and stops replicas. Its replica lists and topic IDs only show that
//! the topic's znode must be read: at the end of a reassignment, Kafka sends a list that it has not stored yet and may
//! never store. The caller therefore checks a request, reads what it asks for, and then applies it.

use model::{BrokerEpoch, ErrorCode, TopicId, TopicName, is_planted};
use wire::messages::leader_and_isr_response::{LeaderAndIsrPartitionError, LeaderAndIsrTopicError};
use wire::messages::stop_replica_response::StopReplicaPartitionError;
use wire::messages::{
    BrokerId, LeaderAndIsrRequest, LeaderAndIsrResponse, RequestKind, ResponseKind, StopReplicaRequest,
    StopReplicaResponse, UpdateMetadataRequest, UpdateMetadataResponse, from_wire_uuid,
};

use super::{Mirror, MirroredTopic};
use crate::stale::StaleZnodes;
use crate::znodes::topics::PartitionState;

/// The leader in UpdateMetadata, and the leader epoch in StopReplica, while the topic is being deleted.
const DURING_DELETE: i32 = -2;
/// An epoch that the controller does not know.
const NO_EPOCH: i32 = -1;

/// A control request.
#[derive(Clone, Copy, Debug)]
pub enum ControlRequest<'a> {
    /// Starts replicas of this broker.
    LeaderAndIsr(&'a LeaderAndIsrRequest),
    /// Reports the states of any partitions.
    UpdateMetadata(&'a UpdateMetadataRequest),
    /// Stops replicas of this broker.
    StopReplica(&'a StopReplicaRequest),
}

/// The reason why a control request is not applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ControlError {
    /// The request is from an earlier controller, or for another registration.
    #[error("{0}")]
    Stale(ErrorCode),
    /// The request has no topic IDs.
    #[error(
        "the cluster's controller uses an inter.broker.protocol.version below 2.8, which Kastle does not support; \
         run `kastle migrate leave`, and raise the version on all Kafka brokers"
    )]
    OldProtocol,
    /// The request is from a KRaft controller (KIP-866).
    #[error(
        "Kafka's own migration to KRaft has started, and Kastle cannot take part in it; run `kastle migrate leave`, \
         and finish or roll back that migration"
    )]
    KraftController,
}

impl<'a> ControlRequest<'a> {
    /// Returns `request` if it is a control request.
    pub fn new(request: &'a RequestKind) -> Option<Self> {
        match request {
            RequestKind::LeaderAndIsr(request) => Some(Self::LeaderAndIsr(request)),
            RequestKind::UpdateMetadata(request) => Some(Self::UpdateMetadata(request)),
            RequestKind::StopReplica(request) => Some(Self::StopReplica(request)),
            _ => None,
        }
    }

    /// Builds the response that rejects the request.
    pub fn reject(self, code: ErrorCode) -> ResponseKind {
        match self {
            Self::LeaderAndIsr(_) => LeaderAndIsrResponse::default().with_error_code(code.code()).into(),
            Self::UpdateMetadata(_) => UpdateMetadataResponse::default().with_error_code(code.code()).into(),
            Self::StopReplica(_) => StopReplicaResponse::default().with_error_code(code.code()).into(),
        }
    }
}

impl Mirror {
    /// Checks the version and the epochs of a request. `own` is the epoch of this node's registration.
    pub fn check_control(
        &mut self,
        request: ControlRequest<'_>,
        version: i16,
        own: Option<BrokerEpoch>,
    ) -> Result<(), ControlError> {
        let (controller_epoch, broker_epoch, is_kraft, version_min) = match request {
            ControlRequest::LeaderAndIsr(it) => {
                (it.controller_epoch, it.broker_epoch, it.is_k_raft_controller, 5)
            }
            ControlRequest::UpdateMetadata(it) => {
                (it.controller_epoch, it.broker_epoch, it.is_k_raft_controller, 7)
            }
            ControlRequest::StopReplica(it) => {
                (it.controller_epoch, it.broker_epoch, it.is_k_raft_controller, 3)
            }
        };
        if controller_epoch < self.controller_epoch {
            return Err(ControlError::Stale(ErrorCode::StaleControllerEpoch));
        }
        if version < version_min {
            return Err(ControlError::OldProtocol);
        }
        if own.is_none_or(|own| own.get() != broker_epoch) {
            return Err(ControlError::Stale(ErrorCode::StaleBrokerEpoch));
        }
        if is_kraft {
            return Err(ControlError::KraftController);
        }
        self.controller_epoch = controller_epoch;
        Ok(())
    }

    /// Adds the znodes that must be read before `request` is applied.
    pub fn add_control_reads(&self, request: ControlRequest<'_>, stale: &mut StaleZnodes) {
        match request {
            ControlRequest::LeaderAndIsr(request) => {
                for topic in &request.topic_states {
                    let partitions =
                        topic.partition_states.iter().map(|it| (it.partition_index, &it.replicas[..]));
                    self.add_topic_reads(
                        &topic.topic_name,
                        from_wire_uuid(topic.topic_id),
                        partitions,
                        stale,
                    );
                }
            }
            ControlRequest::UpdateMetadata(request) => {
                for topic in &request.topic_states {
                    let live = topic.partition_states.iter().filter(|it| it.leader.0 != DURING_DELETE);
                    if live.clone().count() < topic.partition_states.len() {
                        self.add_marker_read(&topic.topic_name, stale);
                    }
                    let partitions = live.map(|it| (it.partition_index, &it.replicas[..]));
                    self.add_topic_reads(
                        &topic.topic_name,
                        from_wire_uuid(topic.topic_id),
                        partitions,
                        stale,
                    );
                }
            }
            ControlRequest::StopReplica(request) => {
                for topic in &request.topic_states {
                    if topic.partition_states.iter().any(|it| it.leader_epoch == DURING_DELETE) {
                        self.add_marker_read(&topic.topic_name, stale);
                    }
                }
            }
        }
    }

    /// Applies a request that passed the check, and returns its response.
    pub fn apply_control(&mut self, request: ControlRequest<'_>) -> ResponseKind {
        match request {
            ControlRequest::LeaderAndIsr(request) => self.leader_and_isr(request).into(),
            ControlRequest::UpdateMetadata(request) => self.update_metadata(request).into(),
            ControlRequest::StopReplica(request) => self.stop_replica(request).into(),
        }
    }

    fn add_topic_reads<'r>(
        &self,
        name: &str,
        id: TopicId,
        partitions: impl Iterator<Item = (i32, &'r [BrokerId])>,
        stale: &mut StaleZnodes,
    ) {
        let topic = self.topics.get(name).filter(|topic| has_id(topic, id));
        for (index, replicas) in partitions {
            let assignment = topic.and_then(|topic| topic.partitions.get(&index)).map(|it| &it.assignment);
            // The end of a reassignment need not change the replicas.
            let is_current = assignment.is_some_and(|it| {
                it.replicas.iter().eq(replicas.iter().map(|id| &id.0))
                    && it.adding.is_empty()
                    && it.removing.is_empty()
            });
            if !is_current {
                stale.sync = true;
                stale.topics.insert(name.to_owned());
                stale.add_state(name, index);
            }
        }
    }

    fn add_marker_read(&self, name: &str, stale: &mut StaleZnodes) {
        if !self.deleting.contains(name) {
            (stale.sync, stale.markers) = (true, true);
        }
    }

    fn leader_and_isr(&mut self, request: &LeaderAndIsrRequest) -> LeaderAndIsrResponse {
        self.is_activated = true;
        let mut topics = Vec::new();
        for topic in &request.topic_states {
            let name = self.name_of(&topic.topic_name, from_wire_uuid(topic.topic_id));
            let results = topic.partition_states.iter().map(|requested| {
                let state = PartitionState {
                    leader: requested.leader.0,
                    leader_epoch: requested.leader_epoch,
                    isr: requested.isr.iter().map(|id| id.0).collect(),
                    is_recovering: requested.leader_recovery_state == 1,
                    version: requested.partition_epoch,
                };
                if is_planted!(RequestReplicasTrusted)
                    && let Some(topic) = self.topics.get_mut(topic.topic_name.as_str())
                    && let Some(partition) = topic.partitions.get_mut(&requested.partition_index)
                {
                    partition.assignment.replicas = requested.replicas.iter().map(|id| id.0).collect();
                    (partition.assignment.adding, partition.assignment.removing) = Default::default();
                    partition.is_stopped = true;
                }
                let started = name
                    .as_ref()
                    .and_then(|name| self.start(name, requested.partition_index, state, &requested.replicas));
                let code =
                    if started.is_some() { ErrorCode::None } else { ErrorCode::UnknownTopicOrPartition };
                LeaderAndIsrPartitionError::default()
                    .with_partition_index(requested.partition_index)
                    .with_error_code(code.code())
            });
            let results = results.collect();
            topics.push(
                LeaderAndIsrTopicError::default()
                    .with_topic_id(topic.topic_id)
                    .with_partition_errors(results),
            );
        }
        LeaderAndIsrResponse::default().with_topics(topics)
    }

    /// Starts a replica, in the newest state that is known. Returns `None` if the partition does not exist.
    fn start(
        &mut self,
        name: &TopicName,
        index: i32,
        state: PartitionState,
        replicas: &[BrokerId],
    ) -> Option<()> {
        let partition = self.topics.get_mut(name)?.partitions.get_mut(&index)?;
        if state.leader_epoch > partition.started_epoch {
            partition.started_epoch = state.leader_epoch;
            partition.started_replicas = replicas.iter().map(|id| id.0).collect();
        }
        if std::mem::take(&mut partition.is_stopped) {
            self.changed.insert((name.clone(), index));
        }
        self.set_state(name, index, Some(state), false);
        Some(())
    }

    fn update_metadata(&mut self, request: &UpdateMetadataRequest) -> UpdateMetadataResponse {
        for topic in &request.topic_states {
            let Some(name) = self.name_of(&topic.topic_name, from_wire_uuid(topic.topic_id)) else {
                continue;
            };
            for requested in &topic.partition_states {
                if requested.leader.0 == DURING_DELETE {
                    self.start_deletion(name.as_str());
                    continue;
                }
                let state = PartitionState {
                    leader: requested.leader.0,
                    leader_epoch: requested.leader_epoch,
                    isr: requested.isr.iter().map(|id| id.0).collect(),
                    is_recovering: false,
                    version: requested.zk_version,
                };
                self.set_state(&name, requested.partition_index, Some(state), false);
            }
        }
        UpdateMetadataResponse::default()
    }

    fn stop_replica(&mut self, request: &StopReplicaRequest) -> StopReplicaResponse {
        let mut results = Vec::new();
        for topic in &request.topic_states {
            let name = self.name_of(&topic.topic_name, TopicId::ZERO);
            for requested in &topic.partition_states {
                let index = requested.partition_index;
                let code =
                    name.as_ref().map_or(ErrorCode::None, |it| self.stop(it, index, requested.leader_epoch));
                let result = StopReplicaPartitionError::default().with_topic_name(topic.topic_name.clone());
                results.push(result.with_partition_index(index).with_error_code(code.code()));
            }
        }
        StopReplicaResponse::default().with_partition_errors(results)
    }

    /// Stops a replica. Its log stays until the topic's znode confirms the removal.
    fn stop(&mut self, name: &TopicName, index: i32, leader_epoch: i32) -> ErrorCode {
        // Without a marker, the request is about an earlier topic with this name.
        if leader_epoch == DURING_DELETE && !self.start_deletion(name.as_str()) {
            return ErrorCode::None;
        }
        let Some(partition) = self.topics.get_mut(name).and_then(|it| it.partitions.get_mut(&index)) else {
            return ErrorCode::None;
        };
        if leader_epoch > NO_EPOCH && leader_epoch < partition.started_epoch {
            return ErrorCode::FencedLeaderEpoch;
        }
        partition.is_stopped = true;
        self.changed.insert((name.clone(), index));
        ErrorCode::None
    }

    /// Hides a topic if it is marked for deletion, and returns whether it is.
    fn start_deletion(&mut self, name: &str) -> bool {
        let is_marked = self.markers.contains(name);
        if is_marked && !self.deleting.contains(name) {
            self.deleting.insert(name.to_owned());
        }
        is_marked
    }

    /// Returns the name of the topic of a request, unless the topic is gone or was created again.
    fn name_of(&self, name: &str, id: TopicId) -> Option<TopicName> {
        self.topics.get_key_value(name).filter(|(_, topic)| has_id(topic, id)).map(|(name, _)| name.clone())
    }
}

fn has_id(topic: &MirroredTopic, id: TopicId) -> bool {
    id.is_zero() || topic.stored_id == Some(id) || topic.id == Some(id)
}
