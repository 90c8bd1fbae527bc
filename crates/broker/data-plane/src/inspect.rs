//! Snapshots of this broker's partitions, for metrics and checks.
//!
//! A snapshot copies in-memory state and does no IO. It is cheap to refresh: only partitions whose version
//! changed are read again, and memory is allocated only when partitions were added or removed.

use std::io;
use std::sync::{Arc, Weak};

use log::Log;
use model::{LeaderEpoch, NodeId, Offset, PartitionEpoch, TopicPartition};
use private_rpc::diagnosis::IntegrityFacts;
use replica::{Replica, ReplicaRole};

use super::DataPlane;
use crate::partitions::batch_traces::BatchTraceEvent;
use crate::partitions::health::BrokerHealth;
use crate::partitions::integrity_state::IntegrityInspection;
use crate::partitions::isr_queue::IsrCounts;
use crate::partitions::log_metrics::LogMetricsInspection;
use crate::partitions::partition::{Partition, PartitionKey, PartitionState};
use crate::partitions::remote::{RemoteInspection, RemoteLogManager};
use crate::partitions::stalls::Stall;
use crate::partitions::traffic::{TrafficByTopic, TrafficCounter};

/// This broker's role in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionRole {
    /// The leader.
    Leader,
    /// A follower of the given leader.
    Follower(NodeId),
    /// The partition has no leader, or its log is unusable.
    Offline,
}

/// A snapshot of a partition's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogInspection {
    /// The local log start offset.
    pub start: Offset,
    /// The log end offset.
    pub end: Offset,
    /// Records below this offset are synced to disk.
    pub recovery_point: Offset,
    /// The latest leader epoch in the log, which may have no records yet.
    pub last_epoch: Option<LeaderEpoch>,
    /// The number of segments.
    pub segments: usize,
    /// Their total size.
    pub bytes: u64,
}

/// A snapshot of one hosted partition.
#[derive(Clone, Debug)]
pub struct PartitionInspection {
    /// The topic ID and partition index.
    pub key: PartitionKey,
    /// The topic name and partition index.
    pub name: TopicPartition,
    /// This broker's role.
    pub role: PartitionRole,
    /// The latest known leader epoch.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The latest known partition epoch.
    pub partition_epoch: Option<PartitionEpoch>,
    /// The committed ISR on a leader; empty otherwise.
    pub isr: Vec<NodeId>,
    /// On a leader, the lagging followers and their lag in records.
    pub lagging: Vec<(NodeId, i64)>,
    /// The effective `min.insync.replicas`, not capped at the replication factor.
    pub min_isr: usize,
    /// The high watermark on this broker.
    pub high_watermark: Offset,
    /// The log, or `None` if it is offline.
    pub log: Option<LogInspection>,
    /// The partition that was read, at `version`.
    source: Weak<Partition>,
    version: u64,
}

impl PartitionInspection {
    fn new(partition: &Arc<Partition>, health: &BrokerHealth) -> Self {
        let mut this = Self {
            key: partition.key,
            name: partition.name.clone(),
            role: PartitionRole::Offline,
            leader_epoch: None,
            partition_epoch: None,
            isr: Vec::new(),
            lagging: Vec::new(),
            min_isr: 0,
            high_watermark: Offset::ZERO,
            log: None,
            source: Arc::downgrade(partition),
            version: 0,
        };
        this.refresh(partition, health);
        this
    }

    /// Whether this is a snapshot of `partition`. The weak reference prevents reuse of the address.
    fn is_snapshot_of(&self, partition: &Arc<Partition>) -> bool {
        std::ptr::eq(self.source.as_ptr(), Arc::as_ptr(partition))
    }

    /// Keeps the old values of a partition that waits for a hung disk.
    fn refresh(&mut self, partition: &Partition, health: &BrokerHealth) {
        // Read first, so that the next refresh sees any later change.
        let version = partition.version();
        let Some(state) = health.peek(partition) else { return };
        self.version = version;
        let PartitionState { log, replica, settings, .. } = &*state;
        self.leader_epoch = replica.leader_epoch();
        self.partition_epoch = replica.partition_epoch();
        self.min_isr = settings.leader.min_isr;
        self.high_watermark = replica.high_watermark();
        self.log = log.as_ref().map(inspect_log);
        self.refresh_role(replica);
    }

    fn refresh_role(&mut self, replica: &Replica) {
        self.isr.clear();
        self.lagging.clear();
        self.role = match replica.role() {
            ReplicaRole::Leader(leader) => {
                self.isr.extend(leader.isr());
                self.lagging.extend(leader.follower_lags());
                PartitionRole::Leader
            }
            ReplicaRole::Follower(follower) => PartitionRole::Follower(follower.leader()),
            ReplicaRole::Offline => PartitionRole::Offline,
        };
    }
}

fn inspect_log(log: &Log) -> LogInspection {
    LogInspection {
        start: log.start_offset(),
        end: log.end_offset(),
        recovery_point: log.recovery_point(),
        last_epoch: log.latest_epoch(),
        segments: log.segment_count(),
        bytes: log.size_bytes(),
    }
}

impl DataPlane {
    /// Refreshes `snapshots`, which is sorted by key, and appends the indexes of the refreshed entries to
    /// `changed`. Returns whether partitions were added or removed, in which case all entries are refreshed.
    pub fn inspect_into(&self, snapshots: &mut Vec<PartitionInspection>, changed: &mut Vec<usize>) -> bool {
        let mut index = 0;
        let mut is_set_changed = false;
        self.plane.for_each(|partition| {
            match snapshots.get_mut(index) {
                Some(snapshot) if !is_set_changed && snapshot.is_snapshot_of(partition) => {
                    if snapshot.version != partition.version() {
                        snapshot.refresh(partition, &self.plane.health);
                        changed.push(index);
                    }
                }
                _ => is_set_changed = true,
            }
            index += 1;
        });
        if is_set_changed || index != snapshots.len() {
            is_set_changed = true;
            snapshots.clear();
            self.plane.for_each(|partition| {
                snapshots.push(PartitionInspection::new(partition, &self.plane.health))
            });
            changed.clear();
            changed.extend(0..snapshots.len());
        }
        is_set_changed
    }

    /// Returns, for each partition that this broker leads, the number of records between the last stable
    /// offset and the high watermark.
    pub fn last_stable_offset_lags(&self) -> Vec<(TopicPartition, i64)> {
        let mut lags = Vec::new();
        self.plane.for_each(|partition| {
            let Some(mut state) = self.plane.health.peek(partition) else { return };
            let PartitionState { log, replica, .. } = &mut *state;
            if let (Some(log), ReplicaRole::Leader(_)) = (log, replica.role()) {
                let high_watermark = replica.high_watermark();
                let count = high_watermark.since(log.last_stable_offset(high_watermark));
                lags.push((partition.name.clone(), count));
            }
        });
        lags
    }

    /// Returns the traffic counters since startup.
    pub fn traffic(&self) -> TrafficByTopic {
        let mut traffic = TrafficByTopic::default();
        self.plane.for_each(|partition| traffic.add_partition(&partition.name.topic, &partition.traffic));
        self.plane.removed_traffic.add_to(&mut traffic);
        traffic
    }

    /// Returns the values of `counters` for each hosted partition in which one is not zero, sorted by key.
    pub fn partition_traffic(&self, counters: [TrafficCounter; 3]) -> Vec<(PartitionKey, [u64; 3])> {
        let mut active = Vec::new();
        self.plane.for_each(|partition| {
            let values = counters.map(|counter| partition.traffic.get(counter));
            active.extend((values != [0; 3]).then_some((partition.key, values)));
        });
        active
    }

    /// Returns the counters of ISR changes proposed by this broker.
    pub fn isr_counts(&self) -> &IsrCounts {
        &self.plane.isr.counts
    }

    /// Returns the damage, and the counters of verifications and of the scrub.
    pub fn inspect_integrity(&self) -> IntegrityInspection {
        self.plane.integrity.inspect(self.plane.options.clock.wall())
    }

    /// Returns the damage, the repairs and the state of the scrub, for the commands and the console.
    pub fn integrity_facts(&self) -> IntegrityFacts {
        let stats = self.inspect_integrity();
        IntegrityFacts {
            damaged_replicas: i64::try_from(stats.damaged_replicas).unwrap_or(i64::MAX),
            repairs: self.plane.log_metrics.repairs.get().cast_signed(),
            has_scrubbed: stats.scrub_completed_at.is_some(),
            scrub_age_ms: i64::try_from(stats.scrub_age.as_millis()).unwrap_or(i64::MAX),
            scrub_remaining_replicas: i64::try_from(stats.scrub_remaining_replicas).unwrap_or(i64::MAX),
            findings: self.plane.integrity.findings(),
        }
    }

    /// Whether the controller updates the damaged replicas in the metadata. Otherwise they are absent or stale.
    pub fn controller_stores_damage(&self) -> bool {
        !self.plane.options.broker.controller_ignores_health()
    }

    /// Returns the number of offline log directories.
    pub fn offline_dirs(&self) -> usize {
        self.plane.dirs.offline_count()
    }

    /// Returns the flush, cleaner and tiered storage metrics since startup.
    pub fn log_metrics(&self) -> LogMetricsInspection {
        let wall = self.plane.options.clock.wall();
        let inspect = |remotes: &Arc<RemoteLogManager>| remotes.metrics.inspect(wall, remotes.cache.bytes());
        let failures = self.plane.stalls.errors.get();
        // A broker without tiered storage reports too, once it has led a tiered partition.
        let remote =
            self.plane.remote_logs.as_ref().map(inspect).or((failures > 0).then(RemoteInspection::default));
        let remote = remote.map(|remote| RemoteInspection {
            failures,
            stalled: self.plane.stalled().len() as u64,
            is_location_failing: self.plane.stalls.location_error().is_some(),
            ..remote
        });
        LogMetricsInspection {
            remote,
            integrity: self.inspect_integrity(),
            ..self.plane.log_metrics.inspect()
        }
    }

    /// The partitions that this broker leads and cannot upload.
    pub fn stalled_uploads(&self) -> Vec<Stall> {
        self.plane.stalled()
    }

    /// The warning that some brokers use another remote storage.
    pub fn location_warning(&self) -> Option<String> {
        self.plane.stalls.location_warning()
    }

    /// Takes the trace events recorded since the last call.
    pub fn take_trace_events(&self) -> Vec<BatchTraceEvent> {
        self.plane.tracer.take_events()
    }

    /// Returns the number of traces and trace events dropped since startup.
    pub fn dropped_traces(&self) -> u64 {
        self.plane.tracer.dropped()
    }

    /// Whether the last shutdown was clean.
    pub fn was_clean(&self) -> bool {
        self.plane.options.was_clean
    }

    /// Reads whole batches, committed or not, from the one that contains `from` up to `upto`. Returns at most
    /// `bytes_max` bytes but at least one batch, or nothing if the range is empty.
    pub fn read_log(
        &self,
        key: PartitionKey,
        from: Offset,
        upto: Offset,
        bytes_max: usize,
    ) -> io::Result<Vec<u8>> {
        let not_hosted = || io::Error::new(io::ErrorKind::NotFound, "the partition is not on this node");
        let partition = self.plane.partition(key).ok_or_else(not_hosted)?;
        let slice = {
            let mut state = partition.peek();
            let log = state.log.as_mut().ok_or_else(not_hosted)?;
            log.read_stored(from..upto, bytes_max).map_err(io::Error::other)?
        };
        slice.map_or(Ok(Vec::new()), |slice| slice.read())
    }
}
