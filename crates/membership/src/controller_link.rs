//! The way to the active controller, wherever it is.
//!
//! When this node is the controller, requests go to its loop in process; else over
//! one connection that everybody shares. A controller that lost its office says
//! NOT_CONTROLLER, a dead one closes the connection: both are retried with whoever
//! leads next, until the request's deadline. One that is silent is given up soon after
//! another took its place. Requests must bear being sent twice; Kafka's do.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use auth::{Peer, RequestContext};
use bytes::Bytes;
use model::{ErrorCode, NodeId};
use net::{ConnectError, ConnectOptions, Connection, Dialer, Network, SendError};
use tokio::sync::watch;
use tokio::time::Instant;
use wire::api::{ApiKey, ListenerKind};
use wire::messages::{EnvelopeRequest, RequestKind, ResponseKind};

use crate::controller_handle::ControllerHandle;

const ENVELOPE_VERSION: i16 = 0;
/// Before asking again after a refusal, unless the leader changes first.
const RETRY_PAUSE: Duration = Duration::from_millis(25);
/// A controller that was replaced and lives tells so, or answers, within this time.
const REPLACED_GRACE: Duration = Duration::from_millis(250);

/// Where the active controller is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ControllerLocation {
    /// Nobody knows at the moment.
    #[default]
    Vacant,
    /// In this process.
    Here,
    /// At another node's controller listener.
    At {
        /// The node.
        node: NodeId,
        /// Its host.
        host: String,
        /// Its port.
        port: u16,
    },
}

/// Why the controller did not answer in time.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// No controller was there.
    #[error("no active controller is known")]
    Vacant,
    /// The one asked is none, or none any more.
    #[error("the controller that was asked is not active")]
    NotController,
    /// It could not be reached.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// It did not answer.
    #[error(transparent)]
    Send(#[from] SendError),
    /// The request cannot be forwarded, or its answer not be read: no use in trying again.
    #[error("the request cannot be forwarded: {0}")]
    Unreadable(String),
    /// The node stops.
    #[error("this node stops")]
    Stopping,
}

impl LinkError {
    /// What a client is told when it waited in vain.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Vacant | Self::NotController | Self::Connect(_) | Self::Send(_) => {
                ErrorCode::RequestTimedOut
            }
            Self::Unreadable(_) => ErrorCode::UnknownServerError,
            Self::Stopping => ErrorCode::NotController,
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
    /// Who asks a controller of this node for what the node itself wants.
    own: Arc<Peer>,
    /// For the controller that was last used.
    dialer: Mutex<Option<Arc<Dialer>>>,
}

impl ControllerLink {
    /// A link that follows `location`; `local` is the controller loop of this node, if it has one.
    pub fn new(
        network: Arc<dyn Network>,
        options: ConnectOptions,
        location: watch::Receiver<ControllerLocation>,
        local: Option<ControllerHandle>,
    ) -> Self {
        let (own, dialer) = (Peer::own(ListenerKind::Controller), Mutex::default());
        Self { inner: Arc::new(Inner { network, options, location, local, own, dialer }) }
    }

    /// A link with a connection of its own: its requests wait behind nobody else's.
    pub fn separate(&self) -> Self {
        let Inner { network, options, location, local, .. } = self.inner.as_ref();
        Self::new(network.clone(), options.clone(), location.clone(), local.clone())
    }

    /// Where the controller is now.
    pub fn location(&self) -> ControllerLocation {
        self.inner.location.borrow().clone()
    }

    /// Returns when the controller has moved.
    pub async fn moved(&self) {
        let mut location = self.inner.location.clone();
        location.mark_unchanged();
        if location.changed().await.is_err() {
            std::future::pending().await
        }
    }

    /// Returns once this node is the active controller.
    pub async fn until_here(&self) {
        let mut location = self.inner.location.clone();
        if location.wait_for(|now| *now == ControllerLocation::Here).await.is_err() {
            std::future::pending().await
        }
    }

    /// Asks the active controller, whoever that is or becomes, until `deadline`.
    pub async fn request(
        &self,
        version: i16,
        request: impl Into<RequestKind>,
        deadline: Instant,
    ) -> Result<ResponseKind, LinkError> {
        self.insist(version, request.into(), None, deadline).await
    }

    /// Has the active controller answer a client's request (KIP-590), until `deadline`.
    pub async fn forward(
        &self,
        asker: &RequestContext,
        request: RequestKind,
        deadline: Instant,
    ) -> Result<ResponseKind, LinkError> {
        self.insist(asker.version, request, Some(asker), deadline).await
    }

    /// Asks again and again. Boxed, or each crate that asks would compile all of this again.
    fn insist<'a>(
        &'a self,
        version: i16,
        request: RequestKind,
        client: Option<&'a RequestContext>,
        deadline: Instant,
    ) -> Pin<Box<dyn Future<Output = Result<ResponseKind, LinkError>> + Send + 'a>> {
        Box::pin(self.retry(version, request, client, deadline))
    }

    async fn retry(
        &self,
        version: i16,
        request: RequestKind,
        client: Option<&RequestContext>,
        deadline: Instant,
    ) -> Result<ResponseKind, LinkError> {
        loop {
            let mut location = self.inner.location.clone();
            let asked = location.borrow_and_update().clone();
            let answer = tokio::select! {
                biased;
                answer = self.attempt(version, &request, client, deadline) => answer,
                () = replaced(location.clone(), asked) => continue,
            };
            let error = match answer {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            if Instant::now() >= deadline || matches!(error, LinkError::Unreadable(_)) {
                return Err(error);
            }
            let pause = match error {
                LinkError::Vacant => deadline,
                _ => deadline.min(Instant::now() + RETRY_PAUSE),
            };
            if let Ok(Err(_)) = tokio::time::timeout_at(pause, location.changed()).await {
                return Err(LinkError::Stopping);
            }
        }
    }

    /// Asks whoever is the controller now, once; in an envelope when it is for a client.
    async fn attempt(
        &self,
        version: i16,
        request: &RequestKind,
        client: Option<&RequestContext>,
        deadline: Instant,
    ) -> Result<ResponseKind, LinkError> {
        match self.location() {
            ControllerLocation::Vacant => Err(LinkError::Vacant),
            ControllerLocation::Here if is_for_quorum(request) => Err(LinkError::NotController),
            ControllerLocation::Here => {
                let local = self.inner.local.as_ref().ok_or(LinkError::NotController)?;
                let api = api_of(request)?;
                let own = || RequestContext::new(api, version, self.inner.own.clone());
                let decided = local.decide(client.cloned().unwrap_or_else(own), request.clone());
                match tokio::time::timeout_at(deadline, decided).await {
                    Ok(answer) => answer.map_err(|_| LinkError::NotController),
                    Err(_) => Err(LinkError::Vacant),
                }
            }
            ControllerLocation::At { host, port, .. } => {
                let left = deadline.saturating_duration_since(Instant::now());
                let dialer = self.dialer(&host, port);
                let connect_timeout = self.inner.options.connect_timeout;
                let connection = dialer.connection_within(left.min(connect_timeout)).await?;
                // A timeout closes the connection. One that took long to set up is not sacrificed to a deadline that is
                // too close for a round trip.
                let left = left.max(connect_timeout.min(dialer.setup_time() * 3));
                match client {
                    Some(client) => enveloped(&connection, client, request, left).await,
                    None => {
                        let response = connection.send(version, request.clone(), left).await?;
                        if is_refusal(&response) { Err(LinkError::NotController) } else { Ok(response) }
                    }
                }
            }
        }
    }

    fn dialer(&self, host: &str, port: u16) -> Arc<Dialer> {
        let Inner { network, options, dialer, .. } = self.inner.as_ref();
        let mut dialer = dialer.lock().expect("no holder of this lock panics");
        dialer.take_if(|dialer| !dialer.is_for(host, port));
        dialer
            .get_or_insert_with(|| Arc::new(Dialer::new(network.clone(), host, port, options.clone())))
            .clone()
    }
}

/// Returns once another than `asked` has been the controller for a while.
async fn replaced(mut location: watch::Receiver<ControllerLocation>, asked: ControllerLocation) {
    if location.wait_for(|now| *now != ControllerLocation::Vacant && *now != asked).await.is_err() {
        std::future::pending().await
    }
    tokio::time::sleep(REPLACED_GRACE).await;
}

/// Whether the quorum handles the request, and not the controller loop.
fn is_for_quorum(request: &RequestKind) -> bool {
    use RequestKind::{AddRaftVoter, DescribeQuorum, RemoveRaftVoter, UpdateRaftVoter};
    matches!(request, AddRaftVoter(_) | RemoveRaftVoter(_) | UpdateRaftVoter(_) | DescribeQuorum(_))
}

fn api_of(request: &RequestKind) -> Result<ApiKey, LinkError> {
    wire::request::api_of(request).ok_or(LinkError::Unreadable("no such API".to_owned()))
}

async fn enveloped(
    connection: &Connection,
    client: &RequestContext,
    request: &RequestKind,
    within: Duration,
) -> Result<ResponseKind, LinkError> {
    let api = api_of(request)?;
    let mut frame = Vec::new();
    wire::client::encode_request(0, client.client_id.as_ref(), api, client.version, request, &mut frame)
        .map_err(|error| LinkError::Unreadable(error.to_string()))?;
    let address = match client.peer.address.ip() {
        IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
    };
    let envelope = EnvelopeRequest::default()
        .with_request_data(Bytes::from(frame).slice(wire::frame::LENGTH_BYTES..))
        .with_request_principal(Some(client.peer.principal.to_bytes().into()))
        .with_client_host_address(address);
    let ResponseKind::Envelope(response) = connection.send(ENVELOPE_VERSION, envelope, within).await? else {
        return Err(LinkError::Unreadable("the envelope came back as something else".to_owned()));
    };
    match (ErrorCode::from_code(response.error_code), response.response_data) {
        (ErrorCode::None, Some(data)) => {
            let decoded = wire::client::decode_response(api, client.version, data);
            decoded.map(|(_, response)| response).map_err(|error| LinkError::Unreadable(error.to_string()))
        }
        (ErrorCode::NotController, _) => Err(LinkError::NotController),
        (code, _) => Err(LinkError::Unreadable(format!("the envelope was refused: {code}"))),
    }
}

/// Whether a response says nothing but "not me".
fn is_refusal(response: &ResponseKind) -> bool {
    let code = match response {
        ResponseKind::AddRaftVoter(response) => return is_follower(response.error_code),
        ResponseKind::RemoveRaftVoter(response) => return is_follower(response.error_code),
        ResponseKind::UpdateRaftVoter(response) => return is_follower(response.error_code),
        ResponseKind::Envelope(response) => response.error_code,
        ResponseKind::BrokerRegistration(response) => response.error_code,
        ResponseKind::BrokerHeartbeat(response) => response.error_code,
        ResponseKind::AlterPartition(response) => response.error_code,
        ResponseKind::AllocateProducerIds(response) => response.error_code,
        ResponseKind::ControllerRegistration(response) => response.error_code,
        ResponseKind::AssignReplicasToDirs(response) => response.error_code,
        _ => return false,
    };
    code == ErrorCode::NotController.code()
}

/// The quorum's own word for it.
fn is_follower(code: i16) -> bool {
    code == ErrorCode::NotLeaderOrFollower.code()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicBool;
    use std::time::Duration;

    use model::NodeId;
    use net::pipe::{PipeNetwork, answer};
    use net::{ConnectOptions, Network};
    use tokio::sync::watch;
    use tokio::time::{Instant, sleep};
    use wire::messages::{ApiVersionsRequest, ResponseKind};

    use super::{ControllerLink, ControllerLocation};

    fn at(node: i32) -> ControllerLocation {
        ControllerLocation::At { node: NodeId::new(node), host: format!("n{node}"), port: 9093 }
    }

    /// A controller that takes connections, and answers unless it is paused.
    async fn controller(network: &PipeNetwork, host: &str, is_paused: bool) {
        let mut listener = network.host(host).bind(":9093").await.expect("a free port");
        tokio::spawn(async move {
            while let Ok(stream) = listener.accept().await {
                tokio::spawn(answer(stream, Arc::new(AtomicBool::new(is_paused))));
            }
        });
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_controller_is_given_up_when_another_takes_its_place() {
        let network = PipeNetwork::new();
        controller(&network, "n1", true).await;
        controller(&network, "n2", false).await;
        let (location, located) = watch::channel(at(1));
        let link =
            ControllerLink::new(Arc::new(network.host("n3")), ConnectOptions::default(), located, None);
        let begun = Instant::now();
        tokio::spawn(async move {
            sleep(Duration::from_secs(2)).await;
            location.send_replace(ControllerLocation::Vacant);
            sleep(Duration::from_millis(100)).await;
            location.send_replace(at(2));
            sleep(Duration::from_secs(60)).await;
        });
        let answered = link.request(0, ApiVersionsRequest::default(), begun + Duration::from_secs(30)).await;
        assert!(matches!(answered, Ok(ResponseKind::ApiVersions(_))), "{answered:?}");
        assert!(begun.elapsed() < Duration::from_millis(2_500), "{:?}", begun.elapsed());
    }
}
