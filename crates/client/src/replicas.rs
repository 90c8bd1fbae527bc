//! Verifies and compares replicas, and accepts the loss of records that have no intact copy.

mod broker;
mod compare;
mod report;
mod verify;

use std::time::Duration;

use private_rpc::operations::{AcceptLoss, LossReport};
pub use report::{Difference, FoundDamage, SkipReason, Skipped, VerifyReport};
pub use verify::{VerifyStep, verify};

use crate::cluster_client::ClusterClient;
use crate::error::{Error, Resource, Result};

/// The broker queries every replica and the remote storage, and then waits for the repairs.
const LOSS_TIMEOUT: Duration = Duration::from_secs(180);

/// Accepts a loss, or returns its offsets in a dry run. Needs Delete on the topic.
pub async fn accept_loss(cluster: &mut ClusterClient, request: AcceptLoss) -> Result<LossReport> {
    let partition = Resource::Partition(request.topic.clone(), request.partition);
    let reply = Box::pin(cluster.invoke_once(request, LOSS_TIMEOUT)).await?;
    partition.if_supported("accept a loss in", reply.result)?.ok_or_else(|| {
        Error::Rejected("cannot accept a loss: the broker runs Kafka or an earlier release".to_owned())
    })
}
