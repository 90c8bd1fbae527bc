//! A mock ZooKeeper server on loopback, driven by the test.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::jute::{JuteReader, JuteWriter};

pub const SESSION: i64 = 0x51;
pub const PASSWORD: &[u8] = b"0123456789abcdef";

pub struct MockZkServer {
    listener: TcpListener,
}

impl MockZkServer {
    pub async fn new() -> Self {
        Self { listener: TcpListener::bind("127.0.0.1:0").await.expect("a free port") }
    }

    pub fn address(&self) -> String {
        self.listener.local_addr().expect("bound").to_string()
    }

    pub async fn accept(&self) -> MockZkConnection {
        MockZkConnection { stream: self.listener.accept().await.expect("a connection").0 }
    }

    /// Accepts the next connection and grants it a session with this timeout.
    pub async fn accept_session(&self, timeout_ms: i32) -> (MockZkConnection, ConnectRequest) {
        let mut peer = self.accept().await;
        let connect_request = peer.read_connect_request().await;
        peer.send(&JuteWriter::default().int(0).int(timeout_ms).long(SESSION).bytes(PASSWORD).byte(0)).await;
        (peer, connect_request)
    }
}

/// The client's first message on a connection.
#[derive(Debug, PartialEq, Eq)]
pub struct ConnectRequest {
    pub zxid: i64,
    pub session: i64,
    pub password: Vec<u8>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct ReceivedRequest {
    pub xid: i32,
    pub kind: i32,
    pub body: Vec<u8>,
}

impl ReceivedRequest {
    /// Returns the path, which is the first field of most requests.
    pub fn path(&self) -> String {
        JuteReader::new(self.body.as_slice()).text().expect("a path")
    }
}

pub struct MockZkConnection {
    stream: TcpStream,
}

impl MockZkConnection {
    pub async fn read_connect_request(&mut self) -> ConnectRequest {
        let frame = self.receive().await.expect("a connect request");
        let mut jute = JuteReader::new(frame.as_slice());
        assert_eq!(jute.int().expect("a protocol"), 0);
        let zxid = jute.long().expect("a zxid");
        jute.int().expect("a timeout");
        ConnectRequest {
            zxid,
            session: jute.long().expect("a session"),
            password: jute.bytes().expect("a password"),
        }
    }

    /// Reads a frame. Returns `None` if the client closed the connection.
    async fn receive(&mut self) -> Option<Vec<u8>> {
        let length = self.stream.read_u32().await.ok()?;
        let mut frame = vec![0; length as usize];
        self.stream.read_exact(&mut frame).await.ok()?;
        Some(frame)
    }

    pub async fn request(&mut self) -> Option<ReceivedRequest> {
        let frame = self.receive().await?;
        let mut jute = JuteReader::new(frame.as_slice());
        let (xid, kind) = (jute.int().expect("an xid"), jute.int().expect("a type"));
        Some(ReceivedRequest { xid, kind, body: frame[8..].to_vec() })
    }

    pub async fn send(&mut self, frame: &JuteWriter) {
        self.send_raw(&JuteWriter::default().bytes(&frame.0).0).await;
    }

    /// Ignores errors, because the client may have disconnected.
    pub async fn send_raw(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes).await;
    }

    pub async fn respond(&mut self, xid: i32, error: i32, body: &JuteWriter) {
        self.send(&JuteWriter::default().int(xid).long(i64::from(xid)).int(error).append(body)).await;
    }

    /// Responds to `getData` with the requested path as the data.
    pub async fn respond_with_path(&mut self, request: &ReceivedRequest) {
        let stat = JuteWriter::default().long(1).long(2).long(3).long(4).int(5).int(0).int(0);
        let body = JuteWriter::default().text(&request.path()).append(&stat).long(0).int(0).int(0).long(0);
        self.respond(request.xid, 0, &body).await;
    }
}
