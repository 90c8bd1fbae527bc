//! Tracks the last contact with a leader of the metadata quorum, and warns when there has been none for long.

use std::sync::Arc;
use std::time::Duration;

use locks::Mutex;
use model::NodeId;
use net::LogLimiter;
use tokio::time::Instant;

/// The advice in every message about a quorum without a majority.
pub const MAJORITY_LOST_ADVICE: &str = "start the controllers that are down, and check the disks and the network of the \
                                        others; if a majority of them is lost for good, \
                                        rebuild the quorum with `kastle quorum recover`";

/// The time without a leader after which a node warns. An election takes less, even between regions.
const LEADERLESS_WARNING_AFTER: Duration = Duration::from_secs(8);

/// The time of the last leader contact, shared between the transport and status queries. Raft's own state is
/// not enough: it reports the leader of its epoch until a new election starts, and pre-vote keeps a node that
/// cannot win from starting one.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaderContact(Arc<Mutex<Option<Instant>>>);

impl LeaderContact {
    pub(crate) fn record(&self) {
        *self.0.lock().expect("the lock is not poisoned") = Some(Instant::now());
    }

    /// Whether the last contact was within `span`.
    pub(crate) fn is_within(&self, span: Duration) -> bool {
        let last = *self.0.lock().expect("the lock is not poisoned");
        last.is_some_and(|last| last.elapsed() < span)
    }
}

/// Warns, at most once a minute, that the quorum has no leader with a majority.
#[derive(Default)]
pub(crate) struct LeaderlessWarning {
    since: Option<Instant>,
    limiter: LogLimiter,
}

impl LeaderlessWarning {
    pub(crate) fn update(&mut self, node: NodeId, is_leaderless: bool) {
        self.since = is_leaderless.then(|| self.since.unwrap_or_else(Instant::now));
        if let Some(span) = self.since.map(|since| since.elapsed())
            && span >= LEADERLESS_WARNING_AFTER
            && self.limiter.record().is_some()
        {
            tracing::warn!(%node, seconds = span.as_secs(),
                "this node knows no leader of the metadata quorum that has a majority; {MAJORITY_LOST_ADVICE}");
        }
    }
}
