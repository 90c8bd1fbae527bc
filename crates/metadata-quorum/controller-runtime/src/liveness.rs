//! Detects dead and unresponsive brokers by probing them, rather than by waiting for missed heartbeats.
//!
//! Every controller, active or not, keeps a connection to every unfenced broker and probes it twice a second
//! ([`probe`]). A newly active controller therefore already knows which brokers to fence, and does not grant
//! them a fresh session. A broker whose connection broke and whose port refuses a new one is fenced at once;
//! an unresponsive one after `broker.session.timeout.ms`.
//!
//! ```text
//!   responsive --connection broke, port refuses--> dead: the process has exited
//!      ^ |
//!      | +--no response for the session timeout--> unresponsive: paused, frozen or partitioned
//!      +---------------responds again------------------+
//! ```
//!
//! Only a broker that has responded before can become unresponsive; one whose advertised address is
//! unreachable is left to its heartbeats. If all of several other brokers are unresponsive, the controller
//! assumes that it is partitioned itself, and reports none of them.
//!
//! A refused connection counts only if this probe was connected before, or if the broker has not contacted
//! this controller since it became active. Otherwise a broker with a wrong advertised address would be fenced
//! repeatedly, and so would a starting Kafka broker, which opens its port only after it is unfenced.

mod probe;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::{BrokerEpoch, NodeId};
use net::Network;
use net::task::Tasks;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::liveness::probe::{BrokerLiveness, BrokerProbe, ProbeStatus};

/// The way in which a broker failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerFailureKind {
    /// The process has exited.
    Dead,
    /// The broker does not respond.
    Unresponsive,
}

/// A broker that must be fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailedBroker {
    /// The broker's id.
    pub broker: NodeId,
    /// The epoch of the probed registration. A newer one belongs to another process.
    pub epoch: BrokerEpoch,
    /// The way in which it failed.
    pub kind: BrokerFailureKind,
}

/// A broker to probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeTarget {
    /// The epoch of its registration.
    pub epoch: BrokerEpoch,
    /// Its advertised host.
    pub host: String,
    /// Its advertised port.
    pub port: u16,
}

/// Tracks the liveness of brokers, with one probe task each. Dropping it stops the tasks.
pub struct LivenessMonitor {
    node: NodeId,
    network: Arc<dyn Network>,
    /// The time without a response after which a broker is unresponsive.
    session_timeout: Duration,
    probes: BTreeMap<NodeId, ProbeHandle>,
    /// The brokers that have contacted this controller in its current term.
    contacted: BTreeSet<NodeId>,
    changed: Arc<Notify>,
    tasks: Tasks,
}

struct ProbeHandle {
    target: ProbeTarget,
    status: Arc<ProbeStatus>,
    stop: CancellationToken,
}

impl Drop for ProbeHandle {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

impl LivenessMonitor {
    /// Creates a monitor for controller `node`, without any probes. Probes are spawned on `tasks`.
    pub fn new(node: NodeId, network: Arc<dyn Network>, session_timeout: Duration, tasks: Tasks) -> Self {
        let (probes, heard, changed) = (BTreeMap::new(), BTreeSet::new(), Arc::default());
        Self { node, network, session_timeout, probes, contacted: heard, changed, tasks }
    }

    /// Starts and stops probes, so that exactly `brokers` are probed.
    pub fn set_targets(&mut self, brokers: BTreeMap<NodeId, ProbeTarget>) {
        self.probes.retain(|node, probe| brokers.get(node) == Some(&probe.target));
        for (node, target) in brokers {
            if !self.probes.contains_key(&node) {
                self.probes.insert(node, self.start_probe(node, target));
            }
        }
    }

    fn start_probe(&self, broker: NodeId, target: ProbeTarget) -> ProbeHandle {
        let status = Arc::new(ProbeStatus::new(self.changed.clone()));
        let client_id = format!("kastle-{}-watches-{broker}", self.node);
        let probe = BrokerProbe::new(
            self.network.clone(),
            client_id,
            target.clone(),
            self.session_timeout,
            status.clone(),
        );
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        self.tasks.spawn("the liveness probe of a broker", async move {
            tokio::select! {
                () = stopped.cancelled() => {}
                () = probe.run() => {}
            }
        });
        ProbeHandle { target, status, stop }
    }

    /// Starts a term as the active controller. Existing probe results apply at once, and probes that never
    /// connected are restarted.
    pub fn on_activation(&mut self) {
        self.contacted.clear();
        self.probes.retain(|_, probe| probe.status.get() != BrokerLiveness::NeverConnected);
        self.changed.notify_one();
    }

    /// Records that `broker` contacted this controller. From now on, a refused connection counts only if the
    /// probe was connected before.
    pub fn contacted(&mut self, broker: NodeId) {
        self.contacted.insert(broker);
    }

    /// Waits until the result of [`LivenessMonitor::failed_brokers`] may have changed.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Returns the probed brokers that must be fenced.
    pub fn failed_brokers(&self) -> Vec<FailedBroker> {
        let others = self.probes.iter().filter(|(node, _)| **node != self.node);
        let is_partitioned = others.clone().count() > 1
            && others.clone().all(|(_, probe)| probe.status.get() == BrokerLiveness::Unresponsive);
        let failed = self.probes.iter().filter_map(|(&broker, probe)| {
            let kind = match probe.status.get() {
                BrokerLiveness::Dead => BrokerFailureKind::Dead,
                BrokerLiveness::NeverConnected if !self.contacted.contains(&broker) => {
                    BrokerFailureKind::Dead
                }
                // This node is evidently alive, even if it does not respond to its own probe.
                BrokerLiveness::Unresponsive if !is_partitioned && broker != self.node => {
                    BrokerFailureKind::Unresponsive
                }
                BrokerLiveness::Unresponsive
                | BrokerLiveness::NeverConnected
                | BrokerLiveness::Unknown
                | BrokerLiveness::Responsive => return None,
            };
            Some(FailedBroker { broker, epoch: probe.target.epoch, kind })
        });
        failed.collect()
    }
}

#[cfg(test)]
mod tests;
