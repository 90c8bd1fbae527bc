//! The configs of the share coordinator.

use std::time::Duration;

/// The settings of the share coordinator, with Kafka's defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareCoordinatorSettings {
    /// `share.coordinator.snapshot.update.records.per.snapshot`.
    pub updates_per_snapshot: u32,
    /// `share.coordinator.write.timeout.ms`: how long a response waits for its record to be committed.
    pub commit_timeout: Duration,
    /// `share.coordinator.cold.partition.snapshot.interval.ms`: the age at which a snapshot is rewritten.
    pub snapshot_interval: Duration,
    /// `share.coordinator.state.topic.prune.interval.ms`.
    pub prune_interval: Duration,
}

impl Default for ShareCoordinatorSettings {
    fn default() -> Self {
        Self {
            updates_per_snapshot: 500,
            commit_timeout: Duration::from_secs(5),
            snapshot_interval: Duration::from_secs(300),
            prune_interval: Duration::from_secs(300),
        }
    }
}
