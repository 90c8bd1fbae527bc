//! A member's asynchronous connection, with one request in flight at a time.

use anyhow::{Context, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use wire::messages::{ApiVersionsRequest, RequestKind, ResponseKind};

use crate::load::raw::{RESPONSE_BYTES_MAX, decode_frame, encode_frame};

/// Limit on concurrent connects. It is below Kafka's listen backlog of 50, whose overflow causes connection
/// resets.
pub const CONNECTS_MAX: usize = 32;
const API_VERSIONS: i16 = 2;

/// Large enough for most responses, so that one read gets the length and the body.
const BUFFER_BYTES: usize = 1 << 10;

/// A connection to the group's coordinator.
pub struct MemberConnection {
    stream: BufReader<TcpStream>,
    next_id: i32,
}

impl MemberConnection {
    /// Connects to 127.0.0.1 once a permit is free, and sends ApiVersions as clients do.
    pub async fn open(port: u16, connect_permits: &Semaphore) -> Result<Self> {
        let _permit = connect_permits.acquire().await?;
        let stream = TcpStream::connect(("127.0.0.1", port)).await;
        let stream = stream.with_context(|| format!("cannot connect to port {port}"))?;
        stream.set_nodelay(true)?;
        let mut connection = Self { stream: BufReader::with_capacity(BUFFER_BYTES, stream), next_id: 0 };
        connection.call(API_VERSIONS, ApiVersionsRequest::default()).await?;
        Ok(connection)
    }

    /// Sends a request and awaits its response.
    pub async fn call(&mut self, version: i16, request: impl Into<RequestKind>) -> Result<ResponseKind> {
        self.next_id += 1;
        let (api, frame) = encode_frame(self.next_id, version, &request.into())?;
        self.stream.write_all(&frame).await?;
        let mut length = [0; 4];
        self.stream.read_exact(&mut length).await?;
        let mut response = vec![0; wire::frame::length(length, RESPONSE_BYTES_MAX)?];
        self.stream.read_exact(&mut response).await?;
        decode_frame(self.next_id, api, version, response)
    }
}
