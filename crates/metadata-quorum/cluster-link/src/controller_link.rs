//! Sends requests to the active controller, like Kafka's `NodeToControllerChannelManager`.
//!
//! If this node is the active controller, requests go directly to its event loop. Otherwise they share one
//! connection. A deposed controller returns NOT_CONTROLLER, and a dead one closes the connection; in both
//! cases the request is retried with the next controller until its deadline. An unresponsive controller is
//! abandoned shortly after another one is elected.
//!
//! Requests must be safe to send twice, as Kafka's are.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use auth::{Peer, RequestContext};
use bytes::Bytes;
use locks::{Mutex, watch};
use model::{ErrorCode, NodeId};
use net::{ConnectError, ConnectOptions, Connection, Dialer, Network, SendError};
use tokio::time::Instant;
use wire::api::{ApiKey, ListenerKind};
use wire::messages::{EnvelopeRequest, RequestKind, ResponseKind};

use crate::controller_handle::ControllerHandle;
use crate::versions::RequestVersions;

const ENVELOPE_VERSION: i16 = 0;
/// The backoff before a retry, unless the leader changes first.
const RETRY_BACKOFF: Duration = Duration::from_millis(25);
/// The time that a deposed but live controller gets to respond before it is abandoned.
const REPLACED_GRACE: Duration = Duration::from_millis(250);

/// The location of the active controller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ControllerLocation {
    /// No active controller is known.
    #[default]
    Unknown,
    /// The active controller is in this process.
    Local,
    /// The active controller is another node.
    Remote {
        /// The node id.
        node: NodeId,
        /// The host of its controller listener.
        host: String,
        /// The port of its controller listener.
        port: u16,
    },
}

/// The reason a request to the controller failed.
#[derive(Debug, thiserror::Error)]
pub enum ControllerLinkError {
    /// There was no active controller.
    #[error("no active controller is known")]
    NoController,
    /// The node that received the request is not the active controller.
    #[error("the controller that received the request is not active")]
    NotController,
    /// The controller is unreachable.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The controller did not respond.
    #[error(transparent)]
    Send(#[from] SendError),
    /// The request cannot be forwarded, or its response cannot be decoded. Not retriable.
    #[error("the request cannot be forwarded: {0}")]
    InvalidMessage(String),
    /// This node is shutting down.
    #[error("this node is shutting down")]
    ShuttingDown,
}

impl ControllerLinkError {
    /// Returns the error code for a client whose request could not be forwarded.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NoController | Self::NotController | Self::Connect(_) | Self::Send(_) => {
                ErrorCode::RequestTimedOut
            }
            Self::InvalidMessage(_) => ErrorCode::UnknownServerError,
            Self::ShuttingDown => ErrorCode::NotController,
        }
    }
}

/// Sends requests to the active controller. Cheap to clone; clones share the connection.
#[derive(Clone)]
pub struct ControllerLink {
    inner: Arc<Inner>,
}

struct Inner {
    network: Arc<dyn Network>,
    options: ConnectOptions,
    location: watch::Receiver<ControllerLocation>,
    local: Option<ControllerHandle>,
    /// The identity for this node's own requests to its local controller.
    local_peer: Arc<Peer>,
    /// The dialer for the most recently used controller.
    dialer: Mutex<Option<Arc<Dialer>>>,
}

impl ControllerLink {
    /// Creates a link that follows `location`. `local` is this node's controller, if it has that role.
    pub fn new(
        network: Arc<dyn Network>,
        options: ConnectOptions,
        location: watch::Receiver<ControllerLocation>,
        local: Option<ControllerHandle>,
    ) -> Self {
        let (local_peer, dialer) = (Peer::internal(ListenerKind::Controller), Mutex::default());
        Self { inner: Arc::new(Inner { network, options, location, local, local_peer, dialer }) }
    }

    /// Returns a link with its own connection, so that its requests do not queue behind others.
    pub fn with_own_connection(&self) -> Self {
        let Inner { network, options, location, local, .. } = self.inner.as_ref();
        Self::new(network.clone(), options.clone(), location.clone(), local.clone())
    }

    /// Returns the current location of the controller.
    pub fn location(&self) -> ControllerLocation {
        self.inner.location.borrow().clone()
    }

    /// Waits until the controller's location changes.
    pub async fn location_changed(&self) {
        let mut location = self.inner.location.clone();
        location.mark_unchanged();
        if location.changed().await.is_err() {
            std::future::pending().await
        }
    }

    /// Waits until this node is the active controller.
    pub async fn wait_until_local(&self) {
        let mut location = self.inner.location.clone();
        if location.wait_for(|current| *current == ControllerLocation::Local).await.is_err() {
            std::future::pending().await
        }
    }

    /// Sends a request to the active controller, retrying across failovers until `deadline`.
    pub async fn request(
        &self,
        version: i16,
        request: impl Into<RequestKind>,
        deadline: Instant,
    ) -> Result<ResponseKind, ControllerLinkError> {
        let request = request.into();
        self.retry_boxed(RequestVersions::new(request.api(), version..=version), request, None, deadline)
            .await
    }

    /// Like [`ControllerLink::request`], in the highest of `versions` that the controller supports.
    pub async fn request_negotiated(
        &self,
        versions: RequestVersions,
        request: impl Into<RequestKind>,
        deadline: Instant,
    ) -> Result<ResponseKind, ControllerLinkError> {
        self.retry_boxed(versions, request.into(), None, deadline).await
    }

    /// Forwards a client's request to the active controller (KIP-590), retrying until `deadline`.
    pub async fn forward(
        &self,
        ctx: &RequestContext,
        request: RequestKind,
        deadline: Instant,
    ) -> Result<ResponseKind, ControllerLinkError> {
        let versions = RequestVersions::new(request.api(), ctx.version..=ctx.version);
        self.retry_boxed(versions, request, Some(ctx), deadline).await
    }

    /// Boxes the retry loop, so that it is not compiled again in every calling crate.
    fn retry_boxed<'a>(
        &'a self,
        versions: RequestVersions,
        request: RequestKind,
        client: Option<&'a RequestContext>,
        deadline: Instant,
    ) -> Pin<Box<dyn Future<Output = Result<ResponseKind, ControllerLinkError>> + Send + 'a>> {
        Box::pin(self.retry(versions, request, client, deadline))
    }

    async fn retry(
        &self,
        versions: RequestVersions,
        request: RequestKind,
        client: Option<&RequestContext>,
        deadline: Instant,
    ) -> Result<ResponseKind, ControllerLinkError> {
        loop {
            let mut location = self.inner.location.clone();
            let target = location.borrow_and_update().clone();
            let result = tokio::select! {
                biased;
                result = self.attempt(&versions, &request, client, deadline) => result,
                () = wait_until_replaced(location.clone(), target) => continue,
            };
            let error = match result {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            if Instant::now() >= deadline || matches!(error, ControllerLinkError::InvalidMessage(_)) {
                return Err(error);
            }
            let retry_at = match error {
                ControllerLinkError::NoController => deadline,
                _ => deadline.min(Instant::now() + RETRY_BACKOFF),
            };
            if let Ok(Err(_)) = tokio::time::timeout_at(retry_at, location.changed()).await {
                return Err(ControllerLinkError::ShuttingDown);
            }
        }
    }

    /// Sends the request once to the current controller, in an envelope if it is forwarded for a client.
    async fn attempt(
        &self,
        versions: &RequestVersions,
        request: &RequestKind,
        client: Option<&RequestContext>,
        deadline: Instant,
    ) -> Result<ResponseKind, ControllerLinkError> {
        match self.location() {
            ControllerLocation::Unknown => Err(ControllerLinkError::NoController),
            ControllerLocation::Local if is_for_quorum(request) => Err(ControllerLinkError::NotController),
            ControllerLocation::Local => {
                let local = self.inner.local.as_ref().ok_or(ControllerLinkError::NotController)?;
                let api = api_of(request)?;
                let local_ctx = || RequestContext::new(api, versions.newest(), self.inner.local_peer.clone());
                let pending = local.decide(client.cloned().unwrap_or_else(local_ctx), request.clone());
                match tokio::time::timeout_at(deadline, pending).await {
                    Ok(result) => result.map_err(|_| ControllerLinkError::NotController),
                    Err(_) => Err(ControllerLinkError::NoController),
                }
            }
            ControllerLocation::Remote { host, port, .. } => {
                let remaining = deadline.saturating_duration_since(Instant::now());
                let dialer = self.dialer(&host, port);
                let connect_timeout = self.inner.options.connect_timeout;
                let connection = dialer.connection_within(remaining.min(connect_timeout)).await?;
                // A timeout closes the connection. If it was slow to set up, allow enough time for a round
                // trip even when the deadline is close.
                let remaining = remaining.max(connect_timeout.min(dialer.setup_time() * 3));
                match client {
                    Some(client) => send_enveloped(&connection, client, request, remaining).await,
                    None => {
                        let version = versions.choose(&connection, remaining).await?;
                        let response = connection.send(version, request.clone(), remaining).await?;
                        if is_not_controller(&response) {
                            Err(ControllerLinkError::NotController)
                        } else {
                            Ok(response)
                        }
                    }
                }
            }
        }
    }

    fn dialer(&self, host: &str, port: u16) -> Arc<Dialer> {
        let Inner { network, options, dialer, .. } = self.inner.as_ref();
        let mut dialer = dialer.lock().expect("the lock is not poisoned");
        dialer.take_if(|dialer| !dialer.is_for(host, port));
        dialer
            .get_or_insert_with(|| Arc::new(Dialer::new(network.clone(), host, port, options.clone())))
            .clone()
    }
}

/// Completes a grace period after a controller other than `target` has become active.
async fn wait_until_replaced(mut location: watch::Receiver<ControllerLocation>, target: ControllerLocation) {
    if location
        .wait_for(|current| *current != ControllerLocation::Unknown && *current != target)
        .await
        .is_err()
    {
        std::future::pending().await
    }
    tokio::time::sleep(REPLACED_GRACE).await;
}

/// Whether the request is handled by the quorum instead of the controller event loop.
fn is_for_quorum(request: &RequestKind) -> bool {
    use RequestKind::{AddRaftVoter, DescribeQuorum, RemoveRaftVoter, UpdateRaftVoter};
    matches!(request, AddRaftVoter(_) | RemoveRaftVoter(_) | UpdateRaftVoter(_) | DescribeQuorum(_))
}

fn api_of(request: &RequestKind) -> Result<ApiKey, ControllerLinkError> {
    wire::request::api_of(request).ok_or(ControllerLinkError::InvalidMessage("unknown API".to_owned()))
}

async fn send_enveloped(
    connection: &Connection,
    client: &RequestContext,
    request: &RequestKind,
    timeout: Duration,
) -> Result<ResponseKind, ControllerLinkError> {
    let api = api_of(request)?;
    let mut frame = Vec::new();
    wire::client::encode_request(0, client.client_id.as_ref(), api, client.version, request, &mut frame)
        .map_err(|error| ControllerLinkError::InvalidMessage(error.to_string()))?;
    let address = match client.peer.address.ip() {
        IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
    };
    let envelope = EnvelopeRequest::default()
        .with_request_data(Bytes::from(frame).slice(wire::frame::LENGTH_BYTES..))
        .with_request_principal(Some(client.peer.principal.to_bytes().into()))
        .with_client_host_address(address);
    let ResponseKind::Envelope(response) = connection.send(ENVELOPE_VERSION, envelope, timeout).await? else {
        return Err(ControllerLinkError::InvalidMessage(
            "unexpected response type for an Envelope request".to_owned(),
        ));
    };
    match (ErrorCode::from_code(response.error_code), response.response_data) {
        (ErrorCode::None, Some(data)) => {
            let decoded = wire::client::decode_response(api, client.version, data);
            decoded
                .map(|(_, response)| response)
                .map_err(|error| ControllerLinkError::InvalidMessage(error.to_string()))
        }
        (ErrorCode::NotController, _) => Err(ControllerLinkError::NotController),
        (code, _) => {
            Err(ControllerLinkError::InvalidMessage(format!("the Envelope request was rejected: {code}")))
        }
    }
}

/// Whether the response means that its sender is not the active controller.
fn is_not_controller(response: &ResponseKind) -> bool {
    let code = match response {
        ResponseKind::AddRaftVoter(response) => return is_not_leader(response.error_code),
        ResponseKind::RemoveRaftVoter(response) => return is_not_leader(response.error_code),
        ResponseKind::UpdateRaftVoter(response) => return is_not_leader(response.error_code),
        ResponseKind::Envelope(response) => response.error_code,
        ResponseKind::BrokerRegistration(response) => response.error_code,
        ResponseKind::BrokerHeartbeat(response) => response.error_code,
        ResponseKind::AlterPartition(response) => response.error_code,
        ResponseKind::AllocateProducerIds(response) => response.error_code,
        ResponseKind::ControllerRegistration(response) => response.error_code,
        ResponseKind::AssignReplicasToDirs(response) => response.error_code,
        ResponseKind::ListPartitionReassignments(response) => response.error_code,
        _ => return false,
    };
    code == ErrorCode::NotController.code()
}

/// The quorum APIs return NOT_LEADER_OR_FOLLOWER instead of NOT_CONTROLLER.
fn is_not_leader(code: i16) -> bool {
    code == ErrorCode::NotLeaderOrFollower.code()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicBool;
    use std::time::Duration;

    use locks::watch;
    use model::NodeId;
    use net::pipe::{PipeNetwork, serve_api_versions};
    use net::{ConnectOptions, Network};
    use tokio::time::{Instant, sleep};
    use wire::messages::{ApiVersionsRequest, ResponseKind};

    use super::{ControllerLink, ControllerLocation};

    fn remote(node: i32) -> ControllerLocation {
        ControllerLocation::Remote { node: NodeId::new(node), host: format!("n{node}"), port: 9093 }
    }

    /// Starts a controller that accepts connections, and responds unless it is paused.
    async fn controller(network: &PipeNetwork, host: &str, is_paused: bool) {
        let mut listener = network.host(host).bind(":9093").await.expect("a free port");
        tokio::spawn(async move {
            while let Ok(stream) = listener.accept().await {
                tokio::spawn(serve_api_versions(stream, Arc::new(AtomicBool::new(is_paused))));
            }
        });
    }

    #[tokio::test(start_paused = true)]
    async fn unresponsive_controller_is_abandoned_after_a_failover() {
        let network = PipeNetwork::new();
        controller(&network, "n1", true).await;
        controller(&network, "n2", false).await;
        let (location, location_rx) = watch::channel(remote(1));
        let link =
            ControllerLink::new(Arc::new(network.host("n3")), ConnectOptions::default(), location_rx, None);
        let started = Instant::now();
        tokio::spawn(async move {
            sleep(Duration::from_secs(2)).await;
            location.send_replace(ControllerLocation::Unknown);
            sleep(Duration::from_millis(100)).await;
            location.send_replace(remote(2));
            sleep(Duration::from_secs(60)).await;
        });
        let result = link.request(0, ApiVersionsRequest::default(), started + Duration::from_secs(30)).await;
        assert!(matches!(result, Ok(ResponseKind::ApiVersions(_))), "{result:?}");
        assert!(started.elapsed() < Duration::from_millis(2_500), "{:?}", started.elapsed());
    }
}
