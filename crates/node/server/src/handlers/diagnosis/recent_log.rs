//! Serves this node's recent log, or fetches that of a controller, which clients usually cannot reach.

use model::ErrorCode;
use private_rpc::diagnosis::{DiagnosisRequest, LogPage};

use super::Rejection;
use crate::console_peers;
use crate::context::NodeContext;
use crate::recent_log;

pub(super) async fn read(context: &NodeContext, request: DiagnosisRequest) -> Result<LogPage, Rejection> {
    let id = request.node_id;
    if id < 0 || id == context.node.get() {
        let query = request.log.unwrap_or_default();
        return Ok(context.blocking.run(move || recent_log::read(&query)).await);
    }
    let controller = console_peers::controllers(context).into_iter().find(|it| it.node.get() == id);
    let controller =
        controller.ok_or_else(|| (ErrorCode::ResourceNotFound, "the cluster has no such node".to_owned()))?;
    let unreachable = |cause| (ErrorCode::NetworkException, cause);
    let connection = console_peers::open(context, controller.kind, &controller.host, controller.port).await;
    let connection = connection.map_err(unreachable)?;
    let request = DiagnosisRequest { node_id: -1, ..request };
    let response = console_peers::diagnose(context, (&connection, controller.kind), &request).await;
    let response = response.map_err(unreachable)?.unwrap_or_default();
    response.log.ok_or_else(|| match ErrorCode::from_code(response.error_code) {
        code @ ErrorCode::ClusterAuthorizationFailed => {
            (code, "the nodes' own principal needs DescribeConfigs on the cluster to fetch it".to_owned())
        }
        _ => (ErrorCode::UnsupportedVersion, String::new()),
    })
}
