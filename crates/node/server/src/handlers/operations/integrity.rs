//! Verifies and describes a broker's replicas. Like DescribeLogDirs, this ignores the ACLs on their topics.

use model::ErrorCode;
use private_rpc::operations::{
    DescribeReplica, OperationError, OperationResult, RecordSample, ReplicaIntegrity, SampleReplica,
    VerifyProgress, VerifyReplicas,
};

use super::{BrokerCall, BrokerHandler};

impl BrokerHandler for VerifyReplicas {
    async fn handle(self, call: BrokerCall<'_>) -> OperationResult<VerifyProgress> {
        require_responsive_disks(call)?;
        let topic = Some(self.topic_id).filter(|it| *it != model::Uuid::ZERO);
        Ok(call.broker.data.verify_replicas(topic, self.cursor).await)
    }
}

impl BrokerHandler for DescribeReplica {
    async fn handle(self, call: BrokerCall<'_>) -> OperationResult<ReplicaIntegrity> {
        require_responsive_disks(call)?;
        let described = call.broker.data.describe_replica(self).await;
        described.map_err(|code| {
            OperationError::Failed(code, "The broker has no online log of the partition.".to_owned())
        })
    }
}

impl BrokerHandler for SampleReplica {
    async fn handle(self, call: BrokerCall<'_>) -> OperationResult<RecordSample> {
        require_responsive_disks(call)?;
        call.broker.data.sample_replica(self).await.ok_or_else(|| {
            let message = "The broker has no readable replica in the ISR of the partition.";
            OperationError::Failed(ErrorCode::ReplicaNotAvailable, message.to_owned())
        })
    }
}

/// Each request would occupy a blocking thread for as long as a disk hangs.
fn require_responsive_disks(call: BrokerCall<'_>) -> OperationResult<()> {
    if call.broker.data.has_hung_dir() {
        let message = "A disk of the broker is unresponsive.";
        return Err(OperationError::Failed(ErrorCode::KafkaStorageError, message.to_owned()));
    }
    Ok(())
}
