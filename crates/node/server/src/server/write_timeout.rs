//! A write timeout for connections whose client has stopped reading.
//!
//! Without it, unsent responses and the files that they refer to would be held for as long as the client
//! keeps the connection open. A write fails after `connections.max.idle.ms` without progress; any progress
//! restarts the timeout.

use std::io;
use std::os::fd::RawFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use net::{Stream, WriteHalf};
use tokio::io::AsyncWrite;
use tokio::time::Sleep;

/// A write half that fails when it makes no progress for too long.
pub(super) struct WriteTimeout {
    inner: Box<dyn WriteHalf>,
    timeout: Duration,
    /// The timer, which runs while a write is blocked.
    timer: Option<Pin<Box<Sleep>>>,
}

impl WriteTimeout {
    pub(super) fn new(inner: Box<dyn WriteHalf>, timeout: Duration) -> Self {
        Self { inner, timeout, timer: None }
    }

    fn check_progress<T>(
        &mut self,
        cx: &mut Context<'_>,
        outcome: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if outcome.is_ready() {
            self.timer = None;
            return outcome;
        }
        let timeout = self.timeout;
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(timeout)));
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client is not reading its responses")))
    }
}

impl AsyncWrite for WriteTimeout {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.check_progress(cx, outcome)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.inner).poll_write_vectored(cx, bufs);
        self.check_progress(cx, outcome)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.inner).poll_flush(cx);
        self.check_progress(cx, outcome)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.inner).poll_shutdown(cx);
        self.check_progress(cx, outcome)
    }
}

impl WriteHalf for WriteTimeout {
    fn sends_files(&self) -> bool {
        self.inner.sends_files()
    }

    fn poll_write_more(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut *self.inner).poll_write_more(cx, bytes);
        self.check_progress(cx, outcome)
    }

    fn poll_send_file(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        file: RawFd,
        offset: u64,
        len: usize,
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut *self.inner).poll_send_file(cx, file, offset, len);
        self.check_progress(cx, outcome)
    }

    fn rejoin(self: Box<Self>) -> Result<Box<dyn Stream>, Box<dyn WriteHalf>> {
        let timeout = self.timeout;
        self.inner.rejoin().map_err(|inner| -> Box<dyn WriteHalf> { Box::new(Self::new(inner, timeout)) })
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::time::Duration;

    use net::Network;
    use net::pipe::PipeNetwork;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::WriteTimeout;

    #[tokio::test(start_paused = true)]
    async fn slow_reader_is_served_and_stalled_reader_times_out() {
        let network = PipeNetwork::new();
        let (server, client) = (network.host("server"), network.host("client"));
        let mut listener = server.bind(":9092").await.expect("free");
        let (mut read, _write) = client
            .connect("server", 9092)
            .await
            .expect("the server is listening")
            .split()
            .expect("in memory");
        let (_read, write) = listener.accept().await.expect("connected").split().expect("in memory");
        let mut writer = WriteTimeout::new(write, Duration::from_secs(600));
        let response = vec![7; 1 << 20];
        let reading = async {
            let mut part = vec![0; 1 << 18];
            for _ in 0..4 {
                tokio::time::sleep(Duration::from_secs(500)).await;
                read.read_exact(&mut part).await.expect("more data arrives");
            }
        };
        let (written, ()) = tokio::join!(writer.write_all(&response), reading);
        written.expect("the client made progress every 500 s");
        let error = writer.write_all(&response).await.expect_err("the client has stopped reading");
        assert_eq!(error.kind(), ErrorKind::TimedOut);
    }
}
