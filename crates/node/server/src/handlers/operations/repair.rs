//! Serves the repairs of other replicas, and accepts the loss of records.

use model::PartitionIndex;
use private_rpc::operations::{
    AcceptLoss, AcceptReplicaLoss, LossReport, OperationResult, ReadForRepair, RepairSourceRead,
};

use super::trash::AuditedRequest;
use super::{BrokerCall, BrokerHandler};

impl BrokerHandler for ReadForRepair {
    async fn handle(self, call: BrokerCall<'_>) -> OperationResult<RepairSourceRead> {
        Ok(call.broker.data.read_for_repair(self).await?)
    }
}

impl BrokerHandler for AcceptLoss {
    async fn handle(mut self, call: BrokerCall<'_>) -> OperationResult<LossReport> {
        let planned = call.broker.data.plan_loss(&self).await;
        if let Ok(plan) = &planned {
            self.ranges.clone_from(&plan.ranges);
        }
        let audited = AuditedRequest::loss(&self).map(|it| it.begin(call.context, call.ctx));
        let pending = match planned {
            Ok(plan) if !self.is_dry_run => plan.accept().await,
            planned => planned.map(|_| String::new()),
        };
        audited.into_iter().for_each(|it| it.finish(pending.as_ref().err().map(|(code, _)| *code)));
        Ok(LossReport { ranges: self.ranges, pending: pending? })
    }
}

impl BrokerHandler for AcceptReplicaLoss {
    async fn handle(self, call: BrokerCall<'_>) -> OperationResult<String> {
        let key = (self.topic_id, PartitionIndex::new(self.partition));
        Ok(call.broker.data.accept_replica_loss(key, &self.ranges).await?)
    }
}
