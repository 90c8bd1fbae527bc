//! Selects a consumer's preferred read replica in its own rack (KIP-392).
//!
//! The leader returns the replica instead of records, and the consumer sends its next fetch there. Candidates
//! are the in-sync followers that had the fetch offset at their last fetch. If the follower has lost it
//! since, its error sends the consumer back to the leader.

use metadata::Image;
use model::{ErrorCode, NodeId};

use crate::partitions::partition::{PartitionState, ReadParams};
use crate::requests::fetch::cached_partition::CachedPartition;
use crate::requests::fetch::context::FetchContext;
use crate::requests::fetch::encode::FetchPartitionOutput;

impl FetchContext {
    /// Returns a response that redirects the consumer to a replica in its rack, if there is one.
    pub(super) fn preferred_replica_response(
        &self,
        fetched: &CachedPartition,
        params: &ReadParams,
        state: &mut PartitionState,
    ) -> Option<FetchPartitionOutput> {
        let rack = self.rack.as_deref()?;
        let log_start = state.log_start_offset();
        let (log, leader) = state.as_leader_in(params.current_epoch).ok()?;
        let versioned = self.plane.options.published.get();
        let key = fetched.partition.as_ref().ok()?.key;
        let is_candidate = |node| {
            is_in_rack(&versioned.image, node, &self.listener.name, rack)
                && !versioned.image.is_replica_damaged(key, node)
        };
        if is_candidate(self.plane.options.node) {
            return None;
        }
        // As in Kafka: the highest log end offset, then the most recently caught up.
        let nearest = leader
            .read_replicas(params.offset)
            .filter(|holder| is_candidate(holder.node))
            .max_by_key(|holder| (holder.end, holder.caught_up_at, holder.node))?;
        let high_watermark = leader.high_watermark();
        Some(FetchPartitionOutput {
            high_watermark: Some(high_watermark),
            last_stable: Some(log.last_stable_offset(high_watermark)),
            log_start: Some(log_start),
            preferred: Some(nearest.node),
            ..FetchPartitionOutput::empty(fetched.index, ErrorCode::None)
        })
    }
}

/// Whether `node` is available on `listener` and is in `rack`.
fn is_in_rack(image: &Image, node: NodeId, listener: &str, rack: &str) -> bool {
    image.broker(node).is_some_and(|broker| {
        let is_available =
            !broker.fenced && !broker.in_controlled_shutdown && broker.listener(listener).is_some();
        is_available && broker.rack.as_deref() == Some(rack)
    })
}
