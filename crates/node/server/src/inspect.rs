//! Snapshots of a node's state, for the metrics endpoint and for checkers.
//!
//! [`Node::inspect`] copies in-memory state, without IO, waiting or side effects. A frequent caller keeps the
//! copy and refreshes it with [`Node::inspect_into`], which reports what changed and skips the rest.
//! Expensive data, such as an image's digest or the bytes of a log, is requested separately.

mod groups;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use cluster_link::{RegistrationState, VersionedImage};
use data_plane::{
    BatchTraceEvent, LogMetricsInspection, PartitionInspection, SharesInspection, Stall, TrafficByTopic,
};
use metrics::HistogramSnapshot;
use model::{LeaderEpoch, MetadataStatus, NodeId, Offset, PartitionIndex, TopicId, TopicPartition};
use quorum::{QuorumInspection, QuorumStatus, Voters};
use wire::quorum::QuorumDescription;

use crate::client_metrics::{ClientMetricsStats, PushedMetrics};
use crate::node::Node;
use crate::restart_risk;
use crate::server::RequestInspection;
pub use groups::{CommittedOffset, GroupsInspection};

/// A snapshot of a node's state.
#[derive(Clone)]
pub struct NodeInspection {
    /// The node id.
    pub node: NodeId,
    /// The metadata that the node has replayed.
    pub metadata: Arc<VersionedImage>,
    /// The node's state in the metadata quorum.
    pub quorum: QuorumInspection,
    /// The broker's own view of its registration. It has no epoch before the first registration, or if the
    /// node is not a broker.
    pub broker: RegistrationState,
    /// Whether the previous shutdown was clean, or `None` if the node is not a broker.
    pub was_clean: Option<bool>,
    /// The hosted partitions, ordered by topic id and index.
    pub partitions: Vec<PartitionInspection>,
    /// The changes that the last refresh found.
    pub changes: InspectionChanges,
}

/// Replication statistics of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicationInspection {
    /// The number of unclean leader elections that it performed as the active controller.
    pub unclean_elections: u64,
    /// The number of ISR shrinks of the partitions that it leads.
    pub isr_shrinks: u64,
    /// The number of ISR expansions.
    pub isr_expansions: u64,
    /// The number of ISR updates that the controller rejected.
    pub isr_failures: u64,
    /// The number of offline log directories.
    pub offline_dirs: usize,
    /// Whether a disk hangs or is slow, or the metadata does not advance.
    pub is_degraded: bool,
}

/// The parts of an [`NodeInspection`] that changed in a refresh.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InspectionChanges {
    /// Whether the metadata changed.
    pub metadata: bool,
    /// Whether the quorum state changed.
    pub quorum: bool,
    /// Whether the registration changed.
    pub broker: bool,
    /// Whether partitions were added or removed. If so, `partitions` lists all indexes.
    pub hosted: bool,
    /// The indexes in [`NodeInspection::partitions`] that may have changed.
    pub partitions: Vec<usize>,
}

impl InspectionChanges {
    /// Whether nothing changed.
    pub fn is_empty(&self) -> bool {
        !(self.metadata || self.quorum || self.broker || self.hosted) && self.partitions.is_empty()
    }
}

impl Node {
    /// Returns the state of the balancer, if this node is the active controller.
    pub fn balancer(&self) -> Option<crate::BalancerInspection> {
        self.context().controller.get()?.balancer.borrow().clone()
    }

    /// Returns the state of each mirror on this broker.
    pub fn mirrors(&self) -> Vec<crate::MirrorInspection> {
        self.shared_context().mirrors().map(|it| it.inspect()).unwrap_or_default()
    }

    /// Returns a snapshot of this node, with everything marked as changed.
    pub fn inspect(&self) -> NodeInspection {
        let mut inspection = NodeInspection {
            node: self.context().node,
            metadata: Arc::default(),
            quorum: QuorumInspection::default(),
            broker: RegistrationState::default(),
            was_clean: self.context().broker.as_ref().map(|broker| broker.data.was_clean()),
            partitions: Vec::new(),
            changes: InspectionChanges::default(),
        };
        self.inspect_into(&mut inspection);
        let changes = &mut inspection.changes;
        (changes.metadata, changes.quorum, changes.broker, changes.hosted) = (true, true, true, true);
        inspection
    }

    /// Refreshes a snapshot of this node, and records what changed in `changes`.
    pub fn inspect_into(&self, inspection: &mut NodeInspection) {
        let context = self.context();
        let metadata = context.published.get();
        inspection.changes.metadata = !Arc::ptr_eq(&metadata, &inspection.metadata);
        inspection.metadata = metadata;
        let quorum = self.inspect_quorum();
        inspection.changes.quorum = quorum != inspection.quorum;
        inspection.quorum = quorum;
        let broker = context.broker.as_ref().map(|broker| broker.registration.get()).unwrap_or_default();
        inspection.changes.broker = broker != inspection.broker;
        inspection.broker = broker;
        inspection.changes.partitions.clear();
        inspection.changes.hosted = match &context.broker {
            Some(broker) => {
                broker.data.inspect_into(&mut inspection.partitions, &mut inspection.changes.partitions)
            }
            None => false,
        };
    }

    /// Returns the request statistics since startup.
    pub fn requests(&self) -> Vec<RequestInspection> {
        self.server().requests()
    }

    /// Returns the number of open connections per listener.
    pub fn connections(&self) -> BTreeMap<String, usize> {
        self.server().connections()
    }

    /// Returns the certificate expiry of each TLS listener, in seconds since the Unix epoch.
    pub fn certificate_expiries(&self) -> BTreeMap<String, i64> {
        self.server().certificate_expiries()
    }

    /// Returns the milliseconds by which the node's clock is ahead of the cluster's time. Negative if it is behind.
    pub fn clock_skew_ms(&self) -> i64 {
        self.context().node_clock.skew_ms()
    }

    /// Returns the agreed settings for which this broker has another value.
    pub fn differing_settings(&self) -> Vec<config::uniform::Difference> {
        self.context().broker.as_ref().map(|broker| broker.data.differing_settings()).unwrap_or_default()
    }

    /// Returns the traffic per topic since startup.
    pub fn traffic(&self) -> TrafficByTopic {
        self.context().broker.as_ref().map(|broker| broker.data.traffic()).unwrap_or_default()
    }

    /// Returns the connection threads.
    pub fn threads(&self) -> net::NetworkThreads {
        self.server().threads().clone()
    }

    /// Returns the replication statistics since startup.
    pub fn replication(&self) -> ReplicationInspection {
        let data = self.context().broker.as_ref().map(|it| &it.data);
        let counts = data.map(|data| data.isr_counts());
        ReplicationInspection {
            unclean_elections: self.context().unclean_elections.get(),
            isr_shrinks: counts.map_or(0, |it| it.shrinks.get()),
            isr_expansions: counts.map_or(0, |it| it.expansions.get()),
            isr_failures: counts.map_or(0, |it| it.failures.get()),
            offline_dirs: data.map_or(0, |data| data.offline_dirs()),
            is_degraded: data.is_some_and(|data| data.degraded_reason().is_some()),
        }
    }

    /// Returns the reason why this node is degraded, if that makes it unready.
    pub fn unready_degradation(&self) -> Option<String> {
        if let Some(reason) = self.context().metadata_disk_hang() {
            return Some(format!("this controller is degraded: {reason}"));
        }
        let data = &self.context().broker.as_ref()?.data;
        let reason = data.degraded_reason().filter(|_| data.fails_readiness())?;
        Some(format!("this broker is degraded: {reason}"))
    }

    /// Whether a disk of this broker hangs.
    pub fn has_hung_dir(&self) -> bool {
        self.context().has_hung_dir()
    }

    /// Returns the status of this node's metadata, if it is a broker.
    pub fn metadata_status(&self) -> Option<MetadataStatus> {
        self.context().broker.as_ref().map(|broker| broker.data.metadata_status())
    }

    /// Returns the statistics of the share-partitions that this node leads.
    pub fn shares(&self) -> SharesInspection {
        self.context().broker.as_ref().map(|broker| broker.data.inspect_shares()).unwrap_or_default()
    }

    /// Returns the statistics of log maintenance since startup.
    pub fn log_work(&self) -> LogMetricsInspection {
        self.context().broker.as_ref().map(|broker| broker.data.log_metrics()).unwrap_or_default()
    }

    /// Returns the partitions that this node leads and cannot upload to remote storage.
    pub fn stalled_uploads(&self) -> Vec<Stall> {
        self.context().broker.as_ref().map(|broker| broker.data.stalled_uploads()).unwrap_or_default()
    }

    /// Returns the fsync times of the metadata log since startup. Empty unless the node is a controller.
    pub fn metadata_syncs(&self) -> HistogramSnapshot {
        self.context().controller.get().map(|controller| controller.quorum.sync_times()).unwrap_or_default()
    }

    /// Takes the trace events of sampled batches since the last call.
    pub fn take_trace_events(&self) -> Vec<BatchTraceEvent> {
        self.context().broker.as_ref().map(|broker| broker.data.take_trace_events()).unwrap_or_default()
    }

    /// Returns the number of trace events dropped since startup.
    pub fn dropped_trace_events(&self) -> u64 {
        self.context().broker.as_ref().map_or(0, |broker| broker.data.dropped_traces())
    }

    /// Returns the statistics of client metrics since startup.
    pub fn client_metrics_stats(&self) -> ClientMetricsStats {
        self.context().client_metrics.inspect()
    }

    /// Takes the oldest buffered push of client metrics.
    pub fn take_client_metrics(&self) -> Option<PushedMetrics> {
        self.context().client_metrics.pop()
    }

    /// Returns the last stable offset lag of each partition that this node leads.
    pub fn last_stable_offset_lags(&self) -> Vec<(TopicPartition, i64)> {
        self.context().broker.as_ref().map(|broker| broker.data.last_stable_offset_lags()).unwrap_or_default()
    }

    /// Describes the metadata quorum, if this node is its leader.
    pub async fn describe_quorum(&self) -> Option<QuorumDescription> {
        self.context().controller.get()?.quorum.describe().await.ok()
    }

    /// Returns the reason why stopping this node would endanger its partitions or the metadata quorum, if any.
    pub async fn restart_risk(&self) -> Option<String> {
        restart_risk::check(self.context(), |_| true).await
    }

    /// Returns the reason why stopping this node would endanger the metadata quorum, if any. Queries the
    /// other voters.
    pub async fn quorum_restart_risk(&self) -> Option<String> {
        self.context().controller.get()?.quorum.restart_risk().await
    }

    /// Returns the latest committed voter set that this controller knows, and its index in the Raft log.
    pub fn committed_voters(&self) -> Option<(u64, Voters)> {
        self.context().controller.get()?.quorum.committed_voters()
    }

    /// Reads whole batches of a local partition log, committed or not, from the one that contains `from` up
    /// to `upto`. Returns at most `bytes_max` but at least one batch, or nothing if the range is empty.
    pub fn read_log(
        &self,
        partition: (TopicId, PartitionIndex),
        from: Offset,
        upto: Offset,
        bytes_max: usize,
    ) -> io::Result<Vec<u8>> {
        match &self.context().broker {
            Some(broker) => broker.data.read_log(partition, from, upto, bytes_max),
            None => Err(io::Error::new(io::ErrorKind::NotFound, "this node is not a broker")),
        }
    }

    /// Like [`Node::read_log`], for the metadata log of a controller.
    pub fn read_metadata_log(&self, from: Offset, upto: Offset, bytes_max: usize) -> io::Result<Vec<u8>> {
        match self.context().controller.get() {
            Some(controller) => controller.quorum.read_log(from, upto, bytes_max),
            None => Err(io::Error::new(io::ErrorKind::NotFound, "this node is not a controller")),
        }
    }

    fn inspect_quorum(&self) -> QuorumInspection {
        match (self.context().controller.get(), self.observer()) {
            (Some(controller), _) => controller.quorum.inspect(),
            (None, Some(observer)) => observer.inspect(),
            (None, None) => self.inspect_zookeeper(),
        }
    }

    /// Describes the controller in ZooKeeper as the leader of a quorum without a log.
    fn inspect_zookeeper(&self) -> QuorumInspection {
        let versioned = self.context().published.get();
        let Some(view) = &versioned.zookeeper else { return QuorumInspection::default() };
        let status = QuorumStatus {
            leader: view.controller,
            epoch: LeaderEpoch::new(view.controller_epoch),
            is_leader_ready: view.controller == Some(self.context().node),
            ..QuorumStatus::default()
        };
        QuorumInspection { status, has_live_leader: view.controller.is_some(), log: None }
    }
}
