//! Envelope (KIP-590): a client's request that a broker forwards to the controller.
//!
//! The embedded request is a complete frame, and is validated like any other.

use std::net::IpAddr;
use std::sync::Arc;

use auth::{Operation, Peer, Principal, RequestContext, Resource};
use model::ErrorCode;
use wire::api::{Api, ListenerKind};
use wire::messages::{EnvelopeRequest, EnvelopeResponse};
use wire::server::{self, Body};

use crate::context::NodeContext;
use crate::handlers::{describe_quorum, voters};

/// Handles the embedded request, and wraps its response in an envelope.
pub async fn handle(
    context: Arc<NodeContext>,
    ctx: RequestContext,
    request: EnvelopeRequest,
) -> EnvelopeResponse {
    let reject = |code: ErrorCode| EnvelopeResponse::default().with_error_code(code.code());
    if let Err(code) = ctx.check(Operation::ClusterAction, Resource::CLUSTER) {
        return reject(code);
    }
    let client =
        match forwarded_peer(&ctx, request.request_principal.as_deref(), &request.client_host_address) {
            Ok(peer) => Arc::new(peer),
            Err(code) => return reject(code),
        };
    let Ok(inner) = server::read(request.request_data.clone(), ListenerKind::Controller) else {
        tracing::warn!(peer = %ctx.peer.address, "invalid request in an Envelope");
        return reject(ErrorCode::InvalidRequest);
    };
    let Body::Message(embedded) = inner.body else { return reject(ErrorCode::InvalidRequest) };
    if Api::of_number(inner.api_key).is_none_or(|api| !api.is_forwarded()) {
        return reject(ErrorCode::InvalidRequest);
    }
    let Some(controller) = context.controller.get() else { return reject(ErrorCode::NotController) };
    let client = RequestContext {
        api_key: inner.api_key,
        version: inner.version,
        client_id: inner.client_id,
        peer: client,
    };
    let response = match *embedded {
        wire::messages::RequestKind::DescribeQuorum(request) => {
            match describe_quorum::handle_as_leader(&context, &client, &request).await {
                Some(response) => response.into(),
                None => return reject(ErrorCode::NotController),
            }
        }
        voter_request if voters::is_voter_request(&voter_request) => {
            match voters::handle_as_leader(&context, &client, &voter_request).await {
                Some(response) => response,
                None => return reject(ErrorCode::NotController),
            }
        }
        controller_request => match controller.handle.decide(client, controller_request).await {
            Ok(response) => response,
            Err(_) => return reject(ErrorCode::NotController),
        },
    };
    let mut frame = Vec::new();
    match server::write(inner.correlation_id, inner.api_key, inner.version, &response, &mut frame) {
        Ok(()) => {
            frame.drain(..wire::frame::LENGTH_BYTES);
            EnvelopeResponse::default().with_response_data(Some(frame.into()))
        }
        Err(error) => {
            tracing::error!(api = inner.api_key, error, "cannot encode the response to a forwarded request");
            reject(ErrorCode::UnknownServerError)
        }
    }
}

/// Reconstructs the client of a forwarded request. The controller authorizes the request for this principal.
fn forwarded_peer(
    broker: &RequestContext,
    principal: Option<&[u8]>,
    address: &[u8],
) -> Result<Peer, ErrorCode> {
    let principal = Principal::from_bytes(principal.unwrap_or_default()).map_err(|error| {
        tracing::warn!(broker = %broker.peer.address, %error, "cannot deserialize the principal of a forwarded request");
        ErrorCode::PrincipalDeserializationFailure
    })?;
    let address: IpAddr = match address.len() {
        4 => <[u8; 4]>::try_from(address).map(IpAddr::from),
        _ => <[u8; 16]>::try_from(address).map(IpAddr::from),
    }
    .map_err(|_| ErrorCode::InvalidRequest)?;
    Ok(Peer { principal, address: (address, 0).into(), ..Peer::clone(&broker.peer) })
}
