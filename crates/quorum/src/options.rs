//! What a quorum needs from outside: its place, its peers, its seams.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use log::Disk;
use model::{ClusterId, DirectoryId, Mutant, NodeId};
pub use net::Blocking;
use net::{Clock, Faults, Network};

use crate::voters::{Endpoint, Voters};

/// Everything a voter is opened with.
#[derive(Clone)]
pub struct QuorumOptions {
    /// `node.id`.
    pub node: NodeId,
    /// `directory.id` of the metadata log directory, from its `meta.properties`.
    pub directory: DirectoryId,
    /// `cluster.id`; a peer of another cluster is refused.
    pub cluster: ClusterId,
    /// `metadata.log.dir`: the log lives in `__cluster_metadata-0` beneath it.
    pub log_dir: PathBuf,
    /// Who votes, when the log does not say it yet.
    pub voters: VoterSource,
    /// `controller.quorum.bootstrap.servers`: where a controller that does not vote finds the others.
    pub bootstrap: Vec<(String, u16)>,
    /// The controller listener's name: which of a voter's endpoints is dialled.
    pub listener: String,
    /// This controller's advertised address on that listener, which it announces after a move.
    pub address: Option<Endpoint>,
    /// Where files live.
    pub disk: Arc<dyn Disk>,
    /// How peers are reached.
    pub network: Arc<dyn Network>,
    /// What time it is.
    pub clock: Arc<dyn Clock>,
    /// Election timeouts are drawn from it: give each node and each run another one.
    pub seed: u64,
    /// Where disk work runs.
    pub blocking: Blocking,
    /// Learns which part of the node died.
    pub faults: Faults,
    /// Timeouts and sizes.
    pub tuning: Tuning,
}

impl QuorumOptions {
    /// Whether this node may stand for election where `voters` vote. One of its id with another directory is the
    /// node that it was before its disk was replaced, and has said what this one knows nothing of.
    pub(crate) fn may_stand(&self, voters: &Voters) -> bool {
        let is_other = voters.0.contains_key(&self.node) && !voters.include(self.node, self.directory);
        !is_other || Mutant::ReplacedDiskVotes.is_planted()
    }
}

/// Where the first set of voters comes from. Once the log holds one, the log counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoterSource {
    /// `controller.quorum.voters`: the same list in every voter's config.
    Static(Voters),
    /// The snapshot that `storage format` wrote (`--standalone`, `--initial-controllers`).
    Formatted,
}

/// Timeouts and sizes, with Kafka's defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tuning {
    /// `controller.quorum.election.timeout.ms`: how long silence of the leader lasts at least
    /// before a voter stands; at most half as long again.
    pub election_timeout: Duration,
    /// `controller.quorum.fetch.timeout.ms`: how long an observer waits for a leader's answer.
    pub fetch_timeout: Duration,
    /// How long an append may wait for its majority.
    pub append_timeout: Duration,
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub bytes_between_snapshots: u64,
    /// `metadata.log.max.snapshot.interval.ms`: how long records wait for a snapshot at most; `None` for as long as
    /// it takes them to be enough.
    pub snapshot_interval: Option<Duration>,
    /// `metadata.max.retention.bytes` and `.ms`: when the older of two snapshots goes early.
    pub retention: Retention,
    /// `controller.quorum.retry.backoff.ms`: the first pause before a controller is tried again.
    pub retry_backoff: Duration,
    /// `controller.quorum.fetch.max.bytes`: of the log that an observer asks for at once.
    pub fetch_bytes: u32,
    /// `controller.quorum.fetch.snapshot.max.bytes`: of a snapshot.
    pub fetch_snapshot_bytes: u32,
    /// `metadata.log.segment.bytes`.
    pub segment_bytes: u64,
    /// Batches kept for followers behind a snapshot: one that was away for a moment gets these and
    /// not the snapshot.
    pub batches_behind_snapshot: u64,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            election_timeout: Duration::from_millis(1_000),
            fetch_timeout: Duration::from_millis(2_000),
            append_timeout: Duration::from_secs(10),
            bytes_between_snapshots: 20 << 20,
            snapshot_interval: Some(Duration::from_secs(3_600)),
            retention: Retention::default(),
            retry_backoff: Duration::from_millis(20),
            fetch_bytes: 1 << 20,
            fetch_snapshot_bytes: 1 << 20,
            segment_bytes: 64 << 20,
            batches_behind_snapshot: 2_000,
        }
    }
}

/// What metadata log and snapshots may take before the older of the two snapshots goes, with the log that only it
/// needs. The newest snapshot always stays.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// All of them together.
    pub bytes: Option<u64>,
    /// How much older than the newest snapshot the other one may be.
    pub age: Option<Duration>,
}

/// Pauses between attempts to reach a peer: from `first` on each twice as long, up to a tenth of a second.
pub(crate) fn pauses(first: Duration) -> impl Iterator<Item = Duration> + Send + 'static {
    const LONGEST: Duration = Duration::from_millis(100);
    std::iter::successors(Some(first), move |pause| Some((*pause * 2).min(LONGEST.max(first))))
}
