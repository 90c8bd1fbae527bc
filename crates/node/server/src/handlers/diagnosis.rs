//! Diagnostic requests, which arrive in a tagged field of DescribeCluster (`proto/diagnosis.schema`).
//!
//! | Operation | Permission |
//! |---|---|
//! | identify | none, like DescribeCluster itself; ClusterAction on a listener for nodes to check a sender's secret |
//! | facts, probe | Describe and DescribeConfigs on the cluster, or ClusterAction, with which a broker relays a probe |
//! | read the metadata log | Describe and DescribeConfigs on the cluster, or Describe on the one requested topic |
//! | read the audit log, authorizer, validate records | Describe and DescribeConfigs on the cluster |
//! | recent log | DescribeConfigs on the cluster |
//! | check a restart | Describe on the cluster |
//! | list, restore, purge the trash | Describe on each topic; Read on the old topic and Create on the new one; Delete |
//! | summary | none; it covers the topics with Describe, and lists reassignments with Describe on the cluster |
//! | schema registry | those of the REST request; between brokers, ClusterAction on a listener for nodes |
//! | mirrors | DescribeConfigs on the cluster to describe them, and otherwise Alter on the cluster |
//! | load report for the balancer | ClusterAction |
//! | statistics | Describe on the cluster for the node's history, and otherwise on each topic and group |
//!
//! Apart from taking samples, all work is done on request, so that diagnosis costs an undisturbed node nothing.

mod access;
mod facts;
mod log;
mod probe;
mod recent_log;
mod records;
mod statistics;
mod summary;
mod trash;

use std::sync::Arc;

use auth::{Operation, RequestContext, Resource};
use model::ErrorCode;
use private_rpc::diagnosis::{
    DiagnosisRequest, DiagnosisResponse, NodeFacts, RestartCheck, SenderCheck, operation,
};
use private_rpc::private_tags;
use wire::messages::{DescribeClusterRequest, DescribeClusterResponse, text};

use crate::context::NodeContext;
use crate::{console_peers, mirrors, restart_risk, schema_registry};
pub use facts::{release, set_release};

/// An error code with its message.
type Rejection = (ErrorCode, String);

/// Whether `request` carries a diagnostic request.
pub fn is_requested(request: &DescribeClusterRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&private_tags::DIAGNOSIS)
}

/// Responds with the cluster id and the tagged field, but without the list of nodes.
pub async fn handle(
    context: Arc<NodeContext>,
    ctx: RequestContext,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let mut response = DiagnosisResponse {
        node_id: context.node.get(),
        listener: ctx.peer.listener.name.clone(),
        time: context.clock.wall().get(),
        ..DiagnosisResponse::default()
    };
    let field = request.unknown_tagged_fields.get(&private_tags::DIAGNOSIS).map_or(&[][..], |bytes| bytes);
    let outcome = match DiagnosisRequest::from_bytes(field) {
        Ok(request) => perform(&context, ctx, request, &mut response).await,
        Err(error) => Err((ErrorCode::InvalidRequest, error.to_string())),
    };
    if let Err((code, message)) = outcome {
        (response.error_code, response.error_message) = (code.code(), message);
    }
    DescribeClusterResponse::default()
        .with_cluster_id(text(context.cluster.as_str()))
        .with_unknown_tagged_field(private_tags::DIAGNOSIS, response.to_bytes().into())
}

async fn perform(
    context: &Arc<NodeContext>,
    ctx: RequestContext,
    request: DiagnosisRequest,
    response: &mut DiagnosisResponse,
) -> Result<(), Rejection> {
    let is_node = || ctx.authorize_silently(Operation::ClusterAction, Resource::CLUSTER);
    match request.operation {
        operation::IDENTIFY => {
            if let Some(secret) = &request.sender_secret {
                let denied = |reason| (ErrorCode::ClusterAuthorizationFailed, reason);
                console_peers::check_connection(context, &ctx).map_err(denied)?;
                response.sender = Some(SenderCheck { is_own: context.sender_secrets.is_own(secret) });
            }
            return Ok(());
        }
        operation::SUMMARY => {
            let node = context.clone();
            response.summary = Some(context.blocking.run(move || summary::collect(&node, &ctx)).await);
            return Ok(());
        }
        operation::NODE_HISTORY..=operation::COMMIT_POSITIONS => {
            let node = context.clone();
            let reading = context.blocking.run(move || statistics::read(&node, &ctx, request));
            response.statistics = Some(reading.await?);
            return Ok(());
        }
        operation::RECENT_LOG => {
            require(&ctx, Operation::DescribeConfigs)?;
            response.log = Some(Box::pin(recent_log::read(context, request)).await?);
            return Ok(());
        }
        operation::CHECK_RESTART => {
            require(&ctx, Operation::Describe)?;
            let is_visible = |name: &str| ctx.authorize_silently(Operation::Describe, Resource::topic(name));
            let risk = Box::pin(restart_risk::check(context, is_visible)).await;
            response.restart = Some(RestartCheck { risk: risk.unwrap_or_default() });
            return Ok(());
        }
        operation::LIST_TRASH..=operation::PURGE_TRASH => {
            return Box::pin(trash::handle(context, &ctx, request, response)).await;
        }
        operation::CALL_REGISTRY..=operation::CHECK_REGISTRY_GROUP => {
            response.registry = Box::pin(schema_registry::handle(context, &ctx, request)).await?;
            return Ok(());
        }
        operation::DESCRIBE_MIRRORS..=operation::DELETE_MIRROR => {
            let request = (request.operation, request.mirror.unwrap_or_default());
            response.mirror = Box::pin(mirrors::handle(context, &ctx, request)).await?;
            return Ok(());
        }
        operation::REPORT_LOAD => {
            require(&ctx, Operation::ClusterAction)?;
            if let Some(data) = context.broker.as_ref().map(|broker| broker.data.clone()) {
                let report = context.blocking.run(move || data.load_report()).await;
                response.load = Some(report.map_err(|error| (ErrorCode::KafkaStorageError, error))?);
            }
            return Ok(());
        }
        operation::FACTS | operation::PROBE if is_node() => {}
        operation::LIST_LOG | operation::READ_LOG if !request.topic.is_empty() => {
            let denied = |code| (code, "this needs Describe on the topic".to_owned());
            ctx.check(Operation::Describe, Resource::topic(&request.topic)).map_err(denied)?;
        }
        _ => {
            let denied = |code| (code, "this needs Describe and DescribeConfigs on the cluster".to_owned());
            ctx.check(Operation::Describe, Resource::CLUSTER).map_err(denied)?;
            ctx.check(Operation::DescribeConfigs, Resource::CLUSTER).map_err(denied)?;
        }
    }
    let node = context.clone();
    match request.operation {
        operation::FACTS => {
            let registry = Box::pin(schema_registry::facts(context, &ctx)).await;
            let mirror_problems = mirrors::problems(context, &ctx);
            let facts = context.blocking.run(move || facts::collect(&node, &ctx)).await;
            response.facts = Some(NodeFacts { registry, mirror_problems, ..facts });
        }
        operation::PROBE => response.probe = Some(probe::run(context, &request).await?),
        operation::LIST_LOG => {
            response.listing = Some(context.blocking.run(move || log::list(&node, &request)).await?);
        }
        operation::READ_LOG => {
            response.page = Some(context.blocking.run(move || log::read(&node, &ctx, &request)).await?);
        }
        operation::READ_AUDIT => {
            response.audit = Some(access::read_audit(context, ctx, request.audit.unwrap_or_default()).await);
        }
        operation::AUTHORIZER => response.authorizer = Some(access::authorizer(context)),
        operation::VALIDATE_RECORDS => records::validate(context, request.timeout_ms).await,
        other => {
            return Err((ErrorCode::UnsupportedVersion, format!("this release has no operation {other}")));
        }
    }
    Ok(())
}

fn require(ctx: &RequestContext, operation: Operation) -> Result<(), Rejection> {
    let denied = |code| (code, format!("this needs {operation:?} on the cluster"));
    ctx.check(operation, Resource::CLUSTER).map_err(denied)
}
