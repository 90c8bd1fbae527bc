//! Connects a client to the cluster that the user selected, and explains why a node is unreachable.
//!
//! Commands retry some failures and then report only an error code. The client therefore remembers why each
//! advertised address failed, and that cause is added to the command's failure.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use locks::{Mutex, MutexGuard};
use model::{ErrorCode, escape_controls};
use tokio::time::Instant;
use wire::messages::{DescribeClusterRequest, ResponseKind};

use crate::change;
use crate::client::address::{Address, format_address, parse_addresses};
use crate::client::node_error::NodeError;
use crate::client::target::{ConnectionArguments, Target};
use crate::client::{ClusterClient, Destination, RETRY_BACKOFF, Transport, probe};
use crate::failure::{CommandResult, Failure, FailureKind};

/// The endpoint type of controllers in DescribeCluster (KIP-919).
const CONTROLLERS: i8 = 2;
/// The time for which a command waits for a cluster that is starting. A wrong address takes as long to fail.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(3);

/// The origin of a client's addresses, and its connection failures.
#[derive(Default)]
pub(super) struct Route {
    /// The source of the bootstrap servers, if a user selected them and none has responded yet.
    unverified_source: Option<String>,
    /// The file or profile with the security settings.
    security_source: Option<String>,
    /// Whether requests go to the active controller instead of a broker.
    pub(super) uses_controllers: bool,
    /// The longest wait for the cluster. Only a command's client has one, until its first request.
    startup_timeout: Option<Duration>,
    pub(super) unreachable: UnreachableAddresses,
}

/// The cause of the failure of each advertised address whose last connection attempt failed.
#[derive(Clone, Default)]
pub(super) struct UnreachableAddresses(Arc<Mutex<BTreeMap<Address, String>>>);

impl Route {
    /// Returns the route of a client for a single node.
    pub(super) fn for_node(&self) -> Self {
        Self { security_source: self.security_source.clone(), ..Self::default() }
    }
}

impl ConnectionArguments {
    /// Creates a client for the selected cluster. Does not connect yet.
    pub fn client(&self) -> CommandResult<ClusterClient> {
        let Target { bootstrap, security, address_source, security_source } = self.resolve()?;
        let addresses = parse_addresses(&bootstrap, address_source.as_deref().unwrap_or_default())?;
        let list = addresses.iter().map(format_address).collect::<Vec<_>>().join(",");
        let source = address_source.as_deref().unwrap_or("the default address");
        change::set_cluster_description(format!("{list} ({source})"));
        let mut client = ClusterClient::with_addresses(addresses, &security, security_source.as_deref())?;
        client.route = Route {
            unverified_source: Some(address_source.unwrap_or_else(|| "--bootstrap-server".to_owned())),
            security_source,
            uses_controllers: self.bootstrap_controller.is_some(),
            startup_timeout: Some(STARTUP_TIMEOUT),
            ..Route::default()
        };
        Ok(client)
    }
}

impl ClusterClient {
    /// Makes the first request fail at once if the cluster is down, for commands that report its health.
    pub(crate) fn skip_startup_wait(&mut self) {
        self.route.startup_timeout = self.route.startup_timeout.and(Some(Duration::ZERO));
    }

    /// Waits for a reachable bootstrap server and, with `--bootstrap-controller`, for an active controller. A broker
    /// responds only once it is ready. The command has sent nothing yet, so no change can be applied twice.
    pub(super) async fn await_startup(&mut self) -> CommandResult {
        let Some(timeout) = self.route.startup_timeout.take() else { return Ok(()) };
        let deadline = Instant::now() + timeout;
        loop {
            match self.connect_to_first(Destination::Any).await {
                Err(NodeError::Unreachable(_)) if Instant::now() < deadline => {}
                Err(error) => return Err(self.failure(error)),
                Ok(_) => {
                    let is_ready = !self.route.uses_controllers || self.find_active_controller().await?;
                    if is_ready || Instant::now() >= deadline {
                        return Ok(());
                    }
                }
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    /// Makes the active controller the first choice. Returns `false` if there is none yet. Without permission to
    /// describe the cluster, the given order stays.
    async fn find_active_controller(&mut self) -> CommandResult<bool> {
        let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLERS).into();
        let ResponseKind::DescribeCluster(response) =
            self.send_to_first(self.candidates(Destination::Any), &request).await?
        else {
            return Ok(true);
        };
        if response.error_code == ErrorCode::MismatchedEndpointType.code() {
            return Err(Failure::usage(
                "invalid --bootstrap-controller: the address is a broker's listener; use --bootstrap-server, or \
                 a port of controller.listener.names",
            ));
        }
        for node in &response.brokers {
            let Ok(port) = u16::try_from(node.port) else { continue };
            self.nodes.insert(node.broker_id.0, (node.host.to_string(), port));
        }
        let Some(active) = self.nodes.get(&response.controller_id.0) else {
            return Ok(response.error_code != 0);
        };
        self.connections.retain(|address, _| address == active);
        self.bootstrap.insert(0, active.clone());
        Ok(true)
    }

    /// Records that a node completed the handshake.
    pub(super) fn note_connected(&mut self, address: &Address) {
        self.route.unverified_source = None;
        self.route.unreachable.lock().remove(address);
    }

    /// Adds the cause of a failed handshake: a port of another service, or a wrong advertised address.
    pub(super) async fn explain(&self, address: &Address, error: NodeError) -> NodeError {
        let shown = format_address(address);
        if self.bootstrap.contains(address) {
            let should_probe = self.route.unverified_source.is_some() && error.may_be_another_protocol();
            let service =
                if should_probe { probe::identify(address, self.timeouts.connect).await } else { None };
            return service.map_or(error, |service| NodeError::WrongPort(format!("{shown} is {service}")));
        }
        let Some((id, _)) = self.nodes.iter().find(|(_, known)| *known == address) else { return error };
        let error = match error {
            NodeError::Unreachable(cause) => {
                NodeError::Advertised(format!("node {id} advertises the address {shown}: {cause}"))
            }
            error => error,
        };
        self.route.unreachable.lock().insert(address.clone(), self.failure(error.clone()).to_string());
        error
    }

    /// Converts a node's error, with advice that names the origin of the settings.
    pub(super) fn failure(&self, error: NodeError) -> Failure {
        if matches!(self.transport, Transport::Pooled(_)) {
            return error.into_pooled_failure();
        }
        error.into_failure(self.route.unverified_source.as_deref(), self.route.security_source.as_deref())
    }
}

impl UnreachableAddresses {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Address, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the cause to a failure that retries have reduced to an error code.
    pub(super) fn add_cause(&self, failure: Failure) -> Failure {
        let text = failure.to_string();
        let is_symptom = failure.kind == FailureKind::Unreachable
            || [ErrorCode::NetworkException, ErrorCode::LeaderNotAvailable, ErrorCode::RequestTimedOut]
                .iter()
                .any(|code| text.contains(code.name()));
        match self.lock().iter().next() {
            Some((address, cause)) if is_symptom && !text.contains(&format_address(address)) => {
                failure.with_hint(&escape_controls(cause))
            }
            _ => failure,
        }
    }
}
