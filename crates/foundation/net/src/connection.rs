//! The client side of a Kafka connection.
//!
//! Requests are pipelined and matched to responses by correlation ID. A request that is canceled or times out
//! closes the connection, so that its late response is never matched to another request. Once the connection
//! is closed, every pending request fails and the caller reconnects; there is no implicit reconnect.

mod connect;
mod progress;
mod versions;

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use bytes::{Buf, Bytes};
use locks::{Mutex, MutexGuard};
use tokio::io::AsyncWriteExt;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use wire::api::ApiKey;
use wire::messages::{RequestKind, ResponseKind, StrBytes};

use crate::faults::caught;
use crate::frames::{FrameError, FrameReader};
use crate::network::{Stream, WriteHalf};
use crate::security_error::SecurityError;
use crate::task;
use progress::LastReadTime;

/// The maximum number of requests that are queued or await their response. Further ones wait.
const IN_FLIGHT_MAX: usize = 256;
/// Queued frames are combined into one write up to this size.
const WRITE_BYTES: usize = 64 << 10;
/// The correlation ID of the request that tests an address. Those of other requests are not negative.
const PROBE_ID: i32 = -1;

/// The settings and limits of a connection.
#[derive(Clone, Debug)]
pub struct ConnectOptions {
    /// The client id in request headers.
    pub client_id: String,
    /// The timeout for connecting, including name resolution.
    pub connect_timeout: Duration,
    /// The largest response accepted.
    pub response_bytes_max: usize,
    /// Whether a request's timeout restarts whenever bytes arrive. A large response on a slow link then completes, and
    /// silence is noticed as early as without it.
    pub waits_while_receiving: bool,
}

impl Default for ConnectOptions {
    fn default() -> Self {
        Self {
            client_id: "kastle".to_owned(),
            connect_timeout: Duration::from_secs(10),
            response_bytes_max: 256 << 20,
            waits_while_receiving: false,
        }
    }
}

/// A failure to connect.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The network, TLS or SASL failed.
    #[error("cannot connect to {host}:{port}: {source}")]
    Io {
        /// The host.
        host: String,
        /// The port.
        port: u16,
        /// The cause.
        source: io::Error,
    },
    /// The peer did not respond.
    #[error("cannot connect to {host}:{port}: no response within {} ms", .after.as_millis())]
    TimedOut {
        /// The host.
        host: String,
        /// The port.
        port: u16,
        /// The timeout.
        after: Duration,
    },
}

impl ConnectError {
    /// Whether the host is up and nothing listens on the port, so the process is dead.
    pub fn is_refused(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::ConnectionRefused)
    }

    /// Whether the peer rejected the authentication.
    pub fn is_denied(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_denial(source))
    }

    /// Whether a TLS or SASL setting is the cause.
    pub fn is_security_related(&self) -> bool {
        matches!(self, Self::Io { source, .. } if SecurityError::find_in(source).is_some())
    }

    /// Whether the peer may be another kind of service, because it did not understand the handshake.
    pub fn may_be_another_protocol(&self) -> bool {
        matches!(self, Self::Io { source, .. } if SecurityError::find_in(source).is_none_or(|it| it.is_protocol_mismatch))
    }
}

/// Whether a peer rejected the authentication. A firewall's error has the same kind, but no inner error.
fn is_denial(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied && error.get_ref().is_some()
}

/// Why a request has no response, or could not be sent. All but `Encode` and `Unsupported` leave the connection closed.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The connection closed before the response came.
    #[error("the connection to {peer} is closed: {reason}")]
    Closed {
        /// The peer's address.
        peer: String,
        /// The reason for the close.
        reason: Arc<str>,
    },
    /// The response did not come in time.
    #[error("{peer} did not respond within {} ms", .after.as_millis())]
    TimedOut {
        /// The peer's address.
        peer: String,
        /// The timeout.
        after: Duration,
    },
    /// The request cannot be encoded in that version.
    #[error("the request cannot be encoded: {0}")]
    Encode(String),
    /// The peer supports none of the versions that the caller can send.
    #[error("{peer} does not support {api:?} in versions {} to {}", .versions.start(), .versions.end())]
    Unsupported {
        /// The peer's address.
        peer: String,
        /// The API.
        api: ApiKey,
        /// The caller's versions.
        versions: RangeInclusive<i16>,
    },
    /// The response cannot be decoded.
    #[error("the response of {peer} cannot be decoded: {reason}")]
    Decode {
        /// The peer's address.
        peer: String,
        /// The decoding error.
        reason: String,
    },
}

/// One connection. Requests may be sent from many tasks at once.
pub struct Connection {
    shared: Arc<Shared>,
    /// The IO task, which ends with the connection and is aborted on drop.
    task: JoinHandle<()>,
    /// Present with `waits_while_receiving`.
    progress: Option<LastReadTime>,
    /// The time at which three quarters of the authentication's lifetime have passed.
    renew_at: Option<Instant>,
    /// The peer's API versions, by API key, once they have been requested.
    versions: OnceCell<BTreeMap<i16, RangeInclusive<i16>>>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.shared.close("it was dropped");
        self.task.abort();
    }
}

struct Shared {
    peer: String,
    client_id: StrBytes,
    next_id: AtomicI32,
    outgoing: mpsc::UnboundedSender<Outgoing>,
    /// Bounds both `outgoing` and `waiting`.
    in_flight: Arc<Semaphore>,
    waiting: Mutex<PendingRequests>,
    closing: CancellationToken,
}

/// A frame that is queued for writing.
struct Outgoing {
    frame: Vec<u8>,
    /// Set for a request without a response, whose sender waits for the write instead.
    one_way: Option<OneWay>,
}

struct OneWay {
    written: oneshot::Sender<()>,
    /// Held by the frame rather than its sender, which may be canceled while the frame is still queued.
    _permit: OwnedSemaphorePermit,
}

#[derive(Default)]
struct PendingRequests {
    closed: Option<Arc<str>>,
    /// Whether a TLS or SASL setting caused the close.
    is_security_failure: bool,
    by_id: BTreeMap<i32, oneshot::Sender<Bytes>>,
}

impl Connection {
    /// Uses an established `stream`. `peer` names its other end in messages.
    pub fn from_stream(stream: Box<dyn Stream>, peer: String, options: &ConnectOptions) -> io::Result<Self> {
        let renew_at = stream.lifetime().and_then(|lifetime| Instant::now().checked_add(lifetime / 4 * 3));
        let (mut read, write) = stream.split()?;
        let progress = options.waits_while_receiving.then(LastReadTime::new);
        if let Some(progress) = &progress {
            read = progress.track(read);
        }
        let (outgoing, queued) = mpsc::unbounded_channel();
        let shared = Arc::new(Shared {
            peer,
            client_id: StrBytes::from_string(options.client_id.clone()),
            next_id: AtomicI32::new(0),
            outgoing,
            in_flight: Arc::new(Semaphore::new(IN_FLIGHT_MAX)),
            waiting: Mutex::default(),
            closing: CancellationToken::new(),
        });
        let frames = FrameReader::new(read, options.response_bytes_max);
        let (running, closing) = (run(shared.clone(), frames, write, queued), shared.clone());
        let task = task::spawn(async move {
            // Otherwise pending requests would wait forever.
            if let Err(panic) = caught(running).await {
                closing.close(&format!("the connection task panicked: {panic}"));
            }
        });
        Ok(Self { shared, task, progress, renew_at, versions: OnceCell::new() })
    }

    /// Sends `request` in `version` and awaits its response.
    pub async fn send(
        &self,
        version: i16,
        request: impl Into<RequestKind>,
        timeout: Duration,
    ) -> Result<ResponseKind, SendError> {
        let request = request.into();
        let api = api_of(&request)?;
        let encode = |id: i32, client_id: &StrBytes| encode(id, client_id, version, &request);
        let body = self.exchange(encode, timeout).await?;
        wire::client::decode_response_body(api, version, body).map_err(|error| {
            let reason = error.to_string();
            self.shared.close(&reason);
            SendError::Decode { peer: self.shared.peer.clone(), reason }
        })
    }

    /// Sends `request` in `version` without expecting a response (Produce with `acks=0`). Returns once the
    /// bytes are written; the only sign of a failure is that the peer closes the connection. It counts toward
    /// the limit of in-flight requests.
    pub async fn send_one_way(
        &self,
        version: i16,
        request: impl Into<RequestKind>,
        timeout: Duration,
    ) -> Result<(), SendError> {
        let request = request.into();
        let encode = |id: i32, client_id: &StrBytes| encode(id, client_id, version, &request);
        self.with_timeout(timeout, self.shared.one_way(encode)).await
    }

    /// Sends `body` with a version 1 (non-flexible) request header and returns the response body. For APIs
    /// without a message type.
    pub async fn send_raw(
        &self,
        api_key: i16,
        version: i16,
        body: &[u8],
        timeout: Duration,
    ) -> Result<Bytes, SendError> {
        let encode = |id: i32, client_id: &StrBytes| Ok(raw_frame(api_key, version, id, client_id, body));
        self.exchange(encode, timeout).await
    }

    /// Sends the frame that `encode` builds from a correlation id and the client id; awaits the
    /// response frame after its correlation id.
    async fn exchange(
        &self,
        encode: impl FnOnce(i32, &StrBytes) -> Result<Vec<u8>, SendError>,
        timeout: Duration,
    ) -> Result<Bytes, SendError> {
        self.with_timeout(timeout, self.shared.exchange(encode)).await
    }

    /// Awaits `sending`, and closes the connection if it times out.
    async fn with_timeout<T>(
        &self,
        timeout: Duration,
        sending: impl Future<Output = Result<T, SendError>>,
    ) -> Result<T, SendError> {
        let mut sending = std::pin::pin!(sending);
        let mut sent = tokio::time::timeout(timeout, sending.as_mut()).await;
        while sent.is_err()
            && let Some(left) = self.progress.as_ref().and_then(|progress| progress.remaining(timeout))
        {
            sent = tokio::time::timeout(left, sending.as_mut()).await;
        }
        sent.unwrap_or_else(|_| {
            // Before the exchange is dropped, so that other requests fail with the cause and not "cancelled".
            self.shared.close("a request timed out");
            Err(SendError::TimedOut { peer: self.shared.peer.clone(), after: timeout })
        })
    }

    /// The peer, as `host:port`.
    pub fn peer(&self) -> &str {
        &self.shared.peer
    }

    /// Whether the server will soon close it because its authentication expires.
    pub fn expires_soon(&self) -> bool {
        self.renew_at.is_some_and(|at| Instant::now() >= at)
    }

    /// Whether it has closed.
    pub fn is_closed(&self) -> bool {
        self.shared.lock().closed.is_some()
    }

    /// Whether it closed because of a TLS or SASL setting.
    pub fn is_security_failure(&self) -> bool {
        self.shared.lock().is_security_failure
    }

    /// Waits until either end has closed the connection.
    pub async fn closed(&self) {
        self.shared.closing.cancelled().await;
    }

    /// Closes the connection and fails all pending requests.
    pub fn close(&self) {
        self.shared.close("it was closed by this end");
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, PendingRequests> {
        self.waiting.lock().expect("the lock is not poisoned")
    }

    fn close(&self, reason: &str) {
        let mut waiting = self.lock();
        waiting.closed.get_or_insert_with(|| reason.into());
        // Dropping the senders fails the pending requests.
        waiting.by_id.clear();
        drop(waiting);
        self.closing.cancel();
    }

    fn closed_error(&self) -> SendError {
        let reason = self.lock().closed.clone().unwrap_or_else(|| "unknown".into());
        SendError::Closed { peer: self.peer.clone(), reason }
    }

    /// Registers `sender` for the response to `id`. Returns `false` if the connection is closed.
    fn register(&self, id: i32, sender: oneshot::Sender<Bytes>) -> bool {
        let mut waiting = self.lock();
        let open = waiting.closed.is_none();
        if open {
            waiting.by_id.insert(id, sender);
        }
        open
    }

    async fn exchange(
        &self,
        encode: impl FnOnce(i32, &StrBytes) -> Result<Vec<u8>, SendError>,
    ) -> Result<Bytes, SendError> {
        let _permit = self.in_flight.acquire().await.expect("the semaphore is never closed");
        let id = self.next_id();
        let frame = encode(id, &self.client_id)?;
        let (sender, receiver) = oneshot::channel();
        if !self.register(id, sender) {
            return Err(self.closed_error());
        }
        let mut guard = CloseOnCancel { shared: Some(self) };
        if self.outgoing.send(Outgoing { frame, one_way: None }).is_err() {
            guard.shared = None;
            return Err(self.closed_error());
        }
        let outcome = receiver.await;
        guard.shared = None;
        outcome.map_err(|_| self.closed_error())
    }

    async fn one_way(
        &self,
        encode: impl FnOnce(i32, &StrBytes) -> Result<Vec<u8>, SendError>,
    ) -> Result<(), SendError> {
        let permit = self.in_flight.clone().acquire_owned().await.expect("the semaphore is never closed");
        let frame = encode(self.next_id(), &self.client_id)?;
        if self.lock().closed.is_some() {
            return Err(self.closed_error());
        }
        let (written, receiver) = oneshot::channel();
        let one_way = Some(OneWay { written, _permit: permit });
        // A frame that cannot be queued is dropped, which fails the wait below.
        let _ = self.outgoing.send(Outgoing { frame, one_way });
        receiver.await.map_err(|_| self.closed_error())
    }

    fn next_id(&self) -> i32 {
        self.next_id.fetch_add(1, Ordering::Relaxed) & i32::MAX
    }
}

fn api_of(request: &RequestKind) -> Result<ApiKey, SendError> {
    wire::request::api_of(request)
        .ok_or_else(|| SendError::Encode("the request type is not supported".to_owned()))
}

fn encode(id: i32, client_id: &StrBytes, version: i16, request: &RequestKind) -> Result<Vec<u8>, SendError> {
    let mut frame = Vec::new();
    wire::client::encode_request(id, Some(client_id), api_of(request)?, version, request, &mut frame)
        .map_err(|error| SendError::Encode(error.to_string()))?;
    Ok(frame)
}

/// Closes the connection if a request is canceled before its response arrives.
struct CloseOnCancel<'a> {
    shared: Option<&'a Shared>,
}

impl Drop for CloseOnCancel<'_> {
    fn drop(&mut self) {
        if let Some(shared) = self.shared {
            shared.close("a request was cancelled");
        }
    }
}

fn raw_frame(api_key: i16, version: i16, id: i32, client_id: &str, body: &[u8]) -> Vec<u8> {
    let client = client_id.as_bytes();
    let client_length = i16::try_from(client.len()).expect("client IDs are short");
    let length = 2 + 2 + 4 + 2 + client.len() + body.len();
    let mut frame = Vec::with_capacity(4 + length);
    frame.extend_from_slice(&u32::try_from(length).expect("requests are below 2 GiB").to_be_bytes());
    frame.extend_from_slice(&api_key.to_be_bytes());
    frame.extend_from_slice(&version.to_be_bytes());
    frame.extend_from_slice(&id.to_be_bytes());
    frame.extend_from_slice(&client_length.to_be_bytes());
    frame.extend_from_slice(client);
    frame.extend_from_slice(body);
    frame
}

async fn run(
    shared: Arc<Shared>,
    frames: FrameReader,
    write: Box<dyn WriteHalf>,
    queued: mpsc::UnboundedReceiver<Outgoing>,
) {
    let reason = tokio::select! {
        reason = receive(&shared, frames) => reason,
        error = transmit(write, queued) => error.to_string(),
        () = shared.closing.cancelled() => return,
    };
    shared.close(&reason);
}

/// Delivers responses to their requests; returns why it stopped.
async fn receive(shared: &Shared, mut frames: FrameReader) -> String {
    let mut has_responded = false;
    loop {
        let mut frame = match frames.next().await.map_err(FrameError::for_client) {
            Ok(Some(frame)) => frame,
            Ok(None) => return end_of_stream(shared, None, has_responded),
            Err(error) => return end_of_stream(shared, Some(&error), has_responded),
        };
        if frame.len() < 4 {
            return format!("a response of {} bytes has no correlation id", frame.len());
        }
        let id = frame.get_i32();
        has_responded |= id != PROBE_ID;
        let Some(waiter) = shared.lock().by_id.remove(&id) else {
            return format!("received a response with unknown correlation id {id}");
        };
        // A request that was just canceled has already closed the connection.
        let _ = waiter.send(frame);
    }
}

/// Logs a failure that points to the security settings, and returns the reason for closing.
fn end_of_stream(shared: &Shared, error: Option<&io::Error>, has_responded: bool) -> String {
    if let Some(cause) = error.and_then(SecurityError::find_in) {
        shared.lock().is_security_failure = true;
        cause.warn(&shared.peer);
    } else if !has_responded && shared.lock().by_id.keys().any(|id| *id != PROBE_ID) {
        tracing::info!(
            peer = shared.peer,
            "another node closed a new connection without a response; if this repeats, its listener requires \
             SASL (listener.security.protocol.map), or this node's principal lacks ClusterAction (super.users)"
        );
    }
    error.map_or_else(|| "the other end closed it".to_owned(), ToString::to_string)
}

/// Writes queued frames; returns why it stopped.
async fn transmit(mut write: Box<dyn WriteHalf>, mut queued: mpsc::UnboundedReceiver<Outgoing>) -> io::Error {
    while let Some(Outgoing { frame: mut frames, one_way }) = queued.recv().await {
        let mut one_ways: Vec<OneWay> = one_way.into_iter().collect();
        while frames.len() < WRITE_BYTES {
            let Ok(more) = queued.try_recv() else { break };
            frames.extend_from_slice(&more.frame);
            one_ways.extend(more.one_way);
        }
        let written = match write.write_all(&frames).await {
            // TLS buffers what was written.
            Ok(()) => write.flush().await,
            failed => failed,
        };
        if let Err(error) = written {
            return error;
        }
        for one_way in one_ways {
            // The sender may have timed out meanwhile.
            let _ = one_way.written.send(());
        }
    }
    io::ErrorKind::BrokenPipe.into()
}

#[cfg(test)]
mod tests;
