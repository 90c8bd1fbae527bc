//! The server side of a connection: decodes request frames and encodes response frames.
//!
//! Decoding is all or nothing: the whole body passes the bounds check before a message is built.

use bytes::Bytes;

use crate::api::{ApiKey, ListenerKind, quorum};
use crate::header::RequestHeader;
use crate::messages::{RequestKind, ResponseKind, StrBytes};
use crate::request::{self, RequestError};
use crate::response;

/// A decoded request.
pub struct Request {
    /// The response repeats this ID.
    pub correlation_id: i32,
    /// The numeric API key.
    pub api_key: i16,
    /// The version of the request and of its response.
    pub version: i16,
    /// The `client.id` of the sender.
    pub client_id: Option<StrBytes>,
    /// The body.
    pub body: Body,
}

/// The body of a request.
pub enum Body {
    /// A message of the Kafka protocol.
    Message(Box<RequestKind>),
    /// An RPC between controllers, which the quorum decodes.
    Quorum(Bytes),
    /// An ApiVersions request in a version that is too new. It gets a response without being decoded (KIP-511).
    UnsupportedApiVersions,
}

/// Decodes a request frame. After an error, the caller closes the connection.
pub fn read(mut frame: Bytes, listener: ListenerKind) -> Result<Request, String> {
    let header = RequestHeader::decode(&mut frame).map_err(|error| error.to_string())?;
    let body = decode_body(&header, frame, listener)?;
    let RequestHeader { api_key, api_version: version, correlation_id, client_id } = header;
    Ok(Request { correlation_id, api_key, version, client_id, body })
}

/// Like [`read`], on a broker listener of a node that runs on ZooKeeper.
pub fn read_on_zookeeper(mut frame: Bytes) -> Result<Request, String> {
    let header = RequestHeader::decode(&mut frame).map_err(|error| error.to_string())?;
    let body = match request::decode_zookeeper(&header, &frame) {
        Some(decoded) => Body::Message(decoded.map_err(|error| error.to_string())?),
        None => decode_body(&header, frame, ListenerKind::Broker)?,
    };
    let RequestHeader { api_key, api_version: version, correlation_id, client_id } = header;
    Ok(Request { correlation_id, api_key, version, client_id, body })
}

fn decode_body(header: &RequestHeader, body: Bytes, listener: ListenerKind) -> Result<Body, String> {
    if quorum::is_private(header.api_key) && listener == ListenerKind::Controller {
        return Ok(Body::Quorum(body));
    }
    match request::admit(header, listener) {
        Ok(_) => {}
        Err(RequestError::UnsupportedVersion { api_key, version, max, .. })
            if api_key == ApiKey::ApiVersions as i16 && version > max =>
        {
            return Ok(Body::UnsupportedApiVersions);
        }
        Err(error) => return Err(error.to_string()),
    }
    request::decode(header, body).map(Body::Message).map_err(|error| error.to_string())
}

/// Appends the frame of a response to `out`.
pub fn write(
    correlation_id: i32,
    api_key: i16,
    version: i16,
    message: &ResponseKind,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let api = ApiKey::try_from(api_key).map_err(|()| format!("unknown API key {api_key}"))?;
    response::encode(correlation_id, api, version, message, out).map_err(|error| error.to_string())
}

/// Appends the length and header of a response whose body of `body_bytes` is sent separately. Returns `None` if the
/// frame would be too long.
pub fn begin(
    correlation_id: i32,
    api_key: i16,
    version: i16,
    body_bytes: usize,
    out: &mut Vec<u8>,
) -> Option<()> {
    let frame = response::begin(correlation_id, api_key, version, out);
    frame.end(out, body_bytes).map(drop)
}
