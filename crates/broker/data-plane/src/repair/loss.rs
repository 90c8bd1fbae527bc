//! Accepts the loss of damaged records of which no copy exists.
//!
//! Any broker plans it. The repair task of one replica then queries all sources again, and skips the offsets. The loss is
//! stored when that replica swaps its segment, and the repairs of the others copy the result. Before that, nothing changes.

use std::sync::Arc;
use std::time::Duration;

use cluster_link::{BrokerConnections, call_node};
use model::{ErrorCode, NodeId, Offset, PartitionIndex};
use private_rpc::operations::{AcceptLoss, AcceptReplicaLoss, Rejection, RepairRange};
use replica::repair::{OffsetSet, assign_loss};
use tokio::time::{Instant, sleep};
use wire::api::ListenerKind;

use super::local::{LocalReplica, OFFLINE, offset_set};
use super::sources::{Sources, connections};
use crate::DataPlane;
use crate::partitions::partition::PartitionKey;
use crate::partitions::plane::PlaneState;

/// The time for which a request waits for the repair, which continues afterwards.
const REPAIR_WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A loss that can be accepted.
pub struct LossPlan {
    /// The lost offsets.
    pub ranges: Vec<RepairRange>,
    plane: Arc<PlaneState>,
    connections: BrokerConnections,
    key: PartitionKey,
    assigned: Vec<(NodeId, OffsetSet)>,
}

impl DataPlane {
    /// Finds the lost offsets of a partition. Fails if there are none, or if a copy of them may exist.
    pub async fn plan_loss(&self, request: &AcceptLoss) -> Result<LossPlan, Rejection> {
        let (plane, name) = (self.plane.clone(), format!("{}-{}", request.topic, request.partition));
        let unknown = || (ErrorCode::UnknownTopicOrPartition, format!("Partition {name} does not exist."));
        let reject = |reason: String| (ErrorCode::PolicyViolation, format!("{reason}."));
        let topic_id = plane.options.published.get().image.topic(&request.topic).ok_or_else(unknown)?.id;
        let (key, connections) = ((topic_id, PartitionIndex::new(request.partition)), connections(&plane));
        let mut sources = Sources::query(&plane, &connections, key, None).await.ok_or_else(unknown)?;
        sources.omit_abandoned();
        if let Some(id) = sources.outdated() {
            return Err(reject(format!(
                "{id} runs Kafka or an earlier release, and may have an intact copy"
            )));
        }
        let assigned = assign_loss(&sources.all).map_err(reject)?;
        let lost: OffsetSet = assigned.iter().flat_map(|(_, it)| it.ranges().to_vec()).collect();
        if !request.ranges.is_empty() && offset_set(&request.ranges) != lost {
            return Err(reject(format!("the offsets without an intact copy are now {lost}")));
        }
        Ok(LossPlan { ranges: to_wire(&lost), plane, connections, key, assigned })
    }

    /// Lets this broker's repair skip `ranges`. Returns its status if they are still damaged after a short wait.
    pub async fn accept_replica_loss(
        &self,
        key: PartitionKey,
        ranges: &[RepairRange],
    ) -> Result<String, Rejection> {
        let (local, deadline) = (LocalReplica::find(&self.plane, key)?, Instant::now() + REPAIR_WAIT);
        local.partition.peek().repair.progress().loss_error = None;
        local.partition.peek().repair.progress().accepted = offset_set(ranges);
        self.plane.repairs.retry_now(key);
        while local.next_damaged(Offset::ZERO).await.is_some_and(|it| !it.state.accepted.is_empty()) {
            if Instant::now() >= deadline {
                return Ok(local.partition.peek().repair.describe());
            }
            sleep(POLL_INTERVAL).await;
        }
        let error = local.partition.peek().repair.progress().loss_error.clone();
        if let Some(reason) = error {
            let (name, node) = (&local.partition.name, self.plane.options.node);
            return Err((
                ErrorCode::PolicyViolation,
                format!("{name} stays damaged on broker {node}: {reason}."),
            ));
        }
        let is_online = local.partition.peek().log.is_some();
        is_online.then(String::new).ok_or_else(|| (ErrorCode::KafkaStorageError, OFFLINE.to_owned()))
    }
}

impl LossPlan {
    /// Accepts the loss. Returns the status of the repairs that have not stored it yet.
    pub async fn accept(self) -> Result<String, Rejection> {
        let (published, mut pending) = (self.plane.options.published.get(), Vec::new());
        for (node, offsets) in self.assigned {
            let failed = |reason: String| {
                (
                    ErrorCode::RequestTimedOut,
                    format!("The outcome on broker {node} is unknown: {reason}. Repeat the request."),
                )
            };
            let request = AcceptReplicaLoss {
                topic_id: self.key.0,
                partition: self.key.1.get(),
                ranges: to_wire(&offsets),
            };
            let connection = Box::pin(self.connections.connection(&published.image, node)).await;
            let connection = connection.map_err(|it| failed(it.to_string()))?;
            let reply = call_node(&connection, ListenerKind::Broker, request, REPAIR_WAIT * 2).await;
            let status =
                reply.map_err(|it| failed(it.to_string()))?.result.map_err(|it| match it.code() {
                    ErrorCode::PolicyViolation => (ErrorCode::PolicyViolation, it.to_string()),
                    _ => failed(it.to_string()),
                })?;
            if !status.is_empty() {
                pending.push(format!("broker {node}: {status}"));
            }
        }
        Ok(pending.join("; "))
    }
}

fn to_wire(offsets: &OffsetSet) -> Vec<RepairRange> {
    offsets.ranges().iter().map(RepairRange::new).collect()
}
