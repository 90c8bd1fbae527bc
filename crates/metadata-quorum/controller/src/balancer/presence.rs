//! Tracks how long each broker has been up or down.
//!
//! Standby controllers track this too, each on its own monotonic clock. A failover therefore does not restart the wait for a
//! broker, and no wrong wall clock can shorten it. A controller that starts counts from then.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::Image;
use model::{BrokerEpoch, DirectoryId, Millis, NodeId};

use crate::view::is_active;

/// The time of the last change of each broker.
#[derive(Clone, Debug)]
pub struct BrokerPresence {
    started_at: Millis,
    brokers: BTreeMap<NodeId, (BrokerState, Millis)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct BrokerState {
    epoch: BrokerEpoch,
    is_active: bool,
    /// A cordon precedes a manual drain.
    cordoned: Vec<DirectoryId>,
    online: Vec<DirectoryId>,
}

impl BrokerPresence {
    /// Starts tracking at `now`.
    pub fn new(now: Millis) -> Self {
        Self { started_at: now, brokers: BTreeMap::new() }
    }

    /// Notes the brokers that have restarted, stopped, returned, lost a log directory or been cordoned since the last call.
    pub fn observe(&mut self, image: &Image, now: Millis) {
        for broker in image.brokers() {
            let cordoned = broker.cordoned_log_dirs.clone().unwrap_or_default();
            let state = BrokerState {
                epoch: broker.epoch,
                is_active: is_active(broker),
                cordoned,
                online: broker.log_dirs.clone(),
            };
            if self.brokers.get(&broker.id).is_none_or(|(known, _)| *known != state) {
                self.brokers.insert(broker.id, (state, now));
            }
        }
        self.brokers.retain(|&node, (state, since)| {
            let is_registered = image.broker(node).is_some();
            if !is_registered && std::mem::take(&mut state.is_active) {
                *since = now;
            }
            is_registered || image.partitions_on(node).next().is_some()
        });
    }

    /// Returns the time since the broker's last change.
    pub fn unchanged_for(&self, node: NodeId, now: Millis) -> Duration {
        now.since(self.brokers.get(&node).map_or(self.started_at, |(_, since)| *since))
    }
}
