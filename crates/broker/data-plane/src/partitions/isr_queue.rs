//! Queues the ISR changes that leaders propose until the next AlterPartition request.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};

use locks::Mutex;
use metrics::Counter;
use replica::IsrProposal;
use tokio::sync::Notify;

use crate::partitions::partition::{Partition, PartitionKey};

/// Maximum partitions per request, at about 40 bytes each.
const PARTITIONS_MAX: usize = 5_000;

/// Proposals by partition.
pub type PendingProposals = BTreeMap<PartitionKey, (Arc<Partition>, IsrProposal)>;

/// Proposals that wait for the next request.
#[derive(Default)]
pub struct IsrQueue {
    /// Counters for the proposals that were sent.
    pub counts: IsrCounts,
    pending: Mutex<PendingProposals>,
    has_proposals: Notify,
}

/// Counters of ISR changes by the leaders on this broker.
#[derive(Debug, Default)]
pub struct IsrCounts {
    /// ISR shrinks.
    pub shrinks: Counter,
    /// ISR expansions.
    pub expansions: Counter,
    /// Changes that the controller did not accept.
    pub failures: Counter,
}

impl IsrQueue {
    /// Sends `proposal` with the next request; it replaces an older one of the same partition.
    pub fn propose(&self, partition: Arc<Partition>, proposal: IsrProposal) {
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        pending.insert(partition.key, (partition, proposal));
        self.has_proposals.notify_one();
    }

    /// Waits until a proposal is queued.
    pub async fn wait_for_proposals(&self) {
        self.has_proposals.notified().await;
    }

    /// Takes the proposals for the next request.
    pub fn take(&self) -> PendingProposals {
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        if pending.len() <= PARTITIONS_MAX {
            return std::mem::take(&mut pending);
        }
        let rest = pending.keys().nth(PARTITIONS_MAX).copied().expect("the queue exceeds the limit");
        let later = pending.split_off(&rest);
        self.has_proposals.notify_one();
        std::mem::replace(&mut pending, later)
    }
}
