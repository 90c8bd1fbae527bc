//! Adapters between TLS streams and the stream traits of `net`.

use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use net::{Halves, ReadHalf, Stream, WriteHalf};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio_rustls::TlsStream;

/// The most that is read from the connection at once.
const READ_BYTES: usize = 64 << 10;

/// The read and write halves of a connection, joined into the single stream that rustls needs.
pub(crate) struct JoinedHalves {
    read: Box<dyn ReadHalf>,
    write: Box<dyn WriteHalf>,
    /// Bytes that were read ahead, because rustls reads only 4 KiB at a time. Allocated only while it has any.
    buffer: Vec<u8>,
    /// The number of those bytes that rustls has taken.
    consumed: usize,
    /// Whether the last read filled the space that it had, so that more bytes are probably waiting.
    is_busy: bool,
}

impl JoinedHalves {
    pub(crate) fn new(read: Box<dyn ReadHalf>, write: Box<dyn WriteHalf>) -> Self {
        Self { read, write, buffer: Vec::new(), consumed: 0, is_busy: false }
    }
}

impl AsyncRead for JoinedHalves {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.buffer.is_empty() {
            if !std::mem::take(&mut this.is_busy) {
                ready!(Pin::new(&mut this.read).poll_read(cx, buf))?;
                this.is_busy = buf.remaining() == 0;
                return Poll::Ready(Ok(()));
            }
            let mut buffer = Vec::with_capacity(READ_BYTES);
            this.is_busy = ready!(pin!(this.read.read_buf(&mut buffer)).poll(cx))? == READ_BYTES;
            (this.buffer, this.consumed) = (buffer, 0);
        }
        let unread = &this.buffer[this.consumed..];
        let taken = unread.len().min(buf.remaining());
        buf.put_slice(&unread[..taken]);
        this.consumed += taken;
        if this.consumed == this.buffer.len() {
            this.buffer = Vec::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for JoinedHalves {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.write).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.write).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.write.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.write).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.write).poll_shutdown(cx)
    }
}

/// An established TLS connection. It cannot move to another runtime.
pub(crate) struct SecureStream {
    pub(crate) stream: TlsStream<JoinedHalves>,
    pub(crate) peer: SocketAddr,
    pub(crate) local: SocketAddr,
}

impl Stream for SecureStream {
    fn peer_addr(&self) -> SocketAddr {
        self.peer
    }

    fn local_addr(&self) -> SocketAddr {
        self.local
    }

    fn split(self: Box<Self>) -> io::Result<Halves> {
        let (read, write) = tokio::io::split(self.stream);
        Ok((Box::new(read), Box::new(write)))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::JoinedHalves;

    #[tokio::test]
    async fn read_ahead_keeps_the_order_and_an_idle_connection_holds_no_buffer() {
        let (mut peer, stream) = tokio::io::duplex(1 << 20);
        let (read, write) = tokio::io::split(stream);
        let mut joined = JoinedHalves::new(Box::new(read), Box::new(write));
        for len in [1, 4_096, 4_097, 4_096 + super::READ_BYTES, 300_000] {
            let sent: Vec<u8> = (0..len).map(|position| (position % 251) as u8).collect();
            peer.write_all(&sent).await.expect("the pipe has capacity");
            let (mut received, mut part) = (Vec::new(), [0; 4_096]);
            while received.len() < len {
                let count = joined.read(&mut part).await.expect("no fault");
                received.extend_from_slice(&part[..count]);
            }
            assert!(received == sent, "{len} bytes");
            assert_eq!(joined.buffer.capacity(), 0, "{len} bytes");
        }
        drop(peer);
        assert_eq!(joined.read(&mut [0; 10]).await.expect("no fault"), 0);
    }
}
