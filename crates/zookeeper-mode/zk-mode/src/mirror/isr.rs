//! The check of this node's ISR changes before they go to Kafka's controller.
//!
//! That controller accepts any broker into an ISR, and relies on the leader to propose only the replicas in
//! LeaderAndIsr. The image can have more: at the end of a reassignment, the topic's znode still names the removed
//! replicas. One that returned to the ISR would delete its log, and could later be elected.

use model::ErrorCode;
use wire::messages::{AlterPartitionRequest, alter_partition_request, alter_partition_response};

use super::Mirror;

/// The result of the check of one ISR change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Eligibility {
    Eligible,
    Ineligible,
    /// The LeaderAndIsr request of the change's leader epoch has not arrived.
    Unknown,
}

impl Mirror {
    /// Removes the changes that Kafka's controller must not get, and returns the results of the rejected ones. A change
    /// without a result is retried by its leader.
    pub fn restrict_isr_changes(
        &self,
        request: &mut AlterPartitionRequest,
    ) -> Vec<alter_partition_response::TopicData> {
        let mut rejected = Vec::new();
        for topic in &mut request.topics {
            let mut results = Vec::new();
            topic.partitions.retain(|change| {
                let eligibility = self.eligibility(&topic.topic_name, change);
                if eligibility == Eligibility::Ineligible {
                    let result = alter_partition_response::PartitionData::default()
                        .with_partition_index(change.partition_index);
                    results.push(result.with_error_code(ErrorCode::IneligibleReplica.code()));
                }
                eligibility == Eligibility::Eligible
            });
            if !results.is_empty() {
                let entry = alter_partition_response::TopicData::default().with_topic_id(topic.topic_id);
                rejected.push(entry.with_topic_name(topic.topic_name.clone()).with_partitions(results));
            }
        }
        request.topics.retain(|topic| !topic.partitions.is_empty());
        rejected
    }

    fn eligibility(&self, name: &str, change: &alter_partition_request::PartitionData) -> Eligibility {
        let Some(partition) = self.topics.get(name).and_then(|it| it.partitions.get(&change.partition_index))
        else {
            return Eligibility::Unknown;
        };
        let is_in_isr = |id: &i32| partition.state.as_ref().is_some_and(|state| state.isr.contains(id));
        let mut added = change.new_isr.iter().map(|id| id.0).filter(|id| !is_in_isr(id)).peekable();
        if added.peek().is_none() {
            Eligibility::Eligible
        } else if change.leader_epoch != partition.started_epoch {
            Eligibility::Unknown
        } else if added.all(|id| partition.started_replicas.contains(&id)) {
            Eligibility::Eligible
        } else {
            Eligibility::Ineligible
        }
    }
}
