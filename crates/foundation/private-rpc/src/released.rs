//! The encodings in which versions 0.3 and 0.4 exchange operations. They never change, and get no new operations.
//!
//! | Carrier | Operations | Sent |
//! |---|---|---|
//! | DescribeCluster, one message with optional bodies | those of nodes and brokers | always |
//! | DescribeCluster, JSON | those of connections | always |
//! | ListPartitionReassignments | `DescribeBalancer` | always |
//! | DeleteTopics without topics | the others of the controller | as a fallback, because it cannot say NOT_CONTROLLER |
//!
//! `call/samples.txt` pins their bytes.

mod console;
mod controller;
mod messages;
mod node_requests;
mod node_responses;
mod tags;

use wire::messages::delete_topics_response::DeletableTopicResult;
use wire::messages::{DescribeClusterResponse, RequestKind, ResponseKind};

pub(crate) use self::controller::encode_fallback;
use crate::carrier;
use crate::diagnosis::{NodeFacts, ProbeResult};
use crate::operations::{
    AnyRequest, AnyResponse, DescribeNode, OperationError, OperationKind, OperationReply, OperationResult,
    PrivateOperation, Site,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReleasedEncoding {
    Diagnosis,
    Console,
    BalancerStatus,
    TrashChange,
    MirrorChange,
    SchemaIdReservation,
}

/// Encodes a request that is always sent in its released encoding. Returns any other request.
pub(crate) fn encode_request(request: AnyRequest) -> Result<RequestKind, Box<AnyRequest>> {
    match request.kind().site() {
        Site::Node | Site::Broker => {
            Ok(carrier::node_request(tags::DIAGNOSIS, node_requests::encode(request)?))
        }
        Site::Connection => Ok(carrier::node_request(tags::CONSOLE, console::encode_request(request)?)),
        Site::Controller if request.kind() == OperationKind::DescribeBalancer => {
            Ok(carrier::controller_request(tags::BALANCER_STATUS, Vec::new()))
        }
        Site::Controller => Err(request.into()),
    }
}

/// Returns the tagged field that carries an operation.
pub(crate) fn find_request(request: &RequestKind) -> Option<(ReleasedEncoding, &[u8])> {
    use ReleasedEncoding as E;
    let (fields, candidates): (_, &[(i32, E)]) = match request {
        RequestKind::DescribeCluster(it) => {
            (&it.unknown_tagged_fields, &[(tags::CONSOLE, E::Console), (tags::DIAGNOSIS, E::Diagnosis)])
        }
        RequestKind::ListPartitionReassignments(it) => {
            (&it.unknown_tagged_fields, &[(tags::BALANCER_STATUS, E::BalancerStatus)])
        }
        RequestKind::DeleteTopics(it) => (
            &it.unknown_tagged_fields,
            &[
                (tags::TRASH_CHANGE, E::TrashChange),
                (tags::MIRROR_CHANGE, E::MirrorChange),
                (tags::SCHEMA_ID_RESERVATION, E::SchemaIdReservation),
            ],
        ),
        _ => return None,
    };
    candidates.iter().find_map(|(tag, encoding)| Some((*encoding, &fields.get(tag)?[..])))
}

/// Returns `None` if the response has no reply in a released encoding.
pub(crate) fn decode_reply(
    kind: OperationKind,
    response: &ResponseKind,
) -> Option<OperationReply<AnyResponse>> {
    Some(match response {
        ResponseKind::DescribeCluster(it) if kind.site() == Site::Connection => {
            console::decode_response(it.unknown_tagged_fields.get(&tags::CONSOLE)?).into()
        }
        ResponseKind::DescribeCluster(it) => {
            node_responses::decode(kind, it.unknown_tagged_fields.get(&tags::DIAGNOSIS)?)
        }
        ResponseKind::ListPartitionReassignments(it) if kind == OperationKind::DescribeBalancer => {
            controller::decode_status(it).into()
        }
        ResponseKind::DeleteTopics(it) => controller::decode_results(kind, it).into(),
        _ => return None,
    })
}

/// Whether a POLICY_VIOLATION of version 0.4 is that of a mirror. Only its message says so.
pub(crate) fn is_mirrored_topic(result: &DeletableTopicResult) -> bool {
    result.error_message.as_deref().is_some_and(|message| message.starts_with("Mirror '"))
}

impl ReleasedEncoding {
    pub(crate) fn decode_request(self, field: &[u8]) -> OperationResult<AnyRequest> {
        match self {
            Self::Diagnosis => node_requests::decode(field),
            Self::Console => console::decode_request(field),
            Self::BalancerStatus => Ok(crate::operations::DescribeBalancer {}.into()),
            Self::TrashChange => controller::decode_trash_change(field),
            Self::MirrorChange => controller::decode_mirror_change(field),
            Self::SchemaIdReservation => controller::decode_reservation(field),
        }
    }

    pub(crate) fn respond(self, reply: OperationReply<AnyResponse>) -> ResponseKind {
        let OperationReply { cluster_id, responder, result } = reply;
        match self {
            Self::Diagnosis => carrier::node_response(
                &cluster_id,
                tags::DIAGNOSIS,
                node_responses::encode(responder, result),
            ),
            Self::Console => {
                carrier::node_response(&cluster_id, tags::CONSOLE, console::encode_response(result))
            }
            Self::BalancerStatus => controller::encode_status(result),
            Self::TrashChange | Self::MirrorChange | Self::SchemaIdReservation => {
                controller::encode_results(result)
            }
        }
    }
}

impl ProbeResult {
    /// Relays a node's response to `Identify` or `DescribeNode`, including the fields of later releases.
    pub fn relaying(response: &DescribeClusterResponse) -> Self {
        let field = response.unknown_tagged_fields.get(&tags::DIAGNOSIS);
        Self {
            error: String::new(),
            cluster_id: response.cluster_id.to_string(),
            response: field.map(|bytes| bytes.to_vec()).unwrap_or_default(),
        }
    }

    /// Returns the relayed reply. It has the facts only if the address is one at which nodes connect.
    pub fn into_reply(self) -> OperationReply<NodeFacts> {
        let OperationReply { responder, result, .. } =
            node_responses::decode(DescribeNode::KIND, &self.response);
        let result =
            result.and_then(|it| DescribeNode::unwrap_response(it).ok_or(OperationError::Unsupported));
        OperationReply { cluster_id: self.cluster_id, responder, result }
    }
}
