//! Queries the brokers for their load reports, each on a connection that lasts for one request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_link::call_node;
use controller::balancer::LoadReports;
use futures_util::future::join_all;
use model::{Millis, NodeId};
use net::{ConnectOptions, Dialer, Network};
use private_rpc::diagnosis::LoadReport;
use private_rpc::operations::ReportLoad;
use wire::api::ListenerKind;

use crate::liveness::ProbeTarget;

/// The time after which a broker counts as not reporting.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Queries all `brokers` concurrently. `time` is the current one.
pub(super) async fn load_reports(
    controller: NodeId,
    network: Arc<dyn Network>,
    brokers: BTreeMap<NodeId, ProbeTarget>,
    time: Millis,
) -> LoadReports {
    let options =
        ConnectOptions { client_id: format!("kastle-{controller}-balancer"), ..ConnectOptions::default() };
    let queries = brokers.iter().map(|(&node, target)| {
        let dialer = Dialer::new(network.clone(), &target.host, target.port, options.clone());
        tokio::time::timeout(TIMEOUT, query(dialer, node))
    });
    let mut loads = LoadReports { time, ..LoadReports::default() };
    for (&node, result) in brokers.keys().zip(join_all(queries).await) {
        match result.unwrap_or_else(|_| Err(format!("no response within {} s", TIMEOUT.as_secs()))) {
            Ok(report) => drop(loads.reports.insert(node, report)),
            Err(error) => drop(loads.errors.insert(node, error)),
        }
    }
    loads
}

async fn query(dialer: Dialer, node: NodeId) -> Result<LoadReport, String> {
    let connection = dialer.connection().await.map_err(|error| error.to_string())?;
    let reply = call_node(&connection, ListenerKind::Broker, ReportLoad {}, TIMEOUT).await;
    let reply = reply.map_err(|error| error.to_string())?;
    if let Some(other) = reply.responder.filter(|it| it.node_id != node.get()) {
        return Err(format!("node {} responded at its address", other.node_id));
    }
    reply.result.map_err(|error| match error.is_unsupported() {
        true => "it runs Kafka, or a release without the balancer".to_owned(),
        false => error.to_string(),
    })
}
