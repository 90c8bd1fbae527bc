//! A framed connection to one ZooKeeper server.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use bytes::{Buf, Bytes, BytesMut};
use net::Network;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio_rustls::TlsConnector;

use super::address::ZkServer;
use super::frames::FrameBuffer;
use super::tls;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

pub(super) struct ZkConnection {
    pub input: FrameReader,
    pub output: FrameWriter,
}

impl ZkConnection {
    pub async fn open(
        network: &dyn Network,
        server: &ZkServer,
        address: Option<SocketAddr>,
        tls: Option<&TlsConnector>,
    ) -> io::Result<Self> {
        let connecting = match address {
            Some(address) => network.connect_at(&server.host, address),
            None => network.connect(&server.host, server.port),
        };
        let (read, write) = connecting.await?.split()?;
        let stream = tokio::io::join(read, write);
        let stream: Box<dyn Stream> = match tls {
            Some(connector) => Box::new(tls::handshake(connector, &server.host, stream).await?),
            None => Box::new(stream),
        };
        let (reader, writer) = tokio::io::split(stream);
        let output = FrameWriter { writer, buffer: BytesMut::new(), is_flushed: true };
        Ok(Self { input: FrameReader { reader, frames: FrameBuffer::default() }, output })
    }

    /// Sends one frame and waits for the next incoming frame.
    pub async fn round_trip(&mut self, frame: &[u8], response_bytes_max: usize) -> io::Result<Bytes> {
        self.output.push(frame);
        self.output.send().await?;
        self.next(response_bytes_max).await
    }

    pub async fn next(&mut self, bytes_max: usize) -> io::Result<Bytes> {
        loop {
            if let Some(frame) = self.input.frames.next(bytes_max)? {
                return Ok(frame);
            }
            self.input.receive().await?;
        }
    }
}

pub(super) struct FrameReader {
    reader: ReadHalf<Box<dyn Stream>>,
    pub frames: FrameBuffer,
}

impl FrameReader {
    /// Waits for more bytes. Cancel-safe.
    pub async fn receive(&mut self) -> io::Result<()> {
        match self.reader.read_buf(self.frames.read_buffer()).await? {
            0 => Err(io::Error::new(ErrorKind::UnexpectedEof, "the server closed the connection")),
            _ => Ok(()),
        }
    }
}

pub(super) struct FrameWriter {
    writer: WriteHalf<Box<dyn Stream>>,
    buffer: BytesMut,
    is_flushed: bool,
}

impl FrameWriter {
    pub fn push(&mut self, frame: &[u8]) {
        self.buffer.extend_from_slice(frame);
        self.is_flushed = false;
    }

    /// Whether all queued bytes have been written and flushed.
    pub fn is_drained(&self) -> bool {
        self.is_flushed
    }

    /// Returns the number of queued bytes.
    pub fn len(&self) -> usize {
        self.buffer.len()
    }

    /// Writes and flushes the queued bytes. Cancel-safe: the next call continues where this one stopped.
    pub async fn send(&mut self) -> io::Result<()> {
        while self.buffer.has_remaining() {
            self.writer.write_buf(&mut self.buffer).await?;
        }
        self.writer.flush().await?;
        self.is_flushed = true;
        Ok(())
    }
}
