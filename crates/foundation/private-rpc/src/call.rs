//! The path of every operation through Kafka's protocol.
//!
//! ```text
//!   sender:    Outgoing::new                                                      decode_reply
//!   receiver:        Incoming::of -> decode -> authorize -> dispatch -> Encoding::respond
//! ```
//!
//! Invariant: a response has the encoding of its request.

use model::ErrorCode;
use wire::api::ListenerKind;
use wire::messages::{RequestKind, ResponseKind};

use crate::carrier::{self, OPERATION};
use crate::operations::{
    AnyRequest, AnyResponse, OperationError, OperationKind, OperationReply, OperationResult,
    PrivateOperation, Site,
};
use crate::released::{self, ReleasedEncoding};
use crate::standard;

/// The endpoint type of controllers in DescribeCluster (KIP-919).
const CONTROLLERS: i8 = 2;

/// An operation as a Kafka request.
#[derive(Clone)]
pub struct Outgoing {
    /// The API version for a sender that does not negotiate one.
    pub version: i16,
    pub message: RequestKind,
}

/// An operation in a received Kafka request.
pub struct Incoming<'a> {
    pub encoding: Encoding,
    field: &'a [u8],
}

/// The encoding of a received operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encoding(Format);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    StandardForNode,
    StandardForController,
    Released(ReleasedEncoding),
}

impl Outgoing {
    /// Encodes a request so that released nodes understand it, unless it has a [`Self::fallback`] for them.
    pub fn new(request: impl Into<AnyRequest>) -> Self {
        match released::encode_request(request.into()) {
            Ok(message) => Self { version: 0, message },
            Err(request) => Self::standard(&request),
        }
    }

    /// Encodes a request for a node of version 0.5 or later.
    pub fn standard(request: &AnyRequest) -> Self {
        let field = standard::encode_request(request);
        let message = match request.kind().site() {
            Site::Controller => carrier::controller_request(OPERATION, field),
            Site::Node | Site::Broker | Site::Connection => carrier::node_request(OPERATION, field),
        };
        Self { version: 0, message }
    }

    /// Returns the request for a controller that does not support [`Self::new`], if version 0.4 has the operation.
    /// `Unsupported` in its reply may also mean that the controller is no longer active.
    pub fn fallback(request: AnyRequest) -> Option<Self> {
        released::encode_fallback(request).map(|(version, message)| Self { version, message })
    }

    /// Adapts the request to the listener that receives it. Kafka's controllers require their endpoint type.
    pub fn for_listener(mut self, kind: ListenerKind) -> Self {
        if let (ListenerKind::Controller, RequestKind::DescribeCluster(request)) = (kind, &mut self.message) {
            self.version = 1;
            request.endpoint_type = CONTROLLERS;
        }
        self
    }

    /// Limits the time for which a broker tries to forward the request to the controller.
    pub fn with_forwarding_timeout_ms(mut self, timeout_ms: i32) -> Self {
        if let RequestKind::ListPartitionReassignments(request) = &mut self.message {
            request.timeout_ms = timeout_ms;
        }
        self
    }
}

impl<'a> Incoming<'a> {
    /// Returns `None` for an ordinary request.
    pub fn of(request: &'a RequestKind) -> Option<Self> {
        if let Some((encoding, field)) = released::find_request(request) {
            return Some(Self { encoding: Encoding(Format::Released(encoding)), field });
        }
        let (format, fields) = match request {
            RequestKind::DescribeCluster(it) => (Format::StandardForNode, &it.unknown_tagged_fields),
            RequestKind::ListPartitionReassignments(it) => {
                (Format::StandardForController, &it.unknown_tagged_fields)
            }
            _ => return None,
        };
        Some(Self { encoding: Encoding(format), field: fields.get(&OPERATION)? })
    }

    /// Whether the operation belongs to [`Site::Connection`]. Does not decode its arguments.
    pub fn is_for_connection(&self) -> bool {
        match self.encoding.0 {
            Format::StandardForNode => {
                standard::split_request(self.field).is_ok_and(|(kind, _)| kind.site() == Site::Connection)
            }
            Format::StandardForController => false,
            Format::Released(encoding) => encoding == ReleasedEncoding::Console,
        }
    }

    /// Whether the operation is `DescribeBalancer`, which waits for a new plan. Does not decode any arguments.
    pub fn is_for_balancer(&self) -> bool {
        match self.encoding.0 {
            Format::StandardForNode => false,
            Format::StandardForController => standard::split_request(self.field)
                .is_ok_and(|(kind, _)| kind == OperationKind::DescribeBalancer),
            Format::Released(encoding) => encoding == ReleasedEncoding::BalancerStatus,
        }
    }

    pub fn decode(&self) -> OperationResult<AnyRequest> {
        match self.encoding.0 {
            Format::StandardForNode | Format::StandardForController => standard::decode_request(self.field),
            Format::Released(encoding) => encoding.decode_request(self.field),
        }
    }
}

impl Encoding {
    /// Returns the Kafka response that carries `reply`.
    pub fn respond(self, reply: OperationReply<AnyResponse>) -> ResponseKind {
        match self.0 {
            Format::StandardForNode => {
                carrier::node_response(&reply.cluster_id, OPERATION, standard::encode_reply(&reply))
            }
            Format::StandardForController => {
                carrier::controller_response(OPERATION, standard::encode_reply(&reply))
            }
            Format::Released(encoding) => encoding.respond(reply),
        }
    }
}

/// Decodes the response to an [`Outgoing`] request of the operation `O`.
pub fn decode_reply<O: PrivateOperation>(response: &ResponseKind) -> OperationReply<O::Response> {
    let OperationReply { cluster_id, responder, result } = decode_any_reply(O::KIND, response);
    OperationReply { cluster_id, responder, result: result.and_then(typed_response::<O>) }
}

/// Fails if `response` belongs to another operation than `O`.
pub fn typed_response<O: PrivateOperation>(response: AnyResponse) -> OperationResult<O::Response> {
    O::unwrap_response(response)
        .ok_or_else(|| OperationError::malformed("its response does not match the request"))
}

/// Like [`decode_reply`], for a caller that handles several operations.
pub fn decode_any_reply(kind: OperationKind, response: &ResponseKind) -> OperationReply<AnyResponse> {
    let (cluster_id, field) = match response {
        ResponseKind::DescribeCluster(it) => {
            (it.cluster_id.to_string(), it.unknown_tagged_fields.get(&OPERATION))
        }
        ResponseKind::ListPartitionReassignments(it) => {
            (String::new(), it.unknown_tagged_fields.get(&OPERATION))
        }
        _ => (String::new(), None),
    };
    let reply = match field {
        Some(field) => standard::decode_reply(kind, field),
        None => released::decode_reply(kind, response).unwrap_or_else(|| Err(carrier_error(response)).into()),
    };
    OperationReply { cluster_id, ..reply }
}

/// Returns the reason why a response carries no reply.
fn carrier_error(response: &ResponseKind) -> OperationError {
    let ResponseKind::ListPartitionReassignments(response) = response else {
        return OperationError::Unsupported;
    };
    match ErrorCode::from_code(response.error_code) {
        // Only a controller that ignores the field authorizes the carrier itself.
        ErrorCode::None | ErrorCode::ClusterAuthorizationFailed => OperationError::Unsupported,
        code => (code, response.error_message.as_deref().unwrap_or_default().to_owned()).into(),
    }
}

#[cfg(test)]
mod tests;
