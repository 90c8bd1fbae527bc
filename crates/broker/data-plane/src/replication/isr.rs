//! Sends ISR changes to the controller in AlterPartition requests, like Kafka's `AlterPartitionManager`.
//!
//! One request is in flight at a time, and later proposals are batched into the next. The `replica` crate
//! decides when the ISR shrinks or expands, and what a result means for the leader. This module only
//! classifies each result as committed, rejected or unknown.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_link::RequestVersions;
use model::{BrokerEpoch, ErrorCode, NodeId, PartitionEpoch, PartitionIndex, TopicId};
use replica::{AlterPartitionResult, IsrProposal, LeaderInput, ReplicaRole};
use tokio::time::Instant;
use wire::api::ApiKey;
use wire::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use wire::messages::alter_partition_response::PartitionData as Answered;
use wire::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerId, ResponseKind, from_wire_uuid, to_wire_uuid,
};

use crate::partitions::isr_queue::{IsrCounts, PendingProposals};
use crate::partitions::partition::{Partition, PartitionKey};
use crate::partitions::plane::PlaneState;

/// Version 2 identifies topics by ID, and version 3 adds the broker epochs of ISR members (KIP-903). A request
/// has the fields of all versions.
const VERSIONS: RequestVersions = RequestVersions::new(ApiKey::AlterPartition, 0..=3);
/// The request timeout.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Backoff before proposals with an unknown result are resent.
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

/// Sends proposals until the node stops.
pub async fn run(plane: Arc<PlaneState>) {
    loop {
        tokio::select! {
            () = plane.isr.wait_for_proposals() => {}
            () = plane.stop.cancelled() => return,
        }
        let proposals = plane.isr.take();
        if proposals.is_empty() {
            continue;
        }
        // Read the ISR sizes now, before the metadata can reflect the result.
        let old_sizes: Vec<usize> = proposals.values().map(|(partition, _)| isr_size(partition)).collect();
        let response = tokio::select! {
            response = send(&plane, &proposals) => response,
            () = plane.stop.cancelled() => return,
        };
        let unknown = apply_results(&plane, proposals.iter().zip(old_sizes), response);
        if !unknown.is_empty() {
            tokio::time::sleep(RETRY_BACKOFF).await;
            // A tick resends the proposals that the metadata has not resolved in the meantime.
            let now = plane.options.clock.now();
            for partition in unknown {
                let actions = partition.write().step(now, LeaderInput::Ticked);
                plane.run_actions(&partition, actions);
            }
        }
    }
}

async fn send(plane: &PlaneState, proposals: &PendingProposals) -> Option<AlterPartitionResponse> {
    let epoch = plane.options.broker.get().epoch?;
    let request = request(plane.options.node, epoch, proposals);
    let versions = VERSIONS.for_cluster(&plane.options.published.get().image);
    match plane.options.controllers.request_negotiated(versions, request, Instant::now() + TIMEOUT).await {
        Ok(ResponseKind::AlterPartition(mut response)) if response.error_code == ErrorCode::None.code() => {
            add_topic_ids(&mut response, proposals);
            Some(response)
        }
        Ok(ResponseKind::AlterPartition(response)) => {
            let code = ErrorCode::from_code(response.error_code);
            tracing::info!(node = %plane.options.node, %code, "the controller rejected an AlterPartition request");
            None
        }
        Ok(_) => None,
        Err(error) => {
            tracing::info!(node = %plane.options.node, %error, "an AlterPartition request failed");
            None
        }
    }
}

fn request(node: NodeId, epoch: BrokerEpoch, proposals: &PendingProposals) -> AlterPartitionRequest {
    let mut topics: Vec<TopicData> = Vec::new();
    for (&(topic, index), (partition, proposal)) in proposals {
        let members = proposal.isr.iter().map(|member| {
            BrokerState::default()
                .with_broker_id(BrokerId(member.node.get()))
                .with_broker_epoch(member.broker_epoch.map_or(-1, BrokerEpoch::get))
        });
        let data = PartitionData::default()
            .with_partition_index(index.get())
            .with_leader_epoch(proposal.leader_epoch.get())
            .with_new_isr(proposal.isr.iter().map(|member| BrokerId(member.node.get())).collect())
            .with_new_isr_with_epochs(members.collect())
            .with_leader_recovery_state(0)
            .with_partition_epoch(proposal.partition_epoch.get());
        let id = to_wire_uuid(topic);
        match topics.last_mut().filter(|last| last.topic_id == id) {
            Some(last) => last.partitions.push(data),
            None => {
                let name = wire::messages::topic(partition.name.topic.as_str());
                topics.push(
                    TopicData::default().with_topic_id(id).with_topic_name(name).with_partitions(vec![data]),
                );
            }
        }
    }
    AlterPartitionRequest::default()
        .with_broker_id(BrokerId(node.get()))
        .with_broker_epoch(epoch.get())
        .with_topics(topics)
}

/// Adds the IDs to a response of version 0 or 1, which identifies topics by name.
fn add_topic_ids(response: &mut AlterPartitionResponse, proposals: &PendingProposals) {
    if response.topics.iter().all(|topic| topic.topic_name.is_empty()) {
        return;
    }
    let ids: BTreeMap<&str, TopicId> =
        proposals.iter().map(|(key, (partition, _))| (partition.name.topic.as_str(), key.0)).collect();
    for topic in &mut response.topics {
        if let Some(&id) = ids.get(topic.topic_name.as_str()) {
            topic.topic_id = to_wire_uuid(id);
        }
    }
}

/// Passes each result to its leader. Returns the partitions whose result is unknown.
fn apply_results<'a>(
    plane: &PlaneState,
    proposals: impl Iterator<Item = ((&'a PartitionKey, &'a (Arc<Partition>, IsrProposal)), usize)>,
    response: Option<AlterPartitionResponse>,
) -> Vec<Arc<Partition>> {
    let mut results: BTreeMap<PartitionKey, Answered> = BTreeMap::new();
    for topic in response.into_iter().flat_map(|response| response.topics) {
        let id: TopicId = from_wire_uuid(topic.topic_id);
        let keyed =
            topic.partitions.into_iter().map(|it| ((id, PartitionIndex::new(it.partition_index)), it));
        results.extend(keyed);
    }
    let now = plane.options.clock.now();
    let mut unknown = Vec::new();
    for ((key, (partition, proposal)), old_size) in proposals {
        let result = results.get(key).map_or(AlterPartitionResult::Unknown, classify);
        if result == AlterPartitionResult::Unknown {
            unknown.push(partition.clone());
        }
        let actions = {
            let mut state = partition.write();
            if !state.is_leader_in(proposal.leader_epoch) {
                continue;
            }
            count(&plane.isr.counts, old_size, &result);
            state.step(now, LeaderInput::AlterPartitionCompleted(result))
        };
        // A smaller ISR may complete waiting writes.
        partition.waiters.wake();
        plane.run_actions(partition, actions);
    }
    unknown
}

/// Returns the size of the leader's ISR.
fn isr_size(partition: &Partition) -> usize {
    match partition.peek().replica.role() {
        ReplicaRole::Leader(leader) => leader.isr().count(),
        _ => 0,
    }
}

/// Counts the result of a change to an ISR of `old_size` members.
fn count(counts: &IsrCounts, old_size: usize, result: &AlterPartitionResult) {
    let AlterPartitionResult::Committed { isr, .. } = result else { return counts.failures.add(1) };
    match isr.len().cmp(&old_size) {
        Ordering::Less => counts.shrinks.add(1),
        Ordering::Equal => {}
        Ordering::Greater => counts.expansions.add(1),
    }
}

/// Classifies the controller's response for one partition.
fn classify(result: &Answered) -> AlterPartitionResult {
    match ErrorCode::from_code(result.error_code) {
        ErrorCode::None => AlterPartitionResult::Committed {
            isr: result.isr.iter().map(|node| NodeId::new(node.0)).collect(),
            partition_epoch: PartitionEpoch::new(result.partition_epoch),
        },
        ErrorCode::IneligibleReplica
        | ErrorCode::OperationNotAttempted
        | ErrorCode::InvalidRequest
        | ErrorCode::UnknownTopicId
        | ErrorCode::UnknownTopicOrPartition => AlterPartitionResult::Rejected,
        // The controller has a newer state than this leader, or is not active. The metadata will show the
        // result.
        _ => AlterPartitionResult::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use metrics::Counter;
    use model::{ErrorCode, NodeId, PartitionEpoch};
    use replica::AlterPartitionResult;
    use wire::messages::BrokerId;

    use super::{Answered, IsrCounts, classify, count};

    fn check(code: ErrorCode, expected: &str) {
        let result = Answered::default()
            .with_error_code(code.code())
            .with_isr(vec![BrokerId(1)])
            .with_partition_epoch(7);
        let actual = match classify(&result) {
            AlterPartitionResult::Committed { isr, partition_epoch } => {
                format!("{isr:?} at {partition_epoch}")
            }
            AlterPartitionResult::Rejected => "refused".to_owned(),
            AlterPartitionResult::Unknown => "unknown".to_owned(),
        };
        assert_eq!(actual, expected, "{code}");
    }

    #[test]
    fn isr_shrinks_and_expansions_are_counted() {
        let counts = IsrCounts::default();
        let committed = |members: i32| AlterPartitionResult::Committed {
            isr: (0..members).map(NodeId::new).collect(),
            partition_epoch: PartitionEpoch::new(1),
        };
        for result in [committed(2), committed(2), committed(3), committed(4), AlterPartitionResult::Unknown]
        {
            count(&counts, 3, &result);
        }
        let counted = [&counts.shrinks, &counts.expansions, &counts.failures].map(Counter::get);
        assert_eq!(counted, [2, 1, 1]);
    }

    #[test]
    fn only_errors_that_rule_out_a_commit_are_rejections() {
        check(ErrorCode::None, "[NodeId(1)] at 7");
        check(ErrorCode::IneligibleReplica, "refused");
        check(ErrorCode::OperationNotAttempted, "refused");
        check(ErrorCode::InvalidUpdateVersion, "unknown");
        check(ErrorCode::FencedLeaderEpoch, "unknown");
        check(ErrorCode::NotController, "unknown");
        check(ErrorCode::RequestTimedOut, "unknown");
    }
}
