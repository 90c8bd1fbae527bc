//! The configs of the transaction coordinator.

use std::time::Duration;

/// The settings of the transaction coordinator, with Kafka's defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionSettings {
    /// `transaction.max.timeout.ms`.
    pub timeout_max_ms: i32,
    /// `transactional.id.expiration.ms`.
    pub id_expiration: Duration,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`.
    pub abort_interval: Duration,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expiration_interval: Duration,
    /// `request.timeout.ms`: how long a response waits for its record to be committed.
    pub commit_timeout: Duration,
    /// The backoff before a failed marker is sent again.
    pub marker_retry: Duration,
    /// `add.partitions.to.txn.retry.backoff.max.ms`: how long a producer's request waits for a transition in
    /// progress. In Kafka only partition leaders wait, and producers get an error immediately.
    pub concurrent_wait: Duration,
    /// The cluster's `transaction.version`.
    pub version: i16,
    /// The partition count of `__consumer_offsets`, which AddOffsetsToTxn needs.
    pub offsets_partitions: i32,
}

impl Default for TransactionSettings {
    fn default() -> Self {
        Self {
            timeout_max_ms: 15 * 60 * 1000,
            id_expiration: Duration::from_secs(7 * 24 * 3600),
            abort_interval: Duration::from_secs(10),
            expiration_interval: Duration::from_secs(3600),
            commit_timeout: Duration::from_secs(30),
            marker_retry: Duration::from_millis(100),
            concurrent_wait: Duration::ZERO,
            version: 2,
            offsets_partitions: 50,
        }
    }
}
