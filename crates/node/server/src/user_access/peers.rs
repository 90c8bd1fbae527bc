//! Finds the nodes that the console may connect to, and queries brokers as this node.

use std::net::Ipv4Addr;
use std::time::Duration;

use config::{Overrides, SaslLogin};
use metadata::{BrokerRegistration, Endpoint, Image};
use model::{BrokerEpoch, NodeId};
use private_rpc::operations::{OperationError, PrivateOperation};
use wire::api::ListenerKind;

use super::UserAccess;
use crate::console_peers::{self, MISSING_SETTINGS};
use crate::node::listener_configs;

/// Identifies the listener settings of a broker, which change only with a restart or a dynamic config.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct SettingsVersion(BrokerEpoch, Overrides);

impl SettingsVersion {
    pub(super) fn of(image: &Image, broker: &BrokerRegistration) -> Self {
        Self(broker.epoch, listener_configs(image, broker.id))
    }
}

impl UserAccess {
    /// Returns the unfenced brokers that this node can connect to, with itself first.
    pub fn brokers(&self) -> Vec<(NodeId, String, u16)> {
        let versioned = self.context.published.get();
        let brokers = versioned.image.brokers().filter(|broker| !broker.fenced).filter_map(|broker| {
            self.endpoint(broker).map(|endpoint| (broker.id, endpoint.host.clone(), endpoint.port))
        });
        let mut brokers: Vec<_> = brokers.collect();
        brokers.sort_by_key(|(id, ..)| *id != self.context.node);
        brokers
    }

    pub(super) fn endpoint<'a>(&self, broker: &'a BrokerRegistration) -> Option<&'a Endpoint> {
        console_peers::endpoint(&self.context, broker)
    }

    /// Returns the node that nodes reach at an address, and the kind of its listener.
    pub(super) fn find_node(&self, host: &str, port: u16) -> Option<(NodeId, ListenerKind)> {
        let versioned = self.context.published.get();
        let is_match = |endpoint: &Endpoint| endpoint.host == host && endpoint.port == port;
        let brokers = versioned.image.brokers().filter(|broker| self.endpoint(broker).is_some_and(is_match));
        // A fenced broker's address may have been reused.
        if let Some(broker) = brokers.min_by_key(|broker| broker.fenced) {
            return Some((broker.id, ListenerKind::Broker));
        }
        let mut controllers = console_peers::controllers(&self.context).into_iter();
        controllers.find(|it| it.host == host && it.port == port).map(|it| (it.node, it.kind))
    }

    /// Returns the address at which this broker reaches itself without leaving the machine. TLS and Kerberos verify
    /// the advertised host name, so they have none.
    pub(super) fn local_address(&self) -> Option<(String, u16)> {
        let (config, security) = (&self.context.config, &self.context.config.security.to_brokers);
        let verifies_host = security.tls.is_some() || matches!(security.login, Some(SaslLogin::Ticket(_)));
        let bound = self.own.address(&config.inter_broker_listener).filter(|_| !verifies_host)?;
        let ip = if bound.ip().is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { bound.ip() };
        Some((ip.to_string(), bound.port()))
    }

    /// Sends one request to a broker on a new connection. A rejection is an error.
    pub(super) async fn query<O: PrivateOperation>(
        &self,
        broker: &BrokerRegistration,
        request: O,
        timeout: Duration,
    ) -> Result<O::Response, String> {
        let endpoint = self.endpoint(broker).ok_or(MISSING_SETTINGS)?;
        let connection =
            console_peers::open(&self.context, ListenerKind::Broker, &endpoint.host, endpoint.port).await?;
        let reply =
            console_peers::call(&self.context, (&connection, ListenerKind::Broker), request, timeout).await?;
        reply.result.map_err(|error| match error {
            OperationError::Unsupported => "it runs Kafka or an earlier release".to_owned(),
            error => error.to_string(),
        })
    }
}
