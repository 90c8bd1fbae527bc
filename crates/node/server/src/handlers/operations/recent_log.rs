//! Serves this node's recent log, or fetches that of a controller, which clients usually cannot reach.

use model::ErrorCode;
use private_rpc::diagnosis::LogPage;
use private_rpc::operations::{OperationError, OperationResult, ReadRecentLog};

use super::{NodeCall, NodeHandler};
use crate::console_peers;
use crate::recent_log;

impl NodeHandler for ReadRecentLog {
    async fn handle(self, call: NodeCall) -> OperationResult<LogPage> {
        let (context, id) = (&call.context, self.node_id);
        if id < 0 || id == context.node.get() {
            return Ok(context.blocking.run(move || recent_log::read(&self.query)).await);
        }
        let controller = console_peers::controllers(context).into_iter().find(|it| it.node.get() == id);
        let controller = controller
            .ok_or_else(|| (ErrorCode::ResourceNotFound, "the cluster has no such node".to_owned()))?;
        let unreachable = |cause| (ErrorCode::NetworkException, cause);
        let connection =
            console_peers::open(context, controller.kind, &controller.host, controller.port).await;
        let connection = connection.map_err(unreachable)?;
        let request = Self { node_id: -1, ..self };
        let reply =
            console_peers::call(context, (&connection, controller.kind), request, console_peers::TIMEOUT)
                .await;
        reply.map_err(unreachable)?.result.map_err(|error| match error.code() {
            code @ ErrorCode::ClusterAuthorizationFailed => {
                let message = "the nodes' own principal needs DescribeConfigs on the cluster to fetch it";
                OperationError::Failed(code, message.to_owned())
            }
            _ => OperationError::Unsupported,
        })
    }
}
