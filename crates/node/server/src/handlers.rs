//! The handlers of the metadata and admin APIs, one file per API.
//!
//! A handler reads the published metadata or sends the request to the controller, which makes all decisions
//! about the cluster.

pub mod acls;
pub mod alter_configs;
pub mod api_versions;
pub mod decide;
pub mod describe_client_quotas;
pub mod describe_cluster;
pub mod describe_configs;
pub mod describe_delegation_tokens;
pub mod describe_quorum;
pub mod describe_scram_credentials;
pub mod describe_topic_partitions;
pub mod envelope;
pub mod fetch_snapshot;
pub mod find_coordinator;
pub mod forward;
pub mod list_config_resources;
pub mod metadata;
pub mod metadata_fetch;
pub mod operations;
pub mod push_telemetry;
pub mod view;
pub mod voters;
pub mod zookeeper;

use std::sync::Arc;

use auth::RequestContext;
use model::ErrorCode;
use net::{HandlerResult, Reply};
use private_rpc::call::Incoming;
use wire::messages::{RequestKind, ResponseKind};

use crate::context::NodeContext;

/// Handles the APIs that a broker serves from its own metadata.
pub fn handle_on_broker(
    context: &Arc<NodeContext>,
    ctx: RequestContext,
    request: RequestKind,
) -> HandlerResult {
    use RequestKind as K;
    let shared = context.clone();
    match request {
        K::ApiVersions(request) => HandlerResult::message(api_versions::handle(context, &ctx, &request)),
        K::Metadata(request) => later(metadata::handle(shared, ctx, request)),
        K::FindCoordinator(request) => later(find_coordinator::handle(shared, ctx, request)),
        K::DescribeCluster(_) if let Some(incoming) = Incoming::of(&request) => {
            operations::handle(shared, ctx, &incoming)
        }
        K::DescribeCluster(request) => {
            HandlerResult::message(describe_cluster::handle(context, &ctx, request))
        }
        K::DescribeConfigs(request) => {
            HandlerResult::message(describe_configs::handle(context, &ctx, request))
        }
        K::DescribeTopicPartitions(request) => {
            HandlerResult::message(describe_topic_partitions::handle(context, &ctx, request))
        }
        K::ListConfigResources(request) => {
            HandlerResult::message(list_config_resources::handle(context, &ctx, &request))
        }
        K::DescribeAcls(request) => HandlerResult::message(acls::describe(context, &ctx, &request)),
        K::DescribeClientQuotas(request) => {
            HandlerResult::message(describe_client_quotas::handle(context, &ctx, &request))
        }
        K::DescribeUserScramCredentials(request) => {
            HandlerResult::message(describe_scram_credentials::handle(context, &ctx, request))
        }
        K::DescribeDelegationToken(request) => {
            HandlerResult::message(describe_delegation_tokens::handle(context, &ctx, &request))
        }
        K::GetTelemetrySubscriptions(request) => {
            HandlerResult::message(push_telemetry::subscriptions(context, &ctx, &request))
        }
        K::PushTelemetry(request) => HandlerResult::message(push_telemetry::push(context, &ctx, &request)),
        K::SaslHandshake(_) | K::SaslAuthenticate(_) => {
            HandlerResult::message(reject_sasl_request(&ctx, &request))
        }
        wire::other_requests!(Node) => unreachable!("the API table routes only node APIs here"),
    }
}

/// Handles a request on a broker listener that the controller must decide.
pub fn handle_forwarded(
    context: &Arc<NodeContext>,
    ctx: RequestContext,
    request: RequestKind,
) -> HandlerResult {
    let context = context.clone();
    HandlerResult::Later(Box::pin(async move {
        Reply::message(match request {
            RequestKind::AlterConfigs(request) => alter_configs::legacy(context, ctx, request).await,
            RequestKind::IncrementalAlterConfigs(request) => {
                alter_configs::incremental(context, ctx, request).await
            }
            RequestKind::DescribeQuorum(request) => {
                describe_quorum::handle_on_broker(context, ctx, request).await
            }
            request if voters::is_voter_request(&request) => {
                voters::handle_on_broker(context, ctx, request).await
            }
            request => forward::handle(context, ctx, request).await,
        })
    }))
}

/// Rejects a SASL request on a connection that is already authenticated or does not use SASL.
fn reject_sasl_request(ctx: &RequestContext, request: &RequestKind) -> ResponseKind {
    let reason = "SaslAuthenticate request received after successful authentication";
    wire::errors::reject(request, ctx.version, ErrorCode::IllegalSaslState, Some(reason))
}

/// Handles a request on a controller listener.
pub fn handle_on_controller(
    context: &Arc<NodeContext>,
    ctx: RequestContext,
    request: RequestKind,
) -> HandlerResult {
    use RequestKind as K;
    let shared = context.clone();
    match request {
        K::ApiVersions(request) => HandlerResult::message(api_versions::handle(context, &ctx, &request)),
        K::DescribeCluster(_) if let Some(incoming) = Incoming::of(&request) => {
            operations::handle(shared, ctx, &incoming)
        }
        K::DescribeCluster(request) => {
            HandlerResult::message(describe_cluster::handle(context, &ctx, request))
        }
        K::DescribeConfigs(request) => {
            HandlerResult::message(describe_configs::handle(context, &ctx, request))
        }
        K::DescribeQuorum(request) => later(describe_quorum::handle(shared, ctx, request)),
        K::DescribeAcls(request) => HandlerResult::message(acls::describe(context, &ctx, &request)),
        K::SaslHandshake(_) | K::SaslAuthenticate(_) => {
            HandlerResult::message(reject_sasl_request(&ctx, &request))
        }
        K::Fetch(request) => later(metadata_fetch::handle(shared, ctx, request)),
        K::FetchSnapshot(request) => later(fetch_snapshot::handle(shared, ctx, request)),
        K::Envelope(request) => later(envelope::handle(shared, ctx, request)),
        K::IncrementalAlterConfigs(request) => later(alter_configs::incremental(shared, ctx, request)),
        voter_request if voters::is_voter_request(&voter_request) => {
            later(voters::handle_on_controller(shared, ctx, voter_request))
        }
        controller_request @ (wire::requests!(Controller on Both)
        | wire::requests!(Controller on Controller)) => {
            later(decide::handle(shared, ctx, controller_request))
        }
        wire::requests!(Records on Broker)
        | wire::requests!(Groups on Broker)
        | wire::requests!(Transactions on Broker)
        | wire::requests!(ShareStates on Broker)
        | wire::requests!(Node on Broker)
        | wire::unserved_requests!() => unreachable!("controller listeners do not serve this API"),
    }
}

/// Wraps a future response as the second stage of a request.
fn later<R: Into<ResponseKind>>(response: impl Future<Output = R> + Send + 'static) -> HandlerResult {
    HandlerResult::Later(Box::pin(async move { Reply::message(response.await) }))
}
