//! The configuration and injected dependencies of a quorum.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use disk::Disk;
use model::{ClusterId, DirectoryId, NodeId, is_planted};
pub use net::Blocking;
use net::{Clock, Faults, Network};

use crate::voters::{Endpoint, Voters};

/// The configuration and dependencies of a controller's quorum.
#[derive(Clone)]
pub struct QuorumOptions {
    /// `node.id`.
    pub node: NodeId,
    /// `directory.id` of the metadata log directory, from its `meta.properties`.
    pub directory: DirectoryId,
    /// `cluster.id`. Requests from another cluster are rejected.
    pub cluster: ClusterId,
    /// `metadata.log.dir`. The log is in its `__cluster_metadata-0` subdirectory.
    pub log_dir: PathBuf,
    /// The initial voters, used until the log has a voter set.
    pub voters: VoterSource,
    /// `controller.quorum.bootstrap.servers`, through which a non-voting controller finds the others.
    pub bootstrap: Vec<(String, u16)>,
    /// The controller listener's name, which selects among a voter's endpoints.
    pub listener: String,
    /// This controller's advertised address on that listener, which it announces after a move.
    pub address: Option<Endpoint>,
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The network used to reach peers.
    pub network: Arc<dyn Network>,
    /// The time source.
    pub clock: Arc<dyn Clock>,
    /// The seed for election timeouts. It must differ between nodes and between runs.
    pub seed: u64,
    /// The executor for blocking disk IO.
    pub blocking: Blocking,
    /// Receives panics of the quorum's tasks.
    pub faults: Faults,
    /// Timeouts and sizes.
    pub tuning: QuorumTuning,
}

impl QuorumOptions {
    /// Whether this node may become a candidate among `voters`. A voter is identified by node ID and
    /// directory ID. An entry with this ID but another directory is this node before a disk replacement,
    /// whose votes and acknowledgements are lost.
    pub(crate) fn may_become_candidate(&self, voters: &Voters) -> bool {
        let is_other = voters.0.contains_key(&self.node) && !voters.contains(self.node, self.directory);
        !is_other || is_planted!(ReplacedDiskVotes)
    }
}

/// The source of the initial voters. Once the log has a voter set, that takes precedence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoterSource {
    /// `controller.quorum.voters`: the same list in every voter's config.
    Static(Voters),
    /// The snapshot that `storage format` wrote (`--standalone`, `--initial-controllers`).
    Formatted,
}

/// Timeouts and sizes, with Kafka's defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumTuning {
    /// `controller.quorum.election.timeout.ms`: the minimum time without leader contact before a voter
    /// becomes a candidate. See `raft::config` for the randomized range.
    pub election_timeout: Duration,
    /// `controller.quorum.fetch.timeout.ms`: the time that an observer waits for the leader's response.
    pub fetch_timeout: Duration,
    /// The time that an append waits for its commit.
    pub append_timeout: Duration,
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub bytes_between_snapshots: u64,
    /// `metadata.log.max.snapshot.interval.ms`: the maximum time between snapshots if there are new records.
    /// With `None`, only size triggers a snapshot.
    pub snapshot_interval: Option<Duration>,
    /// `metadata.max.retention.bytes` and `.ms`: the limits at which the older of two snapshots is deleted
    /// early.
    pub retention: MetadataRetention,
    /// `controller.quorum.retry.backoff.ms`: the initial backoff before a controller is retried.
    pub retry_backoff: Duration,
    /// `controller.quorum.fetch.max.bytes`: the size of an observer's Fetch.
    pub fetch_bytes: u32,
    /// `controller.quorum.fetch.snapshot.max.bytes`: the size of an observer's FetchSnapshot.
    pub fetch_snapshot_bytes: u32,
    /// `metadata.log.segment.bytes`.
    pub segment_bytes: u64,
    /// The number of batches retained before a snapshot, so that a follower that was briefly down needs no
    /// snapshot.
    pub batches_behind_snapshot: u64,
}

impl Default for QuorumTuning {
    fn default() -> Self {
        Self {
            election_timeout: Duration::from_millis(1_000),
            fetch_timeout: Duration::from_millis(2_000),
            append_timeout: Duration::from_secs(10),
            bytes_between_snapshots: 20 << 20,
            snapshot_interval: Some(Duration::from_secs(3_600)),
            retention: MetadataRetention::default(),
            retry_backoff: Duration::from_millis(20),
            fetch_bytes: 1 << 20,
            fetch_snapshot_bytes: 1 << 20,
            segment_bytes: 64 << 20,
            batches_behind_snapshot: 2_000,
        }
    }
}

/// Limits beyond which the older of the two snapshots is deleted, along with the segments that only it needs.
/// The latest snapshot is always retained.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MetadataRetention {
    /// The maximum total size of the log and snapshots.
    pub bytes: Option<u64>,
    /// The maximum age difference between the two snapshots.
    pub age: Option<Duration>,
}

/// Returns exponential backoff delays that start at `first` and are capped at 100 ms, or at `first` if that
/// is larger.
pub(crate) fn backoff_delays(first: Duration) -> impl Iterator<Item = Duration> + Send + 'static {
    const LONGEST: Duration = Duration::from_millis(100);
    std::iter::successors(Some(first), move |pause| Some((*pause * 2).min(LONGEST.max(first))))
}
