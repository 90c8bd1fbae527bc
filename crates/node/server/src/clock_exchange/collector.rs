//! Exchanges clocks with the collector, which is the node that computes their median.

use std::sync::Arc;
use std::time::Duration;

use cluster_link::call_node;
use net::{Clock, ConnectOptions, Connection, Dialer, Network};
use tokio::time::Instant;
use wire::api::ListenerKind;
use wire::messages::{ApiKey, ApiVersionsRequest, ResponseKind};

use crate::node_clock::{DELAY_MAX, NodeClock};

/// The interval for a controller of Kafka or of an earlier release, which may be replaced at the same address.
const UNSUPPORTED_INTERVAL: Duration = Duration::from_secs(60);

/// A collector on another node.
pub(super) struct RemoteCollector {
    dialer: Dialer,
    listener: ListenerKind,
    /// The lead of its monotonic clock over this node's, if the last exchange succeeded.
    lead_ms: Option<i64>,
}

/// An active controller on another node, which may lack the exchange.
pub(super) struct RemoteController {
    collector: RemoteCollector,
    /// The time of the next attempt, once it has proved to lack the exchange.
    retry_at: Option<Instant>,
}

pub(super) enum ExchangeError {
    Unsupported,
    Failed,
}

impl RemoteCollector {
    pub(super) fn new(dialer: Dialer, listener: ListenerKind) -> Self {
        Self { dialer, listener, lead_ms: None }
    }

    pub(super) async fn exchange(&mut self, clock: &NodeClock) -> Result<(), ExchangeError> {
        let known_lead_ms = self.lead_ms.take();
        let connection = self.dialer.connection().await.map_err(|_| ExchangeError::Failed)?;
        if known_lead_ms.is_none() {
            check_carrier(&connection).await?;
        }
        let mut lead_ms = known_lead_ms.unwrap_or(0);
        // The collector ignores a request that seems delayed, as the first one does. Its response corrects the lead.
        for _ in 0..2 {
            let (started, request) = (Instant::now(), clock.request(lead_ms));
            let reply = call_node(&connection, self.listener, request, DELAY_MAX).await;
            let response = match reply.map(|it| it.result) {
                // The timeout does not fire if this process was paused while the response arrived.
                Ok(Ok(response)) if started.elapsed() <= DELAY_MAX => response,
                Ok(Err(error)) if error.is_unsupported() => return Err(ExchangeError::Unsupported),
                _ => return Err(ExchangeError::Failed),
            };
            lead_ms = response.received_at.saturating_sub_unsigned(clock.now().get());
            if clock.handle_response(&response) {
                break;
            }
        }
        self.lead_ms = Some(lead_ms);
        Ok(())
    }
}

impl RemoteController {
    pub(super) fn new(network: Arc<dyn Network>, host: &str, port: u16, options: ConnectOptions) -> Self {
        let dialer = Dialer::new(network, host, port, options);
        Self { collector: RemoteCollector::new(dialer, ListenerKind::Controller), retry_at: None }
    }

    pub(super) fn lacks_exchange(&self) -> bool {
        self.retry_at.is_some()
    }

    pub(super) async fn exchange_if_due(&mut self, clock: &NodeClock) {
        if self.retry_at.is_some_and(|retry_at| Instant::now() < retry_at) {
            return;
        }
        let lacks_exchange = match self.collector.exchange(clock).await {
            Ok(()) => false,
            Err(ExchangeError::Unsupported) => true,
            Err(ExchangeError::Failed) => self.lacks_exchange(),
        };
        self.retry_at = lacks_exchange.then(|| Instant::now() + UNSUPPORTED_INTERVAL);
    }
}

/// Checks that the node serves DescribeCluster. Before Kafka 3.7, a controller would close the connection.
async fn check_carrier(connection: &Connection) -> Result<(), ExchangeError> {
    let response = connection.send(0, ApiVersionsRequest::default(), DELAY_MAX).await;
    let Ok(ResponseKind::ApiVersions(versions)) = response else { return Err(ExchangeError::Failed) };
    match versions.api_keys.iter().find(|api| api.api_key == ApiKey::DescribeCluster as i16) {
        Some(api) if api.max_version >= 1 => Ok(()),
        _ => Err(ExchangeError::Unsupported),
    }
}

#[cfg(test)]
mod tests {
    use model::{NodeId, Timestamp};
    use net::VirtualClock;
    use net::pipe::{PipeNetwork, serve_api_versions};
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_response_shows_that_a_controller_lacks_the_exchange() {
        let network = PipeNetwork::new();
        let (controller, broker) = (network.host("controller"), network.host("broker"));
        let mut remote =
            RemoteController::new(Arc::new(broker), "controller", 9093, ConnectOptions::default());
        let machine = VirtualClock::starting_at(Timestamp::new(1_700_000_000_000));
        let clock = NodeClock::new(NodeId::new(1), Arc::new(machine), None);
        remote.exchange_if_due(&clock).await;
        assert!(!remote.lacks_exchange(), "an unreachable controller proves nothing");

        let mut listener = controller.bind("controller:9093").await.expect("the port is free");
        let server = tokio::spawn(async move {
            serve_api_versions(listener.accept().await.expect("a connection"), Arc::default()).await;
        });
        sleep(UNSUPPORTED_INTERVAL).await;
        remote.exchange_if_due(&clock).await;
        assert!(remote.lacks_exchange());

        server.abort();
        sleep(UNSUPPORTED_INTERVAL).await;
        remote.exchange_if_due(&clock).await;
        assert!(remote.lacks_exchange(), "its failure must not end the exchange of the brokers");
    }
}
