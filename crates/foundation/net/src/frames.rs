//! Reads length-prefixed frames from a stream: a 4-byte length, then that many bytes.
//!
//! Memory grows with the bytes received, not with the declared length, so a peer that declares 100 MiB and
//! sends ten bytes costs little. An idle reader holds no buffer, which makes 10,000 idle connections cheap. A
//! busy reader gets several frames per read.

use std::future::poll_fn;
use std::io;
use std::pin::pin;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::AsyncReadExt;

use crate::network::ReadHalf;
use crate::security_error::SecurityError;

/// The size of the first read after an idle period; enough for a small request.
const IDLE_BYTES: usize = 256;
/// The maximum read-ahead beyond a frame's end on a busy connection.
const BUSY_BYTES: usize = 256 << 10;
/// The amount of a declared length that is allocated before its bytes arrive.
const PREALLOCATE_BYTES_MIN: usize = 64 << 10;

/// An error that ends the frame stream.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The length is negative or above the limit.
    #[error("a frame claims {claimed} bytes; at most {max} are accepted")]
    Length {
        /// The declared length.
        claimed: i32,
        /// The limit.
        max: usize,
    },
    /// The stream ended inside a frame.
    #[error("the connection ended within a frame, after {received} of its bytes")]
    Truncated {
        /// The number of bytes received, including the length prefix.
        received: usize,
    },
    /// The stream failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl FrameError {
    /// The error as a client reports it. The first bytes of a TLS record or an HTTP response look like a huge length.
    pub(crate) fn for_client(self) -> io::Error {
        match self {
            Self::Io(error) => error,
            Self::Length { claimed, .. } => match &claimed.to_be_bytes() {
                [0x15 | 0x16, 3, ..] => SecurityError::io(
                    "the listener uses TLS, but this connection does not; set security.protocol (on a node: \
                     listener.security.protocol.map) to SSL or SASL_SSL",
                ),
                b"HTTP" => io::Error::other("the port serves HTTP, not the Kafka protocol"),
                _ => io::Error::other(self),
            },
            Self::Truncated { .. } => io::Error::other(self),
        }
    }
}

/// Reads one frame after another.
pub struct FrameReader {
    read: Box<dyn ReadHalf>,
    buffer: BytesMut,
    /// The largest frame accepted.
    max: usize,
    /// The largest frame that this peer has actually sent. Later frames are preallocated up to this size.
    preallocate_max: usize,
    /// The size of the next read if no length is known: twice that of the largest recent read. It shrinks slowly,
    /// so that requests that are sent together are also read together.
    read_size: usize,
}

impl FrameReader {
    /// A reader that accepts frames of up to `max` bytes.
    pub fn new(read: Box<dyn ReadHalf>, max: usize) -> Self {
        Self {
            read,
            buffer: BytesMut::new(),
            max,
            preallocate_max: PREALLOCATE_BYTES_MIN,
            read_size: IDLE_BYTES,
        }
    }

    /// Continues reading from `read`, which is the same connection registered with another runtime.
    pub fn set_read_half(&mut self, read: Box<dyn ReadHalf>) {
        self.read = read;
    }

    /// Sets the size limit for subsequent frames.
    pub fn set_max(&mut self, max: usize) {
        self.max = max;
    }

    /// Returns the underlying read half. Fails if unread bytes are buffered.
    pub(crate) fn into_inner(self) -> io::Result<Box<dyn ReadHalf>> {
        if self.buffer.is_empty() { Ok(self.read) } else { Err(io::ErrorKind::InvalidData.into()) }
    }

    /// Returns the next frame's body, or `None` if the peer closed the stream between frames. Cancel-safe.
    /// Must not be called again after an error.
    pub async fn next(&mut self) -> Result<Option<Bytes>, FrameError> {
        loop {
            let missing = match self.claimed()? {
                Some(length) if self.buffer.len() >= 4 + length => {
                    return Ok(Some(self.split_frame(length)));
                }
                Some(length) => {
                    let missing =
                        (4 + length - self.buffer.len()).min(self.preallocate_max.max(self.buffer.len()));
                    // Read ahead, because more frames may follow a small one.
                    missing.max(self.read_size)
                }
                None => self.read_size,
            };
            let got = self.read(missing).await?;
            self.read_size = (2 * got).max(self.read_size - self.read_size / 8).clamp(IDLE_BYTES, BUSY_BYTES);
            if got == 0 {
                let received = self.buffer.len();
                return if received == 0 { Ok(None) } else { Err(FrameError::Truncated { received }) };
            }
        }
    }

    /// Reads once into a buffer with `capacity` spare bytes. An empty buffer is released while the read is
    /// pending.
    async fn read(&mut self, capacity: usize) -> io::Result<usize> {
        poll_fn(|cx| {
            self.buffer.reserve(capacity);
            let polled = pin!(self.read.read_buf(&mut self.buffer)).poll(cx);
            if polled.is_pending() && self.buffer.is_empty() {
                self.buffer = BytesMut::new();
            }
            polled
        })
        .await
    }

    /// Reads and discards everything until the stream ends or fails.
    pub async fn discard_rest(&mut self) {
        self.buffer.clear();
        while self.read(PREALLOCATE_BYTES_MIN).await.is_ok_and(|got| got > 0) {
            self.buffer.clear();
        }
    }

    /// Whether another whole frame is already buffered.
    pub fn has_next(&self) -> bool {
        self.peek().is_some()
    }

    /// Returns the next frame's body if it is already buffered and `is_wanted` accepts it.
    pub fn next_buffered_if(&mut self, is_wanted: impl FnOnce(&[u8]) -> bool) -> Option<Bytes> {
        let length = self.peek().filter(|frame| is_wanted(frame))?.len();
        Some(self.split_frame(length))
    }

    /// Returns the next frame's body if it is already buffered.
    pub fn peek(&self) -> Option<&[u8]> {
        self.buffer.get(4..4 + self.claimed().ok()??)
    }

    fn claimed(&self) -> Result<Option<usize>, FrameError> {
        let Some(prefix) = self.buffer.first_chunk::<4>() else { return Ok(None) };
        let claimed = i32::from_be_bytes(*prefix);
        let length = usize::try_from(claimed).ok().filter(|&length| length <= self.max);
        length.map(Some).ok_or(FrameError::Length { claimed, max: self.max })
    }

    fn split_frame(&mut self, length: usize) -> Bytes {
        self.preallocate_max = self.preallocate_max.max(length);
        self.buffer.advance(4);
        let frame = self.buffer.split_to(length).freeze();
        if self.buffer.is_empty() {
            // Let the frame own the allocation, so that an idle reader holds none.
            self.buffer = BytesMut::new();
        }
        frame
    }
}

#[cfg(test)]
mod tests {
    use super::FrameReader;

    async fn check(max: usize, bytes: &[u8], outcome: &[&str]) {
        let mut reader = FrameReader::new(Box::new(std::io::Cursor::new(bytes.to_vec())), max);
        let mut got = Vec::new();
        loop {
            match reader.next().await {
                Ok(Some(frame)) => got.push(String::from_utf8_lossy(&frame).into_owned()),
                Ok(None) => break got.push("end".to_owned()),
                Err(error) => break got.push(error.to_string()),
            }
        }
        assert_eq!(got, outcome);
    }

    #[tokio::test]
    async fn frames_come_one_by_one() {
        check(10, b"", &["end"]).await;
        check(10, b"\0\0\0\x03abc\0\0\0\0\0\0\0\x01d", &["abc", "", "d", "end"]).await;
    }

    #[tokio::test]
    async fn many_small_frames_at_once_take_few_reads() {
        struct Counted(std::io::Cursor<Vec<u8>>, usize);
        impl tokio::io::AsyncRead for Counted {
            fn poll_read(
                mut self: std::pin::Pin<&mut Self>,
                cx: &mut std::task::Context<'_>,
                buffer: &mut tokio::io::ReadBuf<'_>,
            ) -> std::task::Poll<std::io::Result<()>> {
                self.1 += 1;
                assert!(self.1 < 20, "frames are not read in batches");
                std::pin::Pin::new(&mut self.0).poll_read(cx, buffer)
            }
        }
        let frame = [&200u32.to_be_bytes()[..], &[7; 200]].concat();
        let bytes = std::io::Cursor::new(frame.repeat(200));
        let mut reader = FrameReader::new(Box::new(Counted(bytes, 0)), 1_000);
        for _ in 0..200 {
            assert_eq!(reader.next().await.expect("whole").as_deref(), Some(&[7; 200][..]));
        }
    }

    #[tokio::test]
    async fn frames_that_are_sent_together_are_read_together_after_a_smaller_burst() {
        let (mut peer, stream) = tokio::io::duplex(1 << 20);
        let mut reader = FrameReader::new(Box::new(stream), 1_000);
        let frame = [&200u32.to_be_bytes()[..], &[7; 200]].concat();
        let mut read_together = Vec::new();
        for count in [5, 5, 5, 1, 5] {
            tokio::io::AsyncWriteExt::write_all(&mut peer, &frame.repeat(count))
                .await
                .expect("it has capacity");
            reader.next().await.expect("whole");
            let buffered = std::iter::from_fn(|| reader.next_buffered_if(|_| true)).count();
            read_together.push(1 + buffered);
            for _ in 1 + buffered..count {
                reader.next().await.expect("whole");
            }
        }
        assert_eq!(read_together[2..], [5, 1, 5]);
    }

    #[tokio::test]
    async fn idle_reader_holds_no_buffer() {
        let (mut peer, stream) = tokio::io::duplex(1 << 20);
        let mut reader = FrameReader::new(Box::new(stream), 1 << 20);
        let frame = [&100_000u32.to_be_bytes()[..], &[7; 100_000]].concat();
        for _ in 0..3 {
            tokio::io::AsyncWriteExt::write_all(&mut peer, &frame.repeat(4))
                .await
                .expect("the pipe has capacity");
            for _ in 0..4 {
                let got = reader.next().await.expect("whole").expect("a frame");
                assert_eq!(got, frame[4..]);
            }
            assert!(futures_util::poll!(std::pin::pin!(reader.next())).is_pending());
            assert_eq!(reader.buffer.capacity(), 0);
        }
    }

    #[tokio::test]
    async fn a_length_out_of_bounds_ends_the_stream() {
        check(10, b"\0\0\0\x0bx", &["a frame claims 11 bytes; at most 10 are accepted"]).await;
        check(10, b"\xff\xff\xff\xffx", &["a frame claims -1 bytes; at most 10 are accepted"]).await;
    }

    #[tokio::test]
    async fn truncated_frame_is_an_error() {
        let message = "the connection ended within a frame, after 5 of its bytes";
        check(10, b"\0\0\0\x03a", &[message]).await;
    }
}
