//! ListConfigResources (KIP-1142): lists the resources that can have configs.
//!
//! Topics, brokers and broker loggers are always listed. Groups and client metrics subscriptions are listed
//! once they have a config. Version 0 lists only the subscriptions.

use auth::{Operation, RequestContext, Resource};
use metadata::{Image, ResourceKind};
use model::ErrorCode;
use wire::messages::list_config_resources_response::ConfigResource;
use wire::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse, text};

use crate::context::NodeContext;
use crate::handlers::view;
use crate::loggers;

/// All resource types, in the order of Kafka's responses.
const KINDS: &[ResourceKind] = &[
    ResourceKind::GROUP,
    ResourceKind::CLIENT_METRICS,
    loggers::RESOURCE,
    ResourceKind::BROKER,
    ResourceKind::TOPIC,
];

/// Lists the resources of the requested types, or of all types.
pub fn handle(
    context: &NodeContext,
    ctx: &RequestContext,
    request: &ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    if let Err(code) = ctx.check(Operation::DescribeConfigs, Resource::CLUSTER) {
        return ListConfigResourcesResponse::default().with_error_code(code.code());
    }
    let listener = &ctx.peer.listener.name;
    list(&context.published.get().image, listener, ctx.version, &request.resource_types)
}

fn list(image: &Image, listener: &str, version: i16, requested: &[i8]) -> ListConfigResourcesResponse {
    let requested: Vec<ResourceKind> = match (version, requested) {
        (0, _) => vec![ResourceKind::CLIENT_METRICS],
        (_, []) => KINDS.to_vec(),
        (_, requested) => requested.iter().map(|kind| ResourceKind(*kind)).collect(),
    };
    let response = ListConfigResourcesResponse::default();
    if requested.iter().any(|kind| !KINDS.contains(kind)) {
        return response.with_error_code(ErrorCode::UnsupportedVersion.code());
    }
    let kinds = KINDS.iter().filter(|kind| requested.contains(kind));
    let resources = kinds.flat_map(|kind| {
        let one = |name: String| {
            ConfigResource::default().with_resource_type(kind.0).with_resource_name(text(&name))
        };
        names(image, listener, *kind).into_iter().map(one).collect::<Vec<_>>()
    });
    response.with_config_resources(resources.collect())
}

fn names(image: &Image, listener: &str, kind: ResourceKind) -> Vec<String> {
    match kind {
        ResourceKind::TOPIC => image.topics().map(|topic| topic.name.as_str().to_owned()).collect(),
        ResourceKind::BROKER | loggers::RESOURCE => {
            let alive = image.brokers().filter(|broker| !broker.fenced);
            let reachable = alive.filter(|broker| view::endpoint(broker, listener).is_some());
            reachable.map(|broker| broker.id.to_string()).collect()
        }
        _ => {
            let configured = image.all_configs().filter(|(resource, _)| resource.kind == kind);
            configured.map(|(resource, _)| resource.name.clone()).collect()
        }
    }
}
