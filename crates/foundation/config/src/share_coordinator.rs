//! Settings of the share coordinator (KIP-932): its internal topic, snapshots and pruning.

use std::time::Duration;

use crate::groups::{InternalTopicConfig, OffsetsCodec, codec, factor, partitions};
use crate::reader::Reader;

/// `share.coordinator.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareCoordinatorConfig {
    /// `share.coordinator.state.topic.*`, `share.coordinator.load.buffer.size`.
    pub topic: InternalTopicConfig,
    /// `share.coordinator.state.topic.min.isr`.
    pub min_isr: u32,
    /// `share.coordinator.state.topic.compression.codec`.
    pub codec: OffsetsCodec,
    /// `share.coordinator.snapshot.update.records.per.snapshot`.
    pub updates_per_snapshot: u32,
    /// `share.coordinator.write.timeout.ms`.
    pub write_timeout: Duration,
    /// `share.coordinator.cold.partition.snapshot.interval.ms`.
    pub snapshot_interval: Duration,
    /// `share.coordinator.state.topic.prune.interval.ms`.
    pub prune_interval: Duration,
}

pub(crate) fn read(reader: &Reader<'_>) -> ShareCoordinatorConfig {
    ShareCoordinatorConfig {
        topic: InternalTopicConfig {
            partitions: partitions(reader, "share.coordinator.state.topic.num.partitions"),
            replication_factor: factor(reader, "share.coordinator.state.topic.replication.factor"),
            segment_bytes: reader.count_u32("share.coordinator.state.topic.segment.bytes"),
            load_buffer_bytes: reader.count_u32("share.coordinator.load.buffer.size"),
        },
        min_isr: reader.count_u32("share.coordinator.state.topic.min.isr"),
        codec: codec(reader, "share.coordinator.state.topic.compression.codec"),
        updates_per_snapshot: reader.count_u32("share.coordinator.snapshot.update.records.per.snapshot"),
        write_timeout: reader.millis("share.coordinator.write.timeout.ms"),
        snapshot_interval: reader.millis("share.coordinator.cold.partition.snapshot.interval.ms"),
        prune_interval: reader.millis("share.coordinator.state.topic.prune.interval.ms"),
    }
}
