//! The client handle, with one method per ZooKeeper operation.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use net::Network;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::address::ConnectString;
use super::connector::ZkConnector;
use super::error::Error;
use super::messages::{self, SessionInfo, Stat, ZkAcl, ZkRequest};
use super::operations::{self, MultiError, ZkOp, ZkOpResult};
use super::queue::PendingRequest;
use super::session::{Command, OutagePolicy, SessionChannels, SessionTask};
use super::tls;
use super::watches::{WatchRequest, ZkEvents};
use crate::jute::JuteReader;
use crate::options::ClientOptions;

/// The limit on pipelined reads. A server handles about 50,000 per second; more would only queue there.
const READS_IN_FLIGHT_MAX: usize = 512;

/// Used if the configured timeout is zero.
const DEFAULT_SESSION_TIMEOUT: Duration = Duration::from_secs(18);

/// A handle to a session.
///
/// Requests may be concurrent; ZooKeeper executes them in the order in which their futures were first polled.
/// After a lost connection, unanswered retriable requests are resent in that order.
/// Paths are relative to the chroot. Dropping the last clone closes the session.
#[derive(Clone)]
pub struct ZkClient {
    address: Arc<ConnectString>,
    /// Unbounded, but it holds at most one request per waiting caller.
    commands: mpsc::UnboundedSender<Command>,
    session_id: i64,
    session_timeout: Duration,
    set_acl: bool,
}

/// An error in opening a session.
pub(crate) enum SessionOpenError {
    Certificates(String),
    Connect(Error),
}

impl ZkClient {
    pub(crate) async fn start(
        network: Arc<dyn Network>,
        address: ConnectString,
        options: &ClientOptions,
        policy: OutagePolicy,
    ) -> Result<(Self, ZkEvents), SessionOpenError> {
        let tls =
            options.tls.as_ref().map(tls::connector).transpose().map_err(SessionOpenError::Certificates)?;
        let timeout =
            if options.session_timeout.is_zero() { DEFAULT_SESSION_TIMEOUT } else { options.session_timeout };
        let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        let requested = SessionInfo { timeout_ms, password: vec![0; 16], ..SessionInfo::default() };
        let deadline = Instant::now() + options.connection_timeout.unwrap_or(requested.timeout());
        let mut connector = ZkConnector {
            network,
            servers: address.servers.clone(),
            tls,
            credentials: options.credentials.clone(),
            waits_for_start: options.connection_timeout.is_some(),
            attempts: 0,
        };
        let connected = connector.connect(&requested, 0, deadline).await;
        let (connection, session) = connected.map_err(|error| match error {
            Error::ConnectionLoss(reason) => SessionOpenError::Connect(Error::SessionEnded(reason)),
            error => SessionOpenError::Connect(error),
        })?;
        let ((command_tx, commands), (events, event_rx)) =
            (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let client = Self {
            address: Arc::new(address.clone()),
            commands: command_tx,
            session_id: session.id,
            session_timeout: session.timeout(),
            set_acl: options.set_acl,
        };
        let task =
            SessionTask::new(connector, address, session, policy, SessionChannels { commands, events });
        // The task ends with the last handle, and `close` waits for it.
        drop(net::task::spawn(task.run(connection)));
        Ok((client, event_rx))
    }

    /// The ID that the session's ephemeral znodes have as their owner.
    pub fn session_id(&self) -> i64 {
        self.session_id
    }

    /// The session timeout that the server granted.
    pub fn session_timeout(&self) -> Duration {
        self.session_timeout
    }

    /// Closes the session, which deletes its ephemeral znodes if a server is connected.
    pub async fn close(&self) {
        let (closed, ended) = oneshot::channel();
        // Both fail only because the task has ended.
        let _ = self.commands.send(Command::Close(closed));
        let _ = ended.await;
    }

    async fn call<T>(
        &self,
        request: ZkRequest,
        is_retriable: bool,
        read: impl FnOnce(&mut JuteReader<&[u8]>) -> io::Result<T>,
    ) -> Result<T, Error> {
        self.call_watching(request, is_retriable, None, read).await
    }

    async fn call_watching<T>(
        &self,
        request: ZkRequest,
        is_retriable: bool,
        watch: Option<WatchRequest>,
        read: impl FnOnce(&mut JuteReader<&[u8]>) -> io::Result<T>,
    ) -> Result<T, Error> {
        let (reply, response) = oneshot::channel();
        let ended = || Error::SessionEnded("the session is closed".to_owned());
        let pending = PendingRequest { request, is_retriable, watch, reply };
        self.commands.send(Command::Request(pending)).map_err(|_| ended())?;
        let body = response.await.unwrap_or_else(|_| Err(ended()))?;
        read(&mut JuteReader::new(body.as_ref())).map_err(|error| Error::MalformedResponse(error.to_string()))
    }

    /// Makes the server catch up with the leader, so that later reads are at least as recent as this call.
    pub async fn sync(&self) -> Result<(), Error> {
        self.call(ZkRequest::sync(&self.address.path("/")), true, |_| Ok(())).await
    }

    pub async fn exists(&self, path: &str) -> Result<bool, Error> {
        Ok(self.stat(path).await?.is_some())
    }

    /// Returns a znode's metadata, if the znode exists.
    pub async fn stat(&self, path: &str) -> Result<Option<Stat>, Error> {
        if_exists(self.call(ZkRequest::exists(&self.address.path(path), false), true, messages::stat).await)
    }

    pub async fn get_data(&self, path: &str) -> Result<(Vec<u8>, Stat), Error> {
        self.call(ZkRequest::get_data(&self.address.path(path), false), true, messages::data_and_stat).await
    }

    /// Returns the sorted names of a znode's children.
    pub async fn get_children(&self, path: &str) -> Result<Vec<String>, Error> {
        self.call(ZkRequest::get_children(&self.address.path(path), false), true, messages::children).await
    }

    /// Reads many znodes with pipelined requests. A missing znode is `None`.
    pub async fn get_many(&self, paths: &[String]) -> Result<Vec<Option<(Vec<u8>, Stat)>>, Error> {
        let reads = stream::iter(0..paths.len())
            .map(|index| async move { if_exists(self.get_data(&paths[index]).await) });
        reads.buffered(READS_IN_FLIGHT_MAX).try_collect().await
    }

    /// Like [`ZkClient::stat`], and watches for the znode's creation, deletion or next change.
    pub async fn watch_exists(&self, path: &str) -> Result<Option<Stat>, Error> {
        let path = self.address.path(path);
        let request = ZkRequest::exists(&path, true);
        if_exists(self.call_watching(request, true, Some(WatchRequest::Exists(path)), messages::stat).await)
    }

    /// Like [`ZkClient::get_data`], and watches for the deletion or next change of a znode that exists.
    pub async fn watch_data(&self, path: &str) -> Result<(Vec<u8>, Stat), Error> {
        let path = self.address.path(path);
        let request = ZkRequest::get_data(&path, true);
        self.call_watching(request, true, Some(WatchRequest::Data(path)), messages::data_and_stat).await
    }

    /// Like [`ZkClient::get_children`], and watches the list of children of a znode that exists.
    pub async fn watch_children(&self, path: &str) -> Result<Vec<String>, Error> {
        let path = self.address.path(path);
        let request = ZkRequest::get_children(&path, true);
        self.call_watching(request, true, Some(WatchRequest::Children(path)), messages::children).await
    }

    /// Applies the operations atomically. Never retried: after `ConnectionLoss` the outcome is unknown, so the
    /// caller must sync, read and compare.
    pub async fn multi(&self, operations: &[ZkOp]) -> Result<Vec<ZkOpResult>, MultiError> {
        let parts: Vec<ZkRequest> =
            operations.iter().map(|part| part.request(&self.address, self.set_acl)).collect();
        self.call(ZkRequest::multi(&parts), false, |jute| operations::results(jute, &self.address)).await?
    }

    /// Creates an empty persistent znode and its parents, unless they exist.
    pub async fn ensure_path(&self, path: &str) -> Result<(), Error> {
        let ends = path.match_indices('/').skip(1).map(|(end, _)| end).chain([path.len()]);
        for prefix in ends.map(|end| &path[..end]).collect::<Vec<_>>() {
            // Without the check, a parent's ACL could deny the creation of a znode that exists.
            if self.exists(prefix).await? {
                continue;
            }
            match self.create(prefix, &[], ZkAcl::for_path(self.set_acl, prefix)).await {
                Ok(()) | Err(Error::NodeExists) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Creates a persistent znode. After a retry, `NodeExists` may be the result of this request's first
    /// attempt.
    pub(crate) async fn create(&self, path: &str, data: &[u8], acls: &[ZkAcl]) -> Result<(), Error> {
        self.call(ZkRequest::create(&self.address.path(path), data, acls, 0), true, |_| Ok(())).await
    }

    /// Sets a znode's data regardless of its version.
    pub(crate) async fn set_data(&self, path: &str, data: &[u8]) -> Result<(), Error> {
        self.call(ZkRequest::set_data(&self.address.path(path), data, None), true, |_| Ok(())).await
    }

    /// Deletes a znode regardless of its version. After a retry, `NoNode` may be the result of this request's
    /// first attempt.
    pub(crate) async fn delete(&self, path: &str) -> Result<(), Error> {
        self.call(ZkRequest::delete(&self.address.path(path), None), true, |_| Ok(())).await
    }

    /// Deletes a znode if it has this version. Never retried: another client may have recreated the znode
    /// with the same version.
    pub(crate) async fn delete_version(&self, path: &str, version: i32) -> Result<(), Error> {
        self.call(ZkRequest::delete(&self.address.path(path), Some(version)), false, |_| Ok(())).await
    }

    /// Atomically updates one znode and creates another. Never retried.
    pub(crate) async fn set_and_create(
        &self,
        (changed, data, version): (&str, &[u8], i32),
        (created, content, acls): (&str, &[u8], &[ZkAcl]),
    ) -> Result<(), Error> {
        let set = ZkRequest::set_data(&self.address.path(changed), data, Some(version));
        let create = ZkRequest::create(&self.address.path(created), content, acls, 0);
        let results = |jute: &mut JuteReader<&[u8]>| operations::results(jute, &self.address);
        self.call(ZkRequest::multi(&[set, create]), false, results)
            .await?
            .map(drop)
            .map_err(|failed| failed.error)
    }
}

fn if_exists<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::NoNode) => Ok(None),
        result => result.map(Some),
    }
}
