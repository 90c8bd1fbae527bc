//! Reports the broker's load to the balancer, and the advertised client addresses at which it does not reach itself.

use std::time::Duration;

use futures_util::future::join_all;
use model::ErrorCode;
use private_rpc::diagnosis::{AddressError, AdvertisedEndpoint, LoadReport, ProbeResult};
use private_rpc::operations::{OperationError, OperationResult, ReportLoad};

use super::{BrokerCall, BrokerHandler, facts, probe};
use crate::context::NodeContext;

/// The longest time by which an unreachable address delays a report.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

impl BrokerHandler for ReportLoad {
    async fn handle(self, call: BrokerCall<'_>) -> OperationResult<LoadReport> {
        let data = call.broker.data.clone();
        if let Some(reason) = data.degraded_reason().filter(|_| data.has_hung_dir()) {
            return Err(OperationError::Failed(ErrorCode::KafkaStorageError, reason));
        }
        let report = call.context.blocking.run(move || data.load_report()).await;
        let report = report.map_err(|error| OperationError::Failed(ErrorCode::KafkaStorageError, error))?;
        Ok(LoadReport { address_errors: address_errors(call.context).await, ..report })
    }
}

/// Probes the addresses until all of them have worked. They change only with a restart.
async fn address_errors(context: &NodeContext) -> Vec<AddressError> {
    if context.diagnosis.addresses_reached.get().is_some() {
        return Vec::new();
    }
    let mut endpoints = facts::endpoints(context, &context.published.get().image);
    let has_peer = endpoints.iter().any(|it| it.node_id != context.node.get() && !it.is_controller);
    endpoints
        .retain(|it| has_peer && it.node_id == context.node.get() && !it.is_controller && !it.is_internal);
    let probes = endpoints.into_iter().map(|endpoint| address_error(context, endpoint));
    let errors: Vec<AddressError> = join_all(probes).await.into_iter().flatten().collect();
    if has_peer && errors.is_empty() {
        context.diagnosis.addresses_reached.get_or_init(|| ());
    }
    errors
}

async fn address_error(context: &NodeContext, endpoint: AdvertisedEndpoint) -> Option<AddressError> {
    let outcome = tokio::time::timeout(PROBE_TIMEOUT, probe::connect(context, &endpoint)).await;
    let cause = match outcome.map(|it| it.map(ProbeResult::into_reply)) {
        Err(_) => "does not respond".to_owned(),
        Ok(Err(error)) => format!("is unreachable: {error}"),
        Ok(Ok(reply)) if !reply.cluster_id.is_empty() && reply.cluster_id != context.cluster.as_str() => {
            "leads to another cluster".to_owned()
        }
        Ok(Ok(reply)) => {
            let other = reply.responder.filter(|it| it.node_id != endpoint.node_id)?;
            format!("leads to node {}", other.node_id)
        }
    };
    let error = format!("{}://{}:{} {cause}", endpoint.listener, endpoint.host, endpoint.port);
    Some(AddressError { listener: endpoint.listener, error })
}
