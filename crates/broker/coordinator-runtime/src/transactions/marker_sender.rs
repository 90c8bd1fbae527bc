//! Runs the jobs of transaction shards: sends transaction markers and allocates producer IDs.
//!
//! Markers are batched per partition leader, which may be this broker. The shard receives exactly one result
//! for each partition, also if the leader is unavailable, has changed or does not respond. The shard
//! schedules the retries, so this module does not.

mod plan;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use auth::{Peer, RequestContext};
use cluster_link::{BrokerConnections, PublishedMetadata, VersionedImage};
use coordinator::transactions::{MarkerOutcome, MarkerResult, TxnMarker, TxnPartition};
use data_plane::DataPlane;
use metadata::Image;
use model::{ErrorCode, NodeId, Offset};
use net::task::Tasks;
use tokio_util::sync::CancellationToken;
use wire::api::{ApiKey, ListenerKind};
use wire::messages::{ResponseKind, WriteTxnMarkersRequest};

use crate::runtime::shard_runtime::ShardRuntime;
use crate::transactions::marker_sender::plan::{MarkerPlan, leader_of};
use crate::transactions::shard::{TransactionJob, TransactionShardAdapter};

/// The timeout of a WriteTxnMarkers request. It exceeds the 30 s after which the leader itself responds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(35);
/// The time to wait for an unknown partition to appear in the metadata, before it is considered deleted.
///
/// The broker that added the partition may have had newer metadata, and without the marker `read_committed`
/// consumers would be blocked forever. After a failover there is no such lag, because the new coordinator's
/// election is later in the same metadata log.
const UNKNOWN_PARTITION_WAIT: Duration = Duration::from_secs(5);
/// The version of WriteTxnMarkers that every broker supports.
const VERSION_MIN: i16 = 1;
/// The version of WriteTxnMarkers that adds the transaction version (KIP-1228).
const VERSION_MAX: i16 = 2;

/// Runs the jobs of the transaction shards, each in its own task.
pub struct MarkerSender {
    node: NodeId,
    data: Arc<DataPlane>,
    published: PublishedMetadata,
    peers: BrokerConnections,
    /// The context for requests to this broker's own partitions.
    local_ctx: RequestContext,
    /// The number of requests sent. Leaders compare attempt numbers only within a coordinator epoch, which
    /// does not outlive this process.
    attempts: AtomicU64,
    tasks: Tasks,
    stop: CancellationToken,
}

impl MarkerSender {
    /// Creates the sender of broker `node`.
    pub fn new(
        node: NodeId,
        data: Arc<DataPlane>,
        published: PublishedMetadata,
        peers: BrokerConnections,
    ) -> Self {
        let local_ctx =
            RequestContext::new(ApiKey::WriteTxnMarkers, VERSION_MIN, Peer::internal(ListenerKind::Broker));
        let (attempts, tasks, stop) =
            (AtomicU64::new(0), Tasks::new(data.faults().clone()), CancellationToken::new());
        Self { node, data, published, peers, local_ctx, attempts, tasks, stop }
    }

    /// Cancels all jobs and waits for their tasks.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.tasks.join_all().await;
    }

    /// Starts a job.
    pub fn run(self: &Arc<Self>, shard: Weak<ShardRuntime<TransactionShardAdapter>>, job: TransactionJob) {
        match job {
            TransactionJob::ProducerIds(count) => {
                self.spawn(self.clone().allocate_producer_ids(shard, count))
            }
            TransactionJob::Markers(markers) => self.send(&shard, markers),
        }
    }

    fn spawn(&self, job: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        self.tasks.spawn("transaction marker sender", async move {
            tokio::select! {
                () = job => {}
                () = stop.cancelled() => {}
            }
        });
    }

    async fn allocate_producer_ids(
        self: Arc<Self>,
        shard: Weak<ShardRuntime<TransactionShardAdapter>>,
        count: usize,
    ) {
        let mut ids = Vec::new();
        while ids.len() < count
            && let Some(id) = self.data.allocate_producer_id().await
        {
            ids.push(id);
        }
        if let Some(shard) = shard.upgrade() {
            shard.notify(|adapter, _| adapter.on_producer_ids(ids));
        }
    }

    fn send(self: &Arc<Self>, shard: &Weak<ShardRuntime<TransactionShardAdapter>>, markers: Vec<TxnMarker>) {
        let versioned = self.published.get();
        let MarkerPlan { by_leader, leaderless, unknown } = MarkerPlan::new(&versioned.image, markers);
        for (leader, markers) in by_leader {
            self.spawn(self.clone().send_to_leader(shard.clone(), leader, markers, versioned.clone()));
        }
        if !leaderless.is_empty() {
            let results = plan::results(&leaderless, |_, _| MarkerOutcome::Retry);
            // Report from another task, because the caller holds the shard's lock.
            let shard = shard.clone();
            self.spawn(async move { report(&shard, &results) });
        }
        if !unknown.is_empty() {
            self.spawn(self.clone().await_unknown_partitions(shard.clone(), unknown, versioned.end_offset));
        }
    }

    /// Waits for unknown partitions to appear in the metadata, and reports the others as deleted.
    async fn await_unknown_partitions(
        self: Arc<Self>,
        shard: Weak<ShardRuntime<TransactionShardAdapter>>,
        markers: Vec<TxnMarker>,
        metadata_end: Offset,
    ) {
        let mut published = self.published.clone();
        let exists = |image: &Image, topic_partition: &TxnPartition| plan::exists(image, topic_partition);
        let all_exist = |image: &Image| {
            markers
                .iter()
                .flat_map(|marker| &marker.topic_partitions)
                .all(|topic_partition| exists(image, topic_partition))
        };
        let appeared = published
            .wait_for(|versioned| versioned.end_offset > metadata_end && all_exist(&versioned.image));
        // Whether or not the wait times out, the current metadata decides.
        let _ = tokio::time::timeout(UNKNOWN_PARTITION_WAIT, appeared).await;
        let versioned = self.published.get();
        let mut results = plan::results(&markers, |_, _| MarkerOutcome::Retry);
        for result in results.iter_mut().filter(|result| !exists(&versioned.image, &result.topic_partition)) {
            let TxnPartition { topic, partition } = &result.topic_partition;
            if self.published.confirm_deleted(&versioned, topic, *partition).await {
                result.outcome = MarkerOutcome::PartitionGone;
            }
        }
        for results in results.iter().filter(|results| results.outcome == MarkerOutcome::PartitionGone) {
            let (topic, partition) = (&results.topic_partition.topic, results.topic_partition.partition);
            tracing::info!(
                node = %self.node, id = %results.transactional_id, %topic, partition,
                "skipping the transaction marker of a deleted partition"
            );
        }
        report(&shard, &results);
    }

    async fn send_to_leader(
        self: Arc<Self>,
        shard: Weak<ShardRuntime<TransactionShardAdapter>>,
        leader: NodeId,
        markers: Vec<TxnMarker>,
        versioned: Arc<VersionedImage>,
    ) {
        let attempt = 1 + self.attempts.fetch_add(1, Ordering::Relaxed);
        let request = plan::build_request(&versioned.image, &markers, attempt);
        drop(versioned);
        let mut published = self.published.clone();
        let moved = published.wait_for(|versioned| {
            let mut topic_partitions = markers.iter().flat_map(|marker| &marker.topic_partitions);
            topic_partitions
                .any(|topic_partition| leader_of(&versioned.image, topic_partition) != Some(leader))
        });
        let response = tokio::select! {
            response = self.write_markers(leader, request) => response,
            // A former leader may not respond for a long time. The request may still arrive, but it names the
            // leader epoch, so the same node rejects it if it becomes leader again.
            _ = moved => None,
        };
        let codes = response.map(|response| plan::error_codes(&response)).unwrap_or_default();
        let results = plan::results(&markers, |producer, topic_partition| {
            let code = codes.get(&(producer, topic_partition.topic.to_string(), topic_partition.partition));
            code.map_or(MarkerOutcome::Retry, |code| {
                if *code != ErrorCode::None {
                    let TxnPartition { topic, partition } = topic_partition;
                    tracing::debug!(node = %self.node, %leader, %topic, partition, %code, "the leader rejected a transaction marker");
                }
                MarkerOutcome::from_code(*code)
            })
        });
        report(&shard, &results);
    }

    async fn write_markers(
        &self,
        leader: NodeId,
        request: WriteTxnMarkersRequest,
    ) -> Option<wire::messages::WriteTxnMarkersResponse> {
        let response = if leader == self.node {
            self.data.write_txn_markers(&self.local_ctx, request).await.response().await?
        } else {
            let versioned = self.published.get();
            let link = self.peers.connection(&versioned.image, leader).await;
            let link = link.inspect_err(|error| {
                tracing::debug!(node = %self.node, %leader, %error, "cannot connect to the leader to send transaction markers");
            });
            let version = match versioned.image.metadata_version().has_markers_with_versions() {
                true => VERSION_MAX,
                false => VERSION_MIN,
            };
            let sent = link.ok()?.send(version, request, REQUEST_TIMEOUT).await;
            let sent = sent.inspect_err(|error| {
                tracing::debug!(node = %self.node, %leader, %error, "the WriteTxnMarkers request failed");
            });
            sent.ok()?
        };
        match response {
            ResponseKind::WriteTxnMarkers(response) => Some(response),
            _ => None,
        }
    }
}

fn report(shard: &Weak<ShardRuntime<TransactionShardAdapter>>, results: &[MarkerResult]) {
    if let Some(shard) = shard.upgrade() {
        shard.notify(|adapter, now| adapter.on_marker_results(now, results));
    }
}
