//! DescribeCluster: lists the brokers on a broker listener, or the controllers on a controller listener
//! (KIP-919).

use auth::{Operation, RequestContext, Resource};
use metadata::Image;
use model::ErrorCode;
use wire::api::ListenerKind;
use wire::messages::describe_cluster_response::DescribeClusterBroker;
use wire::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse, text};

use crate::context::NodeContext;
use crate::handlers::{view, zookeeper};

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

/// Lists the nodes of the listener's endpoint type.
pub fn handle(
    context: &NodeContext,
    ctx: &RequestContext,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let served = match ctx.peer.listener.kind {
        ListenerKind::Broker => BROKERS,
        ListenerKind::Controller => CONTROLLERS,
    };
    let response = DescribeClusterResponse::default().with_cluster_id(text(context.cluster.as_str()));
    // Version 0 always requests the brokers, and has neither the endpoint type nor its error codes.
    if ctx.version == 0 && served != BROKERS {
        return reject(response, BROKERS).with_error_code(ErrorCode::InvalidRequest.code());
    }
    let response = response.with_endpoint_type(served);
    if request.endpoint_type != served {
        return reject(response, request.endpoint_type);
    }
    // Only cluster administrators may see the controllers' addresses.
    if served == CONTROLLERS
        && let Err(code) = ctx.check(Operation::Alter, Resource::CLUSTER)
    {
        return response.with_error_code(code.code());
    }
    let versioned = context.published.get();
    let image = &versioned.image;
    let (nodes, controller) = match ctx.peer.listener.kind {
        ListenerKind::Broker => (
            brokers(image, &ctx.peer.listener.name, request.include_fenced_brokers),
            zookeeper::controller_id(context, &versioned).0,
        ),
        ListenerKind::Controller => (
            controllers(image, &ctx.peer.listener.name),
            context.active_controller().map_or(-1, |node| node.get()),
        ),
    };
    let response = response.with_brokers(nodes).with_controller_id(BrokerId(controller));
    if request.include_cluster_authorized_operations {
        response.with_cluster_authorized_operations(view::cluster_operations(ctx))
    } else {
        response
    }
}

fn reject(response: DescribeClusterResponse, requested: i8) -> DescribeClusterResponse {
    let (code, message) = match requested {
        BROKERS => (
            ErrorCode::MismatchedEndpointType,
            "The request was sent to an endpoint of type CONTROLLER, but we wanted an endpoint of type BROKER",
        ),
        CONTROLLERS => (
            ErrorCode::MismatchedEndpointType,
            "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER",
        ),
        _ => (ErrorCode::UnsupportedEndpointType, "Unsupported endpoint type"),
    };
    response.with_error_code(code.code()).with_error_message(Some(text(message)))
}

fn brokers(image: &Image, listener: &str, with_fenced: bool) -> Vec<DescribeClusterBroker> {
    let listed = image.brokers().filter(|broker| with_fenced || !broker.fenced);
    let described = listed.filter_map(|broker| {
        let (host, port) = view::endpoint(broker, listener)?;
        let described = DescribeClusterBroker::default()
            .with_broker_id(BrokerId(broker.id.get()))
            .with_host(text(host))
            .with_port(i32::from(port))
            .with_rack(broker.rack.as_deref().map(text))
            .with_is_fenced(broker.fenced);
        Some(described)
    });
    described.collect()
}

fn controllers(image: &Image, listener: &str) -> Vec<DescribeClusterBroker> {
    let described = image.controllers().filter_map(|controller| {
        let endpoint = controller.listeners.iter().find(|candidate| candidate.name == listener)?;
        let described = DescribeClusterBroker::default()
            .with_broker_id(BrokerId(controller.id.get()))
            .with_host(text(&endpoint.host))
            .with_port(i32::from(endpoint.port));
        Some(described)
    });
    described.collect()
}
