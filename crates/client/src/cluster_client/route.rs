//! Connects a client to the cluster that the user selected, and explains why a node is unreachable.
//!
//! Operations retry some failures and then return only an error code. The client therefore remembers why each
//! advertised address failed, so that a front end can add that cause.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use locks::{Mutex, MutexGuard};
use model::ErrorCode;
use tokio::time::Instant;
use wire::messages::{DescribeClusterRequest, ResponseKind};

use super::{ClusterClient, Destination, probe};
use crate::address::{Address, format_address};
use crate::connection_error::{ConnectionError, ConnectionErrorKind as Kind, Sources};
use crate::error::{Error, Result};
use crate::retry::RETRY_BACKOFF;

/// The endpoint type of controllers in DescribeCluster (KIP-919).
const CONTROLLERS: i8 = 2;
/// The time for which a command waits for a cluster that is starting. A wrong address takes as long to fail.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(3);

/// The origin of a client's addresses, and its connection failures.
#[derive(Default)]
pub(super) struct Route {
    sources: Sources,
    /// Whether requests go to the active controller instead of a broker.
    pub(super) uses_controllers: bool,
    /// Whether requests stay with one bootstrap server. See [`ClusterClient::sticky`].
    pub(super) is_sticky: bool,
    /// The longest wait for the cluster. Only a command's client has one, until its first request.
    startup_timeout: Option<Duration>,
    unreachable: UnreachableAddresses,
}

/// The cause of the failure of each advertised address whose last connection attempt failed.
#[derive(Clone, Default)]
pub struct UnreachableAddresses(Arc<Mutex<BTreeMap<Address, ConnectionError>>>);

impl Route {
    pub(super) fn new(security_source: Option<&str>) -> Self {
        let sources = Sources { addresses: None, security: security_source.map(str::to_owned) };
        Self { sources, ..Self::default() }
    }

    /// Returns the route of a second client for the same cluster, which shares the connection failures.
    pub(super) fn fork(&self) -> Self {
        Self { sources: self.sources.clone(), unreachable: self.unreachable.clone(), ..self.for_node() }
    }

    /// Returns the route of a client for a single node.
    pub(super) fn for_node(&self) -> Self {
        Self { is_sticky: self.is_sticky, ..Self::new(self.sources.security.as_deref()) }
    }
}

impl ClusterClient {
    /// Declares that a user selected the addresses in `source`. The first request then waits for a cluster that is
    /// starting, and identifies a port of another service. With `uses_controllers`, the addresses are controllers, and
    /// requests go to the active one.
    pub fn selected_by_user(mut self, source: String, uses_controllers: bool) -> Self {
        self.route.sources.addresses = Some(source);
        self.route.uses_controllers = uses_controllers;
        self.route.startup_timeout = Some(STARTUP_TIMEOUT);
        self
    }

    /// Returns the connection failures of advertised addresses, which outlive the client.
    pub fn unreachable_addresses(&self) -> UnreachableAddresses {
        self.route.unreachable.clone()
    }

    /// Makes the first request fail at once if the cluster is down, for commands that report its health.
    pub fn skip_startup_wait(&mut self) {
        self.route.startup_timeout = self.route.startup_timeout.and(Some(Duration::ZERO));
    }

    /// Waits for a reachable bootstrap server and, with controllers as addresses, for an active controller. A broker
    /// responds only once it is ready. The command has sent nothing yet, so no change can be applied twice.
    pub(super) async fn await_startup(&mut self) -> Result {
        let Some(timeout) = self.route.startup_timeout.take() else { return Ok(()) };
        let deadline = Instant::now() + timeout;
        loop {
            match self.connect_to_first(Destination::Any).await {
                Err(error) if error.kind == Kind::Unreachable && Instant::now() < deadline => {}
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
    async fn find_active_controller(&mut self) -> Result<bool> {
        let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLERS).into();
        let ResponseKind::DescribeCluster(response) =
            self.send_to_first(self.candidates(Destination::Any), &request).await?
        else {
            return Ok(true);
        };
        if response.error_code == ErrorCode::MismatchedEndpointType.code() {
            return Err(self.failure(Kind::NotController.error("the address is a broker's listener")));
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
        self.route.sources.addresses = None;
        self.route.unreachable.lock().remove(address);
    }

    /// Adds the cause of a failed handshake: a port of another service, or a wrong advertised address.
    pub(super) async fn explain(&self, address: &Address, error: ConnectionError) -> ConnectionError {
        let shown = format_address(address);
        if self.bootstrap.contains(address) {
            let should_probe = self.route.sources.addresses.is_some() && error.may_be_another_protocol;
            let service =
                if should_probe { probe::identify(address, self.timeouts.connect).await } else { None };
            return service.map_or(error, |service| Kind::WrongPort.error(format!("{shown} is {service}")));
        }
        let Some((id, _)) = self.nodes.iter().find(|(_, known)| *known == address) else { return error };
        let error = match error.kind {
            Kind::Unreachable => {
                Kind::Advertised.error(format!("node {id} advertises the address {shown}: {error}"))
            }
            _ => error,
        };
        let remembered = ConnectionError { sources: self.route.sources.clone(), ..error.clone() };
        self.route.unreachable.lock().insert(address.clone(), remembered);
        error
    }

    /// Adds the origin of the settings to a node's error.
    pub(super) fn failure(&self, error: ConnectionError) -> Error {
        ConnectionError { sources: self.route.sources.clone(), ..error }.into()
    }
}

impl UnreachableAddresses {
    /// Returns the failure of one address.
    pub fn first(&self) -> Option<ConnectionError> {
        self.lock().values().next().cloned()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Address, ConnectionError>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
