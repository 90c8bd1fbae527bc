//! Tests the addresses of the other listeners through a broker, because this machine may have neither a route nor
//! credentials for them.

use std::time::Duration;

use config::ClientSecurity;
use diagnosis::health::{AddressObservation, AddressOutcome, ClockOffset};
use net::{Network, TcpNetwork};
use private_rpc::diagnosis::{AdvertisedEndpoint, NodeFacts};
use private_rpc::operations::{Identify, OperationReply, ProbeAddress};

use super::visit::{self, CLOCK_SAMPLES_MAX, CLOCK_WIDTH_GOAL_MS, ClockTimer, within};
use crate::address::format_address;
use crate::cluster_client::ClusterClient;

/// The longest time for which a broker tries an address.
const PROBE_TIMEOUT_MAX: Duration = Duration::from_secs(25);
/// Kafka's id of the security protocol PLAINTEXT.
const PLAINTEXT: i16 = 0;

/// A test of one address.
pub(super) struct Probe {
    pub(super) endpoint: AdvertisedEndpoint,
    /// The id of the broker that connects, and a client for it.
    pub(super) relay: (i32, ClusterClient),
    /// Whether the node's clock is still unknown.
    pub(super) needs_clock: bool,
}

/// The result of a [`Probe`].
pub(super) struct Probed {
    pub(super) address: AddressObservation,
    /// The reply of the advertising node, if it sent one.
    pub(super) reply: Option<OperationReply<NodeFacts>>,
    pub(super) clock: Option<ClockOffset>,
}

impl Probe {
    pub(super) async fn run(mut self, cluster_id: &str, timeout: Duration) -> Probed {
        let (mut outcome, mut reply, mut clock) = self.through_broker(cluster_id, timeout).await;
        for _ in 1..CLOCK_SAMPLES_MAX {
            if !self.needs_clock || clock.is_none_or(|clock| clock.width() <= CLOCK_WIDTH_GOAL_MS) {
                break;
            }
            let (_, _, next) = self.through_broker(cluster_id, timeout).await;
            clock = clock.into_iter().chain(next).min_by_key(|clock| clock.width());
        }
        // A listener for clients need not be reachable from the brokers.
        let is_from_observer = outcome != AddressOutcome::Reached && !self.endpoint.is_internal;
        if is_from_observer {
            outcome = match (outcome, self.connect_directly(cluster_id, timeout).await) {
                (_, AddressOutcome::Reached) => AddressOutcome::Reached,
                (AddressOutcome::Failed(_), direct @ AddressOutcome::Other(_)) => direct,
                (relayed, _) => relayed,
            };
            reply = None;
        }
        let AdvertisedEndpoint { node_id: node, listener, host, port, .. } = self.endpoint;
        let address = AddressObservation {
            node,
            listener: Some(listener),
            host,
            port,
            is_from_observer,
            from_broker: Some(self.relay.0),
            outcome,
        };
        Probed { address, reply, clock }
    }

    async fn through_broker(
        &mut self,
        cluster_id: &str,
        timeout: Duration,
    ) -> (AddressOutcome, Option<OperationReply<NodeFacts>>, Option<ClockOffset>) {
        let (relay, client) = &mut self.relay;
        let untested = |cause: String| {
            (
                AddressOutcome::Untested(format!("broker {relay} could not test an address: {cause}")),
                None,
                None,
            )
        };
        // The connection is opened first, so that its handshake does not widen the measurement of the clock.
        if let Err(error) = within(timeout, client.api_versions()).await {
            return untested(error.to_string());
        }
        let request = ProbeAddress {
            node_id: self.endpoint.node_id,
            listener: self.endpoint.listener.clone(),
            timeout_ms: timeout.min(PROBE_TIMEOUT_MAX).as_millis() as i32,
        };
        let timer = ClockTimer::start();
        let result = match within(timeout.saturating_mul(2), client.invoke(request)).await {
            Ok(OperationReply { result: Ok(result), .. }) => result,
            Ok(OperationReply { result: Err(error), .. }) => return untested(error.code().name().to_owned()),
            Err(error) => return untested(error.to_string()),
        };
        if !result.error.is_empty() {
            return (AddressOutcome::Failed(result.error), None, None);
        }
        let reply = result.into_reply();
        match visit::identify(&reply, cluster_id, self.endpoint.node_id, &self.endpoint.listener) {
            AddressOutcome::Reached => {
                let clock = reply.responder.as_ref().map(|it| timer.stop(it));
                (AddressOutcome::Reached, Some(reply).filter(|it| !it.cluster_id.is_empty()), clock)
            }
            other => (other, None, None),
        }
    }

    /// Connects from this machine without credentials, which are meant for the bootstrap listener only.
    async fn connect_directly(&self, cluster_id: &str, timeout: Duration) -> AddressOutcome {
        let AdvertisedEndpoint { node_id, listener, host, port, security_protocol, .. } = &self.endpoint;
        let failed = AddressOutcome::Failed(String::new());
        if *security_protocol != PLAINTEXT {
            let connected = tokio::time::timeout(timeout, TcpNetwork.connect(host, *port)).await;
            return if matches!(connected, Ok(Ok(_))) { AddressOutcome::Reached } else { failed };
        }
        let address = format_address(&(host.clone(), *port));
        let Ok(mut client) = ClusterClient::new(&address, &ClientSecurity::default()) else { return failed };
        let reply = within(timeout, client.invoke(Identify {})).await;
        reply.map_or(failed, |reply| visit::identify(&reply, cluster_id, *node_id, listener))
    }
}
