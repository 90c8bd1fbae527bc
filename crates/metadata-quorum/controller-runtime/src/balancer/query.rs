//! Queries the brokers for their load reports, each on a connection that lasts for one request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::balancer::LoadReports;
use futures_util::future::join_all;
use model::{ErrorCode, Millis, NodeId};
use net::{ConnectOptions, Connection, Network};
use private_rpc::diagnosis::{DiagnosisRequest, DiagnosisResponse, LoadReport, operation};
use private_rpc::private_tags;
use wire::messages::{DescribeClusterRequest, ResponseKind};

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
        tokio::time::timeout(TIMEOUT, query(network.as_ref(), node, target, &options))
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

async fn query(
    network: &dyn Network,
    node: NodeId,
    target: &ProbeTarget,
    options: &ConnectOptions,
) -> Result<LoadReport, String> {
    let field = DiagnosisRequest::new(operation::REPORT_LOAD).to_bytes();
    let request =
        DescribeClusterRequest::default().with_unknown_tagged_field(private_tags::DIAGNOSIS, field.into());
    let connection = Connection::connect(network, &target.host, target.port, options).await;
    let connection = connection.map_err(|error| error.to_string())?;
    let response = connection.send(0, request, TIMEOUT).await;
    let ResponseKind::DescribeCluster(response) = response.map_err(|error| error.to_string())? else {
        return Err("the response is for another API".to_owned());
    };
    let outdated = || "it runs Kafka, or a release without the balancer".to_owned();
    let field = response.unknown_tagged_fields.get(&private_tags::DIAGNOSIS).ok_or_else(outdated)?;
    let response = DiagnosisResponse::from_bytes(field).map_err(|error| error.to_string())?;
    match ErrorCode::from_code(response.error_code) {
        _ if response.node_id != node.get() => {
            Err(format!("node {} responded at its address", response.node_id))
        }
        ErrorCode::None | ErrorCode::UnsupportedVersion => response.load.ok_or_else(outdated),
        _ => Err(response.error_message),
    }
}
