//! Exchanges clocks among the brokers, in ZooKeeper mode or under a controller of Kafka or of an earlier release.
//!
//! The collector is the running broker with the oldest registration, so a starting broker compares its clock with one
//! that has run for longer. Its own clock has no more weight than any other.

use std::collections::BTreeSet;
use std::time::Duration;

use metadata::{BrokerRegistration, Image};
use model::{BrokerEpoch, NodeId};
use net::{ConnectOptions, Dialer};
use tokio::time::timeout;
use wire::api::ListenerKind;

use super::collector::RemoteCollector;
use crate::context::NodeContext;
use crate::node_clock::DELAY_MAX;

/// The name of a feature that a broker lists in its registration if it exchanges clocks. It has no level but 0.
pub(crate) const CLOCKS_FEATURE: &str = "kastle.clocks";

/// A broker's part in the exchange.
pub(super) struct BrokerExchange<'a> {
    context: &'a NodeContext,
    options: ConnectOptions,
    /// The registration of the collector in the last exchange.
    collector: Option<BrokerEpoch>,
    /// The connection to it, unless it is this broker.
    remote: Option<RemoteCollector>,
}

impl<'a> BrokerExchange<'a> {
    pub(super) fn new(context: &'a NodeContext, options: &ConnectOptions) -> Self {
        let options = ConnectOptions { connect_timeout: DELAY_MAX, ..options.clone() };
        Self { context, options, collector: None, remote: None }
    }

    /// Exchanges clocks once. A broker that reaches no other one falls back on the time of its registration.
    pub(super) async fn exchange(&mut self) {
        let (context, clock) = (self.context, &self.context.node_clock);
        let versioned = context.published.get();
        let collector = collector(&versioned.image, context.node);
        if self.collector != collector.map(|it| it.epoch) {
            self.collector = collector.map(|it| it.epoch);
            self.remote = collector.filter(|it| it.id != context.node).and_then(|it| self.dial(it));
        }
        if context.broker.is_none() {
            return clock.stop_waiting();
        }
        clock.count_registration();
        if !has_own_registration(context, &versioned.image) {
            return;
        }
        let has_other_clock = if collector.is_some_and(|it| it.id == context.node) {
            clock.compare_samples(&other_participants(&versioned.image, context.node));
            true
        } else if let Some(remote) = &mut self.remote {
            remote.exchange(clock).await.is_ok()
        } else {
            false
        };
        if !has_other_clock {
            clock.stop_waiting();
        }
    }

    /// Waits for `interval`, or until the collector changes. Brokers that start together then compare their clocks
    /// as soon as one of them is unfenced.
    pub(super) async fn wait(&self, interval: Duration) {
        let (mut published, node) = (self.context.published.clone(), self.context.node);
        let changed = async {
            let has_changed = |image: &Image| collector(image, node).map(|it| it.epoch) != self.collector;
            if published.wait_for(|it| has_changed(&it.image)).await.is_none() {
                std::future::pending::<()>().await;
            }
        };
        let _ = timeout(interval, changed).await;
    }

    fn dial(&self, broker: &BrokerRegistration) -> Option<RemoteCollector> {
        let endpoint = broker.listener(&self.context.config.inter_broker_listener)?;
        let network = self.context.diagnosis.to_brokers.clone();
        let dialer = Dialer::new(network, &endpoint.host, endpoint.port, self.options.clone());
        Some(RemoteCollector::new(dialer, ListenerKind::Broker))
    }
}

/// Returns the other registered brokers that exchange clocks, fenced or not. Returns `None` unless `image` has this
/// process's registration, because incomplete metadata would make a few brokers look like a majority.
pub(crate) fn registered_brokers(context: &NodeContext, image: &Image) -> Option<BTreeSet<NodeId>> {
    has_own_registration(context, image).then(|| other_participants(image, context.node))
}

fn has_own_registration(context: &NodeContext, image: &Image) -> bool {
    let epoch = context.broker.as_ref().and_then(|it| it.registration.get().epoch);
    image.broker(context.node).is_some_and(|it| Some(it.epoch) == epoch)
}

fn other_participants(image: &Image, node: NodeId) -> BTreeSet<NodeId> {
    participants(image).map(|it| it.id).filter(|id| *id != node).collect()
}

/// Returns the collector, if a participant other than `node` runs. A fenced broker may not serve its listeners yet.
fn collector(image: &Image, node: NodeId) -> Option<&BrokerRegistration> {
    let running = || participants(image).filter(|it| !it.fenced && !it.in_controlled_shutdown);
    running().min_by_key(|it| it.epoch).filter(|_| running().any(|it| it.id != node))
}

fn participants(image: &Image) -> impl Iterator<Item = &BrokerRegistration> {
    image.brokers().filter(|it| it.features.contains_key(CLOCKS_FEATURE))
}
