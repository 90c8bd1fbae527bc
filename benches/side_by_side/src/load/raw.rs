//! A blocking connection for load that needs exact versions, one particular node and no other requests.

use std::io::{Read, Write};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use wire::api::ApiKey;
use wire::messages::{RequestKind, ResponseKind, text};

use crate::load::stream::{LoadStream, dial};

/// Request timeout. Kafka takes a while to create thousands of partitions.
pub const TIMEOUT: Duration = Duration::from_secs(120);
/// Limit on the size of a response.
pub const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// A connection to one node.
pub struct RawConnection {
    stream: LoadStream,
    next_id: i32,
}

impl RawConnection {
    /// Connects to a port on 127.0.0.1.
    pub fn connect(port: u16) -> Result<Self> {
        let stream = dial(port)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Self::from_stream(LoadStream::Plain(stream)))
    }

    /// Wraps an existing connection.
    pub fn from_stream(stream: LoadStream) -> Self {
        Self { stream, next_id: 0 }
    }

    /// Returns the connection.
    pub fn into_stream(self) -> LoadStream {
        self.stream
    }

    /// Sends a request and waits for its response.
    pub fn call(&mut self, version: i16, request: impl Into<RequestKind>) -> Result<ResponseKind> {
        self.next_id += 1;
        let (api, frame) = encode_frame(self.next_id, version, &request.into())?;
        self.stream.write_all(&frame)?;
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let mut bytes = vec![0; wire::frame::length(length, RESPONSE_BYTES_MAX)?];
        self.stream.read_exact(&mut bytes)?;
        decode_frame(self.next_id, api, version, bytes)
    }
}

/// Encodes a request frame, and returns it with its API key.
pub fn encode_frame(id: i32, version: i16, request: &RequestKind) -> Result<(ApiKey, Vec<u8>)> {
    let api = wire::request::api_of(request).context("the request has no API key")?;
    let mut frame = Vec::new();
    wire::client::encode_request(id, Some(&text("side-by-side")), api, version, request, &mut frame)?;
    Ok((api, frame))
}

/// Decodes the response to the request with correlation ID `expected_id`.
pub fn decode_frame(expected_id: i32, api: ApiKey, version: i16, bytes: Vec<u8>) -> Result<ResponseKind> {
    let (id, response) = wire::client::decode_response(api, version, bytes.into())?;
    ensure!(id == expected_id, "got correlation ID {id} in the response to request {expected_id}");
    Ok(response)
}
