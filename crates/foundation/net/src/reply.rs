//! The result of a request handler, and how its bytes are written to the connection.
//!
//! A request is handled in two stages. The first runs exclusively, in the order of the connection's requests.
//! A Produce request appends in this stage, so pipelined batches keep their order. Anything that has to wait
//! (for replicas, for data, for the controller) is in the second stage, which runs concurrently with later
//! requests only if no client can tell.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use disk::DiskFile;
use futures_util::future::BoxFuture;
use tokio::io::AsyncWriteExt;
use wire::messages::ResponseKind;

use crate::blocking::Blocking;
use crate::network::WriteHalf;

/// The result of the first stage.
pub enum HandlerResult {
    /// The reply is ready.
    Now(Reply),
    /// The reply is the result of a second stage.
    Later(BoxFuture<'static, Reply>),
}

/// The reply to a request.
pub enum Reply {
    /// A message, to be encoded in the request's version. Boxed because the largest is several hundred bytes.
    Message(Box<ResponseKind>),
    /// An already encoded response body, without its header.
    Body(Vec<Chunk>),
    /// A whole frame, including its length and header.
    Frame(Vec<u8>),
    /// No response, as for a Produce request with `acks=0`.
    NoResponse,
    /// Closes the connection without a response, for the given reason.
    Close(&'static str),
}

impl HandlerResult {
    /// Returns an immediate reply with `response`.
    pub fn message(response: impl Into<ResponseKind>) -> Self {
        Self::Now(Reply::message(response))
    }

    /// Waits for the response message, for in-process callers. Returns `None` if the reply is not a message.
    pub async fn response(self) -> Option<ResponseKind> {
        let reply = match self {
            Self::Now(reply) => reply,
            Self::Later(later) => later.await,
        };
        match reply {
            Reply::Message(response) => Some(*response),
            Reply::Body(_) | Reply::Frame(_) | Reply::NoResponse | Reply::Close(_) => None,
        }
    }
}

impl Reply {
    /// Returns a reply with `response`.
    pub fn message(response: impl Into<ResponseKind>) -> Self {
        Self::Message(Box::new(response.into()))
    }
}

/// A contiguous part of a response.
pub enum Chunk {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A file range, sent with `sendfile` if the stream supports it.
    File {
        /// The file, which stays open until the range is sent.
        file: Arc<dyn DiskFile>,
        /// The start of the range.
        offset: u64,
        /// The length of the range.
        len: usize,
    },
}

impl Chunk {
    /// Returns the length in bytes.
    pub fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::File { len, .. } => *len,
        }
    }

    /// Whether the chunk has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Writes `head` and then the chunk. A file range that is not in the page cache is first loaded through
    /// `blocking`, so that this thread's other connections do not wait for the disk.
    pub async fn write(
        &self,
        mut head: &[u8],
        to: &mut dyn WriteHalf,
        blocking: &Blocking,
    ) -> io::Result<()> {
        if let Self::File { file, offset, len } = self
            && !file.is_cached(*offset, *len)
        {
            // `head` may hold earlier responses, which must not wait for the disk.
            to.write_all(std::mem::take(&mut head)).await?;
            to.flush().await?;
            let (file, offset, len) = (file.clone(), *offset, *len);
            blocking.run(move || file.load(offset, len)).await;
        }
        if !self.is_empty() && !head.is_empty() {
            let written = poll_fn(|cx| Pin::new(&mut *to).poll_write_more(cx, head)).await?;
            head = &head[written..];
        }
        to.write_all(head).await?;
        match self {
            Self::Bytes(bytes) => to.write_all(bytes).await,
            Self::File { file, offset, len } => {
                let fd = file.raw_fd().filter(|_| to.sends_files());
                let sent = match fd {
                    Some(fd) => send_file(to, fd, *offset, *len).await?,
                    None => 0,
                };
                copy_file(to, file.as_ref(), *offset + sent as u64, *len - sent).await
            }
        }
    }
}

/// Returns the number of bytes sent, which is less than `len` if the file system does not support `sendfile`.
async fn send_file(to: &mut dyn WriteHalf, fd: i32, offset: u64, len: usize) -> io::Result<usize> {
    let mut done = 0;
    while done < len {
        let at = offset + done as u64;
        match poll_fn(|cx| Pin::new(&mut *to).poll_send_file(cx, fd, at, len - done)).await {
            // The frame length was already sent, so the only option is to close the connection.
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(sent) => done += sent,
            Err(error) if error.kind() == io::ErrorKind::Unsupported => break,
            Err(error) => return Err(error),
        }
    }
    Ok(done)
}

/// The buffer size for a file range that cannot use `sendfile`: the amount that TLS encrypts at once.
const COPY_BYTES: usize = 64 << 10;
/// The offset of that buffer in its allocation. AMD Zen 3 and 4 copy 20 times slower between addresses with
/// nearly the same offset within a page, and encryption starts with a copy to just after the start of a page.
const COPY_BUFFER_OFFSET: usize = 2 << 10;

async fn copy_file(
    to: &mut dyn WriteHalf,
    file: &dyn DiskFile,
    mut offset: u64,
    mut len: usize,
) -> io::Result<()> {
    if len == 0 {
        return Ok(());
    }
    let mut memory = vec![0; COPY_BUFFER_OFFSET + len.min(COPY_BYTES)];
    let buffer = &mut memory[COPY_BUFFER_OFFSET..];
    while len > 0 {
        let want = len.min(buffer.len());
        let got = file.read_at(&mut buffer[..want], offset)?;
        if got == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        to.write_all(&buffer[..got]).await?;
        offset += got as u64;
        len -= got;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::os::fd::RawFd;
    use std::pin::Pin;
    use std::sync::Arc;
    use std::task::{Context, Poll};

    use crate::{Blocking, Stream, WriteHalf};
    use disk::DiskFile;
    use tokio::io::AsyncWrite;

    use super::Chunk;

    fn content() -> Vec<u8> {
        (0..600_000u32).map(|position| position.to_le_bytes()[1]).collect()
    }

    /// A file with a descriptor, so that `sendfile` is attempted.
    struct FakeFile;

    impl DiskFile for FakeFile {
        fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
            buffer.copy_from_slice(&content()[at as usize..][..buffer.len()]);
            Ok(buffer.len())
        }
        fn write_at(&self, _bytes: &[u8], _at: u64) -> io::Result<()> {
            Err(io::ErrorKind::ReadOnlyFilesystem.into())
        }
        fn sync(&self) -> io::Result<()> {
            Ok(())
        }
        fn truncate(&self, _len: u64) -> io::Result<()> {
            Err(io::ErrorKind::ReadOnlyFilesystem.into())
        }
        fn len(&self) -> io::Result<u64> {
            Ok(600_000)
        }
        fn raw_fd(&self) -> Option<RawFd> {
            Some(0)
        }
    }

    /// A client that accepts a limited number of bytes through `sendfile`.
    struct Client {
        got: Vec<u8>,
        sendfile: usize,
    }

    impl AsyncWrite for Client {
        fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
            self.got.extend_from_slice(buf);
            Poll::Ready(Ok(buf.len()))
        }
        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    impl WriteHalf for Client {
        fn sends_files(&self) -> bool {
            true
        }
        fn poll_send_file(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            _: RawFd,
            offset: u64,
            len: usize,
        ) -> Poll<io::Result<usize>> {
            let sent = len.min(self.sendfile).min(70_000);
            if sent == 0 {
                return Poll::Ready(Err(io::ErrorKind::Unsupported.into()));
            }
            self.sendfile -= sent;
            self.got.extend_from_slice(&content()[offset as usize..][..sent]);
            Poll::Ready(Ok(sent))
        }
        fn rejoin(self: Box<Self>) -> Result<Box<dyn Stream>, Box<dyn WriteHalf>> {
            Err(self)
        }
    }

    #[tokio::test]
    async fn file_range_falls_back_to_copying_without_sendfile() {
        for sendfile in [0, 100_000, usize::MAX] {
            let mut client = Client { got: Vec::new(), sendfile };
            let chunk = Chunk::File { file: Arc::new(FakeFile), offset: 1_000, len: 590_000 };
            chunk.write(b"head", &mut client, &Blocking::Inline).await.expect("the client reads");
            let expected = [b"head", &content()[1_000..591_000]].concat();
            assert!(client.got == expected, "{sendfile} bytes by sendfile");
        }
    }
}
