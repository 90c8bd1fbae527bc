//! The session task: serves requests and reconnects until the session is closed or has ended.

use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout};

use super::address::ConnectString;
use super::connection::{FrameReader, ZkConnection};
use super::connector::ZkConnector;
use super::error::{ConnectionFailure, Error};
use super::frames::RESPONSE_BYTES_MAX;
use super::messages::{NOTIFICATION_XID, PING_XID, SET_WATCHES_XID, SessionInfo, ZkRequest, ZkResponse};
use super::queue::{PendingRequest, ZkRequestQueue};
use super::watches::{Watches, ZkEvent};
use crate::jute::invalid;

/// Frames are batched up to this size before they are sent.
const BATCH_BYTES: usize = 64 << 10;
/// The time to wait for the response to a close request. Without one, the session expires on the server
/// later.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The behavior when no server has been reachable for the session timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OutagePolicy {
    /// Ends the session. Suits a command.
    EndSession,
    /// Fails the waiting requests and keeps trying. An ensemble that was down restarts the timeouts of all
    /// sessions, so a broker that resumes its session stays registered.
    KeepSession,
}

/// A message from a client handle.
pub(super) enum Command {
    Request(PendingRequest),
    /// Closes the session. The sender is dropped when that is done.
    Close(oneshot::Sender<()>),
}

/// The task's side of the channels to the client handles.
pub(super) struct SessionChannels {
    /// Closed when the last handle is dropped.
    pub commands: UnboundedReceiver<Command>,
    pub events: UnboundedSender<ZkEvent>,
}

pub(super) struct SessionTask {
    connector: ZkConnector,
    address: ConnectString,
    session: SessionInfo,
    policy: OutagePolicy,
    channels: SessionChannels,
    queue: ZkRequestQueue,
    watches: Watches,
    /// The highest zxid in any response. A server that is behind it must not serve this session.
    zxid: i64,
    last_received: Instant,
    is_ping_pending: bool,
    /// Dropped with the task, which wakes the caller of `close`.
    closed: Option<oneshot::Sender<()>>,
}

impl SessionTask {
    pub fn new(
        connector: ZkConnector,
        address: ConnectString,
        session: SessionInfo,
        policy: OutagePolicy,
        channels: SessionChannels,
    ) -> Self {
        Self {
            connector,
            address,
            session,
            policy,
            channels,
            queue: ZkRequestQueue::default(),
            watches: Watches::default(),
            zxid: 0,
            last_received: Instant::now(),
            is_ping_pending: false,
            closed: None,
        }
    }

    /// Serves requests until the session is closed or ends.
    pub async fn run(mut self, mut connection: ZkConnection) {
        let error = loop {
            match self.serve(&mut connection).await {
                Ok(()) => {
                    // A failed close is harmless: the session expires.
                    let _ = timeout(CLOSE_TIMEOUT, close(&mut connection)).await;
                    return;
                }
                Err(ConnectionFailure::Session(error)) => break error,
                Err(ConnectionFailure::Connection(cause)) => {
                    tracing::warn!(%cause, "lost the connection to ZooKeeper; reconnecting");
                    self.queue.on_connection_loss(&cause.to_string())
                }
            }
            drop(connection);
            self.emit(ZkEvent::Disconnected);
            match self.reconnect().await {
                Some(Ok(next)) => connection = next,
                Some(Err(error)) => break error,
                None => return,
            }
            tracing::info!("reconnected to ZooKeeper, and resumed the session");
            self.emit(ZkEvent::Reconnected);
        };
        tracing::warn!(%error, "the ZooKeeper session has ended, and the broker's registration with it");
        self.emit(ZkEvent::Expired(error.to_string()));
        self.queue.fail_all(&error);
        while let Some(Command::Request(pending)) = self.channels.commands.recv().await {
            pending.complete(Err(error.clone()));
        }
    }

    fn emit(&self, event: ZkEvent) {
        // The owner may have no interest in events.
        let _ = self.channels.events.send(event);
    }

    /// Connects to another server. Returns `None` if the session is closed first.
    async fn reconnect(&mut self) -> Option<Result<ZkConnection, Error>> {
        let mut deadline = self.last_received + self.session.timeout();
        loop {
            let reason = match self.resume(deadline).await? {
                Ok((connection, session)) => {
                    self.session = session;
                    return Some(Ok(connection));
                }
                Err(Error::ConnectionLoss(reason)) => reason,
                Err(error) => return Some(Err(error)),
            };
            let reason = format!("cannot resume the session on any server: {reason}");
            match self.policy {
                OutagePolicy::EndSession => return Some(Err(Error::SessionEnded(reason))),
                OutagePolicy::KeepSession => {
                    tracing::error!(
                        reason,
                        unreachable_ms = self.last_received.elapsed().as_millis(),
                        "ZooKeeper is unreachable, so the broker's registration may have expired; retrying"
                    );
                    self.queue.fail_all(&Error::ConnectionLoss(reason));
                }
            }
            deadline = Instant::now() + self.session.timeout();
        }
    }

    /// Tries the servers until the deadline, and queues requests meanwhile.
    async fn resume(&mut self, deadline: Instant) -> Option<Result<(ZkConnection, SessionInfo), Error>> {
        let connect = self.connector.connect(&self.session, self.zxid, deadline);
        tokio::pin!(connect);
        loop {
            tokio::select! {
                biased;
                connected = &mut connect => return Some(connected),
                command = self.channels.commands.recv() => match command? {
                    Command::Request(pending) => self.queue.push(pending),
                    Command::Close(_) => return None,
                },
            }
        }
    }

    /// Queues a request. Returns `false` if the session is to be closed instead.
    fn accept(&mut self, command: Option<Command>) -> bool {
        match command {
            Some(Command::Request(pending)) => self.queue.push(pending),
            Some(Command::Close(closed)) => self.closed = Some(closed),
            None => return false,
        }
        self.closed.is_none()
    }

    /// Sends and receives on one connection. Returns `Ok` when the session is to be closed.
    async fn serve(&mut self, connection: &mut ZkConnection) -> Result<(), ConnectionFailure> {
        let ZkConnection { input, output } = connection;
        (self.last_received, self.is_ping_pending) = (Instant::now(), false);
        for frame in self.watches.restore(self.zxid) {
            output.push(&frame);
        }
        loop {
            while output.len() < BATCH_BYTES
                && let Some(frame) = self.queue.next_frame()
            {
                output.push(&frame);
            }
            // An in-flight request makes a ping unnecessary: its response proves liveness, and its absence
            // triggers the timeout.
            let may_ping = !self.is_ping_pending && !self.queue.has_in_flight();
            let (last_received, timeout) = (self.last_received, self.session.timeout());
            tokio::select! {
                // Timers come last, so that data which has already arrived prevents a timeout even if this
                // task was delayed.
                biased;
                sent = output.send(), if !output.is_drained() => sent?,
                received = input.receive() => {
                    received?;
                    self.last_received = Instant::now();
                    self.handle_responses(input)?;
                }
                command = self.channels.commands.recv() => if !self.accept(command) {
                    return Ok(());
                },
                () = sleep_until(last_received + timeout / 3), if may_ping => {
                    output.push(&ZkRequest::ping().frame(PING_XID));
                    self.is_ping_pending = true;
                }
                () = sleep_until(last_received + timeout * 2 / 3) => {
                    return Err(io::Error::new(ErrorKind::TimedOut, "the server stopped responding").into());
                }
            }
            while let Ok(command) = self.channels.commands.try_recv() {
                if !self.accept(Some(command)) {
                    return Ok(());
                }
            }
        }
    }

    fn handle_responses(&mut self, input: &mut FrameReader) -> Result<(), ConnectionFailure> {
        loop {
            let result = match input.frames.next(RESPONSE_BYTES_MAX) {
                Ok(None) => return Ok(()),
                Ok(Some(frame)) => self.handle_response(frame),
                Err(error) => Err(error.into()),
            };
            if let Err(ConnectionFailure::Connection(error)) = &result
                && error.kind() == ErrorKind::InvalidData
            {
                self.queue.on_malformed_response(&error.to_string());
            }
            result?;
        }
    }

    fn handle_response(&mut self, frame: Bytes) -> Result<(), ConnectionFailure> {
        let response = ZkResponse::parse(frame).map_err(|_| invalid("the response is truncated"))?;
        if response.xid == NOTIFICATION_XID {
            if let Some((path, kind)) = self.watches.on_notification(&response.body)? {
                self.emit(ZkEvent::Watch { path: self.address.relative(&path), kind });
            }
            return Ok(());
        }
        if response.xid == PING_XID && self.is_ping_pending {
            self.is_ping_pending = false;
            return Ok(());
        }
        match response.error {
            SESSION_EXPIRED => Err(ConnectionFailure::session("the session has expired")),
            AUTH_FAILED | AUTH_REQUIRED => Err(ConnectionFailure::session(
                "ZooKeeper requires authentication; provide the brokers' credentials (the `Client` section \
                 of their JAAS file)",
            )),
            // The request was not applied, and later ones may depend on it. Reconnect and resend from this
            // request.
            SESSION_MOVED | THROTTLED => {
                let reason = format!("the server deferred the request with error {}", response.error);
                Err(io::Error::new(ErrorKind::ConnectionAborted, reason).into())
            }
            // Its zxid is not recorded: the changes that later setWatches requests report are still to come.
            0 if response.xid == SET_WATCHES_XID => Ok(()),
            code if response.xid == SET_WATCHES_XID => Err(ConnectionFailure::session(format!(
                "cannot restore the session's watches: {}",
                Error::from_code(code)
            ))),
            _ => {
                self.zxid = self.zxid.max(response.zxid);
                Ok(self.queue.on_response(response, &mut self.watches)?)
            }
        }
    }
}

const SESSION_EXPIRED: i32 = -112;
const AUTH_FAILED: i32 = -115;
const SESSION_MOVED: i32 = -118;
const AUTH_REQUIRED: i32 = -124;
const THROTTLED: i32 = -127;

/// Sends a close request and waits for its response.
async fn close(connection: &mut ZkConnection) -> io::Result<()> {
    const XID: i32 = 0;
    connection.output.push(&ZkRequest::close().frame(XID));
    connection.output.send().await?;
    while ZkResponse::parse(connection.next(RESPONSE_BYTES_MAX).await?)?.xid != XID {}
    Ok(())
}
