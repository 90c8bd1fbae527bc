//! Sends a client's requests to any broker, including this one, on behalf of the node itself.
//!
//! Requests to this broker are handled in the process and skip authorization. The others use the inter-broker
//! listener, on connections that carry no other traffic, and are authorized as this node's principal.

use std::sync::Arc;
use std::time::Duration;

use auth::{Peer, RequestContext};
use cluster_link::BrokerConnections;
use model::NodeId;
use net::{Blocking, Chunk, HandlerResult, Reply};
use wire::api::ListenerKind;
use wire::messages::{RequestKind, ResponseKind, text};
use wire::server::Body;

use crate::context::NodeContext;
use crate::dispatch::dispatch;

/// The time after which a broker counts as unresponsive.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why a broker returned no response.
#[derive(Debug, thiserror::Error)]
#[error("cannot query broker {node}: {cause}")]
pub struct QueryError {
    node: NodeId,
    cause: String,
}

/// A node's client for the brokers of its cluster.
#[derive(Clone)]
pub struct BrokerClient {
    context: Arc<NodeContext>,
}

impl BrokerClient {
    pub(crate) fn new(context: Arc<NodeContext>) -> Self {
        Self { context }
    }

    /// Sends a request to broker `node`, without retries. Every release of the cluster must support `version`.
    pub async fn send(
        &self,
        node: NodeId,
        version: i16,
        request: RequestKind,
    ) -> Result<ResponseKind, QueryError> {
        let sending = async {
            let broker = self.context.broker.as_ref().ok_or("this node is not a broker")?;
            match node == self.context.node {
                true => Box::pin(self.send_local(version, request)).await,
                false => Box::pin(self.send_remote(&broker.query_connections, node, version, request)).await,
            }
        };
        let sent = tokio::time::timeout(REQUEST_TIMEOUT, sending).await;
        sent.unwrap_or_else(|_| Err("it is unresponsive".to_owned()))
            .map_err(|cause| QueryError { node, cause })
    }

    pub(crate) fn blocking(&self) -> &Blocking {
        &self.context.blocking
    }

    async fn send_remote(
        &self,
        connections: &BrokerConnections,
        node: NodeId,
        version: i16,
        request: RequestKind,
    ) -> Result<ResponseKind, String> {
        let versioned = self.context.published.get();
        let connection =
            connections.connection(&versioned.image, node).await.map_err(|error| error.to_string())?;
        connection.send(version, request, REQUEST_TIMEOUT).await.map_err(|error| error.to_string())
    }

    async fn send_local(&self, version: i16, request: RequestKind) -> Result<ResponseKind, String> {
        let api = wire::request::api_of(&request).ok_or("the API is unknown")?;
        let mut ctx = RequestContext::new(api, version, Peer::internal(ListenerKind::Broker));
        // As on `query_connections`. The data plane does not count fetches with this ID as consumer traffic.
        ctx.client_id = Some(text(&format!("kastle-{}-queries", self.context.node)));
        let reply = match dispatch(&self.context, ctx, 0, Body::Message(Box::new(request))).await {
            HandlerResult::Now(reply) => reply,
            HandlerResult::Later(reply) => reply.await,
        };
        match reply {
            Reply::Message(response) => Ok(*response),
            Reply::Body(chunks) => {
                let has_tagged_header = api.flexible_from().is_some_and(|first| version >= first);
                let frame = self.context.blocking.run(move || concatenate(has_tagged_header, &chunks)).await;
                let frame = frame.map_err(|error| error.to_string())?;
                wire::client::decode_response_body(api, version, frame.into())
                    .map_err(|error| error.to_string())
            }
            Reply::Close(cause) => Err(cause.to_owned()),
            Reply::Frame(_) | Reply::NoResponse => Err("the request has no regular response".to_owned()),
        }
    }
}

/// Reads an encoded response body into memory, behind the empty tagged fields of a flexible header.
fn concatenate(has_tagged_header: bool, chunks: &[Chunk]) -> std::io::Result<Vec<u8>> {
    let mut frame = vec![0; usize::from(has_tagged_header)];
    for chunk in chunks {
        match chunk {
            Chunk::Bytes(bytes) => frame.extend_from_slice(bytes),
            Chunk::File { file, offset, len } => {
                let (start, mut done) = (frame.len(), 0);
                frame.resize(start + len, 0);
                while done < *len {
                    match file.read_at(&mut frame[start + done..], offset + done as u64)? {
                        0 => return Err(std::io::ErrorKind::UnexpectedEof.into()),
                        count => done += count,
                    }
                }
            }
        }
    }
    Ok(frame)
}
